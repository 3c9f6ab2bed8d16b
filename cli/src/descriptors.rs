//! The limit of open connections of the process.

/// Raises the limit to the system's maximum. The usual soft limit of 1024 exists for old programs.
/// With it, a thousand idle connections could block a node's clients.
#[cfg(unix)]
pub(crate) fn raise_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    let all = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    // If this is not allowed, the old limit stays, and the node logs an error when it is reached.
    let _ = setrlimit(Resource::Nofile, all);
}

/// Other systems have no such limit.
#[cfg(not(unix))]
pub(crate) fn raise_limit() {}
