//! The OpenAPI document has all routes, and describes what a mesh really answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::{fs, thread};

use chaos_tests::live::service::{self, StopOnDrop};
use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::web::Call;
use chaos_tests::live::{Mesh, Node};
use serde_json::Value;
use zmesh_core::disk::Rows;

use super::{call, post, root};

fn read(file: &str) -> String {
    fs::read_to_string(root().join("node/src").join(file)).unwrap()
}

fn document() -> Value {
    serde_json::from_str(&read("control/openapi.json")).unwrap()
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Each operation with its method and path.
fn operations(document: &Value) -> Vec<(String, &String, &Value)> {
    let paths = entries(&document["paths"]);
    let all =
        paths.flat_map(|(path, it)| entries(it).map(move |it| (it.0.to_uppercase(), path, it.1)));
    all.collect()
}

fn resolve<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    let target = value["$ref"].as_str();
    target.map_or(value, |it| document.pointer(&it[1..]).expect(it))
}

/// Whether a value has the types and the required fields of a schema, and no other fields.
fn fits(document: &Value, schema: &Value, value: &Value) -> bool {
    let schema = resolve(document, schema);
    if schema["anyOf"].is_array() {
        return items(&schema["anyOf"]).any(|it| fits(document, it, value));
    }
    let is_of = |kind: &Value| match kind.as_str().unwrap_or_default() {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "integer" => value.is_u64(),
        "number" => value.is_number(),
        "boolean" => value.is_boolean(),
        kind => kind == "null" && value.is_null(),
    };
    let of_field = |name: &String| {
        schema["properties"]
            .get(name)
            .unwrap_or(&schema["additionalProperties"])
    };
    (is_of(&schema["type"]) || items(&schema["type"]).any(is_of))
        && items(&schema["required"]).all(|it| value.get(it.as_str().unwrap()).is_some())
        && entries(value).all(|(name, it)| fits(document, of_field(name), it))
        && items(value).all(|it| fits(document, &schema["items"], it))
}

#[test]
fn it_has_exactly_the_routes_of_the_node() {
    let (source, mut routed) = (read("control/api.rs"), BTreeSet::new());
    for route in source.split(".route(").skip(1) {
        let route = route.trim_start().strip_prefix('"').unwrap();
        let (path, rest) = route.split_once('"').unwrap();
        // A long route has its handlers on a line of their own.
        let handlers = rest.trim_start_matches(',').trim_start();
        let handlers = handlers.lines().next().unwrap();
        let methods = ["get", "post", "delete"].into_iter();
        let methods = methods.filter(|it| handlers.contains(&format!("{it}(")));
        routed.extend(methods.map(|it| format!("{} {path}", it.to_uppercase())));
    }
    routed.retain(|it| !it.ends_with("-here"));
    let document = document();
    let described = operations(&document)
        .into_iter()
        .map(|it| format!("{} {}", it.0, it.1));
    assert_eq!(BTreeSet::from_iter(described), routed);
}

/// A mesh shows some fields only in rare states, so they are compared with the source, too.
#[test]
fn its_schemas_have_the_fields_of_the_reports() {
    let folders = ["node/src/report", "node/data/src/report"].into_iter();
    let files = folders.flat_map(|it| fs::read_dir(root().join(it)).unwrap());
    let files = files.map(|it| fs::read_to_string(it.unwrap().path()).unwrap());
    let (source, document) = (
        files.chain([read("report.rs")]).collect::<String>(),
        document(),
    );
    let mut fields: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for text in source.split("pub struct ").skip(1) {
        let (name, body) = text.split("\n}").next().unwrap().split_once(" {").unwrap();
        let names = body
            .lines()
            .filter_map(|it| it.strip_prefix("    pub ")?.split(':').next());
        // The differences are flattened into the mesh.
        let name = if name == "Differences" { "Mesh" } else { name };
        fields.entry(name).or_default().extend(names);
    }
    // Values are streamed, so no type has these fields.
    let streamed = ["payloads", "age_seconds"];
    fields.entry("Value").or_default().extend(streamed);
    // A new field would break the released type.
    fields.entry("Retried").or_default().insert("next");
    for (name, fields) in fields {
        let described = entries(&document["components"]["schemas"][name]["properties"]);
        assert_eq!(
            BTreeSet::from_iter(described.map(|it| &it.0[..])),
            fields,
            "{name}"
        );
    }
}

/// Makes a dead letter and a waiting task, and returns the id of the first.
fn fill_queue(node: &Node) -> String {
    let worker = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    post(node, "push?queue=a", "task");
    worker.send_multipart(["$zmesh.work", "a", "1"], 0).unwrap();
    let id = String::from_utf8(receive(&worker, TIMEOUT).unwrap().remove(0)).unwrap();
    worker.send_multipart(["$zmesh.unwork", "a"], 0).unwrap();
    worker
        .send_multipart(["$zmesh.reject", &id, "no"], 0)
        .unwrap();
    wait::until_true("a dead letter", || node.queues()[0].dead > 0);
    post(node, "push?queue=a&delay=600000", "task");
    id
}

/// Calls an operation with its required parameters, and checks the response.
fn check(node: &Node, document: &Value, (method, path, operation): (&str, &str, &Value)) {
    let _client;
    let id = match path {
        "/api/v1/connections" => {
            _client = super::subscribe(node, "prefix=b");
            let all: Value = node.ask(path).unwrap();
            let streams = items(&all["connections"]).filter(|it| it["socket_type"] == "SUB");
            streams.last().unwrap()["id"].to_string()
        }
        "/api/v1/trace" => "1".into(),
        _ => fill_queue(node),
    };
    let parameters = items(&operation["parameters"]).map(|it| resolve(document, it));
    let required = parameters.filter(|it| it["required"] == true && it["in"] == "query");
    let pairs = required.map(|it| match it["name"].as_str().unwrap() {
        "id" => format!("id={id}&"),
        name => format!("{name}=a&"),
    });
    let (path, query) = (path.replace("{name}", "main.js"), pairs.collect::<String>());
    let optional = if path.ends_with("follow") {
        ""
    } else {
        "frames=true"
    };
    let line = format!("{method} {path}?{query}{optional}");
    let body = if path.ends_with("restore") {
        Rows::default().to_bytes()
    } else {
        "x".into()
    };
    let response = Call::new(&node.client, &line).body(body).send();
    let content = &operation["responses"][response.status.to_string()]["content"];
    let is_kind =
        |kind: &String| kind == "*/*" || response.headers.contains(&format!("type: {kind}"));
    let Some((kind, described)) = entries(content).find(|it| is_kind(it.0)) else {
        panic!("{line}: {:?}", response.text());
    };
    if kind == "application/json" {
        let answer: Value = serde_json::from_str(&response.text().1).unwrap();
        assert!(
            answer == *document || fits(document, &described["schema"], &answer),
            "{line}: {answer}"
        );
    }
}

#[test]
fn it_describes_the_responses_of_a_mesh() {
    let (mesh, document) = (Mesh::start_with(2, &["--topic", "a=keep=1"]), document());
    let (node, stop) = (&mesh.nodes[0], AtomicBool::new(false));
    post(node, "publish?topic=a", [0xff]);
    let mut stream = call(node, "GET subscribe?prefix=a").send();
    let mut expect_event = |name: &str| {
        let data = stream.event().unwrap().1;
        assert!(
            fits(&document, &document["components"]["schemas"][name], &data),
            "{data}"
        );
    };
    ["MessageEvent", "ReadyEvent"]
        .into_iter()
        .for_each(&mut expect_event);
    let mut all = operations(&document);
    all.sort_by_key(|it| (it.1 == "/api/v1/drain", it.0 != "GET"));
    thread::scope(|scope| {
        let _stopper = StopOnDrop(&stop);
        scope.spawn(|| service::serve(&stop, &mesh.nodes[1].endpoint(), "a"));
        node.wait_workers("a", 1);
        for (method, path, operation) in all {
            call(node, "DELETE queues?queue=a").send();
            check(node, &document, (&method, path, operation));
        }
    });
}
