//! Functions that read source code, for the tidy tests.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Words that look like metrics, but are libraries of this workspace.
const NOT_METRICS: [&str; 7] = [
    "zmesh_client",
    "zmesh_core",
    "zmesh_data",
    "zmesh_gossip",
    "zmesh_node",
    "zmesh_partition",
    "zmesh_zmtp",
];

/// A source file.
pub struct Source {
    /// Its path, relative to the workspace.
    pub path: String,
    /// Its text.
    pub text: String,
}

/// The root of the workspace.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .unwrap()
        .to_path_buf()
}

/// All files below a folder whose names have this ending, in order. Generated and installed files
/// are excluded.
pub fn files(below: &str, ending: &str) -> Vec<Source> {
    let mut found = Vec::new();
    let mut folders = vec![root().join(below)];
    while let Some(folder) = folders.pop() {
        let Ok(entries) = fs::read_dir(&folder) else {
            continue;
        };
        for path in entries.map(|entry| entry.unwrap().path()) {
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if path.is_dir() && name != "target" && name != "node_modules" && name != ".git" {
                folders.push(path);
            } else if name.ends_with(ending) {
                let text = fs::read_to_string(&path).unwrap_or_default();
                let path = path
                    .strip_prefix(root())
                    .unwrap()
                    .to_string_lossy()
                    .into_owned();
                found.push(Source { path, text });
            }
        }
    }
    found.sort_by(|one, other| one.path.cmp(&other.path));
    found
}

/// The number of lines that are neither blank nor a comment.
pub fn count_code<'a>(lines: impl Iterator<Item = &'a str>) -> usize {
    let lines = lines.map(str::trim_start);
    lines
        .filter(|it| !it.is_empty() && !it.starts_with("//"))
        .count()
}

/// The first line of each function with a body, and its lines of code. The code must be formatted
/// by rustfmt: a body ends at the first closing brace with the indentation of its function.
pub fn functions(text: &str) -> Vec<(usize, usize)> {
    let lines: Vec<&str> = text.lines().collect();
    let indent = |line: &str| line.len() - line.trim_start().len();
    let mut found = Vec::new();
    for (start, line) in lines
        .iter()
        .enumerate()
        .filter(|(_, line)| begins_function(line))
    {
        let end = lines[start..].iter().position(|other| {
            let inner = other.trim();
            let closes = inner.starts_with('}') || (inner.starts_with(')') && inner.ends_with(';'));
            indent(other) == indent(line) && closes
        });
        let one_line = line.ends_with(';') || line.ends_with('}');
        let Some(length) = end.filter(|_| !one_line) else {
            continue;
        };
        if lines[start + length].trim().starts_with('}') {
            let function = lines[start..=start + length].iter().copied();
            found.push((start + 1, count_code(function)));
        }
    }
    found
}

/// The first line of each function that has a tuple as a parameter, also behind a reference or in
/// an `Option`.
pub fn tuple_parameters(text: &str) -> Vec<usize> {
    let lines: Vec<&str> = text.lines().collect();
    let has_tuple = |start: &usize| {
        let ends = |line: &&str| line.ends_with(['{', ';', '}']);
        let rest = &lines[*start..];
        let length = rest.iter().position(ends).unwrap_or(0) + 1;
        let mut types = rest[..length].iter().flat_map(|it| it.split(": ").skip(1));
        types.any(begins_tuple)
    };
    let starts = (0..lines.len()).filter(|it| begins_function(lines[*it]));
    starts.filter(has_tuple).map(|it| it + 1).collect()
}

/// Whether a text begins with a tuple type. The parentheses of `()` and of `&mut (impl A + B)`
/// enclose no tuple.
fn begins_tuple(text: &str) -> bool {
    let mut rest = text;
    for wrapper in ["Option<", "&", "mut "] {
        rest = rest.strip_prefix(wrapper).unwrap_or(rest);
    }
    let Some(inner) = rest.strip_prefix('(') else {
        return false;
    };
    !inner.starts_with(')') && !inner.starts_with("impl ") && !inner.starts_with("dyn ")
}

fn begins_function(line: &str) -> bool {
    let line = line.trim_start();
    let restricted = line.strip_prefix("pub(").and_then(|it| it.split_once(')'));
    let mut rest = restricted.map_or(line, |(_, rest)| rest);
    for qualifier in ["pub", "const", "async", "unsafe", "extern \"C\""] {
        rest = rest.strip_prefix(qualifier).unwrap_or(rest).trim_start();
    }
    rest.starts_with("fn ")
}

/// The crates of this workspace that a manifest depends on.
pub fn own_dependencies(manifest: &str) -> BTreeSet<String> {
    let ends = |c: char| !(c.is_ascii_alphanumeric() || c == '-');
    let names = manifest.lines().filter_map(|line| line.split(ends).next());
    names
        .filter(|name| name.starts_with("zmesh-") || *name == "zmesh")
        .map(String::from)
        .collect()
}

/// The lines of code with their numbers, without comment lines.
pub fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..)
        .zip(text.lines())
        .filter(|(_, line)| !line.trim_start().starts_with("//"))
}

/// Whether a line contains this word.
pub fn has_word(line: &str, word: &str) -> bool {
    line.split(|c: char| !(c.is_alphanumeric() || c == '_'))
        .any(|part| part == word)
}

/// Describes an `unwrap` or `expect` without a reason.
pub fn gives_up(line: &str) -> Option<&'static str> {
    let expected = line.split_once(".expect(\"").map(|(_, text)| text);
    if line.contains(".unwrap()") {
        Some("`unwrap()`: handle it, or `expect` with the reason why it cannot fail")
    } else if line.contains("todo!(") || line.contains("unimplemented!(") {
        Some("unfinished")
    } else if expected.is_some_and(|text| text.split(' ').count() < 3) {
        Some("`expect` without a reason in its text")
    } else {
        None
    }
}

/// Files that contain only tests, because `#[cfg(test)] mod name;` declares them.
pub fn test_modules(sources: &[Source]) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for Source { path, text } in sources {
        let stem = path.trim_end_matches(".rs");
        let folder = match stem.rsplit_once('/') {
            Some((folder, "lib" | "main")) => folder,
            _ => stem,
        };
        for after in text.split("#[cfg(test)]\n").skip(1) {
            let declared = after
                .lines()
                .next()
                .and_then(|line| line.split_once("mod "));
            if let Some(name) = declared.and_then(|(_, rest)| rest.strip_suffix(';')) {
                found.insert(format!("{folder}/{name}.rs"));
            }
        }
    }
    found
}

/// All words that look like metrics.
pub fn metric_names(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    let metrics = words.filter(|word| word.len() > 6 && word.starts_with("zmesh_"));
    metrics
        .filter(|word| !NOT_METRICS.contains(word))
        .map(String::from)
        .collect()
}

/// The top-level modules that a file names with `crate::`.
pub fn used_modules(text: &str) -> BTreeSet<String> {
    let code: String = code(text).map(|(_, line)| line).collect();
    let first_word = |path: &str| {
        let is_name = |it: &char| it.is_alphanumeric() || *it == '_';
        path.trim().chars().take_while(is_name).collect::<String>()
    };
    let paths = code.split("crate::").skip(1);
    let paths = paths.flat_map(|rest| match rest.strip_prefix('{') {
        Some(list) => list
            .split('}')
            .take(1)
            .flat_map(|it| it.split(','))
            .collect(),
        None => vec![rest],
    });
    paths.map(first_word).filter(|it| !it.is_empty()).collect()
}

/// The targets of a page's links, without those to other hosts.
pub fn links(page: &str) -> impl Iterator<Item = &str> {
    let prose = page.split("```").step_by(2);
    let targets = prose.flat_map(|it| it.split("](").skip(1));
    let targets = targets.filter_map(|it| Some(it.split_once(')')?.0));
    targets.filter(|it| !it.contains("://"))
}

/// The code blocks of a page that are in this language, without the indentation of a list.
pub fn blocks(page: &str, language: &str) -> impl Iterator<Item = String> {
    page.split("```").skip(1).step_by(2).filter_map(move |it| {
        let code = it.strip_prefix(language)?.strip_prefix('\n')?;
        let (code, indentation) = code.rsplit_once('\n')?;
        let lines = code
            .lines()
            .map(|it| it.strip_prefix(indentation).unwrap_or(it));
        Some(lines.flat_map(|it| [it, "\n"]).collect())
    })
}

/// The anchors of a page's headings, as GitHub makes them.
pub fn anchors(page: &str) -> impl Iterator<Item = String> {
    let prose = page.split("```").step_by(2).flat_map(str::lines);
    prose.filter(|it| it.starts_with('#')).map(|heading| {
        let heading = heading.trim_start_matches('#').trim().to_lowercase();
        let is_kept = |it: &char| it.is_alphanumeric() || " -_".contains(*it);
        let heading: String = heading.chars().filter(is_kept).collect();
        heading.replace(' ', "-")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn functions_are_found_with_any_visibility() {
        for start in ["", "pub ", "pub(super) ", "pub(in crate::queues) const "] {
            assert_eq!(functions(&format!("{start}fn f() {{\n}}\n")), [(1, 2)]);
        }
    }

    #[test]
    fn a_tuple_counts_as_a_parameter_but_not_as_a_result() {
        let text = "fn a(\n(b, c): (B, C),\n) {\n}\nfn d(e: ()) -> (F, G) {\nlet h: (F, G);\n}";
        assert_eq!(tuple_parameters(text), [1]);
    }

    #[test]
    fn a_reference_or_an_option_hides_no_tuple() {
        let count = |name: &str| tuple_parameters(&format!("fn a(b: {name}) {{\n}}")).len();
        for tuple in [
            "&(B, C)",
            "&mut (B, C)",
            "Option<(B, C)>",
            "Option<&(B, C)>",
        ] {
            assert_eq!(count(tuple), 1, "{tuple}");
        }
        for other in ["&mut (impl B + C)", "&(dyn B + C)", "Option<()>", "&B"] {
            assert_eq!(count(other), 0, "{other}");
        }
    }

    #[test]
    fn the_source_scanners_find_their_patterns() {
        let long = format!(
            "impl A {{\n    pub(crate) async fn f(\n    ) -> B {{\n{}    }}\n}}\n",
            "        a();\n\n        // b\n".repeat(70)
        );
        assert_eq!(functions(&long), [(2, 73)]);
        assert_eq!(
            functions("trait A {\n    fn a(\n    );\n    fn b();\n    fn c() {}\n}\n"),
            []
        );
        assert_eq!(
            own_dependencies("zmesh-node.workspace = true\nserde = \"1\"\n").len(),
            1
        );
        assert_eq!(
            code("a\n    // b\nc")
                .map(|(number, _)| number)
                .collect::<Vec<_>>(),
            [1, 3]
        );
        assert!(has_word("use zmq::Socket;", "zmq") && !has_word("libzmq", "zmq"));
        for line in ["x.unwrap()", "todo!()", "x.expect(\"oh no\")"] {
            assert!(gives_up(line).is_some(), "{line}");
        }
        assert!(gives_up("x.expect(\"a hash has 32 bytes\")").is_none());
        let source = |path: &str, text: &str| Source {
            path: path.into(),
            text: text.into(),
        };
        let sources = [
            source("a/lib.rs", "#[cfg(test)]\nmod harness;"),
            source("a/b.rs", "mod c;"),
        ];
        assert_eq!(
            test_modules(&sources),
            BTreeSet::from(["a/harness.rs".to_string()])
        );
        assert_eq!(
            metric_names("`zmesh_taken_total` of zmesh_node, zmesh_*").len(),
            1
        );
    }
}
