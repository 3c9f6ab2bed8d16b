//! The message path of a zmesh node: the data thread with its clients and links, and the threads
//! for gossip, the disk and encryption.
//!
//! This crate is a part of `zmesh-node`, and follows the needs of that crate. It is separate so
//! that the HTTP server and the reports can be compiled with less optimization.
//!
//! Generic and async functions are compiled in the crate that calls them. So every thread that
//! carries messages starts here, in a plain function.

// Writing to a pipe that nobody reads would block. The log drops lines instead.
#![warn(clippy::print_stderr, clippy::print_stdout)]

// The documented API of `zmesh-node` uses types from these two modules.
pub mod report;
pub mod settings;

#[doc(hidden)]
pub mod auth;
#[doc(hidden)]
pub mod clients;
#[doc(hidden)]
pub mod clock;
#[doc(hidden)]
pub mod disk;
#[doc(hidden)]
pub mod driver;
#[doc(hidden)]
pub mod endpoints;
#[doc(hidden)]
pub mod events;
#[doc(hidden)]
pub mod gossip;
#[doc(hidden)]
pub mod link;
#[doc(hidden)]
pub mod listen;
#[doc(hidden)]
pub mod metrics;
#[doc(hidden)]
pub mod node;
#[doc(hidden)]
pub mod refusals;
#[doc(hidden)]
pub mod text;
#[doc(hidden)]
pub mod zmtp;

mod offload;

use zmesh_handshake::keys;

#[cfg(test)]
mod tests {
    #[test]
    fn log_targets_begin_with_the_name_that_filters_use() {
        assert_eq!(module_path!(), "zmesh_node::tests");
    }
}
