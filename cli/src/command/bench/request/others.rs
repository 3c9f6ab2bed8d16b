//! Requests with `zmesh-client`, and through NATS.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;

use super::super::ends::Received;
use super::super::rust::{Program, options};
use super::super::throughput::joined;
use super::super::{nats, unique};
use super::{NO_ANSWER, Plan, Requester, Run, send_requests};

/// Measures one run with `zmesh-client` as both the requester and the worker.
pub(super) fn with_rust(
    plan: &Plan,
    ends: [SocketAddr; 2],
    is_encrypted: bool,
    service: &str,
) -> Result<Run> {
    let [program, worker] = ends.map(|it| Program::new(options(it, is_encrypted, plan.timeout)));
    let program = &program?;
    let worker = &worker?;
    let server = worker.run(worker.client.server(service, plan.in_flight as usize))?;
    let echo = async {
        while let Some((body, reply)) = server.receive().await? {
            reply.send(body);
        }
        Ok(())
    };
    thread::scope(|scope| {
        let working = scope.spawn(|| worker.run(echo));
        let open = FuturesUnordered::new();
        let first = program.run(program.client.call_with_retry(service, ""));
        let run = first.map(|_| {
            send_requests(
                plan,
                &mut Calls {
                    program,
                    service,
                    open,
                },
            )
        });
        server.stop();
        joined(working)?;
        run?
    })
}

struct Calls<'a> {
    program: &'a Program,
    service: &'a str,
    open: FuturesUnordered<LocalBoxFuture<'a, zmesh_client::Result<u64>>>,
}

impl Requester for Calls<'_> {
    fn send(&mut self, number: u64, body: &[u8]) -> Result<()> {
        let call = self.program.client.call(self.service, body.to_vec());
        self.open
            .push(Box::pin(async move { call.await.map(|_| number) }));
        Ok(())
    }

    fn receive(&mut self, _: Duration) -> Result<u64> {
        let reply = self.program.run(self.open.next());
        reply
            .context("no request is open")?
            .context("a request failed")
    }
}

/// Measures one run with NATS: a requester at `from`, and a worker at `to` that echoes.
pub(super) fn through_nats(
    plan: &Plan,
    [from, to]: [SocketAddr; 2],
    service: String,
) -> Result<Run> {
    let inbox = format!("_INBOX.{}", unique());
    let mut worker = nats::Subscriber::connect(to, &service)?;
    let client = nats::Subscriber::connect(from, &inbox)?;
    let mut requester = Inbox {
        client,
        service,
        inbox,
    };
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let working = scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                if worker.receive()? == Received::Message {
                    worker.echo()?;
                }
            }
            Ok(())
        });
        let run = requester
            .wait_for_worker(plan.timeout)
            .and_then(|()| send_requests(plan, &mut requester));
        is_over.store(true, Ordering::Relaxed);
        joined(working).and(run)
    })
}

/// As in the official clients, the last part of a reply's subject names its request.
struct Inbox {
    client: nats::Subscriber,
    service: String,
    inbox: String,
}

impl Inbox {
    fn wait_for_worker(&mut self, timeout: Duration) -> Result<()> {
        let start = Instant::now();
        while !self.client.wait(50)? {
            ensure!(start.elapsed() < timeout, NO_ANSWER);
            self.send(0, b"")?;
        }
        Ok(())
    }
}

impl Requester for Inbox {
    fn send(&mut self, number: u64, body: &[u8]) -> Result<()> {
        let inbox = format_args!("{}.{number}", self.inbox);
        Ok(self.client.request(&self.service, inbox, body)?)
    }

    fn receive(&mut self, timeout: Duration) -> Result<u64> {
        let start = Instant::now();
        loop {
            if self.client.receive()? == Received::Message
                && let Some(number @ 1..) = self.client.subject_number()
            {
                return Ok(number as u64);
            }
            ensure!(start.elapsed() < timeout, NO_ANSWER);
        }
    }
}
