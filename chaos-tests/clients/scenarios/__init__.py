"""One set of scenarios for pyzmesh, the Rust client and the commands, with real nodes."""
