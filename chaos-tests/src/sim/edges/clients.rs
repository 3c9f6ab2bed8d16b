//! What all clients of a run with edges share: their pace, their messages as text, and the ledger.

use std::cell::RefCell;
use std::rc::Rc;

use super::ledger::{Action, Ledger, Operation, Stage, is_local};
use crate::oracle::{HUB, Kind};
use crate::sim::Time;
use crate::sim::patterns::{Node, Program, Socket};
use crate::sim::watch::{Counts, Planted};

/// The end of each body that no uplink may carry.
pub(super) const STAYS: &str = " stays here";

/// The topics that only the mesh of their publisher subscribes to.
pub(super) const UNWANTED: &str = "own.";

/// The longest time between two turns of a client.
const LONGEST_TURN: Time = Time::from_secs(1);

/// What one kind of client does.
pub(super) trait Role {
    const SOCKET: Socket = Socket::Dealer;

    /// Whether a run still recovers if a planted bug hides messages from it.
    const MAY_MISS: bool = true;

    fn begin(&mut self, _: &mut Client<'_, '_, '_>) {}

    /// Begins an operation, or in the final round one of each kind.
    fn act(&mut self, _: &mut Client<'_, '_, '_>) {}

    /// Called at each turn, in all stages.
    fn tick(&mut self, _: &mut Client<'_, '_, '_>) {}

    /// Takes a message. By default, that is the answer to an acked command.
    fn take(&mut self, client: &mut Client<'_, '_, '_>, message: &[&str]) -> Option<()> {
        let (id, is_ack) = match message {
            ["$zmesh.pushed" | "$zmesh.published", id, ..] => (id, true),
            ["$zmesh.error", "busy" | "timeout", _, id] => (id, false),
            _ => return None,
        };
        let (operation, now) = (client.find(id)?, client.now());
        client.ledger.note_answer(&operation, is_ack, now);
        Some(())
    }

    /// Called once, when everything must have arrived.
    fn finish(&mut self, _: &mut Client<'_, '_, '_>) {}
}

/// A client, while it runs.
pub(super) struct Client<'a, 'b, 'c> {
    pub(super) node: &'a mut Node<'b, 'c>,
    pub(super) ledger: &'a mut Ledger,
    pub(super) mesh: usize,
}

impl Client<'_, '_, '_> {
    pub(super) fn now(&self) -> Time {
        self.node.outside.now
    }

    pub(super) fn counts(&mut self) -> &mut Counts {
        &mut self.node.outside.watch.counts
    }

    /// Whether its own mesh has had no fault since this time. The uplink may have.
    pub(super) fn is_calm_since(&self, then: Time) -> bool {
        self.ledger.meshes[self.mesh].is_calm_since(then)
    }

    /// Whether a planted bug strikes now.
    pub(super) fn has_bug(&mut self, bug: Planted) -> bool {
        self.node.outside.watch.planted == Some(bug) && self.node.outside.dice.chance(0.3)
    }

    /// One of these names, or all in the final round.
    pub(super) fn choose<'n, T>(&mut self, names: &'n [T]) -> &'n [T] {
        match self.ledger.stage {
            Stage::Final => names,
            _ => &names[self.node.outside.dice.below(names.len())..][..1],
        }
    }

    /// Records a new operation. Returns its id, and a body that begins with it.
    pub(super) fn record(&mut self, action: Action, name: &str) -> (String, String) {
        let id = self.ledger.add(action, name, self.node.process, self.now());
        let is_deletion = action == Action::Deletion;
        // The hub keeps the subscriptions of a lost session for a while.
        let is_unwanted = name.starts_with(UNWANTED) && self.ledger.edges.always_resumes;
        let stays = is_local(name) && self.mesh != HUB || is_unwanted;
        let body = match (is_deletion, stays || self.has_bug(Planted::Damage)) {
            (true, _) => String::new(),
            (false, true) => format!("{id}{STAYS}"),
            // Some are long enough to be compressed.
            (false, false) if id.is_multiple_of(16) => format!("{id:<300}"),
            (false, false) => id.to_string(),
        };
        (id.to_string(), body)
    }

    /// The operation with this id or body, unless it must not have come here.
    pub(super) fn find(&self, body: &str) -> Option<Operation> {
        let id: usize = body.split(' ').next()?.parse().ok()?;
        self.ledger
            .operations
            .get(id)
            .filter(|it| it.mesh == self.mesh || !is_local(&it.name))
            .cloned()
    }

    /// The position in the history of the operation with this id or body, if it has this action.
    pub(super) fn index_of(&self, action: Action, body: &str) -> Option<usize> {
        Some(self.find(body).filter(|it| it.action == action)?.index)
    }

    pub(super) fn send(&mut self, message: &[&str]) {
        self.trace("sends", message);
        self.node
            .send(&Vec::from_iter(message.iter().map(|it| it.as_bytes())));
    }

    pub(super) fn subscribe(&mut self, prefix: &str) {
        let node = &mut *self.node;
        let taken = node
            .core
            .subscribe(node.client, prefix.as_bytes(), node.now);
        taken.expect("subscriptions are within limits");
    }

    /// Reports a flaw that a history cannot show.
    pub(super) fn reject(&mut self, kind: Kind, is_allowed: bool, text: &str) {
        let (process, mesh) = (self.node.process, self.mesh);
        self.node.outside.watch.reject(kind, is_allowed, || {
            format!("at {process:?} of mesh {mesh}: {text}")
        });
    }

    fn trace(&self, verb: &str, message: &[&str]) {
        let frames = || Vec::from_iter(message.iter().map(|it| it.trim_end()));
        self.node
            .outside
            .watch
            .trace(|| format!("{:?} {verb} {:?}", self.node.process, frames()));
    }
}

/// Runs a role as a program. Times are on the clock of its node.
pub(super) struct Running<R> {
    role: R,
    mesh: usize,
    ledger: Rc<RefCell<Ledger>>,
    /// The mean time between two operations.
    pace: Time,
    act_at: Time,
    turn_at: Time,
    read_at: Time,
    has_finished: bool,
}

impl<R: Role> Running<R> {
    pub(super) fn new(role: R, mesh: usize, ledger: Rc<RefCell<Ledger>>, pace: Time) -> Self {
        Self {
            role,
            mesh,
            ledger,
            pace,
            act_at: Time::ZERO,
            turn_at: Time::ZERO,
            read_at: Time::MAX,
            has_finished: false,
        }
    }

    fn call(
        &mut self,
        node: &mut Node<'_, '_>,
        what: impl FnOnce(&mut R, &mut Client<'_, '_, '_>),
    ) {
        let (ledger, mesh) = (&mut *self.ledger.borrow_mut(), self.mesh);
        ledger.ran_at.insert(node.process.0, node.outside.now);
        what(&mut self.role, &mut Client { node, ledger, mesh });
    }
}

impl<R: Role> Program for Running<R> {
    fn socket(&self) -> Socket {
        R::SOCKET
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        self.call(node, R::begin);
    }

    fn deadline(&self) -> Option<Time> {
        Some(self.turn_at.min(self.read_at))
    }

    fn wake(&mut self, now: Time) {
        self.read_at = now;
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        let is_woken = std::mem::replace(&mut self.read_at, Time::MAX) != Time::MAX;
        for frames in if is_woken { node.receive() } else { Vec::new() } {
            let message = Vec::from_iter(frames.iter().map(|it| str::from_utf8(it).unwrap_or("?")));
            self.call(node, |role, client| {
                client.trace("receives", &message);
                let times = 1 + u8::from(client.has_bug(Planted::Duplicate))
                    - u8::from(R::MAY_MISS && client.has_bug(Planted::Loss));
                if (0..times).any(|_| role.take(client, &message).is_none()) {
                    client.reject(Kind::Refused, false, &format!("unexpected {message:?}"));
                }
            });
        }
        if node.now < self.turn_at {
            return;
        }
        let stage = self.ledger.borrow().stage;
        self.call(node, R::tick);
        if self.act_at <= node.now {
            self.act_at = node.now + node.outside.dice.wait(self.pace);
            if stage == Stage::Faults && node.core.may_read(node.client) {
                self.call(node, R::act);
            }
        }
        if stage == Stage::Verdict && !std::mem::replace(&mut self.has_finished, true) {
            self.call(node, R::finish);
        }
        self.turn_at = self.act_at.min(node.now + LONGEST_TURN);
    }

    fn wind_down(&mut self, _: Time) {
        self.act_at = Time::MAX;
    }

    fn send_final_round(&mut self, node: &mut Node<'_, '_>) {
        self.call(node, R::act);
    }
}
