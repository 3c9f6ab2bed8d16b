//! The adapter of the Rust client for the shared scenarios.
//! chaos-tests/clients/scenarios/clients.py describes its operations.

use std::cell::Cell;
use std::collections::HashMap;
use std::fmt::Display;
use std::path::Path;
use std::rc::Rc;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use tokio::task::{JoinHandle, LocalSet, spawn_local, yield_now};
use tokio::time::sleep;
use zmesh_client::testing::Mesh;
use zmesh_client::{
    CallOptions, Change, Client, Event, Failure, Frames, Options, PublishOptions, PushOptions,
    Result, Source, Task,
};

const PAUSE: Duration = Duration::from_millis(20);

/// The most open operations of a series without a count.
const WINDOW: usize = 20;

/// How long a burst waits for its close, as in the other libraries.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The operations that report the client's events.
static LISTENERS: Mutex<Vec<usize>> = Mutex::new(Vec::new());

struct Operation {
    mesh: Client,
    number: usize,
    name: String,
    keys: HashMap<String, String>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let (sender, lines) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        let mut stdin = std::io::stdin().lines().map_while(std::io::Result::ok);
        stdin.try_for_each(|line| sender.send(line))
    });
    LocalSet::new().run_until(obey(lines)).await
}

async fn obey(mut lines: mpsc::UnboundedReceiver<String>) -> Result<()> {
    let mut options = Options::from_env().on_event(report);
    if let Ok(bytes) = std::env::var("PUBLISH_BUFFER") {
        options = options.publish_buffer(bytes.parse().expect("it is a number"));
    }
    if let Ok(name) = std::env::var("CLIENT_NAME") {
        options = options.name(name);
    }
    let (mesh, mut running) = (options.build()?, Vec::<JoinHandle<()>>::new());
    while let Some(line) = lines.recv().await {
        let words = Vec::from_iter(line.split(' '));
        let pairs = words.iter().filter_map(|it| it.split_once('='));
        let keys: HashMap<String, String> = pairs.map(|it| (it.0.into(), it.1.into())).collect();
        let mut operation = Operation {
            mesh: mesh.clone(),
            number: running.len(),
            name: keys["name"].clone(),
            keys,
        };
        if let Some(time) = operation.seconds("timeout") {
            operation.mesh = mesh.with_timeout(time);
        }
        if let Some(number) = operation.count("number") {
            running[number].abort();
        }
        running.push(spawn_local(Rc::new(operation).run(words[1].into())));
    }
    Ok(())
}

fn report(event: Event) {
    let listeners = LISTENERS.lock().expect("nothing panics").clone();
    let broadcast =
        |event, text: &dyn Display| listeners.iter().for_each(|it| tell(*it, event, text));
    match event {
        // The event names no worker, and a scenario that waits for it has only one.
        Event::Joined => tell(0, "joined", ""),
        Event::Group { is_new, .. } => tell(0, "group", if is_new { "new" } else { "continued" }),
        Event::Status(status) => broadcast("status", &status.state()),
        Event::Gap { prefix, .. } => broadcast("gap", &prefix.escape_ascii()),
        _ => {}
    }
}

impl Operation {
    async fn run(self: Rc<Self>, verb: String) {
        match self.perform(&verb).await {
            Ok(result) => tell(self.number, "ok", result),
            Err(it) => {
                tell(self.number, "id", it.id().unwrap_or_default());
                tell(self.number, "error", format!("{} {}", it.code(), it.text()));
            }
        }
    }

    async fn perform(self: &Rc<Self>, verb: &str) -> Result<String> {
        let (mesh, name) = (&self.mesh, &self.name);
        match verb {
            "series" => return self.series().await,
            "get" => {
                let values = mesh.get(name).await?;
                let pairs = values.iter().map(|(topic, value)| pair(topic, value));
                return Ok(Vec::from_iter(pairs).join(" "));
            }
            "value" => return Ok(mesh.value(name).await?.as_ref().map_or("none".into(), last)),
            "delete" => mesh.delete(name).await?,
            "unacked" => {
                for number in 0..self.count("count").unwrap_or(1) {
                    mesh.publish_unacked(name, self.body(number)).await?;
                }
                if !self.keys.contains_key("unflushed") {
                    mesh.flush().await?;
                }
            }
            "flush" => mesh.flush().await?,
            "burst" => self.burst().await?,
            "status" => {
                let status = mesh.status();
                return Ok(format!("{} {}", status.state(), status.reason()));
            }
            "events" => {
                LISTENERS.lock().expect("nothing panics").push(self.number);
                std::future::pending().await
            }
            "fixture" => return self.pass_restarts().await,
            "subscribe" => self.subscribe().await?,
            "watch" => self.watch().await?,
            "follow" => self.follow().await?,
            "serve" | "work" => self.work(verb).await?,
            "stop" => match self.seconds("grace") {
                Some(grace) => mesh.stop_within(grace),
                None => mesh.stop(),
            },
            "cancel" => {}
            "revoke" => {
                let outcome = mesh.cancel(name, &self.keys["body"]).await?;
                return Ok(format!("{outcome:?}").to_lowercase());
            }
            _ => return self.send(mesh, verb, &self.keys["body"]).await,
        }
        Ok(String::new())
    }

    async fn send(&self, mesh: &Client, verb: &str, body: &str) -> Result<String> {
        let (name, id, key) = (&self.name, self.keys.get("id"), self.keys.get("key"));
        match verb {
            "call" => {
                let deadline = self.seconds("deadline").into_iter();
                let options = deadline.fold(CallOptions::default(), CallOptions::deadline);
                Ok(last(&mesh.call_with(name, body, &options).await?))
            }
            "push" | "track" => {
                let options = id.into_iter().fold(PushOptions::default(), PushOptions::id);
                let options = key.into_iter().fold(options, PushOptions::idempotency_key);
                if verb == "track" {
                    let id = mesh.push_tracked(name, body, &options).await?;
                    return Ok(id.unwrap_or_default());
                }
                mesh.push_with(name, body, &options).await?;
                Ok(String::new())
            }
            _ => {
                let options = PublishOptions::default();
                let options = key
                    .into_iter()
                    .fold(options, PublishOptions::idempotency_key);
                Ok(mesh.publish_with(name, body, &options).await?.to_string())
            }
        }
    }

    /// It has no retries, because neither a drain nor a full queue may need them.
    async fn series(self: &Rc<Self>) -> Result<String> {
        let count = self.count("count");
        let mut sent: Vec<JoinHandle<_>> = Vec::new();
        for number in 0..count.unwrap_or(usize::MAX) {
            if count.is_none() {
                while number >= WINDOW && !sent[number - WINDOW].is_finished() {
                    sleep(PAUSE).await;
                }
                sleep(PAUSE).await;
                if is_gate_open() {
                    break;
                }
            }
            let it = self.clone();
            sent.push(spawn_local(async move {
                let mesh = match it.keys.contains_key("retries") {
                    true => it.mesh.clone(),
                    false => it.mesh.without_retries(),
                };
                it.send(&mesh, &it.keys["of"], &it.body(number)).await
            }));
        }
        let mut outcome = Ok(sent.len().to_string());
        for it in sent {
            outcome = it.await.expect("it does not panic").and(outcome);
        }
        outcome
    }

    async fn burst(self: &Rc<Self>) -> Result<()> {
        let count = self.count("count").unwrap_or(1);
        let begun = Rc::new(Cell::new(0));
        for number in 0..count {
            let (it, begun) = (self.clone(), begun.clone());
            spawn_local(async move {
                begun.set(begun.get() + 1);
                it.send(&it.mesh, &it.keys["of"], &it.body(number)).await
            });
        }
        while begun.get() < count {
            yield_now().await;
        }
        self.mesh.with_timeout(CLOSE_TIMEOUT).close().await
    }

    async fn pass_restarts(&self) -> Result<String> {
        let mut mesh = Mesh::start_with_init(3, &[])
            .await
            .expect("the nodes start");
        let client = mesh.options_for(mesh.nodes[0].address()).connect().await?;
        client.push(&self.name, &self.keys["body"]).await?;
        for node in &mut mesh.nodes {
            node.restart().await.expect("the node restarts");
        }
        let worker = client.worker(&self.name, 1).await?;
        let (task, _) = worker.receive().await?.expect("nothing stops the worker");
        Ok(last(&task.body))
    }

    async fn subscribe(&self) -> Result<()> {
        let mut subscription = self.mesh.subscribe_many(self.name.split(',')).await?;
        tell(self.number, "ready", "");
        if self.keys.contains_key("drain") {
            gate().await;
            subscription.drain();
        }
        while let Some(message) = subscription.receive().await? {
            tell(self.number, "message", last(message.frames()));
            tell(self.number, "dropped", subscription.dropped());
        }
        Ok(())
    }

    async fn watch(&self) -> Result<()> {
        let mut watch = self.mesh.watch(&self.name).await?;
        while let Some(change) = watch.receive().await? {
            match change {
                Change::Value { topic, value } => tell(self.number, "value", pair(&topic, &value)),
                Change::Deleted { topic } => tell(self.number, "deleted", topic.escape_ascii()),
                _ => tell(self.number, "current", ""),
            }
        }
        Ok(())
    }

    async fn follow(&self) -> Result<()> {
        let after = self.keys.get("after").map_or("", String::as_str);
        let mut follower = self.mesh.follow(&self.name, after).await?;
        tell(self.number, "ready", follower.cursor());
        while let Some(entry) = follower.receive().await? {
            match entry.message.map(|it| last(it.frames())) {
                Some(body) => tell(self.number, "entry", format!("{} {body}", entry.cursor)),
                None => tell(self.number, "gap", entry.cursor),
            }
        }
        Ok(())
    }

    async fn work(&self, verb: &str) -> Result<()> {
        let (number, concurrency) = (self.number, self.count("concurrency").unwrap_or(1));
        if verb == "serve" {
            let reply = |request| async move {
                let left = zmesh_client::deadline().map(|it| it - Instant::now());
                let left = left.map_or("none".into(), |it| it.as_secs_f64().to_string());
                tell(number, "deadline", left);
                handle(number, request, 1).await
            };
            let mesh = match self.keys.contains_key("cancels") {
                true => self.mesh.cancelling_at_deadline(),
                false => self.mesh.clone(),
            };
            return mesh.serve(&self.name, concurrency, reply).await;
        }
        let source = match self.keys.get("group") {
            Some(group) if self.keys.contains_key("sticky") => {
                Source::sticky_group(self.name.split(','), group)
            }
            Some(group) => Source::group(self.name.split(','), group),
            None => Source::from(&self.name),
        };
        let work = |task: Task| async move {
            let delivery = task.delivery();
            tell(number, "delivery", delivery);
            handle(number, task.body, delivery).await.map(drop)
        };
        self.mesh.work(source, concurrency, work).await
    }

    fn body(&self, number: usize) -> String {
        let digits = number.to_string();
        let padding = self.count("size").unwrap_or(0).saturating_sub(digits.len());
        digits + &" ".repeat(padding)
    }

    fn count(&self, key: &str) -> Option<usize> {
        self.keys.get(key)?.parse().ok()
    }

    fn seconds(&self, key: &str) -> Option<Duration> {
        Some(Duration::from_secs_f64(self.keys.get(key)?.parse().ok()?))
    }
}

/// Reports a handler that is cancelled at the gate.
struct Held<'a> {
    number: usize,
    body: &'a str,
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        if !is_gate_open() {
            tell(self.number, "cancelled", self.body);
        }
    }
}

async fn handle(number: usize, frames: Frames, delivery: u32) -> Result<String, Failure> {
    let body = last(&frames);
    tell(number, "begin", &body);
    if body.starts_with("hold") {
        let _held = Held {
            number,
            body: &body,
        };
        gate().await;
    } else if body == "fail" || body == "flaky" && delivery == 1 {
        return Err("as the body asks".into());
    }
    tell(number, "end", &body);
    Ok(if body == "large" {
        "x".repeat(2_000_000)
    } else {
        body
    })
}

fn is_gate_open() -> bool {
    std::env::var_os("GATE").is_some_and(|it| Path::new(&it).exists())
}

async fn gate() {
    while !is_gate_open() {
        sleep(PAUSE).await;
    }
}

fn last(frames: &Frames) -> String {
    frames.text(frames.len() - 1).trim().into()
}

fn pair(topic: &[u8], value: &Frames) -> String {
    format!("{}={}", topic.escape_ascii(), last(value))
}

fn tell(number: usize, event: &str, text: impl Display) {
    println!("{number} {event} {text}");
}
