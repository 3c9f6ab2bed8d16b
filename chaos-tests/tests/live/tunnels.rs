//! Tunnels between real nodes, with plain TCP and with ZeroMQ sockets.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Duration;
use std::{fs, thread};

use chaos_tests::live::keys::write_secret;
use chaos_tests::live::network::Network;
use chaos_tests::live::socket::{self, receive};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node, Options};
use zmesh_node::keys::KeyPair;
use zmesh_node::report::{Endpoint, Endpoints};

use crate::jobs::run;

const BIND: &str = "--tunnel=name=app,bind=tcp://127.0.0.1:0";

/// A server, and the flag that offers it.
fn server() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let flag = format!(
        "--tunnel=name=app,connect=tcp://{}",
        listener.local_addr().unwrap()
    );
    (listener, flag)
}

fn start(flags: &[&str]) -> Mesh {
    Mesh::start_each(flags.len(), |node, it| it.flags(&[flags[node]]))
}

fn wait_end(node: &Node, index: usize, condition: impl Fn(&Endpoint) -> bool) -> Endpoint {
    wait::until("the state of a tunnel", || {
        let all = node.ask::<Endpoints>("/api/v1/endpoints")?.endpoints;
        all.into_iter().nth(index).filter(&condition)
    })
}

fn connect(node: &Node, index: usize) -> TcpStream {
    let address = wait_end(node, index, |it| it.state == "listening").address;
    let port: u16 = address.rsplit_once(':').unwrap().1.parse().unwrap();
    patient(
        node.options
            .inside(|| TcpStream::connect(("127.0.0.1", port)).unwrap()),
    )
}

fn accept(listener: &TcpListener) -> TcpStream {
    patient(wait::until("a connection", || listener.accept().ok()).0)
}

fn patient(stream: TcpStream) -> TcpStream {
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.set_write_timeout(Some(TIMEOUT)).unwrap();
    stream
}

fn pass(mut from: &TcpStream, mut to: &TcpStream) {
    let mut bytes = [0; 5];
    from.write_all(b"hello").unwrap();
    to.read_exact(&mut bytes).unwrap();
    assert_eq!(&bytes, b"hello");
}

fn rest(mut stream: &TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).unwrap();
    bytes
}

#[test]
fn ends_resets_and_deaths_follow_the_last_byte() {
    let (listener, offer) = server();
    let mut mesh = start(&[BIND, &offer]);
    let [near, far] = &mut mesh.nodes[..] else {
        unreachable!()
    };
    let pair = || (connect(near, 0), accept(&listener));

    let (client, server) = pair();
    pass(&server, &client);
    let bytes: Vec<u8> = (0..2_000_000_u32).flat_map(u32::to_le_bytes).collect();
    thread::scope(|scope| {
        scope.spawn(|| {
            (&client).write_all(&bytes).unwrap();
            client.shutdown(Shutdown::Write).unwrap();
        });
        assert!(rest(&server) == bytes);
    });
    pass(&server, &client);
    drop(server);
    assert_eq!(rest(&client), b"");
    assert_eq!(
        near.metric("zmesh_tunnel_bytes_total", "direction=\"in\""),
        8_000_000
    );

    // A socket with unread bytes closes with a reset, so the node's next write fails.
    let (mut client, mut server) = pair();
    server.write_all(b"unread").unwrap();
    client.peek(&mut [0]).unwrap();
    client.set_nodelay(true).unwrap();
    near.signal("STOP");
    server.write_all(b"too late").unwrap();
    client.write_all(&bytes[..40_000]).unwrap();
    drop(client);
    near.signal("CONT");
    assert!(rest(&server) == bytes[..40_000]);

    let (client, _server) = pair();
    far.kill();
    assert_eq!(rest(&client), b"");
    drop(client);
    wait::until_true("no connection", || {
        near.metric("zmesh_tunnel_connections", "") == 0
    });
    wait_end(near, 0, |it| it.is_down());
    for (command, text) in [
        ("check", "tunnel app"),
        ("doctor", "no node offers"),
        ("connections", "TUNNEL"),
    ] {
        let printed = || String::from_utf8(run(near, &[command]).stdout).unwrap();
        wait::until_true(text, || printed().contains(text));
    }
}

#[test]
fn a_program_that_ends_loses_no_bytes_to_a_reply_and_its_peer_cannot_write_for_ever() {
    let (listener, offer) = server();
    let mesh = start(&[BIND, &offer]);
    let near = &mesh.nodes[0];
    let pair = || (connect(near, 0), accept(&listener));
    let bytes: Vec<u8> = (0..150_000_u32).flat_map(u32::to_le_bytes).collect();

    let (mut client, mut server) = pair();
    near.signal("STOP");
    server.write_all(b"reply").unwrap();
    client.write_all(&bytes).unwrap();
    drop(client);
    near.signal("CONT");
    assert!(rest(&server) == bytes);

    let (mut client, mut server) = pair();
    client
        .set_write_timeout(Some(Duration::from_millis(500)))
        .unwrap();
    while client.write_all(&bytes).is_ok() {}
    drop(client);
    let error = (0..200).find_map(|_| server.write_all(&bytes).err());
    assert_ne!(error.expect("a reset").kind(), ErrorKind::WouldBlock);
}

#[test]
fn a_tunnel_that_connects_to_its_own_bound_end_names_the_remedy() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("zmesh.toml");
    fs::write(&file, "").unwrap();
    let ipc = format!(
        "--tunnel=name=ipc,bind=ipc://{}/app",
        folder.path().display()
    );
    let config = format!("--config={}", file.display());
    let flags: [&[&str]; 2] = [&[BIND, &ipc], &[&config]];
    let mesh = Mesh::start_each(2, |node, it| it.flags(flags[node]));
    let addresses =
        [0, 1].map(|end| wait_end(&mesh.nodes[0], end, |it| it.last_error.is_some()).address);
    let tables = ["app", "ipc"].iter().zip(&addresses);
    let tables =
        tables.map(|(name, to)| format!("[[tunnel]]\nname = '{name}'\nconnect = '{to}'\n"));
    fs::write(&file, String::from_iter(tables)).unwrap();
    mesh.nodes[1].signal("HUP");
    let _client = socket::connect(&zmq::Context::new(), zmq::DEALER, &addresses);
    for end in 0..2 {
        wait_end(&mesh.nodes[1], end, |it| {
            format!("{:?}", it.last_error).contains("its own bound end")
        });
    }
    assert_eq!(rest(&connect(&mesh.nodes[0], 0)), b"");
}

#[test]
fn a_client_waits_with_its_first_bytes_until_a_server_starts() {
    let network = Network::new(3);
    let offer = "--tunnel=name=app,connect=tcp://127.0.0.1:6000";
    let on = |host, it: Options| it.on(network.host(host), [5555, 5556, 5557]);
    let mesh = Mesh::start_each(3, |host, it| {
        on(host, it).flags(&[[BIND, offer, offer][host]])
    });
    let mut client = connect(&mesh.nodes[0], 0);
    client.write_all(b"first").unwrap();
    drop(connect(&mesh.nodes[0], 0));
    for node in &mesh.nodes[1..] {
        wait_end(node, 0, Endpoint::is_down);
    }
    let bind = || TcpListener::bind("127.0.0.1:6000").unwrap();
    let listener = mesh.nodes[2].options.inside(bind);
    listener.set_nonblocking(true).unwrap();
    let server = wait::until("the first client", || {
        let server = accept(&listener);
        (server.peek(&mut [0]).unwrap() > 0).then_some(server)
    });
    client.shutdown(Shutdown::Write).unwrap();
    assert_eq!(rest(&server), b"first");
    pass(&server, &client);
}

#[test]
fn clients_move_on_when_a_server_stops_and_when_its_node_drains() {
    let mut servers = [(); 3].map(|()| Some(server()));
    let [a, b, c] = servers.each_ref().map(|it| &it.as_ref().unwrap().1);
    let mut mesh = start(&[a, b, c, BIND]);
    for round in 0..3 {
        let mut clients = Vec::new();
        let index = wait::until("a server", || {
            clients.push(connect(&mesh.nodes[3], 0));
            let mut all = servers.iter();
            all.position(|it| it.as_ref().is_some_and(|it| it.0.accept().is_ok()))
        });
        let _server = servers[index].take();
        if round == 1 {
            mesh.nodes[index].signal("TERM");
            assert_eq!(mesh.nodes[index].wait_end(), Some(0));
        }
    }
}

#[test]
fn a_reload_adds_and_removes_tunnels_and_applies_plain_clients() {
    let (folder, (listener, _)) = (tempfile::tempdir().unwrap(), server());
    let [file, key] = ["zmesh.toml", "key"].map(|it| folder.path().join(it));
    write_secret(&key, &KeyPair::generate());
    fs::write(&file, "").unwrap();
    let flags = [
        format!("--config={}", file.display()),
        format!("--key={}", key.display()),
    ];
    let mesh = Mesh::start_with(1, &[&flags[0], &flags[1], "--plain-nodes=allow"]);
    let node = &mesh.nodes[0];
    let reload = |plain: &str, ends: &[(&str, &str, &str)]| {
        let tables = ends.iter().map(|(name, role, address)| {
            format!("[[tunnel]]\nname = '{name}'\n{role} = '{address}'\n")
        });
        fs::write(
            &file,
            format!("plain-clients = '{plain}'\n{}", String::from_iter(tables)),
        )
        .unwrap();
        node.signal("HUP");
    };
    let address = format!("tcp://{}", listener.local_addr().unwrap());
    let ends = [
        ("pair", "bind", "ipc://near"),
        ("pair", "connect", "ipc://far"),
        ("app", "bind", "tcp://127.0.0.1:0"),
        ("app", "bind", "tcp://*:0"),
        ("app/other", "bind", "tcp://127.0.0.1:0"),
        ("app", "connect", &address),
    ];
    reload("loopback", &ends);
    let ipc = |name| format!("ipc://{}/{name}", folder.path().display());
    let context = zmq::Context::new();
    let near = socket::connect(&context, zmq::PAIR, &[ipc("near")]);
    near.send("early", 0).unwrap();
    wait_end(node, 1, |it| it.is_down() && it.last_error.is_some());
    let far = socket::connect(&context, zmq::PAIR, &[]);
    far.bind(&ipc("far")).unwrap();
    assert_eq!(receive(&far, TIMEOUT).unwrap(), [b"early"]);
    assert_eq!(rest(&connect(node, 4)), b"", "this name is not offered");

    let [local, exposed] = [2, 3].map(|it| (connect(node, it), accept(&listener)));
    reload("refuse", &ends);
    assert_eq!([rest(&exposed.0), rest(&connect(node, 3))], [b""; 2]);
    assert!(listener.accept().is_err());
    pass(&local.0, &local.1);
    reload("refuse", &ends[..2]);
    assert_eq!([rest(&local.0), rest(&local.1)], [b""; 2]);
    far.send("late", 0).unwrap();
    assert_eq!(receive(&near, TIMEOUT).unwrap(), [b"late"]);
}

#[test]
fn a_connection_survives_the_move_of_its_link_to_a_relay() {
    let mut network = Network::new(3);
    let flags = [
        BIND,
        "--tunnel=name=app,connect=tcp://127.0.0.1:6000",
        "--tunnel=",
    ];
    let on = |host, it: Options| it.on(network.host(host), [5555, 5556, 5557]);
    let mesh = Mesh::start_each(3, |host, it| on(host, it).flags(&[flags[host]]));
    let listener = mesh.nodes[1]
        .options
        .inside(|| TcpListener::bind("127.0.0.1:6000").unwrap());
    listener.set_nonblocking(true).unwrap();
    let (client, server) = (connect(&mesh.nodes[0], 0), accept(&listener));
    network.cut_one_way(0, 1);
    pass(&client, &server);
    pass(&server, &client);
    pass(&connect(&mesh.nodes[0], 0), &accept(&listener));
    assert_eq!(mesh.nodes[0].metric("zmesh_link_relayed", "peer=\"n2\""), 1);
}
