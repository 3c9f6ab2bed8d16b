//! A program that serves HTTP on a free port and logs its address, such as Prometheus or its
//! Alertmanager.

use super::network::Host;
use super::wait;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

/// The text before the address in its log.
const LISTENING: &str = "msg=\"Listening on\" address=";

/// Maximum number of log lines that a failing test prints.
const SHOWN_LINES: usize = 30;

/// A running server. It is killed when this is dropped.
pub struct Server {
    /// `host:port`.
    pub address: String,
    program: &'static str,
    host: Option<Host>,
    child: Child,
    log: Arc<Mutex<Vec<String>>>,
    // The data of the server. It is removed when the server has ended.
    _folder: tempfile::TempDir,
}

impl Server {
    /// Starts a server in the namespace of this host, if there is one, and waits for its address.
    /// The last argument is `address:0`, after `listen`.
    ///
    /// # Panics
    /// If the program is not installed, ends, or does not listen in time.
    pub fn start(
        program: &'static str,
        arguments: &[String],
        listen: &str,
        host: Option<&Host>,
        folder: tempfile::TempDir,
    ) -> Self {
        let address = host.map_or("127.0.0.1", |host| &host.address);
        let mut command = Command::new(program);
        command.args(arguments);
        command.arg(format!("{listen}{address}:0"));
        command.current_dir(folder.path()).stdin(Stdio::null());
        command.stdout(Stdio::null()).stderr(Stdio::piped());
        let spawned = match host {
            Some(host) => host.namespace.spawn(&mut command),
            None => command.spawn(),
        };
        let mut child = spawned.unwrap_or_else(|error| {
            panic!("{program}: {error}: run `make setup`, which installs it")
        });
        let log = Arc::<Mutex<Vec<String>>>::default();
        let lines = BufReader::new(child.stderr.take().expect("stderr is piped")).lines();
        let into = Arc::clone(&log);
        thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                into.lock().expect("no reader panics").push(line);
            }
        });
        let mut server = Self {
            address: String::new(),
            program,
            host: host.cloned(),
            child,
            log,
            _folder: folder,
        };
        server.address = wait::until(&format!("{program} to listen"), || {
            let ended = server
                .child
                .try_wait()
                .expect("the child process can be awaited");
            assert!(ended.is_none(), "{program} ended: {ended:?}");
            let log = server.log.lock().expect("no reader panics");
            let mut matches = log.iter().filter_map(|line| line.split_once(LISTENING));
            matches
                .next()
                .map(|(_, address)| address.trim().to_string())
        });
        server
    }

    /// The lines of its log.
    pub fn log(&self) -> Vec<String> {
        self.log.lock().expect("no reader panics").clone()
    }

    /// Runs a function whose sockets open in the namespace of the server.
    pub fn beside<T: Send>(&self, action: impl FnOnce() -> T + Send) -> T {
        match &self.host {
            Some(host) => host.namespace.inside(action),
            None => action(),
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // An error means that it has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            let Ok(log) = self.log.lock() else { return };
            let shown = &log[log.len().saturating_sub(SHOWN_LINES)..];
            eprintln!("---- log of {} ----\n{}", self.program, shown.join("\n"));
        }
    }
}
