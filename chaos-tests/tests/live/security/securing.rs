//! Adds a key to a running mesh, with the steps of docs/security.md, while messages are published.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use chaos_tests::live::keys::write_secret;
use chaos_tests::live::service::StopOnDrop;
use chaos_tests::live::token::token;
use chaos_tests::live::{Client, Language, Mesh, wait};
use zmesh_node::keys::KeyPair;

use super::keys::{Keys, connect, connect_to};

/// Interval between two messages. It is so short that some are in flight at each change.
const PAUSE: Duration = Duration::from_millis(1);

/// Publishes numbered messages while `change` runs, and then ends the publisher. Returns the next
/// number, and the result of `change`.
fn publish_during<T>(mut publisher: Client, first: u64, change: impl FnOnce() -> T) -> (u64, T) {
    let stop = &AtomicBool::new(false);
    thread::scope(|scope| {
        let sender = scope.spawn(move || {
            let mut number = first;
            while !stop.load(Ordering::SeqCst) {
                publisher.send(&["A", &number.to_string()]);
                number += 1;
                thread::sleep(PAUSE);
            }
            publisher.close();
            number
        });
        let stopper = StopOnDrop(stop);
        let changed = change();
        drop(stopper);
        (sender.join().unwrap(), changed)
    })
}

/// Receives messages until each of these numbers has arrived. Some arrive twice, because two nodes
/// deliver them.
fn expect_all(subscriber: &mut Client, numbers: Range<u64>) {
    let numbers = numbers.map(|number| token(number.to_string().as_bytes()));
    let mut missing: BTreeSet<String> = numbers.collect();
    while !missing.is_empty() {
        missing.remove(&subscriber.receive()[1]);
    }
}

/// Stops a node as a service manager does, and starts it again.
fn restart(mesh: &mut Mesh, node: usize) {
    mesh.nodes[node].signal("TERM");
    assert_eq!(mesh.nodes[node].wait_end(), Some(0));
    mesh.nodes[node].restart();
    mesh.settle();
}

#[test]
fn a_running_mesh_is_secured_without_losing_a_message() {
    let keys = Keys::new();
    let own = keys.client("trader");
    let (key, clients) = (keys.path("mesh.key_secret"), keys.path("clients"));
    let config = keys.path("zmesh.toml");
    fs::write(&config, "").unwrap();
    let mut mesh = Mesh::start_with(3, &["--config", &config]);
    // A node without seeds would accept messages before it knows the subscribers at other nodes.
    let seed = mesh.nodes[2].gossip.clone();
    mesh.nodes[0].options.seeds.push(seed);
    let closed = format!("key = [{key:?}]\nclients = {clients:?}\n");
    let allow = format!("{closed}plain-clients = \"allow\"\nplain-nodes = \"allow\"\n");
    let [first, second, third] = [0, 1, 2].map(|node: usize| mesh.nodes[node].endpoint());
    // The subscriber is connected to two nodes. It is ready when both have reported this.
    let two = [&second[..], &third];
    let mut plain = Client::start(Language::Python, "SUB", &two);
    plain.subscribe(&["A"]);
    plain.wait_ready(&["A"]);
    let mut publisher = Client::start(Language::Python, "PUB", &[&first]);
    publisher.reach(&mut plain);

    fs::write(&config, allow).unwrap();
    let (next, mut secured) = publish_during(publisher, 0, || {
        for node in 0..3 {
            restart(&mut mesh, node);
            if node > 0 {
                plain.wait_ready(&["A"]);
            }
        }
        let mut secured = connect_to(Language::Python, "SUB", &two, &own);
        secured.subscribe(&["A"]);
        secured.wait_ready(&["A"]);
        secured
    });
    expect_all(&mut plain, 0..next);
    drop(plain);
    let strangers_see = || {
        let url = format!("http://{}/api/v1/node", mesh.nodes[2].client);
        ureq::get(url).call().is_ok()
    };
    assert!(strangers_see(), "nodes without the key may ask");
    assert_eq!(mesh.nodes[2].status().encryption, "optional");

    let mut publisher = connect_to(Language::Python, "PUB", &[&first], &own);
    publisher.reach(&mut secured);
    fs::write(&config, closed).unwrap();
    let (end, ()) = publish_during(publisher, next, || {
        for node in &mesh.nodes {
            node.signal("HUP");
            node.logged("has new settings");
        }
        mesh.settle();
    });
    expect_all(&mut secured, next..end);
    let _stranger = Client::start(Language::Python, "SUB", &[&third]);
    wait::until_true("a client without a key to be refused", || {
        mesh.nodes[2].closed("encryption") > 0
    });
    assert!(!strangers_see());
    assert_eq!(mesh.nodes[2].status().encryption, "required");
}

#[test]
fn a_removed_mesh_key_disconnects_the_clients_that_use_it() {
    let keys = Keys::new();
    let own = keys.client("trader");
    let (new_file, old_file) = (keys.path("mesh.key_secret"), keys.path("old.key_secret"));
    let old = KeyPair::generate();
    write_secret(Path::new(&old_file), &old);
    let both = format!("key = [{new_file:?}, {old_file:?}]\n");
    let config = keys.path("zmesh.toml");
    fs::write(&config, &both).unwrap();
    let mesh = Mesh::start_with(1, &["--config", &config]);
    let node = &mesh.nodes[0];
    let change = |text: &str| {
        fs::write(&config, text).unwrap();
        node.signal("HUP");
    };
    let mut with_old = own.clone();
    with_old[0] = old.public.to_string();
    let mut outdated = connect(Language::Python, "SUB", node, &with_old);
    outdated.subscribe(&["A"]);
    let mut current = connect(Language::Python, "SUB", node, &own);
    current.subscribe(&["A"]);
    let mut publisher = connect(Language::Python, "XPUB", node, &own);
    publisher.reach(&mut current);
    publisher.send(&["A", "1"]);
    outdated.expect(&["A", "1"]);

    change(&format!("key = [{new_file:?}]\n"));
    wait::until_true("the old key to be refused", || {
        node.closed("server_key") > 0 && node.clients().len() == 2
    });
    publisher.send(&["A", "2"]);
    // Its library keeps trying. What came meanwhile was not for it.
    change(&both);
    outdated.wait_ready(&["A"]);
    publisher.send(&["A", "3"]);
    outdated.expect(&["A", "3"]);
    for number in ["1", "2", "3"] {
        current.expect(&["A", number]);
    }
}
