//! The application of the test of operations. chaos-tests/clients/operations/shop.py is the same
//! in Python, and describes its arguments, its input and its output.

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime};

use tokio::sync::mpsc;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::sleep;
use zmesh_client::{Client, Options, Source, Subscription};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// A worker has room for all jobs that are open at once, so none has to wait.
const JOBS_AT_ONCE: u32 = 4;
const CONCURRENCY: usize = 16;
/// Together they exceed what a node buffers for one connection.
const REPORTS: usize = 80;
const REPORT_BYTES: usize = 100_000;

struct Shop {
    mesh: Client,
    instance: String,
    own: String,
    peer: String,
    job_time: Duration,
    pause: Duration,
    sent: Cell<u64>,
    is_open: Cell<bool>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [instance, own, peer, job, pause] = arguments.try_into().map_err(|_| "five arguments")?;
    let lines = input()?;
    let shop = Rc::new(Shop {
        mesh: Options::from_env().connect().await?,
        instance,
        own,
        peer,
        job_time: Duration::from_secs_f64(job.parse()?),
        pause: Duration::from_secs_f64(pause.parse()?),
        sent: Cell::new(0),
        is_open: Cell::new(true),
    });
    let (news, own) = (shop.mesh.subscribe("news.").await?, &shop.own);
    let price = |request: zmesh_client::Frames| async move {
        record("received", "call", &request.text(0), "");
        Ok(request)
    };
    let tasks = LocalSet::new();
    tasks.spawn_local(read(news));
    tokio::try_join!(
        shop.mesh.serve(format!("price.{own}"), CONCURRENCY, price),
        shop.work("order", Source::group([format!("order.{own}")], own), 1),
        shop.work("task", format!("task.{own}").into(), 0),
        shop.work("job", format!("job.{own}").into(), 0),
        shop.work("report", format!("report.{own}").into(), 0),
        tasks.run_until(shop.obey(lines)),
    )?;
    Ok(shop.mesh.close().await?)
}

impl Shop {
    async fn work(
        &self,
        kind: &'static str,
        source: Source,
        frame: usize,
    ) -> zmesh_client::Result<()> {
        let time = self.job_time;
        let handle = |task: zmesh_client::Task| async move {
            record("received", kind, &task.body.text(frame), "");
            if kind == "job" {
                sleep(time).await;
                record("finished", kind, &task.body.text(frame), "");
            }
            Ok(())
        };
        self.mesh.work(source, CONCURRENCY, handle).await
    }

    async fn obey(self: &Rc<Self>, mut lines: Lines) -> zmesh_client::Result<()> {
        let mut traffic = JoinSet::new();
        record("ready", "-", "-", "");
        while let Some(line) = lines.recv().await {
            match line.as_str() {
                "open" => {
                    traffic.spawn_local(self.clone().trade());
                    traffic.spawn_local(self.clone().count_stock());
                }
                "reports" => (0..REPORTS).for_each(|_| self.begin("report", &mut traffic)),
                _ => {
                    self.is_open.set(false);
                    std::mem::take(&mut traffic).join_all().await;
                    record("closed", "-", "-", "");
                }
            }
            if line == STOP {
                break;
            }
        }
        self.mesh.stop();
        Ok(())
    }

    /// No operation waits for an earlier one, so a stall delays all of its time.
    async fn trade(self: Rc<Self>) {
        let (mut open, mut next_job) = (JoinSet::new(), Instant::now());
        while self.is_open.get() {
            for kind in ["call", "task", "order", "news"] {
                self.begin(kind, &mut open);
            }
            if Instant::now() >= next_job {
                next_job = Instant::now() + self.job_time / JOBS_AT_ONCE;
                self.begin("job", &mut open);
            }
            sleep(self.pause).await;
            while open.try_join_next().is_some() {}
        }
        open.join_all().await;
    }

    fn begin(self: &Rc<Self>, kind: &'static str, open: &mut JoinSet<()>) {
        let shop = self.clone();
        open.spawn_local(async move {
            shop.attempt(kind, async |id| shop.send(kind, id).await)
                .await;
        });
    }

    async fn send(&self, kind: &str, id: &str) -> Outcome {
        let (mesh, name) = (&self.mesh, format!("{kind}.{}", self.peer));
        match kind {
            "call" => {
                let reply = mesh.call(format!("price.{}", self.peer), id).await?;
                if reply.text(0) != id {
                    return Err(format!("the reply is {reply:?}").into());
                }
            }
            "order" => _ = mesh.publish(name, id).await?,
            "news" => _ = mesh.publish(format!("news.{}", self.own), id).await?,
            "report" => mesh.push(name, (id, vec![0_u8; REPORT_BYTES])).await?,
            _ => mesh.push(name, id).await?,
        }
        Ok(())
    }

    /// Each get must return the last write, and the catalogue from the first day.
    async fn count_stock(self: Rc<Self>) {
        let topic = format!("stock.{}", self.instance);
        while self.is_open.get() {
            let set = async |id: &str| Ok(self.mesh.publish(&topic, id).await.map(drop)?);
            let written = self.attempt("set", set).await;
            let get = async |_: &str| {
                let values = self.mesh.get("stock.").await?;
                if !values.contains_key(b"stock.catalogue".as_slice()) {
                    return Err("the catalogue is missing".into());
                }
                let value = values.get(topic.as_bytes()).map(|it| it.text(0));
                if written.is_some() && value.as_deref() != written.as_deref() {
                    return Err(format!("{value:?} instead of {written:?}").into());
                }
                Ok(())
            };
            self.attempt("get", get).await;
            sleep(self.pause).await;
        }
    }

    async fn attempt(&self, kind: &str, send: impl AsyncFnOnce(&str) -> Outcome) -> Option<String> {
        let number = self.sent.replace(self.sent.get() + 1);
        let id = format!("{}/{number}", self.instance);
        record("sent", kind, &id, "");
        let outcome = send(&id).await;
        match &outcome {
            Ok(()) => record("answered", kind, &id, ""),
            Err(error) => record("failed", kind, &id, &error.to_string()),
        }
        outcome.ok().map(|()| id)
    }
}

async fn read(mut news: Subscription) {
    while let Ok(Some(message)) = news.receive().await {
        record("received", "news", &message.frames().text(1), "");
    }
}

type Lines = mpsc::UnboundedReceiver<String>;

const STOP: &str = "stop";

/// The lines of stdin, and [`STOP`] for SIGTERM.
fn input() -> std::io::Result<Lines> {
    let (sender, lines) = mpsc::unbounded_channel();
    #[cfg(unix)]
    {
        use tokio::signal::unix::{SignalKind, signal};
        let (mut signals, sender) = (signal(SignalKind::terminate())?, sender.clone());
        tokio::spawn(async move {
            signals.recv().await;
            sender.send(STOP.into())
        });
    }
    std::thread::spawn(move || {
        let mut stdin = std::io::stdin().lines().map_while(Result::ok);
        stdin.try_for_each(|line| sender.send(line))
    });
    Ok(lines)
}

fn record(event: &str, kind: &str, id: &str, text: &str) {
    let time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    println!("{:.4} {event} {kind} {id} {text}", time.as_secs_f64());
}
