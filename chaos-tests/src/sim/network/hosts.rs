//! The addresses of the hosts, and the firewalls in front of their ports.

use super::{Agenda, Conn, End, HostId, Network, Service, Time};
use crate::sim::outside::leased_address;

/// What a firewall does with packets for a closed port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Firewall {
    /// It drops them, so connections are silent.
    Drop,
    /// It answers with a reset, as if no process listened.
    Reject,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Interface {
    firewall: Option<(Service, Firewall)>,
    /// It keeps its connections, and drops new incoming ones on all ports.
    drops_new: bool,
    /// How often the address has changed.
    lease: u8,
}

impl Network {
    /// The current address of a service on a host.
    pub fn address(&self, host: HostId, service: Service) -> String {
        leased_address(host, self.interfaces[usize::from(host.0)].lease, service)
    }

    /// Gives a host another address. Its connections stay silent from now on.
    pub fn change_address(&mut self, host: HostId) {
        let lease = &mut self.interfaces[usize::from(host.0)].lease;
        *lease = lease.wrapping_add(1);
        for conn in self.conns.values_mut() {
            conn.is_misaddressed |= conn.hosts.contains(&host) && conn.hosts != [host; 2];
        }
    }

    /// Notes the address that a new connection has dialed.
    pub fn note_dialed(&mut self, end: End, address: &str) {
        let conn = &self.conns[&end.conn];
        let is_old = address != self.address(conn.hosts[1], conn.service);
        let conn = self.conns.entry(end.conn);
        conn.and_modify(|it| it.is_misaddressed = is_old);
    }

    /// Closes the link port of a host, also for established connections.
    pub fn close_port(&mut self, host: HostId, how: Firewall, now: Time, agenda: &mut Agenda) {
        self.close_service(host, Service::Link, how, now, agenda);
    }

    /// The same for any port.
    pub fn close_service(
        &mut self,
        host: HostId,
        service: Service,
        how: Firewall,
        now: Time,
        agenda: &mut Agenda,
    ) {
        self.interfaces[usize::from(host.0)].firewall = Some((service, how));
        for id in self.open_connections() {
            if self.filter(&self.conns[&id]) == Some(Firewall::Reject) {
                self.reset(id, now, agenda);
            }
        }
    }

    /// Lets a host drop all new incoming connections, or accept them again.
    pub fn drop_new(&mut self, host: HostId, drops_new: bool) {
        self.interfaces[usize::from(host.0)].drops_new = drops_new;
    }

    pub(super) fn admits_new(&self, from: HostId, to: HostId) -> bool {
        from == to || !self.interfaces[usize::from(to.0)].drops_new
    }

    /// Opens the closed port of a host.
    pub fn open_port(&mut self, host: HostId) {
        self.interfaces[usize::from(host.0)].firewall = None;
        self.drop_new(host, false);
    }

    pub(super) fn filter(&self, conn: &Conn) -> Option<Firewall> {
        let (service, how) = self.interfaces[usize::from(conn.hosts[1].0)].firewall?;
        (service == conn.service).then_some(how)
    }

    /// Whether the packets of this side of a connection arrive.
    pub(super) fn carries(&self, conn: &Conn, side: u8) -> bool {
        let (from, to) = conn.ways(side);
        let is_dropped = side == 0 && self.filter(conn) == Some(Firewall::Drop);
        let are_up = self.up[usize::from(from.0)] && self.up[usize::from(to.0)];
        self.path_between(from, to).open && are_up && !is_dropped && !conn.is_misaddressed
    }
}
