//! Tests with real processes, and of the files that belong to the program. Together they are linked
//! once, and while some wait for nodes, others run.

mod acked;
mod addresses;
mod backlogs;
mod backups;
mod bad_input;
mod binary_names;
mod boards;
mod cleaning;
mod client_address;
mod clients;
mod cluster;
mod command_faults;
mod command_line;
mod compose;
mod compression;
mod console;
mod current_values;
mod dashboards;
mod dead_hosts;
mod deaths;
mod descriptors;
mod detection;
mod differential;
mod differing_rules;
mod disks;
mod drain;
mod editions;
mod emulated;
mod endpoints;
mod examples;
mod foreign_pages;
mod full_disks;
mod full_node;
mod groups;
mod guide;
mod heartbeats;
mod hung_subscribers;
mod job_control;
mod jobs;
mod languages;
mod last_values;
mod local_requests;
mod lost_folders;
mod majordomo;
mod manual;
mod members;
mod min_copies;
mod mistakes;
mod multihomed;
mod named_subscriber;
mod networks;
mod observe;
mod operate;
mod over_limits;
mod overload;
mod own_node;
mod packaging;
mod plain;
mod protocol;
mod proxies;
mod pubsub;
mod pyzmesh;
mod queues;
mod relays;
mod reload;
mod removed_rule;
mod requests;
mod rolling_restart;
mod security;
mod service_links;
mod slow_consumers;
mod standby;
mod trading;
mod tunnels;
mod two_nodes;
mod unread_log;
mod web;
mod work_queues;
mod workers;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Tests named `alone_…` need the processors for themselves. `make test` runs them after the
/// others, and this lock lets them run one at a time.
fn alone() -> MutexGuard<'static, ()> {
    static MACHINE: Mutex<()> = Mutex::new(());
    MACHINE.lock().unwrap_or_else(PoisonError::into_inner)
}
