//! The interface between the simulated mesh and the cores.

use bytes::Bytes;
use zmesh_core::mesh::{ClientId, Instance, Mesh, Time, Topology};
use zmesh_core::output::Output;

/// A whole core, or one of its parts.
pub(crate) trait Machine {
    type Message;

    fn poll_output(&mut self) -> Option<Output>;
    fn next_deadline(&self) -> Option<Time>;
    fn handle_timeout(&mut self, now: Time);
    fn handle_topology(&mut self, topology: Topology, now: Time);
    /// Notes a new link. Messages of the previous one may be lost.
    fn handle_new_link(&mut self, peer: Instance, now: Time);
    fn take_message(&mut self, peer: Instance) -> Option<Self::Message>;
    fn handle_message(&mut self, peer: Instance, message: Self::Message, now: Time);

    /// Comes before each input, to notice a pause. A whole core does that itself.
    fn enter(&mut self, _: Time) {}

    /// The simulated mesh answers the barriers of parts, which cannot send any.
    fn view(&self) -> Option<&Mesh> {
        None
    }

    fn has_handed_off(&mut self, _: Instance) -> bool {
        true
    }

    /// A peer has sent all its messages. Returns whether that answers a barrier.
    fn handle_flushed(&mut self, _: Instance, _agrees: bool, _: Time) -> bool {
        false
    }

    /// Only whole cores have sessions, with acks and pings.
    fn take_ack(&mut self, _: Instance) -> Option<Self::Message> {
        None
    }
    fn handle_ack(&mut self, _: Instance, _: Self::Message, _: Time) {}
    fn handle_pong(&mut self, _: Instance, _: Time) {}
}

/// A core with clients.
pub(crate) trait Edge: Machine {
    fn handle_frames(&mut self, client: ClientId, chunk: &Bytes, now: Time);
    fn take_bytes(&mut self, client: ClientId, now: Time) -> Option<Bytes>;
}
