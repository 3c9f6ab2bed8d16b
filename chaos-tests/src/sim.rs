//! Simulation of whole nodes: one virtual clock, one seed, and a faulty network.
//!
//! A simulated process runs the node's own membership, partition tables, core and wire formats.
//! Only sockets, clocks and disks are models. The seed determines the parameters of a run
//! ([`plan`]), [`world`] executes it, and [`watch`] records it for the oracle. A [`trial`] follows.
//! Runs with [`edges`] have several meshes, and clients and checks of their own.

pub mod agenda;
pub mod backlog;
pub mod budgets;
pub mod clients;
pub mod clocks;
pub mod combined;
pub mod data;
mod deaths;
pub mod detect;
pub mod dice;
pub mod disk;
pub mod edges;
pub mod faults;
pub mod fleet;
pub mod gossiper;
pub mod keys;
pub mod library;
pub mod links;
pub mod network;
pub mod outside;
pub mod patterns;
pub mod plain;
pub mod plan;
pub mod process;
pub mod rounds;
pub mod scripted;
pub mod search;
pub mod site;
pub mod stream;
pub mod swarm;
pub mod tables;
pub mod tags;
pub mod targets;
pub mod trial;
pub mod watch;
pub mod world;

/// Time since the beginning of a run. The clock of a simulated process can differ from it.
pub type Time = std::time::Duration;
