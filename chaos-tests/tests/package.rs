//! Tests the crates as users get them: packaged, without the files of this workspace, and run in an
//! empty folder.

use chaos_tests::live::Mesh;
use chaos_tests::live::options::zmesh;
use chaos_tests::root;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The crates of the workspace, each after its dependencies.
const MEMBERS: [&str; 10] = [
    "zmesh-gossip",
    "zmesh-partition",
    "zmesh-zmtp",
    "zmesh-handshake",
    "zmesh-client",
    "zmesh-core",
    "zmesh-node-data",
    "zmesh-node",
    "zmesh",
    "chaos-tests",
];

/// The folder of cargo's output, which also contains the tests.
fn target() -> &'static Path {
    let temporary = Path::new(env!("CARGO_TARGET_TMPDIR"));
    temporary.parent().expect("target/tmp lies in target")
}

/// Runs cargo in a folder. It needs no network, because the tests have the same dependencies.
#[track_caller]
fn cargo(folder: &Path, arguments: &[&str]) {
    succeed(cargo_in(folder).args(arguments).arg("--offline"));
}

fn cargo_in(folder: &Path) -> Command {
    let mut command = Command::new(env!("CARGO"));
    // Cargo has set these for this test. The build script of ring watches them, so this command and
    // the next one would compile ring and its dependents again.
    let is_for_test = |name: &String| {
        let prefixes = ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"];
        prefixes.iter().any(|it| name.starts_with(it))
    };
    for name in std::env::vars().map(|it| it.0).filter(is_for_test) {
        command.env_remove(name);
    }
    command
        .env("CARGO_TARGET_DIR", target())
        .current_dir(folder);
    command
}

/// Returns the output.
#[track_caller]
fn succeed(command: &mut Command) -> String {
    let output = command.output().expect("cargo starts");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}\n{stderr}");
    String::from_utf8_lossy(&output.stdout).into()
}

/// Packages the whole workspace, and unpacks the packages as `NAME-VERSION`.
fn unpack(into: &Path) {
    // Two tests would write the same packages.
    static PACKAGES: Mutex<()> = Mutex::new(());
    let _turn = PACKAGES.lock();
    let verb = ["package", "--workspace", "--no-verify", "--allow-dirty"];
    cargo(&root(), &verb);
    for name in MEMBERS {
        let package = format!("{name}-{VERSION}.crate");
        // Extract with the current time, because cargo compiles only files that are newer than its
        // last build.
        let mut tar = Command::new("tar");
        tar.arg("-xzmf")
            .arg(target().join("package").join(&package));
        let unpacked = tar.current_dir(into).status();
        assert!(unpacked.is_ok_and(|it| it.success()), "{package}");
    }
}

/// Lets the packages find each other in this folder instead of crates.io. With the lock file and
/// profiles of this workspace, it reuses the other crates that clippy has checked.
fn stand_in(folder: &Path) {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).expect("a manifest");
    let (_, profiles) = manifest.split_once("[profile.dev]").expect("a profile");
    let members = MEMBERS.map(|name| format!("{name}-{VERSION}"));
    // No crate depends on the last one.
    let found = MEMBERS[..MEMBERS.len() - 1].iter().zip(&members);
    let found: String = found
        .map(|(name, path)| format!("{name} = {{ path = \"{path}\" }}\n"))
        .collect();
    let text = format!(
        "[workspace]\nresolver = \"3\"\nmembers = {members:?}\n\
         [patch.crates-io]\n{found}[profile.dev]{profiles}"
    );
    fs::write(folder.join("Cargo.toml"), text).expect("room for a manifest");
    fs::copy(root().join("Cargo.lock"), folder.join("Cargo.lock")).expect("room for a lock file");
}

/// A running `zmesh dev`. It is killed if the test fails, and its nodes end with it.
struct Dev(Child);

impl Drop for Dev {
    fn drop(&mut self) {
        // An error means that it has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn nightly_the_packages_contain_all_files_that_their_code_needs() {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("packages");
    // Remove the files of a previous run.
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).expect("room for packages");
    unpack(&folder);
    stand_in(&folder);
    cargo(&folder, &["check", "--locked", "--package", "zmesh"]);
}

/// Builds an example of the client as a project of its own, and runs it.
fn run_outside(project: &Path, dependency: &str) {
    let manifest = format!(
        "[package]\nname = \"outside\"\nedition = \"2024\"\n[workspace]\n[dependencies]\n\
         tokio = {{ version = \"1\", features = [\"macros\", \"rt\"] }}\n\
         zmesh-client = {dependency}\n"
    );
    fs::create_dir_all(project.join("src")).unwrap();
    fs::write(project.join("Cargo.toml"), manifest).unwrap();
    fs::copy(root().join("Cargo.lock"), project.join("Cargo.lock")).unwrap();
    let example = root().join("node/client/examples/messages.rs");
    fs::copy(example, project.join("src/main.rs")).unwrap();
    let (mesh, mut run) = (Mesh::start(1), cargo_in(project));
    // Offline, cargo would not even clone a local repository.
    run.arg("run")
        .env("ZMESH_NODE", &mesh.nodes[0].client)
        .env("CXX", "false");
    assert!(succeed(&mut run).ends_with("HELLO\n"));
    let lock = fs::read_to_string(project.join("Cargo.lock")).unwrap();
    assert!(
        !lock.contains("zmq") && !lock.contains("zmesh-core"),
        "{lock}"
    );
}

#[test]
fn nightly_a_project_uses_the_client_from_its_package_and_from_git() {
    let folder = tempfile::tempdir().unwrap();
    unpack(folder.path());
    let patches = ["zmesh-client", "zmesh-handshake", "zmesh-zmtp"]
        .map(|name| format!("{name} = {{ path = \"../{name}-{VERSION}\" }}\n"));
    let project = folder.path().join("outside");
    run_outside(
        &project,
        &format!("\"{VERSION}\"\n[patch.crates-io]\n{}", patches.concat()),
    );
    run_outside(
        &project,
        &format!("{{ git = \"file://{}\" }}", root().display()),
    );
}

#[test]
fn the_program_runs_a_mesh_in_any_folder() {
    let folder = tempfile::tempdir().expect("a temporary folder can be created");
    let mut command = zmesh();
    command.args(["dev", "--port", "0"]).current_dir(&folder);
    let child = command.stdout(Stdio::piped()).spawn();
    let mut dev = Dev(child.expect("the program starts"));
    let stdout = BufReader::new(dev.0.stdout.take().expect("stdout is piped"));
    let mut lines = stdout.lines().map_while(Result::ok);
    assert!(lines.any(|line| line.starts_with("3 nodes are ready")));
    let pid = dev.0.id().to_string();
    let sent = Command::new("kill").args(["-s", "INT", &pid]).status();
    assert!(sent.is_ok_and(|it| it.success()));
    lines.for_each(drop);
    assert_eq!(dev.0.wait().expect("it ends").code(), Some(0));
}
