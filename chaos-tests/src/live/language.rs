//! The languages of the test clients and examples, and how to run these programs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, OnceLock};

/// The language and ZeroMQ library of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// pyzmq.
    Python,
    /// The npm package zeromq.
    Node,
    /// libzmq.
    C,
}

impl Language {
    /// All languages.
    pub const ALL: [Self; 3] = [Self::Python, Self::Node, Self::C];

    /// The command that runs a program of the folder `clients`. C programs are compiled first.
    pub fn program(self, name: &str) -> Command {
        let file = |ending| clients().join(format!("{name}.{ending}"));
        match self {
            Self::Python => script(python(), &file("py")),
            Self::Node => {
                let mut command = script("node", &file("js"));
                command.env("NODE_PATH", node_modules());
                command
            }
            Self::C => Command::new(compiled(name)),
        }
    }

    /// The command that runs an example. C programs are compiled into this folder first.
    pub fn example(self, name: &str, folder: &Path) -> Command {
        let file = |language| examples().join(format!("{language}/{name}"));
        match self {
            Self::Python => script(python(), &file("python").with_extension("py")),
            Self::Node => script("node", &file("node").with_extension("js")),
            Self::C => Command::new(compile_c(&file("c").with_extension("c"), folder)),
        }
    }
}

fn script(interpreter: &str, path: &Path) -> Command {
    let mut command = Command::new(interpreter);
    command.arg(path);
    command
}

/// The folder of the examples.
fn examples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples")
}

/// The folder of the client programs.
fn clients() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("clients")
}

/// The Python interpreter with Debian's pyzmq, whose libzmq also speaks WebSocket.
///
/// # Panics
/// If there is none.
pub fn python() -> &'static str {
    static FOUND: OnceLock<Option<&str>> = OnceLock::new();
    let has_zmq = |python: &&str| {
        let quiet = Command::new(python)
            .args(["-c", "import zmq"])
            .stderr(Stdio::null())
            .status();
        quiet.is_ok_and(|status| status.success())
    };
    let found = FOUND.get_or_init(|| ["/usr/bin/python3", "python3"].into_iter().find(has_zmq));
    found.expect("no Python with pyzmq here: run `make setup`")
}

/// The Python that has the libraries of `clients/requirements.txt`.
///
/// # Panics
/// If they are not installed.
pub fn python_with_libraries() -> Command {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/programs");
    assert!(
        folder.join("installed").exists(),
        "no Python libraries here: run `make setup`"
    );
    Command::new(folder.join("bin/python"))
}

/// The command that runs a program of `clients/programs.py` at this address.
pub fn unchanged_program(name: &str, address: &str) -> Command {
    let mut command = python_with_libraries();
    command.arg(clients().join("programs.py"));
    command.args([name, address]);
    command
}

fn node_modules() -> PathBuf {
    let modules = examples().join("node/node_modules");
    assert!(
        modules.join("zeromq").exists(),
        "no zeromq for Node.js here: run `make setup`"
    );
    modules
}

/// A compiled C client. It is compiled once for each test program.
fn compiled(name: &str) -> PathBuf {
    static PROGRAMS: Mutex<BTreeMap<String, PathBuf>> = Mutex::new(BTreeMap::new());
    let mut programs = PROGRAMS.lock().expect("the last one did compile");
    let compile = || {
        let test = std::env::current_exe().expect("a test knows its own path");
        // The program is stored next to the test, because a temporary folder in a `static` would
        // never be removed.
        let beside = test.parent().expect("a file is in a folder");
        let folder = tempfile::tempdir_in(beside).expect("a temporary folder can be created");
        let made = compile_c(&clients().join(format!("{name}.c")), folder.path());
        let program = beside.join(made.file_name().expect("a program has a name"));
        // Another test may be running the previous file. Renaming does not affect it.
        std::fs::rename(made, &program).expect("one folder is as good as the other");
        program
    };
    programs.entry(name.into()).or_insert_with(compile).clone()
}

/// Compiles a C program with libzmq into a folder.
///
/// # Panics
/// If there is no compiler or no libzmq.
pub fn compile_c(source: &Path, folder: &Path) -> PathBuf {
    let program = folder.join(source.file_stem().expect("a source has a name"));
    let compiler = Command::new("cc")
        .args(["-std=gnu23", "-O2", "-Wall", "-Wextra", "-Werror", "-o"])
        .arg(&program)
        .arg(source)
        .arg("-lzmq")
        .status();
    let compiled = compiler.is_ok_and(|status| status.success());
    assert!(
        compiled,
        "{} does not compile: run `make setup`",
        source.display()
    );
    program
}
