//! Workers whose socket is connected to two nodes. ZeroMQ may send their messages over either
//! connection.

use std::time::Duration;

use zmesh_core::mesh::ClientId;

use super::{Client, STEP, World};

impl World {
    /// Connects a worker to two random nodes.
    pub(crate) fn serve_twice(&mut self) {
        let pair = [self.connect(), self.connect()];
        self.join(pair);
        pair.into_iter().for_each(|client| self.serve(client));
    }

    /// Notes that two connections belong to one socket.
    fn join(&mut self, pair: [u32; 2]) {
        for (client, twin) in [(pair[0], pair[1]), (pair[1], pair[0])] {
            self.clients.get_mut(&client).expect("it is there").twin = Some(twin);
        }
    }

    /// Lets all workers complete their requests. Then no node may believe that a worker has one,
    /// because its credit would be blocked for ever.
    pub(crate) fn end_all(&mut self) {
        let is_busy = |it: &Client| {
            let has = !it.in_flight.is_empty() || !it.left_over.is_empty();
            has && !it.frozen
        };
        while let Some(client) = self.clients.iter().find(|(_, it)| is_busy(it)) {
            self.answer(*client.0);
            self.deliver_all();
        }
        let is_known = |it: &Client| !it.frozen && !it.has_lost_twin;
        for (id, client) in self.clients.iter().filter(|(_, it)| is_known(it)) {
            let in_flight = self.mesh.nodes[&client.node].in_flight_of(ClientId(*id));
            assert_eq!(in_flight, 0, "client {id} has nothing");
        }
    }

    /// Handles the death of a node: its workers send the replies to its requests over their other
    /// connection.
    pub(crate) fn end_connections(&mut self, node: u64) {
        let here = self.clients.iter().filter(|(_, it)| it.node == node);
        let here: Vec<u32> = here.map(|(id, _)| *id).collect();
        let ended: Vec<Client> = here
            .iter()
            .filter_map(|id| self.clients.remove(id))
            .collect();
        for client in ended {
            let twin = client.twin.and_then(|twin| self.clients.get_mut(&twin));
            if let Some(twin) = twin {
                (twin.twin, twin.has_lost_twin) = (None, true);
                let ids = client.in_flight.into_iter().map(|(id, _)| id);
                twin.left_over.extend(ids.zip(client.bodies));
            }
        }
    }

    /// A worker that is registered for a service at two nodes, and a requester.
    fn two_nodes(service: &str) -> (Self, [u32; 2], u32) {
        let mut world = Self::new(0, 2);
        let pair = [world.connect_to(1), world.connect_to(2)];
        world.join(pair);
        for client in pair {
            let state = world.clients.get_mut(&client).expect("it is there");
            state.serves.insert(service.into(), 1);
            world.send(client, &[b"$zmesh.serve", service.as_bytes(), b"1"]);
        }
        world.deliver_all();
        let requester = world.connect_to(1);
        (world, pair, requester)
    }

    /// Sends a request. Returns the connection over which the worker got it.
    fn ask_one(&mut self, requester: u32, service: usize) -> Option<u32> {
        self.ask_for(requester, service);
        self.deliver_all();
        let mut clients = self.clients.iter();
        let holder = clients.find(|(_, it)| !it.in_flight.is_empty());
        holder.map(|(client, _)| *client)
    }

    /// Sends the reply to a request over another connection.
    fn answer_over(&mut self, holder: u32, speaker: u32) {
        let state = self.clients.get_mut(&holder).expect("it is there");
        let ((id, _), tag) = (state.in_flight.remove(0), state.bodies.remove(0));
        self.send(speaker, &[&id, b"done", &tag]);
        self.deliver_all();
    }
}

#[test]
fn a_worker_with_a_credit_of_one_can_reply_over_either_connection() {
    let (mut world, pair, requester) = World::two_nodes("orders");
    for number in 0..100 {
        let holder = world.ask_one(requester, 1).expect("a worker is free");
        world.answer_over(holder, pair[number % 2]);
    }
    assert_eq!(world.outcomes["orders answered"], 100);
}

#[test]
fn a_worker_gets_more_requests_although_the_node_that_got_its_reply_has_died() {
    let (mut world, [first, second], requester) = World::two_nodes("orders");
    assert_eq!(world.ask_one(requester, 1), Some(first), "the nearest one");
    world.answer_over(first, second);
    assert_eq!(world.ask_one(requester, 1), Some(first));
    let state = world.clients.get_mut(&first).expect("it is there");
    let ((id, _), tag) = (state.in_flight.remove(0), state.bodies.remove(0));
    world.send(second, &[&id, b"done", &tag]);
    world.kill(2);
    assert_eq!(world.ask_one(requester, 1), None, "its credit is used");
    for _ in 0..300 {
        world.pass(STEP);
    }
    world.send(first, &[b"$zmesh.serve", b"orders", b"1"]);
    assert_eq!(world.ask_one(requester, 1), Some(first));
}

#[test]
fn a_worker_that_leaves_at_one_node_gets_nothing_more_from_the_other() {
    let (mut world, [first, second], requester) = World::two_nodes("orders");
    let holder = world.ask_one(requester, 1).expect("a worker is free");
    let other = if holder == first { second } else { first };
    world.answer_over(holder, other);
    world.send(other, &[b"$zmesh.unserve", b"orders"]);
    world.deliver_all();
    assert_eq!(world.ask_one(requester, 1), None);
}

#[test]
fn heartbeats_at_one_node_are_sufficient_for_a_majordomo_worker() {
    let (mut world, [first, second]) = (World::new(0, 2), [1, 2]);
    let pair = [first, second].map(|node| world.connect_to(node));
    let requester = world.connect_to(1);
    let worker = world.clients.get_mut(&pair[0]).expect("it is there");
    worker.serves.insert("orders".into(), 1);
    world.send(pair[0], &[b"MDPW02", &[1], b"orders"]);
    world.deliver_all();
    for number in 0..20 {
        assert_eq!(world.ask_one(requester, 1), Some(pair[0]));
        let state = world.clients.get_mut(&pair[0]).expect("it is there");
        let ((id, _), tag) = (state.in_flight.remove(0), state.bodies.remove(0));
        let speaker = pair[usize::from(number != 1)];
        world.send(speaker, &[b"MDPW02", &[4], &id, b"", b"done", &tag]);
        world.deliver_all();
        for _ in 0..2 {
            world.send(pair[1], &[b"MDPW02", &[5]]);
            world.deliver_all();
            world.pass(Duration::from_secs(2));
        }
    }
    assert_eq!(world.outcomes["orders answered"], 20);
    assert!(world.out.is_empty(), "no worker was disconnected");
}
