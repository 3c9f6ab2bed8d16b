//! A new public type must be able to grow.

use std::fs;
use std::path::Path;

/// The modules that define documented types.
const MODULES: [&str; 10] = [
    "../gossip/src",
    "../partition/src",
    "client/src",
    "data/src/report",
    "data/src/settings",
    "src/config",
    "handshake/src/keys",
    "src/node",
    "src/report",
    "src/settings",
];

#[test]
fn only_released_types_are_open() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let released = source(&root.join("tests/released"));
    let all = MODULES.map(|it| source(&root.join(it))).join("\n");
    let mut open: Vec<&str> = all.split("\n\n").filter_map(open_type).collect();
    assert!(open.contains(&"Config") && open.contains(&"StartError"));
    open.retain(|name| {
        let uses = [format!("let _ = {name} {{"), format!(" {name}::")];
        !uses.iter().any(|it| released.contains(it))
    });
    assert!(open.is_empty(), "add #[non_exhaustive] to {open:?}");
}

/// The name of the item, if a new field or variant would break programs.
fn open_type(item: &str) -> Option<&str> {
    let (head, body) = item.split_once(" {\n")?;
    let is_private = |line: &str| {
        let line = line.trim_start();
        line.starts_with(char::is_lowercase) && !line.starts_with("pub ")
    };
    let name = match head.lines().last()?.strip_prefix("pub ")?.split_once(' ')? {
        ("enum", name) => name,
        ("struct", name) if !body.lines().any(is_private) => name,
        _ => return None,
    };
    name.split('<')
        .next()
        .filter(|_| !head.contains("#[non_exhaustive]"))
}

/// The text of a module with its submodules.
fn source(module: &Path) -> String {
    let own = fs::read_to_string(module.with_extension("rs"));
    let entries = fs::read_dir(module).into_iter().flatten();
    let paths = entries
        .map(|it| it.unwrap().path())
        .filter(|it| it.is_file());
    let inner = paths.map(|it| source(&it.with_extension("")));
    let texts: Vec<String> = own.into_iter().chain(inner).collect();
    assert!(!texts.is_empty(), "{} has moved", module.display());
    texts.join("\n")
}
