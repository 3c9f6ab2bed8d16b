//! Lets commands of the same user on the same host use the HTTP API of a node without a key.
//!
//! The node writes its password to a private file, and locks the file while it runs. After a node
//! was killed, another program can take its port: without the lock, commands would send it the
//! password.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use zmesh_node::auth::Guard;
use zmesh_node::settings::Security;

use crate::private;

/// A larger file holds no password.
const MAX_BYTES: u64 = 64 << 10;

/// The folder of nodes that systemd has started. They have a temporary folder of their own.
pub(crate) const SERVICE_FOLDER: &str = "/run/zmesh";

/// Prefix of the names of unfinished files.
const UNFINISHED: &str = ".";

/// The password file of a node.
pub(crate) struct LocalToken {
    /// The address on which the node listens; `None` if clients on its own host cannot use it.
    address: Option<SocketAddr>,
    folders: Vec<PathBuf>,
    written: Mutex<Option<Written>>,
}

/// A password file, which is removed when this is dropped.
struct Written {
    path: PathBuf,
    /// Locked as long as it is open.
    _file: File,
}

impl Drop for Written {
    fn drop(&mut self) {
        // If this fails, the next node removes the file, because it is no longer locked.
        let _ = fs::remove_file(&self.path);
    }
}

impl LocalToken {
    /// The file for a node that listens on this address.
    pub(crate) fn new(ip: IpAddr, port: u16) -> Self {
        let is_local = ip.is_loopback() || ip.is_unspecified();
        Self {
            address: is_local.then(|| SocketAddr::new(ip, port)),
            folders: folders(),
            written: Mutex::default(),
        }
    }

    /// Writes the password that belongs to these settings, if there is one, and replaces the
    /// previous file.
    pub(crate) fn update(&self, security: &Security) {
        let token = Guard::new(security.clone())
            .http_tokens()
            .into_iter()
            .next();
        let written = match (self.address, token) {
            (Some(address), Some(token)) => self.write_to_first_folder(address, &token),
            _ => None,
        };
        *self.written.lock().unwrap_or_else(PoisonError::into_inner) = written;
    }

    fn write_to_first_folder(&self, address: SocketAddr, token: &str) -> Option<Written> {
        let mut errors = Vec::new();
        for folder in &self.folders {
            match write(folder, address, token) {
                Ok(written) => return Some(written),
                Err(error) => errors.push(error),
            }
        }
        tracing::info!(
            ?errors,
            "no folder for a private file: all commands need --key"
        );
        None
    }

    /// Removes the file: the node has ended.
    pub(crate) fn remove(&self) {
        *self.written.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

/// The password of a node that listens on this address of the loopback interface.
pub(crate) fn read(node: SocketAddr) -> Option<String> {
    folders()
        .into_iter()
        .chain([SERVICE_FOLDER.into()])
        .find_map(|folder| read_in(&folder, node))
}

/// The folders for the files. The first usable one is used.
pub(crate) fn folders() -> Vec<PathBuf> {
    let runtime = std::env::var_os("XDG_RUNTIME_DIR")
        .map(PathBuf::from)
        .filter(|it| it.is_absolute())
        .map(|it| it.join("zmesh"));
    let user = private::user();
    let temporary = user.map(|user| std::env::temp_dir().join(format!("zmesh-{user}")));
    runtime.into_iter().chain(temporary).collect()
}

fn write(folder: &Path, address: SocketAddr, token: &str) -> io::Result<Written> {
    private::create_folder(folder)?;
    remove_unlocked(folder);
    // Every file has a unique name, so nodes do not remove each other's files.
    let name = format!("{address}-{:016x}", rand::random::<u64>());
    let unfinished = folder.join(format!("{UNFINISHED}{name}"));
    let path = folder.join(name);
    let mut file = private::create(&unfinished)?;
    let done = file.write_all(token.as_bytes()).and_then(|()| file.lock());
    let done = done.and_then(|()| fs::rename(&unfinished, &path));
    if done.is_err() {
        let _ = fs::remove_file(&unfinished);
    }
    done.map(|()| Written { path, _file: file })
}

/// Removes the files of nodes that were killed.
fn remove_unlocked(folder: &Path) {
    for path in paths(folder, "") {
        if private::open(&path).is_ok_and(|file| !is_locked(&file)) {
            let _ = fs::remove_file(path);
        }
    }
}

fn read_in(folder: &Path, node: SocketAddr) -> Option<String> {
    private::check_folder(folder).ok()?;
    let wildcards = [
        // A node that listens on all IPv6 addresses also accepts IPv4.
        Some(IpAddr::V6(Ipv6Addr::UNSPECIFIED)),
        node.is_ipv4().then_some(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
    ];
    wildcards
        .into_iter()
        .flatten()
        .chain([node.ip()])
        .map(|ip| SocketAddr::new(ip, node.port()))
        .flat_map(|address| paths(folder, &format!("{address}-")))
        .find_map(|path| {
            let file = private::open(&path).ok().filter(is_locked)?;
            let mut token = String::new();
            file.take(MAX_BYTES).read_to_string(&mut token).ok()?;
            Some(token)
        })
}

/// The finished files whose names have this prefix.
fn paths(folder: &Path, start: &str) -> Vec<PathBuf> {
    fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| {
            let name = entry.file_name();
            let name = name.to_string_lossy();
            name.starts_with(start) && !name.starts_with(UNFINISHED)
        })
        .map(|entry| entry.path())
        .collect()
}

/// Whether the node that wrote the file is still running.
fn is_locked(file: &File) -> bool {
    matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, chown, symlink};

    use tempfile::TempDir;

    use super::*;

    fn address(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    /// A folder as nodes make it. It is removed with its parent.
    fn private_folder() -> (TempDir, PathBuf) {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("zmesh");
        private::create_folder(&folder).unwrap();
        (parent, folder)
    }

    #[test]
    fn the_password_is_read_at_the_address_of_a_node_that_runs() {
        let (_parent, folder) = private_folder();
        let one = write(&folder, address("127.0.0.1:5"), "one").unwrap();
        let _all = write(&folder, address("0.0.0.0:6"), "all").unwrap();
        let _both = write(&folder, address("[::]:7"), "both").unwrap();
        for (asked, expected) in [
            ("127.0.0.1:5", Some("one")),
            ("127.0.0.2:5", None),
            ("127.0.0.1:55", None),
            ("127.0.0.2:6", Some("all")),
            ("[::1]:6", None),
            ("127.0.0.1:7", Some("both")),
            ("[::1]:7", Some("both")),
        ] {
            let read = read_in(&folder, address(asked));
            assert_eq!(read.as_deref(), expected, "{asked}");
        }
        drop(one);
        assert_eq!(read_in(&folder, address("127.0.0.1:5")), None);
        assert_eq!(paths(&folder, "").len(), 2);
    }

    #[test]
    fn the_file_of_a_killed_node_is_not_read_and_the_next_one_removes_it() {
        let (_parent, folder) = private_folder();
        let left = folder.join("127.0.0.1:5-left");
        private::create(&left).unwrap().write_all(b"old").unwrap();
        assert_eq!(read_in(&folder, address("127.0.0.1:5")), None);
        let _new = write(&folder, address("127.0.0.1:6"), "new").unwrap();
        assert!(!left.exists());
    }

    #[test]
    fn links_and_files_that_others_can_read_are_not_used() {
        let (parent, folder) = private_folder();
        let node = address("127.0.0.1:5");
        let written = write(&folder, node, "token").unwrap();
        let link = parent.path().join("link");
        symlink(&folder, &link).unwrap();
        assert_eq!(read_in(&link, node), None);
        assert!(write(&link, node, "token").is_err());
        let (_parent, other) = private_folder();
        symlink(&written.path, other.join("127.0.0.1:5-link")).unwrap();
        assert_eq!(read_in(&other, node), None);

        let allow = |path: &Path, mode| {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        };
        allow(&written.path, 0o640);
        assert_eq!(read_in(&folder, node), None);
        allow(&written.path, 0o600);
        assert!(read_in(&folder, node).is_some());
        allow(&folder, 0o755);
        assert_eq!(read_in(&folder, node), None);
        assert!(write(&folder, node, "token").is_err());
    }

    #[test]
    fn a_folder_of_another_user_is_not_used() {
        let (_parent, folder) = private_folder();
        // Only root can give a folder away, and only root owns the other one.
        let foreign = match chown(&folder, Some(1), None) {
            Ok(()) => folder.as_path(),
            Err(_) => Path::new("/root"),
        };
        let error = private::create_folder(foreign).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
    }
}
