//! Acts on the outputs of [`Dialing`](zmesh_core::dialing::Dialing), with a task for each attempt.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tokio::task::{JoinHandle, spawn_local};
use zmesh_core::core::Input;
use zmesh_core::dialing::{Attempt, Dialing, Output};
use zmesh_core::mesh::Instance;

use super::attempt::{self, Peer, Signal};
use crate::driver::Driver;

/// The longest sleep. A timer cannot take the infinite deadline of an idle state machine.
const LONGEST_WAIT: Duration = Duration::from_secs(60);

/// Maintains the links that this node dials, until the node stops.
pub(crate) async fn dial(driver: Rc<Driver>) {
    let mut tasks = Tasks::default();
    loop {
        driver.read_dialing(|it| tasks.forget_ended(it));
        while let Some(output) = driver.poll_dialing() {
            tasks.act_on(&driver, output).await;
        }
        let wait = driver
            .read_dialing(Dialing::next_deadline)
            .saturating_sub(driver.now());
        tokio::select! {
            () = tokio::time::sleep(wait.min(LONGEST_WAIT)) => {}
            () = driver.dialing_due.notified() => {}
        }
    }
}

#[derive(Default)]
struct Tasks {
    attempts: BTreeMap<Attempt, (JoinHandle<()>, Rc<Signal>)>,
    peers: BTreeMap<Instance, Rc<Peer>>,
}

impl Tasks {
    /// Carries out one output of the dialing state machine. Closing an attempt waits until its task
    /// has ended.
    async fn act_on(&mut self, driver: &Rc<Driver>, output: Output) {
        match output {
            Output::Connect(attempt) => self.start(driver, attempt),
            Output::Open {
                attempt,
                tries_plain,
            } => {
                if let Some((_, signal)) = self.attempts.get(&attempt) {
                    signal.tries_plain.set(tries_plain);
                    signal.next_step.notify_one();
                }
            }
            Output::Carry(attempt) => {
                if let Some((_, signal)) = self.attempts.get(&attempt) {
                    signal.next_step.notify_one();
                }
            }
            Output::Close(attempt) => {
                if let Some((task, _)) = self.attempts.remove(&attempt) {
                    task.abort();
                    // A link must be down before the next one takes messages from the core.
                    let _ = task.await;
                }
            }
            Output::Gone(peer) => driver.handle(Input::LinkRefused(peer)),
            Output::Refused(address) => driver.gossip.refused(address),
            Output::Reset(address) => driver.gossip.reset(address),
        }
    }

    fn start(&mut self, driver: &Rc<Driver>, attempt: Attempt) {
        let Some(target) = driver.read_dialing(|it| it.target(attempt.peer()).cloned()) else {
            return;
        };
        let known = self
            .peers
            .remove(&attempt.peer())
            .filter(|it| it.is(&target));
        let peer = known.unwrap_or_else(|| Rc::new(Peer::new(target)));
        self.peers.insert(attempt.peer(), Rc::clone(&peer));
        let signal = Rc::new(Signal::default());
        let task = attempt::run(Rc::clone(driver), attempt, peer, Rc::clone(&signal));
        self.attempts.insert(attempt, (spawn_local(task), signal));
    }

    fn forget_ended(&mut self, dialing: &Dialing) {
        self.attempts.retain(|_, (task, _)| !task.is_finished());
        self.peers.retain(|it, _| dialing.target(*it).is_some());
    }
}
