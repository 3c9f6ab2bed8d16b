//! How the hosts of a run differ: in their zones, weights, wall clocks and `[[topic]]` rules.

use std::collections::BTreeMap;
use std::time::Duration;

use zmesh_core::settings::{TopicOrder, TopicRule};

use super::Time;
use super::clients::ORDERED;
use super::clocks::CORRECT;
use super::dice::Dice;
use super::network::HostId;
use super::patterns::values::KEPT;

/// The differences between the hosts of a run.
#[derive(Clone, Debug, Default)]
pub struct Site {
    /// The number of zones, or 0 if nodes name none.
    pub zones: u16,
    /// How far the wall clock of each host is ahead. Without any, all are exact.
    pub skews: Vec<Time>,
    /// The wall clocks that a fault has set since: see [`Site::wall`].
    pub walls: BTreeMap<HostId, Time>,
    /// The `keep` of hosts whose rule differs, or `None` for those without any rule. The first host
    /// is never among them, and its node always restarts.
    pub rules: Vec<(HostId, Option<u32>)>,
    /// The hosts whose nodes have weight 0.
    pub weightless: Vec<HostId>,
    /// The hosts whose nodes announce only the oldest link version, as before their upgrade.
    pub older: Vec<HostId>,
}

impl Site {
    /// Random differences between this number of hosts.
    pub fn draw(dice: &mut Dice, hosts: usize) -> Self {
        let mut site = Self::default();
        if dice.chance(0.3) {
            site.zones = dice.between(2, 3) as u16;
        }
        if dice.chance(0.4) {
            let most = Duration::from_secs(dice.pick(&[1, 10, 3600]).unwrap_or(1));
            site.skews = (0..hosts).map(|_| dice.time(Time::ZERO, most)).collect();
        }
        if dice.chance(0.2) {
            for host in 1..hosts as u16 {
                if dice.chance(0.5) {
                    let keep = dice.pick(&[None, None, Some(2)]).flatten();
                    site.rules.push((HostId(host), keep));
                }
            }
        }
        site
    }

    /// The zone of a host.
    pub fn zone_of(&self, host: HostId) -> u16 {
        host.0 % self.zones.max(1)
    }

    /// The zone that the node of a host announces.
    pub fn zone_name(&self, host: HostId) -> String {
        match self.zones {
            0 => String::new(),
            _ => format!("zone{}", self.zone_of(host)),
        }
    }

    /// What the wall clock of a host would show at the world's time zero.
    pub fn wall(&self, host: HostId) -> Time {
        let skew = self.skews.get(usize::from(host.0));
        let first = CORRECT + skew.copied().unwrap_or_default();
        self.walls.get(&host).copied().unwrap_or(first)
    }

    /// Whether the node of a host has to return, because the others may lack its rules.
    pub fn needs(&self, host: HostId) -> bool {
        !self.rules.is_empty() && host.0 == 0
    }

    /// The rules of a host's node, if `keep` is the usual number of kept messages.
    pub fn topic_rules(&self, host: HostId, keep: u32) -> Vec<TopicRule> {
        let own = self.rules.iter().find(|(it, _)| *it == host);
        let Some(keep) = own.map_or(Some(keep), |(_, keep)| *keep) else {
            return Vec::new();
        };
        let rule = |prefix, keep| TopicRule {
            order: TopicOrder::Topic,
            keep,
            ..TopicRule::new(prefix)
        };
        vec![rule(ORDERED, 0), rule(KEPT, keep)]
    }
}
