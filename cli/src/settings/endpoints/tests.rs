//! Tests the forms of endpoints, their errors, and their files.

use std::fs;

use super::*;
use crate::settings::{Settings, Sources};

/// Valid Z85 with `=` and `:`.
const KEY: &str = "rq:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]y=7";

const FEED: &str = "[[endpoint]]\nconnect = \"tcp://feed:1\"\nsocket = \"pub\"\n";

fn of_file(text: &str) -> Settings {
    Settings::of_file(text, "host").expect("valid")
}

fn load(folder: &Path, text: &str, flags: &[&str]) -> Result<Settings> {
    let file = folder.join("zmesh.toml");
    fs::write(&file, text)?;
    let flags = flags.iter().map(|it| (NAME, Given::Text((*it).into())));
    Settings::load(&Sources {
        file: Some(file),
        flags: flags.collect(),
        ..Sources::default()
    })
}

#[test]
fn tables_and_pairs_mean_the_same_and_read_back_when_printed() {
    let settings = of_file(&format!(
        "{FEED}prefixes = [\"a \", \"b=\"]\ntopic = \"t\"\nfailover = true\n\
         server-key = \"{KEY}\"\nkey = \"own.key_secret\"\nclient = \"feed\"\n\
         [[endpoint]]\nbind = \"tcp://*:2\"\nsocket = \"Router\"\nservice = \"s\"\ncredit = 7\n\
         [[endpoint]]\nbind = \"tcp://*:3\"\nsocket = \"REQ\"\nservice = \"s\"\nerrors = true\n\
         [[endpoint]]\nbind = \"tcp://*:4\"\nsocket = \"PUSH\"\nqueue = \"q\"\n"
    ));
    let pairs = format!(
        "connect=tcp://feed:1,socket=PUB,prefix=a ,prefixes=b=,topic=t,failover=yes,\
         server-key={KEY},key=own.key_secret,client=feed, \
         bind=tcp://*:2,socket=ROUTER,service=s,credit=7,\
         bind=tcp://*:3,socket=REQ,service=s,errors=true,bind=tcp://*:4,socket=push,queue=q"
    );
    assert_eq!(read(&Given::Text(pairs)).as_ref(), Ok(&settings.endpoints));
    let feed = &settings.endpoints[0].endpoint;
    assert_eq!(feed.prefixes, ["a ", "b="]);
    assert_eq!(feed.server_key, Some(KEY.parse().expect("a key")));
    assert_eq!(of_file(&settings.to_toml()), settings);
}

#[test]
fn a_wrong_table_is_refused_with_its_line() {
    let check = |text: &str, expected: &str| {
        let error = Settings::of_file(text, "host").expect_err("invalid");
        let expected = format!("settings.toml:{expected}");
        assert!(error.to_string().starts_with(&expected), "{error}");
    };
    check("[[endpoint]]", "1: [[endpoint]] has no bind or connect");
    check("[[endpoint]]\nbind = \"a\"", "2: bind = a: an address is");
    for (line, expected) in [
        (
            "bind = \"tcp://*:1\"",
            "1: [[endpoint]] has bind and connect",
        ),
        ("prefixes = []", "4: prefixes = : must not be empty"),
        ("prefix = \"a\"", "4: unknown key `prefix`"),
        ("mode = 0x1b0", "4: mode = 432: must be three octal digits"),
        ("mode = 680", "4: mode = 680: must be three octal digits"),
        (
            "password-file = \"p\"",
            "1: connect tcp://feed:1: password-file needs username",
        ),
        (
            "username = \"u\"\nserver-key = \"s.key\"",
            "1: connect tcp://feed:1: server-key is for CURVE",
        ),
        ("queue = \"q\"", "1: connect tcp://feed:1: queue is for"),
        (
            "key = \"k\"",
            "1: connect tcp://feed:1: key needs server-key",
        ),
    ] {
        check(&format!("{FEED}{line}"), expected);
    }
}

#[test]
fn wrong_pairs_are_refused() {
    for (flags, expected) in [
        (&["bind=tcp://*:1", "socket=PUB"][..], "begin with bind or"),
        (&["bind=tcp://*:1,socket=PUB,socket=SUB"], "socket twice"),
        (&["bind=tcp://*:1,sock=PUB"], "sock: unknown key"),
        (&["bind=tcp://*:1,socket=PUB,prefix="], "must not be empty"),
        (&["connect=tcp://feed:1"], "connect needs socket"),
    ] {
        let given = Given::List(flags.iter().map(ToString::to_string).collect());
        let refusal = read(&given).expect_err("invalid");
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[cfg(unix)]
#[test]
fn a_mode_is_octal_however_it_is_written() {
    for mode in ["\"660\"", "\"0660\"", "0o660", "660"] {
        let settings = of_file(&format!("[[endpoint]]\nbind = \"ipc://a\"\nmode = {mode}"));
        assert_eq!(settings.endpoints[0].endpoint.mode, Some(0o660), "{mode}");
        assert_eq!(of_file(&settings.to_toml()), settings);
    }
}

#[cfg(target_os = "linux")]
#[test]
fn the_path_of_a_socket_starts_at_the_folder_of_the_file() {
    let given = Given::Text("bind=ipc://a,bind=ipc:///b,bind=ipc://@c".into());
    let all = read(&resolve_paths(given.clone(), Path::new("/etc"))).expect("valid");
    let all: Vec<_> = all
        .iter()
        .map(|it| it.endpoint.address.to_string())
        .collect();
    assert_eq!(all, ["ipc:///etc/a", "ipc:///b", "ipc://@c"]);
    assert!(read(&resolve_paths(given, Path::new(&"d".repeat(103)))).is_err());
}

#[test]
fn key_files_are_read_beside_the_file_and_no_secret_is_shown() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (folder, pair) = (folder.path(), KeyPair::of_secret([7; 32]));
    fs::write(folder.join("feed.key"), pair.public_file()).expect("written");
    fs::write(folder.join("own.key_secret"), pair.secret_file()).expect("written");
    let text = |key: &str| format!("{FEED}server-key = \"feed.key\"\nkey = \"{key}\"");
    let settings = load(folder, &text("own.key_secret"), &[]).expect("valid");
    assert_eq!(settings.node.endpoints[0].server_key, Some(pair.public));
    assert_eq!(settings.node.endpoints[0].key.as_ref(), Some(&pair));
    let (printed, file) = (settings.to_toml(), pair.secret_file());
    let secret = file.rsplit('"').nth(1).expect("the last value");
    assert!(!printed.contains(secret));
    assert_eq!(load(folder, &printed, &[]).expect("valid"), settings);
    let error = load(folder, &text(secret), &[]).expect_err("not a file");
    let error = format!("{error:#}");
    assert!(error.contains("not the key") && !error.contains(secret));
}

#[test]
fn the_rule_of_an_endpoint_needs_no_key_and_goes_with_it() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let load = |name: &str, flags: &[&str]| {
        let text = format!("{FEED}client = \"{name}\"\n[[client]]\nname = \"{name}\"");
        load(folder.path(), &text, flags).expect("valid").node
    };
    load("feed", &[]).check().expect("it needs no key");
    let replaced = load("feed", &[""]);
    assert!(replaced.endpoints.is_empty() && replaced.security.rules.is_empty());
    load("*", &[]).check().expect_err("it is for all clients");
}
