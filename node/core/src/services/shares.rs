//! Limits the number and size of each restricted client's unanswered requests, so that one client
//! cannot use up the limits of a node or a service.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Limits;
use crate::invariants::invariant;

/// The number and size of each restricted client's unanswered requests, by the client's name.
#[derive(Debug, Default)]
pub(super) struct Shares(BTreeMap<String, Share>);

#[derive(Debug, Default)]
struct Share {
    requests: usize,
    bytes: usize,
    by_service: BTreeMap<Bytes, u32>,
}

impl Shares {
    /// Adds a request with a body of `bytes` to a restricted client's count of unanswered requests,
    /// even if it does not fit. Returns whether it fits into the fraction that one client may use
    /// of the node's `limits` and of the service's limit `in_flight`.
    pub(super) fn add(
        &mut self,
        client: &str,
        service: &Bytes,
        bytes: usize,
        in_flight: u32,
        limits: &Limits,
    ) -> bool {
        let share = self.0.entry(client.into()).or_default();
        let open = share.by_service.entry(service.clone()).or_default();
        // Allow one client half of each limit on the number of requests, but only a quarter of the
        // byte limit. The client can send through several nodes, and those bytes add up at the
        // service's owner.
        let fits = *open < in_flight.div_ceil(2)
            && share.requests < limits.node_in_flight.div_ceil(2)
            && share.bytes <= limits.bytes / 4;
        *open += 1;
        share.requests += 1;
        share.bytes += bytes;
        fits
    }

    /// Subtracts a finished request from its client's share. Forgets a client that has no requests
    /// left.
    pub(super) fn remove(&mut self, client: &str, service: &Bytes, bytes: usize) {
        let Some(share) = self.0.get_mut(client) else {
            return;
        };
        share.requests -= 1;
        share.bytes -= bytes;
        match share.by_service.get_mut(service) {
            Some(open @ 2..) => *open -= 1,
            _ => {
                share.by_service.remove(service);
            }
        }
        if share.requests == 0 {
            invariant("a client without requests uses none of its share", || {
                share.bytes == 0 && share.by_service.is_empty()
            });
            self.0.remove(client);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_client_count_across_services_until_its_requests_end() {
        let (mut shares, limits) = (Shares::default(), Limits::default());
        let [one, other] = ["one", "other"].map(Bytes::from);
        assert!(shares.add("guest", &one, limits.bytes, 100, &limits));
        assert!(!shares.add("guest", &other, 1, 100, &limits));
        assert!(shares.add("trader", &other, 1, 100, &limits));
        shares.remove("guest", &one, limits.bytes);
        assert!(shares.add("guest", &other, 1, 100, &limits));
    }
}
