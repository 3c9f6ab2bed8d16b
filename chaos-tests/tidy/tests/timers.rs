//! Checks that each state machine of the core lists its times in one place, with their reasons.

use zmesh_tidy::{code, files, has_word, root, test_modules};

const CORE: &str = "node/core/src/";

/// Files with times that belong to no state machine.
const EXCEPTIONS: [&str; 1] = [
    // The buckets of a histogram.
    "stats/times.rs",
];

#[test]
fn the_times_of_the_core_are_listed_with_comments() {
    let sources = files(CORE, ".rs");
    assert!(sources.len() > 10, "the core was not found");
    let tests = test_modules(&sources);
    let is_test = |path: &str| {
        let mut folders = tests.iter().map(|it| it.replace(".rs", "/"));
        tests.contains(path) || folders.any(|it| path.starts_with(&it))
    };
    let mut found = Vec::new();
    for source in sources.iter().filter(|it| !is_test(&it.path)) {
        let (path, name) = (&source.path, &source.path[CORE.len()..]);
        let is_one_file = !name.contains('/') && !root().join(path).with_extension("").exists();
        if !EXCEPTIONS.contains(&name) {
            let is_list = name.ends_with("/timers.rs") || is_one_file;
            for (number, remedy) in complaints(&source.text, is_list) {
                found.push(format!("{path}:{number}: {remedy}"));
            }
        }
    }
    assert!(found.is_empty(), "\n{}\n", found.join("\n"));
}

#[test]
fn misplaced_unnamed_and_unexplained_times_are_found() {
    let text = "/// Why.\nconst A: Time =\n    Time::from_secs(1);\npub const B: Duration = A;\n\
                f(Time::from_millis(5));\nf(Time::from_millis(count));\n";
    let lines = |is_list| Vec::from_iter(complaints(text, is_list).into_iter().map(|it| it.0));
    assert_eq!(lines(true), [4, 5]);
    assert_eq!(lines(false), [2, 4, 5]);
}

/// The wrong lines of a file, each with its remedy. Only a list may define times.
fn complaints(text: &str, is_list: bool) -> Vec<(usize, &'static str)> {
    let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let has_comment = |number: usize| {
        let above = text.lines().take(number - 1);
        let above = above.filter(|it| !it.starts_with("#[")).last();
        above.is_some_and(|it| it.trim_start().starts_with("///"))
    };
    let (mut found, mut is_in_constant) = (Vec::new(), false);
    for (number, line) in code(text) {
        // A tuple elsewhere may pair a count with a listed time.
        if defines_time(line) && (is_list || !line.contains(": (")) {
            is_in_constant = true;
            if !is_list {
                found.push((number, "move this time to the timers.rs of its machine"));
            } else if !has_comment(number) {
                found.push((number, "say what starts this time, and what follows it"));
            }
        } else if !is_in_constant && has_literal_time(line) {
            found.push((number, "name this time in the timers.rs of its machine"));
        }
        is_in_constant &= !line.ends_with(';');
    }
    found
}

fn defines_time(line: &str) -> bool {
    let start = line.split('=').next().unwrap_or(line);
    let has_time = has_word(start, "Time") || has_word(start, "Duration");
    has_time && has_word(start, "const") && !has_word(start, "fn")
}

fn has_literal_time(line: &str) -> bool {
    let calls = ["Time::from_", "Duration::from_"].into_iter();
    let calls = calls.flat_map(|it| line.split(it).skip(1));
    let mut arguments = calls.filter_map(|it| Some(it.split_once('(')?.1));
    arguments.any(|it| it.starts_with(|first: char| first.is_ascii_digit()))
}
