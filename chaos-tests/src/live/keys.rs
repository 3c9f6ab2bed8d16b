//! Key files in the format that users have.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use zmesh_node::keys::KeyPair;

/// Writes a secret key file that only its owner can read.
///
/// # Panics
/// If the file cannot be written.
pub fn write_secret(path: &Path, pair: &KeyPair) {
    fs::write(path, pair.secret_file()).expect("the key file can be written");
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).expect("its own file");
}

/// Reads a key from the text of such a file, for the options of a socket. The name is `public-key`
/// or `secret-key`.
///
/// # Panics
/// If the file does not contain it.
pub fn quoted(text: &str, name: &str) -> String {
    let line = text.lines().find(|line| line.trim().starts_with(name));
    let value = line.and_then(|line| line.split('"').nth(1));
    value.expect("the file has it").into()
}
