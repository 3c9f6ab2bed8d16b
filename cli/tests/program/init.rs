//! `zmesh init`: the files that it writes, and those that it leaves alone.

use std::fs;

use crate::support::run;

#[test]
fn nodes_accept_the_settings_and_a_second_run_keeps_the_key() {
    let folder = tempfile::tempdir().unwrap();
    let out = format!("{}/my mesh", folder.path().display());
    let hosts = ["192.0.2.1", "b.example", "2001:db8::3"];
    let data = format!("--data-dir={out}/data");
    let init = || {
        run(&[
            &["init", "--out", &out, "--port", "6000", &data],
            &hosts[..],
        ]
        .concat())
    };
    let first = init();
    assert_eq!(first.code, Some(0), "{}", first.stderr);
    for host in hosts {
        let file = format!("{out}/{host}.toml");
        let printed = run(&["node", "--config", &file, "--print-config"]);
        assert_eq!((printed.code, &*printed.stderr), (Some(0), ""));
        assert!(printed.stdout.contains(r#"attempts = "20""#));
        assert!(printed.stdout.contains("\nmin-copies = 2\n"));
        let accepts_ipv6 = printed.stdout.contains(r#"bind = "::""#);
        assert_eq!(accepts_ipv6, host != hosts[0]);
        let mut lines = printed.stdout.lines();
        let seeds = lines.find(|it| it.starts_with("seed = ")).unwrap();
        assert!(seeds.matches(":6001").count() == 2 && !seeds.contains(host));
    }
    let password = fs::read_to_string(format!("{out}/read-only-password")).unwrap();
    let second = init();
    assert!(second.code == Some(2) && second.stderr.contains("--out"));
    let key = format!("{out}/mesh.key_secret");
    assert_eq!(run(&["key", "--read-only-password", &key]).stdout, password);
}

#[test]
fn the_choice_for_programs_without_a_key_is_written_and_printed() {
    for (flags, choice, printed) in [
        (&[][..], "refuse", "one without it is refused"),
        (&["--plain-clients", "loopback"], "loopback", "need no key"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let out = format!("{}/mesh", folder.path().display());
        let done = run(&[&["init", "--out", &out, "a.example"], flags].concat());
        assert!(done.stdout.contains(printed), "{}", done.stdout);
        let settings = fs::read_to_string(format!("{out}/a.example.toml")).unwrap();
        assert!(settings.contains(&format!("\nplain-clients = \"{choice}\"\n")));
    }
}

#[test]
fn a_mesh_of_two_hosts_keeps_acking_while_one_restarts() {
    let folder = tempfile::tempdir().unwrap();
    let out = format!("{}/mesh", folder.path().display());
    run(&["init", "--out", &out, "a.example", "b.example"]);
    let settings = fs::read_to_string(format!("{out}/a.example.toml")).unwrap();
    assert!(!settings.contains("min-copies"), "{settings}");
}

#[test]
fn only_the_data_hosts_have_a_weight_and_they_are_the_first_seeds() {
    let folder = tempfile::tempdir().unwrap();
    let out = format!("{}/mesh", folder.path().display());
    let hosts = ["a", "b", "c", "d", "e", "f", "db1", "db2", "db3"];
    let init = |named| run(&[&["init", "--out", &out, "--data-hosts", named], &hosts[..]].concat());
    for (named, remedy) in [
        ("db1,db2", "three hosts"),
        ("db1,db2,db2", "three hosts"),
        ("db1,db2,db4", "\"db4\", which is not among"),
    ] {
        let refused = init(named);
        assert!(refused.code == Some(2) && refused.stderr.contains(remedy));
    }

    assert_eq!(init("db1,DB2,db3").code, Some(0));
    for host in hosts {
        let file = format!("{out}/{host}.toml");
        let printed = run(&["node", "--config", &file, "--print-config"]).stdout;
        assert_eq!(printed.contains("\nweight = 0\n"), !host.starts_with("db"));
        assert!(printed.contains("\nmin-copies = 2\n"));
        let seeds = printed.lines().find(|it| it.starts_with("seed = "));
        let expected = if host.starts_with("db") { 2 } else { 3 };
        assert_eq!(seeds.unwrap().matches("db").count(), expected);
    }
}

#[test]
fn a_data_folder_that_the_script_refuses_is_named_at_once() {
    for (data, reason) in [
        ("data", Some("full path")),
        ("/srv/a,b", Some("full path")),
        ("/home/me/data", Some("cannot see")),
        ("/tmp", Some("cannot see")),
        ("/tmp2/my data", None),
        ("/srv/zmesh", None),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let out = format!("{}/mesh", folder.path().display());
        let done = run(&["init", "--out", &out, "--data-dir", data, "a.example"]);
        assert_eq!(done.code, Some(0), "{}", done.stderr);
        match reason {
            Some(reason) => assert!(done.stderr.contains(reason), "{data}: {}", done.stderr),
            None => assert_eq!(done.stderr, ""),
        }
    }
}

#[test]
fn a_wrong_host_is_named_before_anything_is_written() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("mesh");
    for host in [
        "A",
        "localhost",
        "::1",
        "b:5555",
        "root@b",
        "../b",
        "b,c",
        "10.0.0",
    ] {
        let refused = run(&["init", "--out", out.to_str().unwrap(), "a", host]);
        assert!(refused.code == Some(2) && refused.stderr.contains(host));
        assert!(!out.exists());
    }
}

#[test]
fn an_edge_gets_only_the_public_key_of_its_hub() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| format!("{}/{name}", folder.path().display());
    run(&["key", &path("mesh")]);
    let init = |name, key| {
        let (key, out) = (path(key), path("edge"));
        run(&[
            "init",
            "--edge",
            name,
            "--hub-key",
            &key,
            "--out",
            &out,
            "::1",
        ])
    };
    for (name, key, expected) in [
        ("shop.1", "mesh.key", "letters"),
        ("hub", "mesh.key", "another name"),
        ("shop1", "none", "--hub-key"),
    ] {
        let refused = init(name, key);
        assert!(refused.code == Some(2) && refused.stderr.contains(expected));
    }
    let done = init("shop1", "mesh.key_secret");
    assert_eq!(done.code, Some(0));
    let (warning, _) = done.stdout.split_once("clients = \"clients\"").unwrap();
    assert!(warning.contains("program needs a key file"), "{warning}");
    let read = |name| fs::read_to_string(path(name)).unwrap();
    assert_eq!(read("edge/hub.key"), read("mesh.key"));
    assert!(read("edge/edge.toml").contains(r#"uplink = ["[::1]:5555"]"#));
    assert!(read("edge/install-zmesh").contains(r#"keys="edge.key_secret hub.key""#));
}
