//! Checks the text of the manual: its links, its length, and what it leaves to other pages.

use std::fs;
use zmesh_tidy::{Source, anchors, files, links, root};

/// The first lines of these pages say how the code generates them.
const GENERATED: [&str; 4] = ["configuration", "http-api", "limits", "metrics"];

/// The speed at which people read technical text. Split a page that takes too long to read, and
/// do not compress its sentences.
const WORDS_PER_MINUTE: usize = 200;

/// The places that alerts, error messages, settings files and the chart of a release name.
/// The tests of the alerts check the sections of the runbook.
const RELEASED: [&str; 26] = [
    "concepts.md#minimum-copies",
    "configuration.md",
    "disks.md",
    "edges.md",
    "edges.md#acked-messages",
    "failing-jobs.md#when-every-task-fails",
    "from-plain-zeromq.md",
    "from-plain-zeromq.md#durable-subscribers",
    "groups.md",
    "limits.md",
    "monitoring.md#alerts-for-work-queues",
    "monitoring.md#mute-a-finding",
    "operations.md#add-volumes",
    "operations.md#give-a-running-mesh-a-key",
    "operations.md#kubernetes",
    "operations.md#large-backlogs",
    "operations.md#size",
    "publish-subscribe.md#idempotency-keys",
    "python.md",
    "runbook.md",
    "security.md#http",
    "security.md#replace-a-key",
    "security.md#secure-a-running-mesh",
    "three-hosts.md",
    "tunnels.md",
    "work-queues.md",
];

/// A released runbook names these pages, too. They only link to others, so the index omits them.
const REDIRECTS: [&str; 2] = ["delivery.md", "managing-services.md"];

fn pages_for_users() -> Vec<Source> {
    let is_for_users = |path: &str| {
        path == "README.md"
            || path
                .strip_prefix("docs/")
                .is_some_and(|it| !it.contains('/'))
    };
    let pages = Vec::from_iter(
        files("", ".md")
            .into_iter()
            .filter(|it| is_for_users(&it.path)),
    );
    assert!(pages.len() > 20, "the manual was not found");
    pages
}

/// Whether a link on this page leads to a file, and to a heading if it names one.
fn works(page: &str, link: &str) -> bool {
    // A crate has a symbolic link to a page, so that its package contains it.
    let page = root().join(page).canonicalize().unwrap();
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = match file {
        "" => page,
        file => page.with_file_name(file),
    };
    let has_anchor = |text: String| anchors(&text).any(|it| it == anchor);
    target.exists() && (anchor.is_empty() || fs::read_to_string(&target).is_ok_and(has_anchor))
}

#[test]
fn every_link_works() {
    let mut broken = Vec::new();
    for Source { path, text } in files("", ".md") {
        broken.extend(
            links(&text)
                .filter(|it| !works(&path, it))
                .map(|it| format!("{path}: {it}")),
        );
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn every_page_that_a_release_names_exists() {
    for link in RELEASED.into_iter().chain(REDIRECTS) {
        assert!(works("docs/README.md", link), "{link}");
    }
}

#[test]
fn every_page_that_the_code_or_the_runbook_names_exists() {
    let endings = [".rs", ".py", ".yml", ".yaml", ".txt", ".toml", "runbook.md"];
    for Source { path, text } in endings.into_iter().flat_map(|it| files("", it)) {
        for rest in text.split("docs/").skip(1) {
            let is_name = |it: char| it.is_ascii_alphanumeric() || "/-".contains(it);
            let name = &rest[..rest.find(|it| !is_name(it)).unwrap_or(rest.len())];
            let is_page = rest[name.len()..].starts_with(".md");
            let exists = || root().join(format!("docs/{name}.md")).exists();
            assert!(!is_page || exists(), "{path}: docs/{name}.md");
        }
    }
}

#[test]
fn every_page_is_in_its_index() {
    for Source { path, .. } in files("docs", ".md") {
        let (folder, name) = path.rsplit_once('/').unwrap();
        let index = fs::read_to_string(root().join(folder).join("README.md")).unwrap();
        assert!(
            name == "README.md" || REDIRECTS.contains(&name) || links(&index).any(|it| it == name),
            "{path}"
        );
    }
}

#[test]
fn every_loss_has_a_test_that_names_its_counter_or_finding() {
    let page = fs::read_to_string(root().join("docs/guarantees.md")).unwrap();
    let lines = page.lines().skip_while(|it| *it != "## What can be lost");
    let rows = lines.skip_while(|it| !it.starts_with("|--")).skip(1);
    let listed = fs::read_to_string(root().join("chaos-tests/tests/losses.txt")).unwrap();
    let mut listed = listed.lines().filter(|it| !it.starts_with('#'));
    let folders = [
        ("chaos-tests/clients", ".py"),
        ("chaos-tests/tests", ".rs"),
        ("node/core/tests", ".rs"),
    ];
    let sources = Vec::from_iter(folders.into_iter().flat_map(|it| files(it.0, it.1)));
    // Tests in memory name a reason as a variant of its enum.
    let plain = |text: &str| text.replace('_', "").to_lowercase();
    for row in rows.take_while(|it| it.starts_with('|')) {
        let cells = Vec::from_iter(row.split('|').map(str::trim));
        let entry = listed.next().and_then(|it| it.split_once(": "));
        let Some((_, tests)) = entry.filter(|it| cells[2].starts_with(it.0)) else {
            panic!("the next line of losses.txt must name the tests of {row}");
        };
        let code = plain(&String::from_iter(
            tests.split(' ').map(|it| body_of(&sources, it)),
        ));
        let signs = Vec::from_iter(cells[3].split('`').skip(1).step_by(2));
        assert!(!signs.is_empty() || cells[3].contains("*silent*"), "{row}");
        for sign in signs {
            assert!(code.contains(&plain(sign)), "no test sees {sign}: {tests}");
        }
    }
    assert_eq!(listed.next(), None, "the table has no such row");
}

/// The code of a test in Rust or Python.
fn body_of<'a>(sources: &'a [Source], test: &str) -> &'a str {
    let forms = [
        (format!("#[test]\nfn {test}("), "\n}\n"),
        (format!("\ndef {test}("), "\n\n\n"),
    ];
    let body = forms.iter().find_map(|(start, end)| {
        let (_, rest) = sources.iter().find_map(|it| it.text.split_once(start))?;
        rest.split(end).next()
    });
    body.unwrap_or_else(|| panic!("there is no test {test}"))
}

#[test]
fn every_page_fits_one_sitting() {
    for Source { path, text } in pages_for_users() {
        if GENERATED.iter().any(|it| path == format!("docs/{it}.md")) {
            assert!(text.contains("generated"), "{path}");
            continue;
        }
        let limit = match path.as_str() {
            // A visitor gives the project five minutes.
            "README.md" => 5 * WORDS_PER_MINUTE,
            // A reader looks up one alert, and never reads the whole runbook.
            "docs/runbook.md" => 40 * WORDS_PER_MINUTE,
            _ => 15 * WORDS_PER_MINUTE,
        };
        let words = text.split_whitespace().count();
        assert!(words <= limit, "{path}: {words} words, at most {limit}");
    }
}

#[test]
fn only_the_changelog_names_commits_seeds_and_earlier_versions() {
    let is_commit = |word: &str| {
        let has = |kind: fn(&u8) -> bool| word.as_bytes().iter().any(kind);
        let is_hex = word.bytes().all(|it| it.is_ascii_hexdigit());
        (7..=8).contains(&word.len())
            && is_hex
            && has(u8::is_ascii_digit)
            && has(u8::is_ascii_lowercase)
    };
    for Source { path, text } in pages_for_users() {
        let words = Vec::from_iter(text.split(|it: char| !it.is_alphanumeric() && it != '.'));
        let words = Vec::from_iter(words.iter().map(|it| it.trim_end_matches('.')));
        for pair in words.windows(2) {
            let is_seed = pair[0] == "seed" && pair[1].parse::<u64>().is_ok();
            let is_version = ["0.1.0", "0.2.0", "0.2.1"].contains(&pair[1]);
            assert!(
                !is_seed && !is_version && !is_commit(pair[1]),
                "{path}: {pair:?}"
            );
        }
    }
}
