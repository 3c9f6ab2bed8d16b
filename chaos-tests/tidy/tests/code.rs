//! Checks the mechanical rules for the code of this project.
//!
//! Most rules have no exceptions. Where one needs an exception, this file lists it with its reason.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use zmesh_tidy::{
    Source, code, count_code, files, functions, gives_up, has_word, metric_names, own_dependencies,
    root, test_modules, tuple_parameters, used_modules,
};

/// Comments and blank lines do not count, so that no limit is a reason to leave them out.
const MAX_FILE_LINES: usize = 500;
const MAX_FUNCTION_LINES: usize = 80;
const MAX_COLUMNS: usize = 100;

/// The permitted dependencies of each crate within this workspace.
const ARROWS: [(&str, &[&str]); 9] = [
    ("gossip", &[]),
    ("partition", &[]),
    ("node/zmtp", &[]),
    ("node/handshake", &["zmesh-zmtp"]),
    ("node/client", &["zmesh-handshake", "zmesh-zmtp"]),
    (
        "node/core",
        &["zmesh-gossip", "zmesh-partition", "zmesh-zmtp"],
    ),
    (
        "node/data",
        &[
            "zmesh-core",
            "zmesh-gossip",
            "zmesh-handshake",
            "zmesh-partition",
            "zmesh-zmtp",
        ],
    ),
    (
        "node",
        &[
            // For an example.
            "zmesh-client",
            "zmesh-core",
            "zmesh-data",
            "zmesh-gossip",
            "zmesh-handshake",
            "zmesh-partition",
        ],
    ),
    ("cli", &["zmesh-client", "zmesh-core", "zmesh-node"]),
];

/// The top-level modules of a crate. Each may only use those before it.
const LAYERS: [(&str, &str); 3] = [
    (
        "node/core/src/",
        "invariants text decisions memory mesh stats names settings wire disk output command \
         workers peers copies \
         pubsub values queues services rules patterns clients endpoints tunnels storage base edges \
         core life dialing connection lib",
    ),
    (
        "node/data/src/",
        "clock text keys offload zmtp settings report refusals metrics events listen auth gossip \
         disk driver link clients endpoints node lib",
    ),
    // Those before `settings` come from other crates.
    (
        "node/src/",
        "clock keys zmtp metrics events listen auth gossip disk driver link clients endpoints \
         settings config report findings drain control node compat lib",
    ),
];

/// Words that some files must not contain, except in comments.
struct Ban {
    word: &'static str,
    within: &'static str,
    except: &'static [&'static str],
    why: &'static str,
}

const BANS: [Ban; 8] = [
    Ban {
        word: "zmq",
        within: "node/data/src/",
        except: &["node/data/src/gossip"],
        why: "libzmq has its own thread, where bulk data cannot starve failure detection",
    },
    Ban {
        word: "zmq",
        within: "node/src/",
        except: &[],
        why: "only gossip uses libzmq",
    },
    Ban {
        word: "link",
        within: "node/data/src/clients",
        except: &[],
        why: "clients and links meet in driver.rs",
    },
    // The core cannot name other crates with sockets or clocks, but it has the standard library.
    Ban::in_core("net"),
    Ban::in_core("fs"),
    Ban::in_core("thread"),
    Ban::in_core("Instant"),
    Ban::in_core("SystemTime"),
];

impl Ban {
    const fn in_core(word: &'static str) -> Self {
        Self {
            word,
            within: "node/core/src/",
            except: &[],
            why: "the core has no socket, file, thread or clock",
        }
    }
}

fn rust() -> Vec<Source> {
    let sources = files("", ".rs");
    assert!(sources.len() > 10, "the workspace was not found");
    sources
}

/// Fails with all complaints.
fn expect_none(complaints: Vec<String>) {
    assert!(complaints.is_empty(), "\n{}\n", complaints.join("\n"));
}

#[test]
fn every_file_begins_with_its_purpose() {
    let without = rust()
        .into_iter()
        .filter(|source| !source.text.starts_with("//! "));
    expect_none(
        without
            .map(|source| format!("{}: no `//!` line first", source.path))
            .collect(),
    );
}

#[test]
fn files_and_lines_are_short() {
    let mut complaints = Vec::new();
    for Source { path, text } in rust().into_iter().chain(files("", ".go")) {
        let lines = count_code(text.lines());
        if lines > MAX_FILE_LINES {
            complaints.push(format!(
                "{path}: {lines} lines of code, at most {MAX_FILE_LINES}"
            ));
        }
        for (number, line) in (1..).zip(text.lines()) {
            let columns = line.replace('\t', "    ").chars().count();
            if columns > MAX_COLUMNS {
                complaints.push(format!("{path}:{number}: {columns} columns"));
            }
        }
    }
    expect_none(complaints);
}

#[test]
fn functions_are_short() {
    let mut complaints = Vec::new();
    for Source { path, text } in rust() {
        for (line, length) in functions(&text) {
            if length > MAX_FUNCTION_LINES {
                complaints.push(format!(
                    "{path}:{line}: a function of {length} lines of code"
                ));
            }
        }
    }
    expect_none(complaints);
}

#[test]
fn no_parameter_of_the_product_is_a_tuple() {
    let sources = rust();
    let tests = test_modules(&sources);
    let mut complaints = Vec::new();
    for Source { path, text } in &sources {
        if !path.contains("/src/") || path.starts_with("chaos-tests/") || tests.contains(path) {
            continue;
        }
        let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        for line in tuple_parameters(product) {
            complaints.push(format!(
                "{path}:{line}: give the tuple a type, or pass its members"
            ));
        }
    }
    expect_none(complaints);
}

#[test]
fn there_is_no_mod_rs() {
    let found = rust()
        .into_iter()
        .filter(|source| source.path.ends_with("mod.rs"));
    expect_none(
        found
            .map(|source| format!("{}: name it after its module", source.path))
            .collect(),
    );
}

#[test]
fn crates_have_only_permitted_dependencies() {
    let mut complaints = Vec::new();
    for (name, allowed) in ARROWS {
        let manifest = fs::read_to_string(root().join(name).join("Cargo.toml")).unwrap();
        for dependency in own_dependencies(&manifest) {
            if !allowed.contains(&dependency.as_str()) {
                complaints.push(format!("{name} must not depend on {dependency}"));
            }
        }
    }
    expect_none(complaints);
}

#[test]
fn modules_only_use_lower_layers() {
    let mut complaints = Vec::new();
    for (folder, layers) in LAYERS {
        let layers: Vec<&str> = layers.split_whitespace().collect();
        let layer = |module: &str| layers.iter().position(|it| *it == module);
        for Source { path, text } in files(folder, ".rs") {
            let module = path[folder.len()..].split(['/', '.']).next().unwrap();
            let own = layer(module).unwrap_or_else(|| panic!("add {module} to LAYERS"));
            for used in used_modules(&text) {
                if layer(&used).is_none_or(|it| it > own) {
                    complaints.push(format!("{path}: `{used}` is not below `{module}`"));
                }
            }
        }
    }
    expect_none(complaints);
}

#[test]
fn the_core_has_no_runtime() {
    let manifest = fs::read_to_string(root().join("node/core/Cargo.toml")).unwrap();
    let (used, _) = manifest.split_once("[dev-dependencies]").unwrap();
    for banned in ["tokio", "zmq", "socket2", "rand", "tracing"] {
        assert!(!has_word(used, banned), "{banned}");
    }
}

#[test]
fn files_do_not_contain_forbidden_words() {
    let mut complaints = Vec::new();
    for Source { path, text } in rust() {
        for ban in &BANS {
            let is_exception = ban.except.iter().any(|it| path.starts_with(it));
            if path.starts_with(ban.within) && !is_exception {
                for (number, _) in code(&text).filter(|(_, line)| has_word(line, ban.word)) {
                    complaints.push(format!("{path}:{number}: `{}` here: {}", ban.word, ban.why));
                }
            }
        }
    }
    expect_none(complaints);
}

#[test]
fn panics_outside_tests_have_a_reason() {
    let mut complaints = Vec::new();
    for (name, _) in ARROWS {
        let sources = files(&format!("{name}/src"), ".rs");
        let tests = test_modules(&sources);
        for Source { path, text } in sources.iter().filter(|it| !tests.contains(&it.path)) {
            let text = text
                .split("#[cfg(test)]\nmod tests {")
                .next()
                .unwrap_or_default();
            for (number, line) in code(text) {
                if let Some(what) = gives_up(line) {
                    complaints.push(format!("{path}:{number}: {what}"));
                }
            }
        }
    }
    expect_none(complaints);
}

#[test]
fn every_allow_has_a_reason() {
    let mut complaints = Vec::new();
    for Source { path, text } in rust() {
        for (number, _) in code(&text).filter(|(_, line)| allows(line)) {
            let attribute: Vec<&str> = text.lines().skip(number - 1).take(4).collect();
            let attribute = attribute.concat();
            if !attribute
                .split(")]")
                .next()
                .is_some_and(|it| it.contains("reason = "))
            {
                complaints.push(format!("{path}:{number}: `allow` without its reason"));
            }
        }
    }
    expect_none(complaints);
}

fn allows(line: &str) -> bool {
    let line = line.trim_start();
    line.starts_with("#[allow(") || line.starts_with("#![allow(")
}

#[test]
fn every_documented_metric_exists() {
    let sources = files("node/data/src", ".rs");
    let metrics = sources
        .iter()
        .filter(|source| source.path.contains("metrics"));
    let declared: BTreeSet<String> = metrics
        .flat_map(|source| metric_names(&source.text))
        .collect();
    let mut complaints = Vec::new();
    for (metric, location) in metrics_written_about() {
        let base = ["_bucket", "_sum", "_count"]
            .iter()
            .find_map(|it| metric.strip_suffix(it));
        // A document may name several metrics by their common beginning, as in `grep
        // zmesh_messages`.
        let family = format!("{metric}_");
        let is_family =
            location.ends_with(".md") && declared.iter().any(|name| name.starts_with(&family));
        let exists = declared.contains(&metric) || base.is_some_and(|it| declared.contains(it));
        if !exists && !is_family {
            complaints.push(format!(
                "{location}: {metric} is not declared in node/data/src/metrics"
            ));
        }
    }
    expect_none(complaints);
}

/// Every metric in dashboards and documents, with one place that names it.
fn metrics_written_about() -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let papers = [
        files("dashboards", ""),
        files("docs", ".md"),
        files("", "README.md"),
    ];
    let more = ["ARCHITECTURE.md", "CONTRIBUTING.md", "CHANGELOG.md"].map(|name| files("", name));
    for source in papers.into_iter().chain(more).flatten() {
        for metric in metric_names(&source.text) {
            found.insert(metric, source.path.clone());
        }
    }
    found
}

#[test]
fn every_planted_bug_applies() {
    let patches = files("chaos-tests/planted", ".patch");
    assert!(patches.len() >= 10, "the patches were not found");
    let mut git = std::process::Command::new("git");
    git.current_dir(root())
        .args(["apply", "--check", "--unidiff-zero"]);
    let output = git
        .args(patches.iter().map(|it| &it.path))
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}
