//! Applications that behave like users of pyzmesh, the Rust client and the Go library.
//!
//! The clients in [`patterns`](super::patterns) stand for plain sockets, and call their node's core
//! directly. An application is a process on a host instead. It reaches its nodes over the simulated
//! network, so it goes on while they are paused, and shares the cuts and the end of its host.

mod caller;
mod connection;
mod link;
mod orders;
pub(super) mod pipe;
mod plan;
mod role;
mod sender;
mod subscriber;
mod subscription;
mod watcher;
mod worker;

use bytes::Bytes;

use self::orders::Keys;
pub use self::plan::ApplicationPlan;
use super::Time;
use super::network::HostId;
use super::outside::Outside;
use super::process::ProcessId;
use super::watch::ClientAt;
use super::world::World;

/// The ids of applications begin here, far above those of nodes.
const FIRST_PROCESS: u32 = 9000;

/// In an idle mesh, subscribers have their last messages and snapshots within this time.
const FINAL_READING: Time = Time::from_secs(8);

/// The running applications.
#[derive(Default)]
pub struct Applications {
    /// One entry for each application of the plan. It is empty while the host is down.
    running: Vec<Option<Application>>,
    started: u32,
    keys: Keys,
}

struct Application {
    process: ProcessId,
    host: HostId,
    parts: Vec<Box<dyn Part>>,
}

/// One use of a library, with its own connections: a sender, a worker or a subscription.
trait Part {
    /// Reads its connections, and does everything that is due.
    fn run(&mut self, context: &mut Context<'_, '_>);

    /// Begins an operation, after the mesh has recovered.
    fn send_final_round(&mut self, _: &mut Context<'_, '_>) {}

    /// Describes an answer that it waits for.
    fn pending_work(&self) -> Option<String> {
        None
    }

    /// Records that it has ended with its host.
    fn crash(&mut self, _: &mut Context<'_, '_>) {}

    /// Records its state at the end of the run.
    fn finish(&mut self, _: &mut Context<'_, '_>) {}
}

/// All that a part uses while it runs.
struct Context<'a, 'b> {
    process: ProcessId,
    host: HostId,
    /// Whether it starts nothing new by itself, and ends its jobs at once.
    is_quiet: bool,
    keys: &'a mut Keys,
    outside: &'a mut Outside<'b>,
}

impl Context<'_, '_> {
    fn trace(&self, what: impl FnOnce() -> String) {
        (self.outside.watch).trace(|| format!("application {}: {}", self.process.0, what()));
    }

    /// Reports a message that a part has not `taken`, because it is invalid or unexpected.
    fn expect(&mut self, taken: Option<()>, client: ClientAt, frames: &[Bytes]) {
        if taken.is_none() {
            let text = format!("the library at {:?} got {frames:?}", client.1);
            self.outside.watch.refused(client.0, &text);
        }
    }
}

impl Applications {
    /// Describes an answer that an application waits for.
    pub fn pending_work(&self) -> Option<String> {
        let mut parts = self.running.iter().flatten().flat_map(|it| &it.parts);
        parts.find_map(|it| it.pending_work())
    }
}

impl World {
    /// Lets the applications of the plan run from now on.
    pub fn open_applications(&mut self) {
        let count = self.plan.applications.len();
        self.applications.running.resize_with(count, || None);
    }

    /// Starts the applications whose host has booted, and lets all check their timers.
    pub(super) fn tick_applications(&mut self) {
        for (index, slot) in self.applications.running.iter_mut().enumerate() {
            let plan = &self.plan.applications[index];
            if slot.is_none() && self.processes.values().any(|it| it.host == plan.host) {
                let process = ProcessId(FIRST_PROCESS + self.applications.started);
                self.applications.started += 1;
                let name = format!("application {}", process.0);
                self.watch.trace(|| format!("{name} starts: {plan:?}"));
                *slot = Some(Application {
                    process,
                    host: plan.host,
                    parts: plan.parts(&name, &self.plan, &mut self.dice, &mut self.watch),
                });
            }
        }
        self.each_part(|_| true, |part, context| part.run(context));
    }

    /// Lets a process read its connections, if it is an application.
    pub(super) fn wake_application(&mut self, process: ProcessId) {
        self.net.take_ready(process);
        self.each_part(
            |it| it.process == process,
            |part, context| part.run(context),
        );
    }

    /// Ends the applications of a lost host. Their connections stay open.
    pub(super) fn lose_applications(&mut self, host: HostId) {
        self.each_part(|it| it.host == host, |part, context| part.crash(context));
        for slot in &mut self.applications.running {
            if let Some(application) = slot.take_if(|it| it.host == host) {
                self.net.host_lost(host, application.process);
            }
        }
    }

    pub(super) fn send_final_round_of_applications(&mut self) {
        self.each_part(|_| true, |part, context| part.send_final_round(context));
        self.tick_applications();
    }

    /// Lets the applications receive all that is on their way, and records their state.
    pub(super) fn finish_applications(&mut self) {
        if !self.applications.running.is_empty() {
            self.run(FINAL_READING);
            self.each_part(|_| true, |part, context| part.finish(context));
        }
    }

    fn each_part(
        &mut self,
        is_meant: impl Fn(&Application) -> bool,
        mut what: impl FnMut(&mut dyn Part, &mut Context<'_, '_>),
    ) {
        let mut applications = std::mem::take(&mut self.applications);
        let is_quiet = self.quiet;
        let (mut outside, _) = self.outside();

        let running = applications.running.iter_mut().flatten();
        for application in running.filter(|it| is_meant(it)) {
            let mut context = Context {
                process: application.process,
                host: application.host,
                is_quiet,
                keys: &mut applications.keys,
                outside: &mut outside,
            };
            for part in &mut application.parts {
                what(&mut **part, &mut context);
            }
        }
        self.applications = applications;
    }
}
