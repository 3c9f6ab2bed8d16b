//! Drives the session's [`Connection`](zmesh_core::connection::Connection): passes its inputs, and
//! executes its outputs.

use tokio::time::Instant;
use zmesh_core::connection::{Facts, Input, Interest, Output, Reason, Socket, Write};
use zmesh_core::core::ClientKind;

use super::Session;
use crate::driver::Taken;
use crate::zmtp::CloseReason;

impl Session<'_> {
    /// Passes an input to the `Connection`, and executes its outputs. Fails if the connection must
    /// be closed.
    pub(super) fn handle_input(&mut self, input: Input) -> Result<(), CloseReason> {
        self.driver.read(|core| {
            let facts = Facts {
                core,
                socket: self.socket_state(),
                host: &|| self.pipe.host_status(),
                now: self.driver.now(),
            };
            self.connection.borrow_mut().handle(input, facts);
        });

        let mut result = Ok(());
        while let Some(output) = self.poll_output() {
            result = result.and_then(|()| self.execute(output));
        }
        result
    }

    /// Moves messages from the core to the socket's queue.
    pub(super) fn fill_write_queue(&mut self) -> Result<Taken, CloseReason> {
        let mut taken = Taken::default();
        let may_delay_response = self.responds_at.is_some_and(|at| Instant::now() < at);
        if !self.has_subscribed || (may_delay_response && !self.may_read()) {
            return Ok(taken);
        }

        let driver = self.driver;
        let woken = self.driver.woken_clients.get();
        taken.is_exhausted = driver.input(|core, now| {
            let mut connection = self.connection.borrow_mut();
            let export = self.export.as_ref();
            let filter =
                |message: &[u8]| export.map_or(Interest::Wanted, |it| it.interest(message));
            loop {
                match connection.poll_write(core, self.socket_state(), &filter, now) {
                    Write::Messages(bytes) => {
                        match &self.export {
                            Some(export) => export.translate(&bytes, |it| self.pipe.queue(it)),
                            None => self.pipe.queue(bytes),
                        }
                        connection.note_queued(self.pipe.written() + self.pipe.unwritten() as u64);
                        taken.has_messages = true;
                    }
                    Write::Commands(bytes) => self.pipe.queue(bytes),
                    Write::Blocked => return false,
                    Write::Empty => return true,
                }
            }
        });
        // The core's outputs may have queued more messages, which a half-close must not cut off.
        if driver.woken_clients.get() != woken {
            taken.is_exhausted = false;
        }

        if taken.has_messages {
            if matches!(self.kind, ClientKind::DialedRouter { .. }) {
                self.replies_before = Some(self.handle.received_messages.get());
                self.ask_for_successor();
            }
            self.handle_input(Input::Filled)?;
        }
        Ok(taken)
    }

    /// Whether the node has closed its sending side of the connection.
    pub(super) fn half_closed(&self) -> bool {
        self.connection.borrow().is_half_closed()
    }

    fn socket_state(&self) -> Socket {
        Socket {
            written: self.pipe.written(),
            sent: self.pipe.sent(),
            unwritten: self.pipe.unwritten(),
            has_room: self.pipe.has_room(),
            received: self.handle.received_messages.get(),
            incomplete: self.pipe.incomplete().need,
            is_drained: self.drained,
            is_throttled: self.is_throttled,
            is_read: self.is_read,
            is_removed: self.endpoint.as_ref().is_some_and(|it| it.is_removed.get()),
            is_finishing: self.is_finishing(),
        }
    }

    fn poll_output(&self) -> Option<Output> {
        self.connection.borrow_mut().poll_output()
    }

    fn execute(&mut self, output: Output) -> Result<(), CloseReason> {
        match output {
            Output::Core(input) => self.driver.handle(input),
            Output::Send(bytes) => self.pipe.queue(bytes),
            Output::Cork => self.pipe.cork(),
            Output::HoldLastByte => self.pipe.hold_last_byte(),
            Output::ReleaseLastByte => self.pipe.release_last_byte(),
            Output::RefuseWrites => self.pipe.refuse_writes(),
            Output::LimitUnacked(bytes) => self.pipe.limit_unacked(bytes),
            Output::Compact => self.pipe.compact(),
            Output::Stalled(is_stalled) => self.report_stalled(is_stalled),
            Output::Renumber => self.renumber(),
            Output::DialAgain => self.ask_for_successor(),
            Output::EndedEarly(name) => self.report_early_end(&name),
            Output::Dismissed(entrance) => self.driver.note_dismissed(entrance),
            Output::HalfClose => self.pipe.end(),
            Output::Close(Reason::Leaving) => return Err(CloseReason::Leaving),
            Output::Close(Reason::HeartbeatTimeout) => return Err(CloseReason::HeartbeatTimeout),
            Output::Close(Reason::HostUnreachable) => return Err(CloseReason::HostUnreachable),
        }
        Ok(())
    }
}
