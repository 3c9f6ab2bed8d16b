//! What packages contain beside the program: the systemd unit and the file of settings. And what a
//! node reports to systemd.
#![cfg(target_os = "linux")]

use chaos_tests::live::options::{program, zmesh};
use chaos_tests::live::running::Program;
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::root;
use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;
use zmesh::settings_of;

/// The largest exposure that `systemd-analyze security` may find, of 100.
const MAX_EXPOSURE: &str = "15";

fn packaged(name: &str) -> String {
    fs::read_to_string(root().join("packaging").join(name)).expect(name)
}

fn unit() -> String {
    packaged("zmesh.service")
}

/// The value of a key of the unit.
fn value(key: &str) -> String {
    let unit = unit();
    let found = unit
        .lines()
        .find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    found
        .unwrap_or_else(|| panic!("no {key} in the unit"))
        .into()
}

#[track_caller]
fn run(command: &mut Command) -> String {
    let output = match command.output() {
        Ok(output) => output,
        Err(error) => panic!("{command:?}: {error}: run `make setup`"),
    };
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed).into_owned();
    assert!(output.status.success(), "{command:?}\n{printed}");
    printed
}

#[test]
fn systemd_accepts_the_unit_and_finds_it_safe() {
    let folder = tempfile::tempdir().expect("room for a folder");
    let path = folder.path().join("zmesh.service");
    // It must name a program that exists.
    let program = program();
    let program = program.to_str().expect("a path in UTF-8");
    fs::write(&path, unit().replace("/usr/bin/zmesh", program)).expect("room for a unit");
    let mut verify = Command::new("systemd-analyze");
    let printed = run(verify.args(["--man=no", "verify"]).arg(&path));
    assert_eq!(printed, "");
    let mut security = Command::new("systemd-analyze");
    security.args(["--offline=true", "--threshold", MAX_EXPOSURE, "security"]);
    run(security.arg(&path));
}

#[test]
fn systemd_waits_longer_than_a_drain_takes() {
    let seconds = |text: &str| -> u32 {
        let number = text.trim_matches('"').strip_suffix('s');
        number.and_then(|it| it.parse().ok()).expect("seconds")
    };
    let settings = run(zmesh().args(["node", "--print-config"]));
    let drain = settings
        .lines()
        .find_map(|it| it.strip_prefix("drain-timeout = "));
    let drain = drain.expect("it is a setting");
    assert!(seconds(&value("TimeoutStopSec")) > seconds(drain));
}

/// `zmesh init` writes this script as it was when the program was built.
#[test]
fn a_checkout_on_windows_keeps_the_line_ends_of_the_install_script() {
    let folder = tempfile::tempdir().expect("room for a folder");
    let (attributes, script) = (".gitattributes", "cli/src/command/init/install-zmesh");
    let copy = folder.path().join(script);
    fs::create_dir_all(copy.parent().expect("a folder")).expect("room for a folder");
    for file in [attributes, script] {
        fs::copy(root().join(file), folder.path().join(file)).expect(file);
    }
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        // In a hook, these would select the repository of the project.
        git.env_remove("GIT_DIR").env_remove("GIT_INDEX_FILE");
        git.current_dir(&folder).args(["-c", "core.autocrlf=true"]);
        run(git.args(arguments))
    };
    git(&["init"]);
    git(&["add", "."]);
    fs::remove_file(&copy).expect("a copy");
    git(&["checkout-index", script]);
    assert!(!fs::read(&copy).expect("a checkout").contains(&b'\r'));
}

/// What the node reports next.
fn report(manager: &UnixDatagram) -> String {
    let mut buffer = [0; 4096];
    let length = manager.recv(&mut buffer).expect("a report");
    String::from_utf8_lossy(&buffer[..length]).into_owned()
}

/// Runs the unit's `ExecStart` with other settings, on free ports.
fn start(settings: &Path, socket: &Path) -> Program {
    let line = value("ExecStart");
    let mut words = line.split(' ');
    assert_eq!(words.next(), Some("/usr/bin/zmesh"));
    let mut command = zmesh();
    for word in words {
        match word {
            "/etc/zmesh/zmesh.toml" => command.arg(settings),
            _ => command.arg(word),
        };
    }
    command.env("NOTIFY_SOCKET", socket).env("ZMESH_PORT", "0");
    Program::start(command)
}

#[test]
fn a_node_reports_when_it_is_ready_reloads_and_stops() {
    let folder = tempfile::tempdir().expect("room for a folder");
    let settings = folder.path().join("zmesh.toml");
    fs::write(&settings, "drain-timeout = \"70s\"\n").expect("room for settings");
    let socket = folder.path().join("notify");
    let manager = UnixDatagram::bind(&socket).expect("a socket");
    manager.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let mut node = start(&settings, &socket);
    let ready = report(&manager);
    assert!(ready.starts_with("READY=1\nSTATUS=Ready for clients at 127.0.0.1:"));
    let script = value("ExecReload")
        .replace("/usr/bin/zmesh", zmesh().get_program().to_str().unwrap())
        .replace("${MAINPID}", &node.pid().to_string())
        .replace("$$", "$");
    let reload = |is_accepted| {
        let mut shell = std::process::Command::new("/bin/sh");
        let output = shell.args(["-c", &script]).output().expect("it runs");
        assert_eq!(output.status.success(), is_accepted, "{output:?}");
        let begin = report(&manager);
        assert!(begin.starts_with("RELOADING=1\nMONOTONIC_USEC="), "{begin}");
        report(&manager)
    };
    assert_eq!(reload(true), ready);
    fs::write(&settings, "drain-timeout = 1\n").expect("room for settings");
    let refused = format!("{}. The last reload was refused", ready.trim_end());
    assert!(reload(false).starts_with(&refused));
    node.signal("TERM");
    let stopping = report(&manager);
    let wanted = "STOPPING=1\nEXTEND_TIMEOUT_USEC=80000000\nSTATUS=Draining, for at most 70 s\n";
    assert_eq!(stopping, wanted);
    assert_eq!(node.wait_end(), Some(0));
}

/// A `#` directly before a setting comments it out; one before a space begins a sentence.
#[test]
fn the_settings_file_shows_each_setting_with_its_default() {
    let file = packaged("zmesh.toml");
    let settings = |text: &str| settings_of(text, "host").expect("settings");
    let defaults = settings("");
    assert_eq!(settings(&file), defaults);
    let shown = file.lines().filter_map(|line| line.strip_prefix('#'));
    let shown: Vec<&str> = shown
        .filter(|line| line.starts_with(char::is_alphabetic))
        .collect();
    settings(&shown.join("\n"));
    for line in defaults.lines() {
        let (name, value) = line.split_once(" =").unwrap_or((line, ""));
        let name = name.trim_start_matches("# ");
        let has_default = !line.starts_with('#') && !["", " []", " \"\""].contains(&value);
        let wanted = match name {
            _ if name.contains(' ') => continue,
            "name" => "name =".into(),
            _ if has_default => line.to_string(),
            _ => format!("{name} ="),
        };
        assert!(shown.iter().any(|it| it.starts_with(&wanted)), "{wanted}");
    }
}
