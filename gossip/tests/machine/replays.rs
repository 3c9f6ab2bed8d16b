//! Recorded packets cannot stop a node.

use crate::network::{Network, host, ms, secs};

#[test]
fn the_packets_of_an_earlier_name_conflict_stop_no_node() {
    for seed in 0..20 {
        let mut net = Network::started(seed, 3);
        net.run(secs(30));
        net.recorded = Some(Vec::new());
        net.start_as("n2", &host(9), 1, &[&host(2)]);
        net.run_until(secs(2), |net| net.node(9).conflict.is_some());
        let mut recorded = net.recorded.replace(Vec::new()).unwrap();
        net.vanish(9);
        net.vanish(2);
        net.start(2, &[&host(0)]);
        // Later rounds also return the node's own challenges to it.
        for _ in 0..3 {
            for packet in &recorded {
                net.with(2, |machine, now| machine.handle_packet(packet, now));
            }
            net.run(ms(500));
            recorded.append(net.recorded.as_mut().unwrap());
        }
        assert_eq!(net.node(2).conflict, None);
        net.run_until(secs(10), |net| net.agree(3));
    }
}
