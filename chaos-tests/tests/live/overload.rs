//! A short `make test-memory`: nodes with little memory under every kind of overload.

use chaos_tests::overload::{self, OverloadArgs};

#[test]
fn nodes_with_little_memory_survive_and_healthy_clients_lose_nothing() {
    let (minutes, memory) = (0.3, 256);
    overload::run(&OverloadArgs { minutes, memory }).unwrap();
}
