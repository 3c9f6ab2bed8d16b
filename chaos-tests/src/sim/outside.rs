//! Everything outside a process that it can use: network, clock, randomness and checks.

use bytes::Bytes;

use super::Time;
use super::agenda::Agenda;
use super::dice::Dice;
use super::network::{End, HostId, Network, Service};
use super::process::ProcessId;
use super::tables::Tables;
use super::watch::Watch;

/// The world, as one process uses it while it runs.
pub struct Outside<'a> {
    /// The time of the world. The clock of the process can differ from it.
    pub now: Time,
    /// The network.
    pub net: &'a mut Network,
    /// Future events.
    pub agenda: &'a mut Agenda,
    /// Randomness.
    pub dice: &'a mut Dice,
    /// The checks.
    pub watch: &'a mut Watch,
    /// The cache of partition tables.
    pub tables: &'a mut Tables,
}

impl Outside<'_> {
    /// Returns the next bytes that this end has received.
    pub fn read(&mut self, end: End) -> Option<Bytes> {
        self.net.read(end, self.now, self.agenda)
    }

    /// Writes as many bytes as fit, and returns their number.
    pub fn write(&mut self, end: End, bytes: &Bytes) -> usize {
        self.net.write(end, bytes, self.now, self.agenda, self.dice)
    }

    /// Opens a connection from the first host to a service of the second.
    pub fn connect(&mut self, process: ProcessId, hosts: [HostId; 2], service: Service) -> End {
        self.net
            .connect(process, hosts, service, self.now, self.agenda)
    }

    /// Opens a connection to an address. It stays silent if no host has that address now.
    pub fn connect_to(
        &mut self,
        process: ProcessId,
        from: HostId,
        to: &str,
        service: Service,
    ) -> End {
        let end = self.connect(process, [from, host_of(to).unwrap_or(from)], service);
        self.net.note_dialed(end, to);
        end
    }

    /// Simulates a request and its reply without events. Returns `false` if the conditions of
    /// [`Network::exchange`] are not met.
    pub fn exchange(&mut self, end: End, bytes: [u64; 2], always: bool) -> bool {
        self.net.exchange(end, bytes, always, self.now)
    }

    /// Closes this end. Bytes that it has written still arrive.
    pub fn close(&mut self, end: End) {
        self.net.close(end, self.now, self.agenda, self.dice);
    }
}

/// The first address of a service on a host, as nodes announce it.
pub fn address(host: HostId, service: Service) -> String {
    leased_address(host, 0, service)
}

/// The address of a service on a host that has changed its address this often.
pub fn leased_address(host: HostId, lease: u8, service: Service) -> String {
    let [high, low] = host.0.to_be_bytes();
    let port = match service {
        Service::Client | Service::Library => 5555,
        Service::Gossip => 5556,
        Service::Link => 5557,
    };
    format!("10.{lease}.{high}.{low}:{port}")
}

/// The host of an address that [`address`] returned.
pub fn host_of(address: &str) -> Option<HostId> {
    let host = address.rsplit_once(':')?.0;
    let mut bytes = host.split('.').skip(2).map(str::parse::<u8>);
    let (high, low) = (bytes.next()?.ok()?, bytes.next()?.ok()?);
    Some(HostId(u16::from_be_bytes([high, low])))
}
