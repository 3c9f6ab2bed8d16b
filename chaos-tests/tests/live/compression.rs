//! Links compress while the network limits them, or as the setting says.

use chaos_tests::live::mesh::settle;
use chaos_tests::live::payloads::quotes;
use chaos_tests::live::relay::{Distant, Path};
use chaos_tests::live::socket::{publisher, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::security::keys::Keys;

/// The bytes before and after compression.
fn compressed(node: &Node) -> [u64; 2] {
    let name = |side| format!("zmesh_link_compression_{side}_bytes_total");
    ["input", "output"].map(|side| node.metric(&name(side), ""))
}

/// Returns a function that sends payloads between two nodes, and checks that all arrive in order.
fn path(from: &Node, to: &Node) -> impl Fn(&[Vec<u8>]) + use<> {
    let context = zmq::Context::new();
    let receiver = subscriber(&context, to.endpoint(), &["A"]);
    let sender = publisher(&context, from.endpoint());
    move |payloads| {
        for payload in payloads {
            sender.send_multipart([&b"A"[..], payload], 0).unwrap();
        }
        for payload in payloads {
            assert!(receive_data(&receiver, TIMEOUT).unwrap()[1] == *payload);
        }
    }
}

fn behind_a_slow_link(flags: &[&str]) -> (Mesh, Distant) {
    let mesh = Mesh::start_with(1, flags);
    let path = Path {
        bytes_per_second: Some(1_000_000),
        ..Path::default()
    };
    let distant = Distant::spawn(mesh.next_options(), "127.0.0.1", path).ready();
    settle(&[&mesh.nodes[0], &distant.node]);
    (mesh, distant)
}

#[test]
fn a_slow_link_compresses_by_itself_and_loses_nothing() {
    let (mesh, distant) = behind_a_slow_link(&[]);
    let (pass, quotes) = (path(&mesh.nodes[0], &distant.node), quotes(10_000));
    let [before, after] = wait::until("compression", || {
        pass(&quotes);
        Some(compressed(&mesh.nodes[0])).filter(|it| it[0] > 1_000_000)
    });
    assert!(after < before / 2, "{before} became {after}");
}

#[test]
fn a_slow_link_does_not_compress_if_the_setting_forbids_it() {
    let (mesh, distant) = behind_a_slow_link(&["--link-compression", "off"]);
    let (pass, quotes) = (path(&mesh.nodes[0], &distant.node), quotes(10_000));
    (0..2).for_each(|_| pass(&quotes));
    assert_eq!(compressed(&mesh.nodes[0]), [0, 0]);
}

#[test]
fn encrypted_links_compress_messages_of_any_size_but_pause_for_random_ones() {
    let keys = Keys::new();
    let mesh = keys.mesh(&["--link-compression", "on", "--plain-clients", "allow"]);
    let pass = path(&mesh.nodes[0], &mesh.nodes[1]);
    let mut payloads = quotes(20_000);
    payloads.insert(10_000, payloads.concat());
    pass(&payloads);
    let [before, after] = compressed(&mesh.nodes[0]);
    assert!(
        before > 4_000_000 && after < before / 2,
        "{before} became {after}"
    );

    // The pause lasts a second. The messages follow each other directly, because reading the
    // metrics between them can take longer than that.
    let mut noise = vec![0u8; 200_000];
    StdRng::seed_from_u64(1).fill(&mut noise[..]);
    let mut payloads = vec![noise; 20];
    payloads.extend(quotes(1));
    pass(&payloads);

    let tried = compressed(&mesh.nodes[0])[0] - before;
    assert!(tried < 19 * 200_000, "{tried} random bytes were compressed");
}
