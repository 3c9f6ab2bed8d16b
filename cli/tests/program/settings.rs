//! Settings as people write them.

use std::fs;
use std::path::Path;

use crate::support::{run, zmesh};

/// Whether a file in this folder is accepted, and all that is printed about it.
fn load(folder: &Path, text: &str, variables: &[&str]) -> (bool, String) {
    let (file, home) = (folder.join("zmesh.toml"), folder.join("own-home"));
    fs::write(&file, text).expect("written");
    let mut command = zmesh(&["node", "--print-config", "--config"]);
    command
        .arg(file)
        .env("HOME", &home)
        .env("USERPROFILE", &home);
    command.envs(variables.iter().map(|name| (name, "1")));
    let output = command.output().expect("it runs");
    let printed = String::from_utf8([output.stdout, output.stderr].concat());
    (output.status.success(), printed.expect("UTF-8"))
}

#[test]
fn foreign_variables_are_named_and_only_misspelt_settings_are_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let foreign = ["VERSION", "HOME", "BIN", "HOST", "TAG", "LOG_DIR"];
    for name in foreign.iter().chain(&["SEEDS", "DATADIR", "KEY_FILE"]) {
        let variable = format!("ZMESH_{name}");
        let (is_accepted, printed) = load(folder.path(), "", &[&variable]);
        assert_eq!(is_accepted, foreign.contains(name), "{printed}");
        assert!(printed.contains(&variable), "{printed}");
    }
}

#[test]
fn a_tilde_is_the_home_folder() {
    let folder = tempfile::tempdir().expect("a folder");
    for key in ["data-dir", "key", "http-token"] {
        let (_, printed) = load(folder.path(), &format!("{key} = '~/zmesh'"), &[]);
        assert!(printed.contains("own-home"), "{printed}");
    }
}

#[test]
fn a_data_folder_with_a_literal_name_stays_in_use() {
    let folder = tempfile::tempdir().expect("a folder");
    for path in ["~/zmesh", "$HOME/zmesh"] {
        fs::create_dir_all(folder.path().join(path)).expect("a folder");
        let (is_accepted, printed) = load(folder.path(), &format!("data-dir = '{path}'"), &[]);
        assert!(is_accepted && printed.contains(path), "{printed}");
    }
}

#[test]
fn common_mistakes_are_refused_with_the_line_and_the_remedy() {
    let folder = tempfile::tempdir().expect("a folder");
    for (text, remedy) in [
        (r#"data-dir = "C:\zmesh""#, "single quotes"),
        (r#"data-dir = "C:\Users\me""#, "single quotes"),
        (r#"data-dir = "D:\temp\node1""#, "single quotes"),
        (r#"key = ["D:\temp\a"]"#, "single quotes"),
        (r#"key = ["D:\temp\new"]"#, "single quotes"),
        (r"data-dir = '%ProgramData%\zmesh'", "full path"),
        ("data-dir = '$HOME/zmesh'", "full path"),
        ("name = “a”", "typographic"),
        ("port\u{a0}= 7000", "invisible"),
        ("bind = 'tcp://*:5585'", "--port 5585"),
    ] {
        let (is_accepted, printed) = load(folder.path(), text, &[]);
        assert!(
            !is_accepted && printed.contains(remedy),
            "{text}: {printed}"
        );
        assert!(printed.contains("zmesh.toml:1: "), "{printed}");
    }
    let refused = run(&["node", "--bind", "127.0.0.1:5585"]);
    assert!(refused.stderr.contains("--port 5585"), "{}", refused.stderr);
}

#[test]
fn a_flag_that_overrides_the_edition_is_named() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("zmesh.toml");
    std::fs::write(&file, "edition = 2").expect("room for settings");
    let file = file.to_str().expect("a plain path");
    for (flag, is_named) in [("--edition=1", true), ("--edition=2", false)] {
        let errors = run(&["node", "--print-config", "--config", file, flag]).stderr;
        assert_eq!(errors.contains("has no effect"), is_named, "{errors}");
    }
}

#[test]
fn a_variable_that_overrides_the_data_folder_is_named() {
    let folder = tempfile::tempdir().expect("a folder");
    for (text, is_named) in [("data-dir = 'data'", true), ("", false)] {
        let (is_accepted, printed) = load(folder.path(), text, &["ZMESH_DATA_DIR"]);
        assert!(is_accepted, "{printed}");
        assert_eq!(printed.contains("has no effect"), is_named, "{printed}");
    }
}

#[test]
fn a_path_that_looks_like_a_key_is_read_as_a_file() {
    let (folder, name) = (tempfile::tempdir().unwrap(), "a".repeat(40));
    fs::write(folder.path().join(&name), "").unwrap();
    let endpoint = format!("connect=tcp://127.0.0.1:1,socket=PUB,server-key={name}");
    let (is_accepted, text) = load(folder.path(), &format!("endpoint = '{endpoint}'"), &[]);
    assert!(!is_accepted && text.contains(&name), "{text}");
    // Each command would succeed if it did not notice that the file is empty.
    for arguments in [
        &["init", "--edge", "shop", "--hub-key", &name, "hub"][..],
        &["node", "--print-config", "--endpoint", &endpoint],
        &["key", "--read-only-password", &name],
    ] {
        let done = zmesh(arguments).current_dir(&folder).output().unwrap();
        let text = String::from_utf8_lossy(&done.stderr);
        assert!(
            !done.status.success() && text.contains(&name),
            "{arguments:?}: {text}"
        );
    }
}
