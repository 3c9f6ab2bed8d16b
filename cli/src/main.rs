//! The program; what it does is in the library beside it.

/// The length of an abbreviated commit.
const DIGITS: usize = 7;

/// `build.rs` names the log. Only the result becomes part of the program.
const COMMIT: Option<[u8; DIGITS]> = last_commit(include_bytes!(
    env!("COMMIT_LOG") // If this file was removed, run `cargo clean -p zmesh`.
));

fn main() -> std::process::ExitCode {
    // The tests with real processes use a debug build.
    if cfg!(debug_assertions) {
        zmesh_core::invariants::enable();
    }
    match COMMIT {
        Some(commit) => zmesh::main_with_commit(&String::from_utf8_lossy(&commit)),
        None => zmesh::main(),
    }
}

/// The second word in the last line of a reflog.
const fn last_commit(log: &[u8]) -> Option<[u8; DIGITS]> {
    let mut at = log.len().saturating_sub(1);
    let mut word = log.len();
    while at > 0 && log[at - 1] != b'\n' {
        if log[at - 1] == b' ' {
            word = at;
        }
        at -= 1;
    }
    log.split_at(word).1.first_chunk().copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commit_is_that_of_the_last_line() {
        let log = b"00000000 11111111 A\tclone\n11111111 22222222 A\tcommit: Add a test\n";
        assert_eq!(last_commit(log), Some(*b"2222222"));
        assert_eq!(last_commit(b"0 12345678\n"), Some(*b"1234567"));
        assert_eq!(last_commit(b"0 \n"), None);
        assert_eq!(last_commit(b""), None);
    }
}
