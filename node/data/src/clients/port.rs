//! Closes the client port for the last steps of a drain.
//!
//! Some ZeroMQ libraries reconnect at once, and crash if the node then aborts their handshake. But
//! `zmesh drain` polls the same port for the drain's progress, so the port reopens whenever its
//! next request is expected.

use std::net::SocketAddr;
use std::rc::Rc;

use tokio::time::timeout;

use super::listen;
use crate::driver::Driver;
use crate::listen::{self as sockets, Bound, Listener};

/// Accepts clients on the client port. Closes the port while a drain pauses it, and then binds
/// `address` again.
pub(crate) async fn serve_port(driver: Rc<Driver>, mut listener: Listener, address: SocketAddr) {
    loop {
        driver.note_listening(true);
        tokio::select! {
            () = listen(Rc::clone(&driver), listener, None) => {}
            () = driver.until_step(|| !driver.client_port_pause().is_zero()) => {}
        }
        driver.note_listening(false);

        let is_over = || driver.client_port_pause().is_zero();
        while !is_over() {
            let _ = timeout(driver.client_port_pause(), driver.until_step(is_over)).await;
        }

        match sockets::listen(address).and_then(|it| Bound::Tcp(it).register()) {
            Ok(again) => listener = again,
            Err(error) => {
                return tracing::warn!(%error, "only this log shows the rest of the drain");
            }
        }
    }
}
