//! Why an attempt to open an uplink has failed.

/// The error of one attempt.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) cause: Cause,
    /// The problem and its remedy, for operators.
    pub(super) text: String,
}

/// What a [`Failure`] says about further attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The failure may end by itself, as when a node of the hub restarts.
    Other,
    /// The edge refuses the server's certificate.
    Certificate,
    /// The proxy demands a login that the edge does not have or does not support.
    NoLogin,
    /// The proxy refuses the user or the password. Many such refusals lock an account.
    WrongLogin,
}

impl Cause {
    pub(super) fn with(self, text: String) -> Failure {
        Failure { cause: self, text }
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Cause::Other.with(text)
    }
}
