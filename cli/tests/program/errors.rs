//! What is refused, with which exit code, and whether the message names the remedy.

use std::fs;
use std::io::Write;

use crate::support::{joining, run, unused_address, zmesh};

#[test]
fn a_wrong_flag_ends_with_exit_code_2_and_the_nearest_one() {
    let run = run(&["node", "--prot", "5555"]);
    assert_eq!(run.code, Some(2));
    assert!(run.stderr.contains("--port"), "{}", run.stderr);
    assert_eq!(run.stdout, "");
}

#[test]
fn a_wrong_value_ends_with_exit_code_2_and_what_is_allowed() {
    let run = run(&["node", "--weight", "99"]);
    assert_eq!(run.code, Some(2));
    assert_eq!(
        run.stderr,
        "error: --weight 99: must be a whole number from 0 to 16\n"
    );
}

#[test]
fn a_wrong_file_ends_with_exit_code_2_and_the_line() {
    let mut file = tempfile::NamedTempFile::new().expect("temporary file");
    file.write_all(b"name = \"a\"\nwieght = 3\n")
        .expect("written");
    let path = file.path().to_str().expect("UTF-8");
    let run = run(&["node", "--config", path]);
    assert_eq!(run.code, Some(2));
    let expected = format!("{path}:2: unknown key `wieght`; the nearest that exists is `weight`");
    assert_eq!(run.stderr, format!("error: {expected}\n"));
}

#[test]
fn a_missing_file_is_named() {
    let run = run(&["node", "--config", "/nonexistent/zmesh.toml"]);
    assert_eq!(run.code, Some(2));
    assert!(
        run.stderr.contains("/nonexistent/zmesh.toml"),
        "{}",
        run.stderr
    );
}

#[test]
fn an_unknown_variable_ends_with_exit_code_2_and_the_nearest_one() {
    let output = zmesh(&["node"])
        .env("ZMESH_CLUSTR", "a")
        .output()
        .expect("it runs");
    assert_eq!(output.status.code(), Some(2));
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(stderr.contains("ZMESH_CLUSTER"), "{stderr}");
}

#[test]
fn without_a_node_every_command_explains_how_to_start_one() {
    let address = unused_address();
    for arguments in [
        &["members"][..],
        &["ring"],
        &["owner", "T"],
        &["status"],
        &["connections", "--json"],
        &["drain"],
        &["pub", "T", "payload", "--timeout", "0s"],
        &["sub", "T", "--timeout", "1ms"],
        &["bench", "--count", "1", "--timeout", "0s"],
    ] {
        let run = run(&[arguments, &["--node", &address]].concat());
        assert_eq!(run.code, Some(2), "{arguments:?}: {}", run.stderr);
        assert!(
            run.stderr.contains(&address),
            "{arguments:?}: {}",
            run.stderr
        );
        assert!(
            run.stderr.contains("zmesh dev"),
            "{arguments:?}: {}",
            run.stderr
        );
        assert_eq!(run.stdout, "");
    }
}

#[test]
fn a_worker_waits_for_a_joining_node_only_until_its_timeout() {
    let run = run(&["pull", "q", "--node", &joining(), "--timeout", "1ms"]);
    assert_eq!(run.code, Some(2));
    assert!(run.stderr.contains("is it joining"), "{}", run.stderr);
}

#[test]
fn the_address_of_the_node_comes_from_the_variable_as_well() {
    let address = unused_address();
    let output = zmesh(&["members"])
        .env("ZMESH_NODE", &address)
        .output()
        .expect("it runs");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(stderr.contains(&address), "{stderr}");
}

#[test]
fn an_empty_variable_counts_as_unset() {
    // This error comes after the variables are read, and before a node is contacted.
    let mut command = zmesh(&["pub", "$zmesh.reserved", "payload"]);
    for name in ["KEY", "SERVER_KEY", "HTTP_TOKEN", "NODE"] {
        command.env(format!("ZMESH_{name}"), "");
    }
    let output = command.output().expect("it runs");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(stderr.contains("choose another"), "{stderr}");
}

#[test]
fn dev_explains_how_to_choose_other_ports_if_they_are_in_use() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = taken.local_addr().expect("bound").port().to_string();
    let run = run(&["dev", "--nodes", "1", "--port", &port]);
    assert_eq!(run.code, Some(2));
    assert!(
        run.stderr.contains(&port) && run.stderr.contains("--port"),
        "{}",
        run.stderr
    );
}

#[test]
fn bench_alone_loads_no_node_and_prints_its_help() {
    let help = run(&["bench", "--help"]);
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    listener.set_nonblocking(true).expect("an option");
    let address = listener.local_addr().expect("bound").to_string();
    let output = zmesh(&["bench"]).env("ZMESH_NODE", &address).output();
    let output = output.expect("it runs");
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(String::from_utf8_lossy(&output.stdout), help.stdout);
    assert!(
        help.stdout.contains("Usage: zmesh bench"),
        "{}",
        help.stdout
    );
    let client = listener.accept().map_err(|error| error.kind());
    assert_eq!(client.err(), Some(std::io::ErrorKind::WouldBlock));
}

#[test]
fn a_wrong_key_or_password_file_gets_one_error_with_the_remedy() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| {
        folder
            .path()
            .join(name)
            .to_str()
            .expect("UTF-8")
            .to_string()
    };
    assert_eq!(run(&["key", &path("mesh")]).code, Some(0));
    fs::write(path("password"), "0123456789abcdef\nfedcba9876543210\n").expect("written");
    let (public, password) = (path("mesh.key"), path("password"));
    for (flag, file, remedy) in [
        ("--key", &public, format!("use {public}_secret")),
        ("--http-token", &password, "contains one line".into()),
    ] {
        for command in ["node", "members"] {
            let run = run(&[command, flag, file]);
            assert_eq!(run.code, Some(2), "{}", run.stderr);
            assert_eq!(run.stderr.lines().count(), 1, "{}", run.stderr);
            assert!(run.stderr.contains(&remedy), "{}", run.stderr);
        }
    }
}

#[test]
fn a_secret_in_place_of_its_file_is_not_shown() {
    const SECRET: &str = "JTKVSB%%)wK0E.X)V>+}o?pNmC{O&4W4b!Ni/Lh6";
    let folder = tempfile::tempdir().expect("room for a file");
    let file = folder.path().join("zmesh.toml");
    let check = |arguments: &[&str]| {
        let run = run(arguments);
        assert_eq!(run.code, Some(2), "{}", run.stderr);
        assert!(run.stderr.contains("not the key"), "{}", run.stderr);
        assert!(!run.stderr.contains(&SECRET[..20]), "{}", run.stderr);
    };

    check(&["node", "--key", SECRET]);
    check(&["members", "--key", SECRET]);
    fs::write(&file, format!("key = ['{SECRET}']")).expect("written");
    check(&["node", "--config", file.to_str().expect("UTF-8")]);
}

#[cfg(unix)]
#[test]
fn a_warning_about_settings_has_the_format_of_the_log() {
    use std::os::unix::fs::PermissionsExt;
    let folder = tempfile::tempdir().expect("a folder");
    let token = folder.path().join("token");
    fs::write(&token, "0123456789abcdef").expect("written");
    fs::set_permissions(&token, fs::Permissions::from_mode(0o644)).expect("its own file");
    let token = token.to_str().expect("UTF-8");
    // The node reads this file first, and then ends because the key is missing.
    let arguments = [
        "node",
        "--port",
        "0",
        "--log-format",
        "json",
        "--http-token",
        token,
    ];
    let run = run(&arguments);
    let warning = run.stderr.lines().next().expect("a line");
    let warning: serde_json::Value = serde_json::from_str(warning).expect("JSON");
    assert_eq!(warning["level"], "WARN");
}

#[test]
fn a_check_without_its_key_has_an_unknown_result() {
    let run = run(&[
        "check",
        "--node",
        &unused_address(),
        "--key",
        "/nonexistent/key",
    ]);
    assert_eq!(run.code, Some(3));
    assert!(run.stdout.contains("/nonexistent/key"), "{}", run.stdout);
}

#[cfg(unix)]
#[test]
fn a_cursor_of_another_topic_is_refused_with_the_name_of_its_file() {
    let (_node, address) = crate::support::node(&["--topic", "=keep=1"]);
    let folder = tempfile::tempdir().expect("a folder");
    let file = format!("--cursor-file={}", folder.path().join("saved").display());
    run(&["pub", "typo", "x", "--ack", "--node", &address]);
    let follow = |topic| run(&["sub", topic, &file, "--count=1", "--node", &address]);
    assert_eq!(follow("typo").code, Some(0));

    let refused = follow("topic");
    assert!(
        refused.stderr.contains("saved is damaged"),
        "{}",
        refused.stderr
    );
}
