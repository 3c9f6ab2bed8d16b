//! The interface between the simulated mesh and the cores.

use std::collections::HashSet;
use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use zmesh_node::edge::command::Command;
use zmesh_node::forward::{ClientId, Instance, Ring, Time};
use zmesh_node::zmtp::frames::Span;
use zmesh_node::zmtp::parts::Parts;
use zmesh_node::{queues, services};

/// A core, with the methods that all cores have.
pub(crate) trait Machine {
    type Message;
    type Output: Debug + PartialEq;

    fn poll_output(&mut self) -> Option<Self::Output>;
    /// The peer whose link has something to send, if the output reports this.
    fn link_of(output: &Self::Output) -> Option<Instance>;
    fn next_deadline(&self) -> Option<Time>;
    fn handle_timeout(&mut self, now: Time);
    fn handle_topology(&mut self, here: HashSet<Instance>, ring: Arc<Ring>, now: Time);
    /// Notes a new link. Messages of the previous one may be lost.
    fn handle_new_link(&mut self, peer: Instance, now: Time);
    fn take_message(&mut self, peer: Instance) -> Option<Self::Message>;
    fn handle_message(&mut self, peer: Instance, message: Self::Message, now: Time);
    /// Handles a message of a DEALER socket.
    fn handle_frames(&mut self, client: ClientId, chunk: &Bytes, span: &Span, now: Time);
    fn take_segment(&mut self, client: ClientId) -> Option<Bytes>;
}

/// Implements the methods that have the same name in both cores. The braces contain the others.
macro_rules! machine {
    ($module:ident::$core:ident { $($rest:item)* }) => {
        impl Machine for $module::$core {
            type Message = $module::Message;
            type Output = $module::Output;

            fn poll_output(&mut self) -> Option<Self::Output> {
                Self::poll_output(self)
            }

            fn link_of(output: &Self::Output) -> Option<Instance> {
                match output {
                    $module::Output::Link(peer) => Some(*peer),
                    _ => None,
                }
            }

            fn next_deadline(&self) -> Option<Time> {
                Self::next_deadline(self)
            }

            fn handle_timeout(&mut self, now: Time) {
                Self::handle_timeout(self, now);
            }

            fn handle_topology(&mut self, here: HashSet<Instance>, ring: Arc<Ring>, now: Time) {
                Self::handle_topology(self, here, ring, now);
            }

            fn take_message(&mut self, peer: Instance) -> Option<Self::Message> {
                Self::take_message(self, peer)
            }

            fn handle_message(&mut self, peer: Instance, message: Self::Message, now: Time) {
                Self::handle_message(self, peer, message, now);
            }

            fn take_segment(&mut self, client: ClientId) -> Option<Bytes> {
                Self::take_segment(self, client)
            }

            $($rest)*
        }
    };
}

machine! {
    services::Services {
        fn handle_new_link(&mut self, peer: Instance, now: Time) {
            self.handle_link_up(peer, now);
        }

        fn handle_frames(&mut self, client: ClientId, chunk: &Bytes, span: &Span, now: Time) {
            self.handle_client_message(client, chunk, span, now);
        }
    }
}

machine! {
    queues::Queues {
        fn handle_new_link(&mut self, peer: Instance, now: Time) {
            self.handle_linked(peer);
            self.handle_link_up(peer, now);
        }

        fn handle_frames(&mut self, client: ClientId, chunk: &Bytes, span: &Span, now: Time) {
            let command = Command::parse(&Parts::of(chunk, span)).expect("a command");
            self.handle_command(client, command, now);
        }
    }
}
