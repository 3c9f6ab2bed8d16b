//! Requests with the minimal ZMTP client.

use std::net::{Shutdown, SocketAddr};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::super::bare::Socket;
use super::{NO_ANSWER, Plan, Requester, Run, send_requests};

/// Measures one run with bare ZMTP sockets: a requester at `from`, and a worker at `to` that
/// echoes.
pub(super) fn run(plan: &Plan, [from, to]: [SocketAddr; 2], service: &str) -> Result<Run> {
    let mut worker = Socket::connect(to, "DEALER", None)?;
    let credit = plan.in_flight.to_string();
    worker.send(&[b"$zmesh.serve", service.as_bytes(), credit.as_bytes()]);

    let dealer = Socket::connect(from, "DEALER", Some(plan.timeout))?;
    let mut requester = Calls { dealer, service };
    let stopper = worker.stream().try_clone()?;
    thread::scope(|scope| {
        scope.spawn(move || {
            while let Ok(true) = worker.receive() {
                worker.echo();
            }
        });
        let run = requester
            .wait_for_worker(plan.timeout)
            .and_then(|()| send_requests(plan, &mut requester));
        // It fails only if the worker's connection has ended already.
        let _ = stopper.shutdown(Shutdown::Both);
        run
    })
}

struct Calls<'a> {
    dealer: Socket,
    service: &'a str,
}

impl Calls<'_> {
    fn answer(&mut self) -> Result<[&[u8]; 3]> {
        ensure!(self.dealer.receive()?, NO_ANSWER);
        Ok(self.dealer.frames())
    }

    fn wait_for_worker(&mut self, timeout: Duration) -> Result<()> {
        let start = Instant::now();
        loop {
            self.send(0, b"")?;
            match self.answer()? {
                [b"$zmesh.error", b"no_worker", _] => ensure!(start.elapsed() < timeout, NO_ANSWER),
                [b"$zmesh.error", _, text] => {
                    bail!("the mesh refuses: {}", String::from_utf8_lossy(text))
                }
                _ => return Ok(()),
            }
        }
    }
}

impl Requester for Calls<'_> {
    fn send(&mut self, number: u64, body: &[u8]) -> Result<()> {
        let id = number.to_le_bytes();
        let service = self.service.as_bytes();
        self.dealer.send(&[b"$zmesh.request", &id, service, body]);
        Ok(())
    }

    fn receive(&mut self, _: Duration) -> Result<u64> {
        match self.answer()? {
            [b"$zmesh.error", _, text] => {
                bail!("a request failed: {}", String::from_utf8_lossy(text))
            }
            [_, id, _] => Ok(u64::from_le_bytes(
                *id.first_chunk().context("an answer has a name")?,
            )),
        }
    }
}
