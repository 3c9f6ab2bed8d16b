//! Exchanges that cannot fail, without simulating their events. In an idle mesh of a thousand
//! nodes, nearly all events are heartbeats.

use super::{End, Network, ProcessId, Time};

impl Network {
    /// Notes that a process is paused until this time.
    pub fn note_paused(&mut self, process: ProcessId, until: Time) {
        let known = self.still.entry(process).or_default();
        *known = until.max(*known);
    }

    /// Ends all pauses.
    pub fn all_run(&mut self) {
        self.still.clear();
    }

    /// Exchanges a request and its reply of these sizes immediately, and returns `true`. This
    /// requires an idle, open connection, a peer that is not paused, and paths without packet loss.
    /// `always` permits lossy paths, too.
    pub fn exchange(
        &mut self,
        end: End,
        [question, answer]: [u64; 2],
        always: bool,
        now: Time,
    ) -> bool {
        let Some(conn) = self.conns.get(&end.conn) else {
            return false;
        };
        let idle = |end: &super::EndState| {
            let still = end.in_flight.is_empty() && end.received.is_empty();
            still && end.process.is_some() && end.connected && end.closed.is_none() && !end.finished
        };
        let still = |end: &super::EndState| {
            let process = end.process.and_then(|process| self.still.get(&process));
            process.is_some_and(|until| *until > now)
        };
        if !conn.ends.iter().all(idle) || conn.ends.iter().any(still) {
            return false;
        }
        let (from, to) = conn.ways(end.side);
        let loses = |one, other| !always && self.path_between(one, other).loss > 0.0;
        if !self.carries(conn, 0) || !self.carries(conn, 1) || loses(from, to) || loses(to, from) {
            return false;
        }
        self.traffic.note_write(question);
        self.traffic.note_write(answer);
        true
    }
}
