//! Unix sockets, and their files.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use socket2::{Domain, SockAddr, Socket, Type};

use super::BACKLOG;
use crate::settings::IPC_MODE;

/// The path and inode of a bound socket's file. Dropping this value removes the file.
#[derive(Debug)]
pub struct SocketFile(Option<(PathBuf, u64)>);

/// The path that the system expects. As in ZeroMQ, `@` stands for the abstract namespace of Linux.
pub(crate) fn system_path(path: &Path) -> PathBuf {
    match path.as_os_str().as_bytes() {
        [b'@', name @ ..] => OsStr::from_bytes(&[b"\0", name].concat()).into(),
        _ => path.into(),
    }
}

/// Creates a non-blocking listener.
pub(super) fn listen(path: &Path, mode: Option<u32>) -> io::Result<(UnixListener, SocketFile)> {
    let address = SockAddr::unix(system_path(path))?;
    let has_file = address.as_pathname().is_some();
    if has_file && is_stale(path, &address)? {
        fs::remove_file(path)?;
    }
    let socket = new_socket()?;
    socket.bind(&address)?;
    let mut file = SocketFile(None);
    if has_file {
        file.0 = Some((path.into(), fs::metadata(path)?.ino()));
        // Nobody can connect before `listen`, so the mode applies from the start.
        fs::set_permissions(path, Permissions::from_mode(mode.unwrap_or(IPC_MODE)))?;
    }
    socket.listen(BACKLOG)?;
    Ok((socket.into(), file))
}

/// Returns the error that [`listen`] would return if no process were using the path.
pub(super) fn probe(path: &Path) -> io::Result<()> {
    if SockAddr::unix(system_path(path))?.as_pathname().is_none() {
        return Ok(());
    }
    has_socket(path)?;
    let path = std::path::absolute(path)?;
    path.parent().map_or(Ok(()), check_writable)
}

/// Fails unless this user can create files in the folder.
pub(crate) fn check_writable(folder: &Path) -> io::Result<()> {
    // The appended dot makes the check fail if the path is a file instead of a folder.
    Ok(access(
        folder.join("."),
        Access::WRITE_OK | Access::EXEC_OK,
    )?)
}

fn new_socket() -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Whether the path has a socket that was left behind by a process that has ended.
fn is_stale(path: &Path, address: &SockAddr) -> io::Result<bool> {
    if !has_socket(path)? {
        return Ok(false);
    }
    let connected = new_socket()?.connect(address);
    Ok(connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused))
}

fn has_socket(path: &Path) -> io::Result<bool> {
    match fs::symlink_metadata(path) {
        Ok(file) if file.file_type().is_socket() => Ok(true),
        Ok(_) => Err(io::Error::other("another kind of file has this path")),
        Err(_) => Ok(false),
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // Compare the inode, because libzmq in another process replaces the file when it binds.
        if let Some((path, inode)) = &self.0
            && fs::symlink_metadata(path).is_ok_and(|it| it.ino() == *inode)
        {
            // If this fails, the next start removes the file.
            let _ = fs::remove_file(path);
        }
    }
}
