//! The Unix socket through which `zmesh reload` asks a node on its host, and learns the result.
//!
//! A signal has no answer. The HTTP API would need a password, and the node's address, which can be
//! in the very file that is broken. The socket is in a private folder, so only the node's user and
//! root can reach it, as with a signal.

use std::fs;
use std::io::{self, BufReader, Write};
use std::net::SocketAddr;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};

use super::Applied;
use crate::local_token::{SERVICE_FOLDER, folders};
use crate::private;

/// The name of a socket continues with the node's process id and its client address.
const PREFIX: &str = "reload-";

/// How long one side waits for the other. A reload reads up to 100,000 key files.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A failed `accept`, as for lack of descriptors, is repeated after this time.
const PAUSE: Duration = Duration::from_millis(100);

/// The socket of this process. Its file is removed when this is dropped.
pub(crate) struct Listening(PathBuf);

/// The socket of a node on this host.
pub(crate) struct LocalNode {
    pub(crate) pid: u32,
    /// The address on which it listens for clients.
    pub(crate) address: SocketAddr,
    path: PathBuf,
}

impl Listening {
    /// Calls `reload` in a separate thread for each connection, and answers with its result.
    pub(crate) fn start(
        address: SocketAddr,
        reload: impl Fn() -> Result<Applied, String> + Send + 'static,
    ) -> io::Result<Self> {
        let mut bound = Err(io::ErrorKind::NotFound.into());
        for folder in folders() {
            bound = bind(&folder, address);
            if bound.is_ok() {
                break;
            }
        }

        let (listener, listening) = bound?;
        let serve = move || {
            for stream in listener.incoming() {
                match stream {
                    // The node logs the result, too, so the command may be gone.
                    Ok(stream) => {
                        let _ = answer(stream, &reload());
                    }
                    Err(_) => std::thread::sleep(PAUSE),
                }
            }
        };

        let thread = std::thread::Builder::new().name("reload-socket".into());
        thread.spawn(serve).map(|_| listening)
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        // If this fails, the next node removes the file.
        let _ = fs::remove_file(&self.0);
    }
}

impl LocalNode {
    /// The running nodes that this user can reach.
    pub(crate) fn all() -> Vec<Self> {
        folders()
            .into_iter()
            .filter(|it| it != SERVICE_FOLDER && private::check_folder(it).is_ok())
            .chain([SERVICE_FOLDER.into()])
            .flat_map(|folder| Self::in_folder(&folder))
            .filter(Self::is_running)
            .collect()
    }

    /// Lets the node reload its settings. The inner error says why it has refused them.
    pub(crate) fn reload(&self) -> io::Result<Result<Applied, String>> {
        let stream = UnixStream::connect(&self.path)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(serde_json::from_reader(BufReader::new(stream))?)
    }

    fn in_folder(folder: &Path) -> Vec<Self> {
        let parse = |entry: fs::DirEntry| {
            let name = entry.file_name().into_string().ok()?;
            let (pid, address) = name.strip_prefix(PREFIX)?.split_once('-')?;
            Some(Self {
                pid: pid.parse().ok()?,
                address: address.parse().ok()?,
                path: entry.path(),
            })
        };
        fs::read_dir(folder)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(parse)
            .collect()
    }

    fn is_running(&self) -> bool {
        let pid = i32::try_from(self.pid).ok().and_then(Pid::from_raw);
        pid.is_some_and(|it| test_kill_process(it) != Err(Errno::SRCH))
    }
}

fn bind(folder: &Path, address: SocketAddr) -> io::Result<(UnixListener, Listening)> {
    private::create_folder(folder)?;
    // In a container, each process of the node has the same id.
    let pid = std::process::id();
    for node in LocalNode::in_folder(folder) {
        if node.pid == pid || !node.is_running() {
            let _ = fs::remove_file(node.path);
        }
    }
    let path = folder.join(format!("{PREFIX}{pid}-{address}"));
    Ok((UnixListener::bind(&path)?, Listening(path)))
}

fn answer(mut stream: UnixStream, result: &Result<Applied, String>) -> io::Result<()> {
    stream.set_write_timeout(Some(TIMEOUT))?;
    stream.write_all(&serde_json::to_vec(result)?)
}
