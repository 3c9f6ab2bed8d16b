//! Tests of the membership with many nodes on a simulated network.

mod addresses;
mod cuts;
mod faults;
mod forgetting;
mod invitations;
mod joining;
mod lateness;
mod link_activity;
mod network;
mod recall;
mod reconnects;
mod records;
mod replays;
mod versions;
