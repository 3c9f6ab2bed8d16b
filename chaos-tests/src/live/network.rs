//! A network of virtual hosts, and faults for it.
//!
//! Each host is a network namespace with one address. Virtual cables connect them to a switch,
//! which is a namespace with a bridge. The firewall rules of this file drop packets in the switch,
//! so hosts get no error. ARP still works while hosts are separated, as behind a router.

use super::namespace::Namespace;
use std::fmt::Write;
use std::sync::Arc;

/// Bytes that a slow cable sends immediately. More bytes wait in its queue.
const SLOW_BURST: &str = "16kb";
const SLOW_QUEUE: &str = "256kb";

/// The address of the observer. Addresses of hosts are always lower.
const WATCHER: &str = "10.77.255.1";

/// Hosts by number, from 0.
pub struct Network {
    switch: Arc<Namespace>,
    hosts: Vec<Host>,
    rules: Vec<Rule>,
    slow: Vec<usize>,
}

/// A host. Clones are the same one.
#[derive(Clone, Debug)]
pub struct Host {
    /// The namespace of its programs.
    pub namespace: Arc<Namespace>,
    /// Its address.
    pub address: String,
}

/// The faults of packets from one host to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Rule {
    from: usize,
    to: usize,
    /// Percentage of dropped packets.
    percent: u32,
}

impl Network {
    /// Creates this number of connected hosts.
    ///
    /// # Panics
    /// If network namespaces are not permitted. The message says what to do.
    pub fn new(hosts: usize) -> Self {
        let switch = Arc::new(Namespace::new());
        let setup = "link set lo up\nlink add switch type bridge\nlink set switch up\n";
        switch.run("ip", &["-batch", "-"], setup);
        let mut network = Self {
            switch,
            hosts: Vec::new(),
            rules: Vec::new(),
            slow: Vec::new(),
        };
        for _ in 0..hosts {
            network.add_host();
        }
        network
    }

    /// Adds a host, and returns its number.
    pub fn add_host(&mut self) -> usize {
        let number = self.hosts.len();
        let namespace = self.switch.another();
        let (cable, holder) = (cable(number), namespace.holder());
        let plug = format!(
            "link add {cable} type veth peer name eth0 netns {holder}\n\
             link set {cable} master switch up\n"
        );
        self.switch.run("ip", &["-batch", "-"], &plug);
        let address = format!("10.77.{}.{}", number / 250, number % 250 + 1);
        let setup =
            format!("link set lo up\naddress add {address}/16 dev eth0\nlink set eth0 up\n");
        namespace.run("ip", &["-batch", "-"], &setup);
        self.hosts.push(Host {
            namespace: Arc::new(namespace),
            address,
        });
        number
    }

    /// A host.
    pub fn host(&self, number: usize) -> &Host {
        &self.hosts[number]
    }

    /// A host at the switch for observers. It reaches all hosts, whatever faults separate them.
    pub fn watcher(&self) -> Host {
        let address = WATCHER.to_string();
        let setup = format!("address replace {address}/16 dev switch\n");
        self.switch.run("ip", &["-batch", "-"], &setup);
        Host {
            namespace: Arc::clone(&self.switch),
            address,
        }
    }

    /// Drops all packets between two hosts.
    pub fn cut(&mut self, one: usize, other: usize) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Drops all packets from one host to another. The other direction still works.
    pub fn cut_one_way(&mut self, from: usize, to: usize) {
        self.cut_each(&[(from, to)]);
    }

    /// Begins several one-way cuts at the same moment.
    pub fn cut_each(&mut self, pairs: &[(usize, usize)]) {
        self.add_rules(pairs, 100);
    }

    /// Closes a TCP port in the host's own firewall, also for established connections.
    /// The verdict is one of nftables, such as `drop`.
    pub fn close_port(&self, host: usize, port: u16, verdict: &str) {
        self.filter_received(host, &format!("tcp dport {port} {verdict}"));
    }

    /// Applies a rule of nftables to the packets that a host receives.
    pub fn filter_received(&self, host: usize, rule: &str) {
        let rules = format!(
            "add table ip faults\n\
             add chain ip faults input {{ type filter hook input priority 0; }}\n\
             add rule ip faults input iifname eth0 {rule}\n"
        );
        self.hosts[host].namespace.run("nft", &["-f", "-"], &rules);
    }

    /// Removes all rules from the hosts' own firewalls.
    pub fn open_firewalls(&self) {
        for host in &self.hosts {
            host.namespace.run("nft", &["-f", "-"], "flush ruleset\n");
        }
    }

    /// Drops the packets from a host that match an expression of nftables.
    pub fn drop_sent(&self, host: usize, matching: &str) {
        let rules = format!(
            "add table ip faults\n\
             add chain ip faults output {{ type filter hook output priority 0; }}\n\
             add rule ip faults output oifname eth0 {matching} drop\n"
        );
        self.hosts[host].namespace.run("nft", &["-f", "-"], &rules);
    }

    /// Drops all packets between these hosts and the others.
    pub fn isolate(&mut self, side: &[usize]) {
        let others: Vec<usize> = (0..self.hosts.len())
            .filter(|it| !side.contains(it))
            .collect();
        let pairs: Vec<_> = side
            .iter()
            .flat_map(|one| {
                others
                    .iter()
                    .flat_map(|other| [(*one, *other), (*other, *one)])
            })
            .collect();
        self.add_rules(&pairs, 100);
    }

    /// Drops all packets that a host sends. It still receives packets.
    pub fn mute(&mut self, host: usize) {
        let others = (0..self.hosts.len()).filter(|it| *it != host);
        let pairs: Vec<_> = others.map(|other| (host, other)).collect();
        self.add_rules(&pairs, 100);
    }

    /// Drops all packets to a host. It can still send packets.
    pub fn deafen(&mut self, host: usize) {
        let others = (0..self.hosts.len()).filter(|it| *it != host);
        let pairs: Vec<_> = others.map(|other| (other, host)).collect();
        self.add_rules(&pairs, 100);
    }

    /// Drops this percentage of the packets between all hosts.
    pub fn drop(&mut self, percent: u32) {
        let hosts = 0..self.hosts.len();
        let pairs: Vec<_> = hosts
            .clone()
            .flat_map(|from| hosts.clone().map(move |to| (from, to)))
            .filter(|(from, to)| from != to)
            .collect();
        self.add_rules(&pairs, percent);
    }

    /// Limits the bandwidth of a host in both directions, in kilobits per second.
    pub fn slow(&mut self, host: usize, kilobits: u32) {
        let shape = |device: &str| {
            format!(
                "qdisc replace dev {device} root tbf rate {kilobits}kbit \
                 burst {SLOW_BURST} limit {SLOW_QUEUE}\n"
            )
        };
        self.switch
            .run("tc", &["-batch", "-"], &shape(&cable(host)));
        let namespace = &self.hosts[host].namespace;
        namespace.run("tc", &["-batch", "-"], &shape("eth0"));
        self.slow.push(host);
    }

    /// Resets all established connections between a host and the others, at both ends.
    pub fn reset(&self, host: usize) {
        let Host { namespace, address } = &self.hosts[host];
        let to_others = format!("src {address} and not dst {address}");
        namespace.run("ss", &["-K", "state", "established", &to_others], "");
    }

    /// Ends all faults, except those in the hosts' own firewalls.
    pub fn heal(&mut self) {
        self.rules.clear();
        self.apply();
        for host in std::mem::take(&mut self.slow) {
            let restore = |device: &str| format!("qdisc del dev {device} root\n");
            self.switch
                .run("tc", &["-batch", "-"], &restore(&cable(host)));
            let namespace = &self.hosts[host].namespace;
            namespace.run("tc", &["-batch", "-"], &restore("eth0"));
        }
    }

    fn add_rules(&mut self, pairs: &[(usize, usize)], percent: u32) {
        let rules = pairs.iter().map(|&(from, to)| Rule { from, to, percent });
        self.rules.extend(rules);
        self.apply();
    }

    /// Replaces all firewall rules at once.
    fn apply(&self) {
        self.switch.run("nft", &["-f", "-"], &ruleset(&self.rules));
    }
}

/// The name of the switch's end of a host's cable.
fn cable(host: usize) -> String {
    format!("host{host}")
}

fn ruleset(rules: &[Rule]) -> String {
    let mut lines = String::from("flush ruleset\n");
    if rules.is_empty() {
        return lines;
    }
    lines.push_str("table bridge faults {\n  chain forward {\n");
    lines.push_str("    type filter hook forward priority 0; policy accept;\n");
    for Rule { from, to, percent } in rules {
        let (from, to) = (cable(*from), cable(*to));
        let chance = match percent {
            100 => String::new(),
            _ => format!(" numgen random mod 100 < {percent}"),
        };
        let _ = writeln!(
            lines,
            "    ether type ip iifname \"{from}\" oifname \"{to}\"{chance} drop"
        );
    }
    lines.push_str("  }\n}\n");
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{ErrorKind, Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::time::Duration;

    const PORT: u16 = 7000;

    /// Connects the first host to the second, and returns both ends of the connection.
    fn connect(network: &Network) -> (TcpStream, TcpStream) {
        let (from, to) = (network.host(0), network.host(1));
        let address = (to.address.as_str(), PORT);
        let listener = to.namespace.inside(|| TcpListener::bind(address));
        let listener = listener.expect("the port is free");
        let one = from.namespace.inside(|| TcpStream::connect(address));
        (
            one.expect("a way there"),
            listener.accept().expect("the connection").0,
        )
    }

    fn arrives(from: &mut TcpStream, to: &mut TcpStream) -> bool {
        let patience = Duration::from_millis(300);
        to.set_read_timeout(Some(patience)).expect("above zero");
        from.write_all(b"x").expect("room for a byte");
        to.read(&mut [0]).is_ok_and(|count| count == 1)
    }

    #[test]
    fn a_cut_stops_bytes_until_it_is_healed() {
        let mut network = Network::new(3);
        let (mut one, mut other) = connect(&network);
        assert!(arrives(&mut one, &mut other));
        network.cut(0, 2);
        assert!(arrives(&mut one, &mut other), "the cut is elsewhere");
        network.cut_one_way(0, 1);
        assert!(!arrives(&mut one, &mut other));
        network.heal();
        other.set_read_timeout(None).expect("no limit");
        assert_eq!(other.read(&mut [0]).expect("it was sent"), 1);
        network.isolate(&[1, 2]);
        assert!(!arrives(&mut other, &mut one));
    }

    #[test]
    fn a_reset_affects_only_the_connections_of_its_host() {
        let network = Network::new(3);
        let (mut one, mut other) = connect(&network);
        network.reset(2);
        assert!(arrives(&mut one, &mut other), "the reset is elsewhere");
        network.reset(1);
        let ends = [&mut one, &mut other].map(|end| end.read(&mut [0]));
        assert_eq!(
            ends[0].as_ref().map_err(std::io::Error::kind),
            Err(ErrorKind::ConnectionReset)
        );
        assert!(ends[1].is_err());
    }

    #[test]
    fn a_slow_cable_limits_the_bandwidth() {
        let mut network = Network::new(2);
        let (mut one, mut other) = connect(&network);
        let start = std::time::Instant::now();
        network.slow(1, 800);
        one.write_all(&[0; 100_000]).expect("room for it");
        other.read_exact(&mut [0; 100_000]).expect("all of it");
        assert!(
            start.elapsed() > Duration::from_millis(500),
            "a second's worth"
        );
        network.heal();
    }

    #[test]
    fn rules_name_both_ends() {
        let rule = Rule {
            from: 1,
            to: 2,
            percent: 10,
        };
        let text = ruleset(&[rule]);
        assert!(
            text.contains("iifname \"host1\" oifname \"host2\" numgen random mod 100 < 10 drop")
        );
        assert!(!ruleset(&[]).contains("table"));
    }
}
