//! Generates `docs/http-api.md` from the OpenAPI document that every node serves.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{head, read, table};

const DOCUMENT: &str = "node/src/control/openapi.json";

const INTRODUCTION: &str = "\
`GET /api/v1/openapi.json` describes every field of the responses.

```sh
curl '127.0.0.1:5555/api/v1/owner?topic=STOCK.AAPL'
```

If the mesh is secured with a key, HTTP requests need a [password](security.md#http). Send the
password as a bearer token, or use basic authentication with any user name. `/livez`, `/readyz` and
`/metrics` need no password.

By default, a node refuses API calls from web pages that it has not served itself. To allow your own
[web page](browsers.md), list the page's origin in the setting `http-origin`.

To prevent DNS rebinding attacks, a node checks the host name in the URL that a browser requests.
The node accepts IP addresses, `localhost`, its node name, the host name of its client address, and
the names in the setting `http-host`. Other names get status 403. In a mesh with a key, this check
applies to POST, DELETE and WebSocket requests. In a mesh without a key, it also applies to GET
requests.

Programs other than browsers can use any host name to reach a node. The node treats a program as a
browser if it sends any of these headers: `Origin`, `Sec-Fetch-Site`, a `User-Agent` that contains
`Gecko`, or `Accept-Language` without `Sec-Fetch-Mode`.
";

/// The tags of the operations, each with the heading of its section.
const SECTIONS: [(&str, &str); 4] = [
    ("Pages", "Pages and health checks"),
    ("Messages", "Messages"),
    ("Observation", "State"),
    ("Operation", "Actions"),
];

/// A route, such as `GET /livez`, with its description.
type Operation<'a> = (String, &'a Value);

pub(super) fn page() -> Result<String> {
    let document: Value = serde_json::from_str(&read(DOCUMENT)?).context(DOCUMENT)?;
    let mut page = head("HTTP API", "the node's OpenAPI document");
    page += &format!(
        "{}\n\n{INTRODUCTION}",
        text(&document["info"]["description"])
    );
    let mut operations = Vec::new();
    for (path, methods) in entries(&document["paths"]) {
        let mut methods = Vec::from_iter(entries(methods));
        methods.sort_by_key(|(method, _)| *method != "get");
        for (method, operation) in methods {
            let is_listed = SECTIONS.iter().any(|it| operation["tags"][0] == it.0);
            ensure!(is_listed, "{method} {path} has no tag of {SECTIONS:?}");
            operations.push((format!("`{} {path}`", method.to_uppercase()), operation));
        }
    }
    for (tag, heading) in SECTIONS {
        let tagged = operations.iter().filter(|it| it.1["tags"][0] == tag);
        let rows = tagged.map(|it| row(&document, it));
        page += &format!("\n## {heading}\n\n");
        page += &table(["route", "meaning", "parameters", "JSON fields"], rows);
    }
    page += "\n## Errors\n\nAn error's body says what went wrong, and how to fix it.\n\n";
    Ok(page + &errors(&operations))
}

fn row(document: &Value, (route, operation): &Operation<'_>) -> [String; 4] {
    let (summary, description) = (&operation["summary"], &operation["description"]);
    let meaning = format!("{}. {}", text(summary), text(description));
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    let parameters = parameters.map(|it| parameter(resolve(document, it)));
    let body = operation["requestBody"]["description"].as_str();
    let parameters = parameters.chain(body.map(|it| format!("(body) {it}")));
    let schema = &operation["responses"]["200"]["content"]["application/json"]["schema"];
    let fields = entries(&resolve(document, schema)["properties"]);
    [
        route.clone(),
        meaning.trim_end().into(),
        Vec::from_iter(parameters).join("<br>"),
        Vec::from_iter(fields.map(|(name, _)| format!("`{name}`"))).join(", "),
    ]
}

fn parameter(parameter: &Value) -> String {
    let schema = &parameter["schema"];
    let choices = schema["enum"].as_array().map(|all| {
        let names = Vec::from_iter(all.iter().map(|it| format!("`{}`", text(it))));
        format!("one of {}", names.join(", "))
    });
    let default = schema
        .get("default")
        .map(|it| it.to_string().replace('"', "`"));
    let notes = [
        (parameter["required"] == true).then(|| "required".into()),
        (parameter["in"] == "header").then(|| "header".into()),
        (schema["type"] == "boolean").then(|| "boolean".into()),
        choices,
        default.map(|it| format!("default {it}")),
    ];
    let notes = Vec::from_iter(notes.into_iter().flatten());
    let mut line = format!("`{}`", text(&parameter["name"]));
    if !notes.is_empty() {
        line += &format!(" ({})", notes.join("; "));
    }
    if let Some(description) = parameter["description"].as_str() {
        line += &format!(": {description}");
    }
    line
}

/// Each error once, with the routes that can return it.
fn errors(operations: &[Operation<'_>]) -> String {
    let mut routes: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
    for (route, operation) in operations {
        for (status, response) in entries(&operation["responses"]) {
            if status.starts_with(['4', '5']) {
                let error = (status.as_str(), text(&response["description"]));
                routes.entry(error).or_default().push(route);
            }
        }
    }
    let rows = routes.into_iter();
    let rows = rows.map(|((status, meaning), all)| [status.into(), meaning.into(), all.join(", ")]);
    table(["status", "meaning", "routes"], rows)
}

fn resolve<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    let target = value["$ref"].as_str().and_then(|it| it.strip_prefix('#'));
    target.and_then(|it| document.pointer(it)).unwrap_or(value)
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
