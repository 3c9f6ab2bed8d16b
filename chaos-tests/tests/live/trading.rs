//! The trading system of the examples: programs in several languages at the nodes of a real mesh.
//! Every accepted order must be filled exactly once, whichever node dies.

use std::path::Path;

use Language::{C, Node as JavaScript, Python};
use chaos_tests::live::running::Program;
use chaos_tests::live::socket::{connect, publisher, receive, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Language, Mesh, Node};
use zmesh_node::report;

/// An order as the programs print it, `AAPL 700 at 20001, order …`, and its state.
type Order = (String, String);

fn start(role: &str, language: Language, node: &Node, folder: &Path) -> Program {
    let mut command = language.example(role, folder);
    command.arg(node.endpoint());
    Program::start(command)
}

/// Reads orders until there are enough.
fn read_orders(program: &Program, orders: &mut Vec<Order>, enough: impl Fn(&[Order]) -> bool) {
    while !enough(orders) {
        let line = program.read_line();
        let (order, outcome) = line.split_once(": ").expect("an order and its outcome");
        orders.push((order.to_string(), outcome.to_string()));
    }
}

/// The state of the exchange's queue at its owner.
fn queue(node: &Node) -> Option<report::Queue> {
    let mut queues = node.queues().into_iter();
    queues.find(|it| it.name == "exchange")
}

#[test]
fn every_accepted_order_is_filled_once_although_the_owner_of_the_queue_dies() {
    let folder = tempfile::tempdir().unwrap();
    let start = |role, language, node| start(role, language, node, folder.path());
    let mut mesh = Mesh::start(3);
    let path = "/api/v1/owner?topic=exchange";
    let keeper = mesh.nodes[0].ask::<report::Owner>(path).unwrap().owner;
    mesh.nodes.sort_by_key(|it| it.options.name == keeper);
    let [first, second, dying] = [0, 1, 2].map(|it| &mesh.nodes[it]);

    let books = [(Python, first), (JavaScript, second)].map(|(it, at)| start("positions", it, at));
    let traders = [(Python, second), (JavaScript, first)].map(|(it, at)| start("trader", it, at));
    for node in [first, second] {
        node.wait_subscribed("FILL.");
        node.wait_subscribed("STOCK.");
    }
    let _exchanges =
        [(JavaScript, dying), (Python, first)].map(|(it, at)| start("exchange", it, at));
    let at = [(Python, dying), (JavaScript, first), (C, second)];
    let _risk = at.map(|(it, at)| start("worker", it, at));
    let publishers = Language::ALL.map(|it| start("publisher", it, first));
    let mut decided = [Vec::new(), Vec::new()];
    for (trader, decided) in traders.iter().zip(&mut decided) {
        read_orders(trader, decided, |orders| orders.len() >= 9);
    }
    drop(publishers);
    wait::until_true("the end of their quotes", || {
        first.metric("zmesh_connections", "\"PUB\"") + first.metric("zmesh_undone_messages", "")
            == 0
    });

    // Now send many at once, and kill the owner of the queue meanwhile.
    let quotes = publisher(&zmq::Context::new(), second.endpoint());
    let quote = |price: u32| {
        quotes
            .send_multipart(["STOCK.ZMQ", &price.to_string()], 0)
            .unwrap()
    };
    (1..300).rev().for_each(quote);
    let mut booked = [Vec::new(), Vec::new()];
    let mut wait_booked = |count| {
        for (book, booked) in books.iter().zip(&mut booked) {
            read_orders(book, booked, |orders| orders.len() >= count);
        }
    };
    wait_booked(50);
    mesh.nodes[2].kill();
    wait_booked(100);
    mesh.nodes[2].restart();
    quote(0);
    for (trader, decided) in traders.iter().zip(&mut decided) {
        let is_last = |(order, _): &Order| order.starts_with("ZMQ ") && order.contains(" at 0, ");
        read_orders(trader, decided, |orders| orders.last().is_some_and(is_last));
    }
    let (accepted, refused): (Vec<Order>, Vec<Order>) = decided
        .concat()
        .into_iter()
        .partition(|(_, answer)| answer == "ok");
    assert!(refused.iter().any(|(_, answer)| answer == "too much"));
    check_books(&mesh.nodes[0], books, booked, accepted);
}

/// Checks that the books contain exactly these orders, each once.
fn check_books(node: &Node, books: [Program; 2], booked: [Vec<Order>; 2], accepted: Vec<Order>) {
    let mut accepted: Vec<String> = accepted.into_iter().map(|(order, _)| order).collect();
    accepted.sort();
    let amount = |order: &String| -> u32 { order.split(' ').nth(1).unwrap().parse().unwrap() };
    assert!(accepted.iter().all(|it| amount(it) <= 1000));
    let bought = accepted.iter().filter(|it| it.starts_with("ZMQ "));
    let position: u32 = bought.map(amount).sum();
    let ends = publisher(&zmq::Context::new(), node.endpoint());
    let mut booked = booked;
    for (book, booked) in books.iter().zip(&mut booked) {
        read_orders(book, booked, |orders| orders.len() >= accepted.len());
    }
    wait::until_true("the end of all orders", || {
        queue(node).is_some_and(|it| it.ready + it.given + it.untaken == 0)
    });
    ends.send_multipart(["FILL.ZMQ", "last", "0", "0"], 0)
        .unwrap();
    for (book, mut booked) in books.iter().zip(booked) {
        let is_last = |(order, _): &Order| order.ends_with(" last");
        read_orders(book, &mut booked, |orders| {
            orders.last().is_some_and(is_last)
        });
        let (_, outcome) = booked.pop().unwrap();
        assert_eq!(outcome, format!("now {position}"));
        let mut booked: Vec<String> = booked.into_iter().map(|(order, _)| order).collect();
        booked.sort();
        assert_eq!(booked, accepted);
    }
    println!("{} orders filled", accepted.len());
}

#[test]
fn an_exchange_acks_an_order_when_its_fill_is_booked_and_fills_no_order_twice() {
    let mesh = Mesh::start(2);
    let [first, second] = [0, 1].map(|it| &mesh.nodes[it]);
    let context = zmq::Context::new();
    let trader = connect(&context, zmq::PUSH, &[first.endpoint()]);
    let push = |order: &str| {
        let task = ["exchange", order, "ZMQ", "100", "7"];
        trader.send_multipart(task, 0).unwrap();
    };
    let folder = tempfile::tempdir().unwrap();
    for language in [Python, JavaScript] {
        let order = |number| format!("{language:?}-{number}");
        // Another exchange has done everything except the ack when it dies.
        push(&order(1));
        let other = context.socket(zmq::DEALER).unwrap();
        other.set_identity(b"exchange").unwrap();
        other.connect(&first.endpoint()).unwrap();
        let book = subscriber(&context, first.endpoint(), &["FILL."]);
        other
            .send_multipart(["$zmesh.work", "exchange", "1"], 0)
            .unwrap();
        receive(&other, TIMEOUT).expect("an order");
        let fill = [
            "$zmesh.publish",
            &order(1),
            "FILL.ZMQ",
            &order(1),
            "100",
            "7",
        ];
        other.send_multipart(fill, 0).unwrap();
        receive(&other, TIMEOUT).expect("it is published");
        drop(other);
        let done = queue(first).map_or(0, |it| it.done_total);
        let _exchange = start("exchange", language, second, folder.path());
        let wait_done = |count| {
            wait::until_true("orders that are done", || {
                queue(first).is_some_and(|it| it.done_total == done + count)
            });
        };
        wait_done(1);
        let fill = |book: &zmq::Socket| receive_data(book, TIMEOUT).expect("a fill");
        assert_eq!(fill(&book)[1], order(1).as_bytes());
        push(&order(2));
        assert_eq!(fill(&book)[1], order(2).as_bytes());
        wait_done(2);
        // No program books the next fill for a while.
        drop(book);
        wait::until_true("no subscriber to fills", || {
            first.subscriptions().is_empty()
        });
        let taken = || second.metric("zmesh_messages_taken_total", "");
        let before = taken();
        push(&order(3));
        wait::until_true("a fill without a subscriber", || taken() > before);
        let late = connect(&context, zmq::SUB, &[first.endpoint()]);
        late.set_subscribe(b"FILL.").unwrap();
        assert_eq!(fill(&late)[1], order(3).as_bytes());
        wait_done(3);
    }
}
