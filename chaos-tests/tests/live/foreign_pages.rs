//! Any web page can make a browser send requests to a node on the user's machine. A node accepts
//! changes only from its own pages.

use chaos_tests::live::options::zmesh;
use chaos_tests::live::raw::Raw;
use chaos_tests::live::{Mesh, Node};

/// Sends a POST with this `Host` and these additional headers, and returns the response.
fn post(node: &Node, path: &str, host: &str, headers: &str) -> String {
    let mut raw = Raw::connect(&node.client);
    let head = format!("POST {path} HTTP/1.1\r\nHost: {host}\r\n{headers}");
    raw.send(format!("{head}Connection: close\r\nContent-Length: 0\r\n\r\n").as_bytes());
    String::from_utf8(raw.until_closed()).unwrap()
}

fn is_refused(answer: &str) -> bool {
    answer.starts_with("HTTP/1.1 403 ")
}

#[test]
fn a_page_whose_name_resolves_to_the_node_may_not_drain_it() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let port = node.client.rsplit(':').next().unwrap();
    let evil = format!("evil.example:{port}");
    for headers in [
        format!("Origin: http://{evil}\r\nSec-Fetch-Site: same-origin\r\n"),
        format!("Origin: http://{evil}\r\n"),
        "Sec-Fetch-Site: same-origin\r\n".into(),
    ] {
        let answer = post(node, "/api/v1/drain", &evil, &headers);
        assert!(is_refused(&answer), "{answer}");
        assert!(answer.contains("--http-host evil.example"), "{answer}");
    }
    assert_eq!(node.status().state, "ready");

    // Programs may use any host name.
    let answer = post(node, "/api/v1/reach", &evil, "");
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    let localhost = format!("localhost:{port}");
    let drain = zmesh().args(["drain", "--node", &localhost]).output();
    assert!(drain.unwrap().status.success());
}

#[test]
fn the_console_works_with_every_name_of_the_node() {
    let mesh = Mesh::start_with(1, &["--http-host", "console.example,other.example"]);
    let node = &mesh.nodes[0];
    let port = node.client.rsplit(':').next().unwrap();
    let localhost = format!("localhost:{port}");
    let names = ["n1", "console.example", "OTHER.example"];
    for host in [&*node.client, &localhost].into_iter().chain(names) {
        let headers = format!("Origin: http://{host}\r\nSec-Fetch-Site: same-origin\r\n");
        let answer = post(node, "/api/v1/reach", host, &headers);
        assert!(answer.starts_with("HTTP/1.1 200 "), "{host}: {answer}");
    }
}

#[test]
fn only_programs_may_read_under_a_foreign_name() {
    let mesh = Mesh::start(1);
    let get = |host: &str, agent: &str| {
        let mut raw = Raw::connect(&mesh.nodes[0].client);
        let head = format!("GET /api/v1/values?prefix=A HTTP/1.1\r\nHost: {host}\r\n");
        raw.send(format!("{head}User-Agent: {agent}\r\nConnection: close\r\n\r\n").as_bytes());
        String::from_utf8(raw.until_closed()).unwrap()
    };
    let browser = "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0";
    assert!(is_refused(&get("evil.example", browser)));
    assert!(!is_refused(&get("localhost", browser)));
    assert!(!is_refused(&get("evil.example", "Prometheus/3.0.0")));
}
