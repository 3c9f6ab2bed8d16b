//! One part of a core as a node of the simulated mesh.

use std::collections::{BTreeMap, HashSet};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use bytes::Bytes;
use zmesh_core::command::Command;
use zmesh_core::mesh::{ClientId, Instance, LinkEvent, Mesh, Ring, Time, Topology};
use zmesh_core::output::Output;
use zmesh_core::{queues, services, values};
use zmesh_zmtp::parts::Parts;

use super::{Edge, Machine};
use crate::support::{span, topology};

/// A part with a [`Mesh`], which is fed and passed to the part as in a core.
pub(crate) struct Driven<P> {
    part: P,
    mesh: Mesh,
    now: Time,
    /// The barriers that peers have yet to agree to.
    barriers: BTreeMap<Instance, u64>,
}

/// What a [`Driven`] part has to do with the mesh.
pub(crate) trait Part {
    fn deadline(&self) -> Option<Time>;
    fn take_mesh(&mut self, mesh: &Mesh, now: Time);
}

impl<P: Part> Driven<P> {
    pub(crate) fn new(me: Instance, part: P) -> Self {
        Self {
            part,
            mesh: Mesh::new(me),
            now: Time::ZERO,
            barriers: BTreeMap::new(),
        }
    }

    /// Passes the time and an input to the mesh, and the mesh to the part if it has changed.
    pub(crate) fn feed(&mut self, now: Time, input: impl FnOnce(&mut Mesh)) {
        let deadline = self.part.deadline().unwrap_or(now).max(self.now);
        self.mesh.handle_deadline(deadline, now);
        self.now = now;
        input(&mut self.mesh);
        if self.mesh.take_changed() {
            self.part.take_mesh(&self.mesh, now);
        }
    }

    /// A peer has sent all its messages. Returns whether that answers a barrier.
    pub(crate) fn answer_barrier(&mut self, peer: Instance, agrees: bool, now: Time) -> bool {
        let number = self.mesh.take_barrier(peer);
        self.barriers.extend(number.map(|it| (peer, it)));
        let number = if agrees {
            self.barriers.remove(&peer)
        } else {
            number
        };
        number
            .inspect(|number| self.feed(now, |it| it.handle_answer(peer, *number, agrees, now)))
            .is_some()
    }

    /// These other nodes are alive. Missing ones have ended.
    pub(crate) fn handle_members(&mut self, live: HashSet<Instance>, ring: Arc<Ring>, now: Time) {
        let (me, live) = (self.mesh.me().0, live.iter().map(|it| it.0).collect());
        let mut topology = topology(me, &live, &[me].into());
        topology.ring = ring;
        self.feed(now, |it| it.handle_topology(&topology, now));
    }

    pub(crate) fn handle_link(&mut self, peer: Instance, event: LinkEvent, now: Time) {
        self.feed(now, |it| it.handle_link(peer, event, now));
    }
}

impl<P> Deref for Driven<P> {
    type Target = P;

    fn deref(&self) -> &P {
        &self.part
    }
}

impl<P> DerefMut for Driven<P> {
    fn deref_mut(&mut self) -> &mut P {
        &mut self.part
    }
}

/// The methods of all parts have the same names, except that for a new session.
macro_rules! machine {
    ($module:ident::$part:ident, $handle_session:ident, $has_handed_off:expr) => {
        impl Part for $module::$part {
            fn deadline(&self) -> Option<Time> {
                self.next_deadline()
            }

            fn take_mesh(&mut self, mesh: &Mesh, now: Time) {
                self.handle_mesh(mesh, now);
            }
        }

        impl Machine for Driven<$module::$part> {
            type Message = zmesh_core::wire::$module::Message;

            fn enter(&mut self, now: Time) {
                self.feed(now, |_| {});
            }

            fn view(&self) -> Option<&Mesh> {
                Some(&self.mesh)
            }

            fn has_handed_off(&mut self, peer: Instance) -> bool {
                $has_handed_off(&mut self.part, peer)
            }

            fn handle_flushed(&mut self, peer: Instance, agrees: bool, now: Time) -> bool {
                self.answer_barrier(peer, agrees, now)
            }

            fn poll_output(&mut self) -> Option<Output> {
                self.part.poll_output()
            }

            fn next_deadline(&self) -> Option<Time> {
                self.part.next_deadline()
            }

            fn handle_timeout(&mut self, now: Time) {
                self.feed(now, |it| it.handle_timeout(now));
                self.part.handle_timeout(now);
            }

            /// No link is ever refused here, so a dead node would count as cut off for ever.
            fn handle_topology(&mut self, mut topology: Topology, now: Time) {
                topology.dead.clear();
                self.feed(now, |it| it.handle_topology(&topology, now));
            }

            fn handle_new_link(&mut self, peer: Instance, now: Time) {
                self.handle_link(peer, LinkEvent::Up, now);
                self.handle_link(peer, LinkEvent::Accepted, now);
                self.part.$handle_session(peer, now);
            }

            fn take_message(&mut self, peer: Instance) -> Option<Self::Message> {
                self.part.take_message(peer)
            }

            fn handle_message(&mut self, peer: Instance, message: Self::Message, now: Time) {
                self.part.handle_message(peer, message, now);
            }
        }
    };
}

machine!(
    values::LastValues,
    handle_session,
    values::LastValues::has_handed_off
);
machine!(services::Services, handle_link_up, |_, _| true);
machine!(queues::Queues, handle_link_up, |_, _| true);

impl Edge for Driven<services::Services> {
    fn handle_frames(&mut self, client: ClientId, chunk: &Bytes, now: Time) {
        self.handle_client_message(client, chunk, &span(chunk), now);
    }

    fn take_bytes(&mut self, client: ClientId, _: Time) -> Option<Bytes> {
        self.take_segment(client)
    }
}

impl Edge for Driven<queues::Queues> {
    fn handle_frames(&mut self, client: ClientId, chunk: &Bytes, now: Time) {
        let command = Command::parse(&Parts::of(chunk, &span(chunk))).expect("a command");
        self.handle_command(client, command, now);
    }

    fn take_bytes(&mut self, client: ClientId, _: Time) -> Option<Bytes> {
        self.take_segment(client)
    }
}
