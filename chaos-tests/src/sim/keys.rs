//! An operator who secures the running mesh or replaces its key, host by host.

use std::sync::Arc;
use std::time::Duration;

use zmesh_node::auth::Guard;
use zmesh_node::config::Security;
use zmesh_node::keys::KeyPair;

use super::Time;
use super::agenda::Event;
use super::dice::Dice;
use super::network::HostId;
use super::world::World;
use crate::oracle::Effect;

/// All hosts get a setting within this time, so that a large mesh is done before the repair ends.
const LONGEST_STEP: Time = Duration::from_secs(20);

/// The successive security settings of the hosts. All hosts get one before any host gets the next.
#[derive(Clone, Debug)]
pub struct KeyPlan {
    steps: Vec<Arc<Guard>>,
    /// The time between two hosts.
    every: Time,
}

impl KeyPlan {
    /// A mesh without a key.
    pub fn none() -> Self {
        Self::of([Security::default()])
    }

    /// A mesh with a key that does not change.
    pub fn constant() -> Self {
        Self::with_keys(&[&[1]])
    }

    /// The steps of docs/security.md for a running mesh without a key.
    pub fn securing() -> Self {
        let security = |plain_nodes| Security {
            keys: vec![key(1)],
            plain_nodes,
            ..Security::default()
        };
        Self::of([Security::default(), security(true), security(false)])
    }

    /// The steps of docs/security.md to replace the key.
    pub fn rotation() -> Self {
        Self::with_keys(&[&[1], &[1, 2], &[2, 1], &[2]])
    }

    /// A random plan. In most runs, the mesh has no key.
    pub fn draw(dice: &mut Dice) -> Self {
        let plan = match dice.below(10) {
            0 | 1 => Self::rotation(),
            2 => Self::securing(),
            _ => Self::none(),
        };
        let every = dice.time(Duration::from_millis(50), Duration::from_secs(1));
        Self { every, ..plan }
    }

    fn with_keys(steps: &[&[u8]]) -> Self {
        Self::of(steps.iter().map(|keys| Security {
            keys: keys.iter().copied().map(key).collect(),
            ..Security::default()
        }))
    }

    fn of(steps: impl IntoIterator<Item = Security>) -> Self {
        let steps = steps.into_iter().map(|it| Arc::new(Guard::new(it)));
        Self {
            steps: steps.collect(),
            every: Duration::from_millis(300),
        }
    }
}

fn key(number: u8) -> KeyPair {
    KeyPair::of_secret([number; 32])
}

/// The operator's progress.
#[derive(Debug)]
pub struct Rotation {
    /// The current step of each host.
    steps: Vec<usize>,
    next: Time,
}

impl Rotation {
    /// Every host has the first settings.
    pub fn new(hosts: usize) -> Self {
        Self {
            steps: vec![0; hosts],
            next: Time::MAX,
        }
    }

    /// Whether some hosts are still to get other settings.
    pub fn is_under_way(&self) -> bool {
        self.next < Time::MAX
    }
}

impl World {
    /// The security settings for a process that starts on this host.
    pub fn guard_of(&self, host: HostId) -> Arc<Guard> {
        let step = self.key_rotation.steps[usize::from(host.0)];
        Arc::clone(&self.plan.keys.steps[step])
    }

    /// Starts the changes of the settings.
    pub fn begin_key_rotation(&mut self) {
        if self.plan.keys.steps.len() > 1 {
            self.key_rotation.next = self.now;
        }
    }

    /// Gives the next host its next settings when it is time.
    pub fn rotate_keys(&mut self) {
        if self.now < self.key_rotation.next {
            return;
        }
        let hosts = self.key_rotation.steps.len() as u32;
        self.key_rotation.next = self.now + self.plan.keys.every.min(LONGEST_STEP / hosts);
        let steps = &mut self.key_rotation.steps;
        let last = self.plan.keys.steps.len() - 1;
        let behind = (0..steps.len()).min_by_key(|host| steps[*host]);
        let Some(host) = behind.filter(|host| steps[*host] < last) else {
            self.key_rotation.next = Time::MAX;
            return;
        };
        steps[host] += 1;
        self.watch.counts.key_changes += 1;
        self.watch.fault(Effect::Delay, &[], false);
        let host = HostId(host as u16);
        self.note(&("key", host));
        let guard = self.guard_of(host);
        let mut processes = self.processes.values_mut();
        if let Some(process) = processes.find(|process| process.host == host) {
            process.new_guard = Some(guard);
            self.agenda.add(self.now, Event::Wake(process.id));
        }
    }
}
