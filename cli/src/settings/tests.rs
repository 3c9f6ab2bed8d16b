//! Tests the priority of the sources, and the errors for invalid values.

use std::io::Write;

use zmesh_node::keys::KeyPair;

use super::*;

pub(super) fn load(
    file: &str,
    variables: &[(&str, &str)],
    flags: &[(&'static str, &str)],
) -> Result<Settings> {
    let mut on_disk = tempfile::Builder::new().suffix(".toml").tempfile()?;
    on_disk.write_all(file.as_bytes())?;
    Settings::load(&Sources {
        flags: flags
            .iter()
            .map(|(name, value)| (*name, Given::Text((*value).into())))
            .collect(),
        file: Some(on_disk.path().to_path_buf()),
        variables: variables
            .iter()
            .map(|(name, value)| (name.into(), value.into()))
            .collect(),
        memory: None,
    })
}

pub(super) fn complaint(
    file: &str,
    variables: &[(&str, &str)],
    flags: &[(&'static str, &str)],
) -> String {
    let error = load(file, variables, flags).expect_err("must be refused");
    let text = format!("{error:#}");
    text.split_once(".toml:")
        .map_or(text.clone(), |(_, rest)| rest.to_string())
}

#[test]
fn a_flag_beats_a_variable_beats_the_file_beats_the_default() {
    let file = "cluster = \"of-file\"\nzone = \"of-file\"\nname = \"of-file\"\n";
    let variables = [("ZMESH_ZONE", "of-variable"), ("ZMESH_NAME", "of-variable")];
    let settings = load(file, &variables, &[("name", "of-flag")]).expect("all valid");
    assert_eq!(settings.node.name, "of-flag");
    assert_eq!(settings.node.zone, "of-variable");
    assert_eq!(settings.node.cluster, "of-file");
    assert_eq!(settings.node.port, 5555);
}

#[test]
fn every_setting_can_be_given_by_file_variable_and_flag() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path_of = |name| folder.path().join(name).to_string_lossy().into_owned();
    let (key, token, clients) = (path_of("key_secret"), path_of("token"), path_of("clients"));
    std::fs::write(&key, KeyPair::of_secret([7; 32]).secret_file()).expect("written");
    std::fs::write(&token, "0123456789abcdef").expect("written");
    std::fs::create_dir(&clients).expect("made");
    // The tests with real nodes cover the settings that need certificates.
    let needs_certificate = |name: &str| name.starts_with("tls-") || name == "uplink-ca";
    for setting in SETTINGS.iter().filter(|it| !needs_certificate(it.name)) {
        let value = match setting.name {
            "http-origin" => "https://example.org",
            "bind" => "::1",
            "seed" | "uplink" => "10.0.0.1:5556",
            "advertise" | "http-host" => "node1.example",
            name if name.ends_with("timeout") || name == "uplink-ping" => "7s",
            "uplink-proxy" => "http://proxy:3128",
            "uplink-overflow" => "refuse",
            "edge-warn-after" => "2d",
            "min-copies" | "edition" => "2",
            "memory-limit" => "1.5GiB",
            "queue" => "STOCK.=drop-oldest:2MiB,FX=block",
            "topic" => "=topic,FX=publisher",
            "endpoint" => "connect=tcp://feed:1,socket=PUB,prefix=a",
            "tunnel" => "name=a,connect=tcp://server:1",
            "queue-policy" => "block",
            "mute" => "queue_paused:a,single_copy",
            "log" => "debug",
            "data-dir" => "/var/lib/zmesh",
            "key" | "uplink-key" | "uplink-server-key" => &key,
            "http-token" | "uplink-proxy-password-file" => &token,
            "clients" => &clients,
            "client" => "*:publish=ORDER.:subscribe=",
            "plain-clients" | "plain-nodes" => "allow",
            "unlisted-rights" => "deny",
            "link-compression" => "off",
            "log-format" => "json",
            name if name.ends_with("port") => "7000",
            "max-message" | "queue-size" | "kept-size" => "2MiB",
            name if name.ends_with("budget") => "2MiB",
            "name" | "cluster" | "zone" => "other",
            _ => "9",
        };
        let budget = [("ZMESH_CONNECTION_BUDGET", "64KiB")];
        let expected = if setting.name == "node-budget" {
            &budget[..]
        } else {
            &[]
        };
        let by_flag = load("name = \"n\"", expected, &[(setting.name, value)]);
        let by_flag = by_flag.unwrap_or_else(|error| panic!("{}: {error:#}", setting.name));
        let mut variables = expected.to_vec();
        let variable = setting.variable();
        variables.push((variable.as_str(), value));
        let by_variable = load("name = \"n\"", &variables, &[]).expect("the flag was valid");
        let other_name = if setting.name == "name" {
            ""
        } else {
            "name = \"n\"\n"
        };
        let file = format!("{other_name}{} = \"{value}\"", setting.name);
        let by_file = load(&file, expected, &[]).expect("the flag was valid");
        assert_eq!(by_flag, by_variable, "{}", setting.name);
        assert_eq!(by_flag, by_file, "{}", setting.name);
        assert_ne!(
            by_flag,
            load("name = \"n\"", expected, &[]).expect("defaults")
        );
    }
}

#[test]
fn an_unknown_key_is_refused_with_its_line_and_the_nearest_name() {
    assert_eq!(
        complaint("name = \"a\"\n\nconection_budget = \"1MiB\"\n", &[], &[]),
        "3: unknown key `conection_budget`; the nearest that exists is `connection-budget`"
    );
}

#[test]
fn a_wrong_value_of_the_file_is_refused_with_its_line_and_what_is_allowed() {
    for (file, expected) in [
        (
            "weight = 99",
            "1: weight = 99: must be a whole number from 0 to 16",
        ),
        (
            "min-copies = 3",
            "1: min-copies = 3: must be 1 (a node may ack alone) or 2 (acks wait for a replica)",
        ),
        (
            "\nport = \"http\"",
            "2: port = http: must be a whole number from 0 to 65535",
        ),
        (
            "port = 1.5",
            "1: port = a number with a fraction: must be a whole number from 0 to 65535",
        ),
        (
            "name = 7",
            "1: name = 7: must be text of 1 to 64 bytes without spaces",
        ),
        (
            "handshake-timeout = 5",
            "1: handshake-timeout = 5: must be a duration with its unit, such as \"5s\"",
        ),
        (
            "queue-size = 1",
            "1: queue-size = 1: must be a size from 64KiB to 64GiB",
        ),
        (
            "queue-policy = \"drop\"",
            "1: queue-policy = drop: must be one of drop-newest, drop-oldest, disconnect, block",
        ),
    ] {
        assert_eq!(complaint(file, &[], &[]), expected);
    }
}

#[test]
fn invalid_toml_is_refused_with_its_line() {
    assert!(complaint("name = \"a\"\nport =\n", &[], &[]).starts_with("2: "));
    assert!(complaint("port = 1\nport = 2\n", &[], &[]).starts_with("2: "));
    assert!(complaint("[node]\nport = 1\n", &[], &[]).starts_with("1: unknown key `node`"));
}

#[test]
fn an_unknown_variable_is_refused_with_the_nearest_name() {
    assert_eq!(
        complaint("", &[("ZMESH_CLUSTR", "a")], &[]),
        "unknown variable ZMESH_CLUSTR; the nearest that exists is ZMESH_CLUSTER"
    );
    let settings = load(
        "",
        &[("ZMESH_NODE", "h:1"), ("PATH", "x"), ("ZMESH_PORT", "")],
        &[],
    );
    assert_eq!(settings.expect("all known or empty").node.port, 5555);
}

#[test]
fn a_wrong_variable_or_flag_is_named_in_the_error() {
    assert_eq!(
        complaint("", &[("ZMESH_WEIGHT", "17")], &[]),
        "ZMESH_WEIGHT=17: must be a whole number from 0 to 16"
    );
    assert_eq!(
        complaint("", &[], &[("max-frames", "many")]),
        "--max-frames many: must be a whole number from 1 to 1000000"
    );
}

#[test]
fn the_printed_settings_read_back_the_same() {
    let file = "name = \"a\\\"b\"\nseed = [\"h:1\", \"[::1]:2\"]\nlink-port = 9000\n\
                queue-policy = \"block\"\nmax-message = 1234567\nhandshake-timeout = \"1500ms\"\n\
                queue = [\"a,\\\"=b=drop-oldest:1MiB\", \"FX=disconnect\"]";
    let settings = load(file, &[], &[]).expect("all valid");
    let again = load(&settings.to_toml(), &[], &[]).expect("what is printed is valid");
    assert_eq!(settings, again);
    assert!(settings.to_toml().contains("# gossip-port ="));
    // Users can edit the printed file, and also add tables.
    let table = "[[queue]]\nprefix = \"A\"\npolicy = \"block\"\n";
    let printed = load("", &[], &[]).expect("the defaults").to_toml() + table;
    let more = load(&printed, &[], &[]).expect("what is printed, and a table");
    assert_eq!(more.node.queue_rules.len(), 1);
    let twice = complaint(&format!("port = 1\nport = 2\n{table}"), &[], &[]);
    assert!(
        twice.starts_with("2: duplicate key: it is set further up"),
        "{twice}"
    );
}

#[test]
fn a_wildcard_address_cannot_be_advertised() {
    assert!(complaint("advertise = \"0.0.0.0\"", &[], &[]).contains("name the host"));
    assert!(complaint("advertise = \"[::]\"", &[], &[]).contains("name the host"));
    load("bind = \"0.0.0.0\"", &[], &[]).expect("listens everywhere");
}

#[test]
fn the_three_ports_must_exist_and_differ() {
    assert!(complaint("port = 65534", &[], &[]).contains("--link-port"));
    load("port = 65534\nlink-port = 7000", &[], &[]).expect("its own link port");
    assert_eq!(
        complaint("port = 7000\nlink-port = 7001", &[], &[]),
        "gossip-port and link-port are both 7001: give each its own"
    );
    load("port = 0", &[], &[]).expect("free ports");
}

#[test]
fn a_connection_cannot_have_a_larger_budget_than_the_node() {
    let error = complaint("connection-budget = \"1GiB\"", &[], &[]);
    assert_eq!(
        error,
        "connection-budget (1GiB) must not be larger than node-budget (256MiB)"
    );
}

#[test]
fn without_a_name_the_host_name_is_taken() {
    let settings = load("", &[], &[]).expect("this machine has a name");
    assert!(!settings.node.name.is_empty());
    let mut file = tempfile::NamedTempFile::new().expect("temporary file");
    file.write_all(b"web-7\n").expect("written");
    assert_eq!(host_name(file.path()).expect("a valid name"), "web-7");
}

#[test]
fn the_error_for_a_wrong_key_names_its_file() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = |name: &str| folder.path().join(name);
    let pair = KeyPair::of_secret([7; 32]);
    std::fs::write(path("mesh.key"), pair.public_file()).expect("written");
    std::fs::write(path("mesh.key_secret"), pair.secret_file()).expect("written");
    let public = path("mesh.key").to_string_lossy().into_owned();
    let error = load("name = \"n\"", &[], &[("key", &public)]).expect_err("no secret");
    let remedy = format!("use {public}_secret");
    assert!(error.to_string().contains(&remedy), "{error}");
    std::fs::create_dir(path("clients")).expect("made");
    let clients = path("clients").to_string_lossy().into_owned();
    let rule = [("clients", &clients[..]), ("client", "trader:publish=A")];
    let removed = load("name = \"n\"", &[], &rule).expect("its file may have been removed");
    assert_eq!(removed.node.security.clients, Some(Default::default()));
    let for_tokens = load("name = \"n\"", &[], &rule[1..]).expect("it is read");
    assert!(for_tokens.node.check().is_err(), "a rule needs a key");
    let plain = load("name = \"n\"", &[], &[("plain-clients", "refuse")]).expect("it is read");
    let error = plain.node.check().expect_err("it would close nothing");
    assert!(error.to_string().contains("needs a key"), "{error}");
}
