//! The client of the commands for messages.
//!
//! Its connections run in a thread of their own. So they answer the node while a command waits for
//! stdin, stdout or a child.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use tokio::runtime::{Builder, Handle};
use zmesh_client::{Client, Error, ErrorKind, Event, Message, Options, Subscription};

use crate::access;
use crate::address::Address;
use crate::output::printable;
use crate::stderr;
use crate::target::Target;

/// Pause of a command while its keys are refused.
pub(crate) const KEY_PAUSE: Duration = Duration::from_millis(200);

/// Says that all later messages will arrive.
pub(crate) const SUBSCRIBED: &str = "subscribed: waiting for messages";

static RUNTIME: OnceLock<Handle> = OnceLock::new();

static MOVED_TO: Mutex<Option<String>> = Mutex::new(None);

/// The node that the command has used last.
pub(crate) fn node(target: &Target) -> String {
    let moved = MOVED_TO.lock().ok().and_then(|it| it.clone());
    moved.unwrap_or_else(|| target.node().to_string())
}

/// The options for the nodes of a command, beginning with the one in use.
pub(crate) fn options(target: &Target) -> Options {
    access::options(target.list()).on_event(event_reporter(target))
}

/// Waits until a node accepts the command, or explains why none does.
pub(crate) fn reach(target: &Target, timeout: Duration) -> Result<()> {
    reach_or(target, timeout, Address::reach_node)
}

/// Like [`reach`], with a custom check for a single node. If there are several nodes, the first may
/// stop or hang, so any node that accepts the client will do.
pub(crate) fn reach_or(
    target: &Target,
    timeout: Duration,
    check: impl FnOnce(&Address, Duration) -> Result<()>,
) -> Result<()> {
    if !target.has_several() && !target.node().has_several_hosts() {
        return check(target.node(), timeout);
    }
    let client = build(access::options(target.list()).timeout(timeout))?;
    wait(client.connected()).or_else(|_| check(target.node(), Duration::ZERO))
}

/// Reports events on stderr.
pub(crate) fn event_reporter(target: &Target) -> impl Fn(Event) + Send + Sync + use<> {
    let has_several = target.has_several();
    let is_lost = AtomicBool::new(false);
    move |event| match event {
        Event::Lost(_) => is_lost.store(has_several, Ordering::Relaxed),
        Event::Connected(node) if is_lost.load(Ordering::Relaxed) => {
            stderr::print(&format!("now connected to {node}"));
            if let Ok(mut moved) = MOVED_TO.lock() {
                *moved = Some(node);
            }
        }
        Event::Refused(error) => stderr::print(&refusal(error).to_string()),
        Event::Stalled(error) => stderr::print(&format!("still trying: {}", reason(error))),
        Event::Joined => stderr::print(SUBSCRIBED),
        Event::Group { prefix, is_new, .. } => {
            let state = if is_new { "is new" } else { "has continued" };
            let prefix = prefix.escape_ascii();
            stderr::print(&format!("the group {state} for the prefix \"{prefix}\""));
        }
        _ => {}
    }
}

pub(crate) fn build(options: Options) -> Result<Client> {
    if RUNTIME.get().is_none() {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let thread = std::thread::Builder::new().name("client".into());
        let started = thread.spawn(move || runtime.block_on(std::future::pending::<()>()));
        started.context("cannot start a thread")?;
        RUNTIME.get_or_init(|| handle);
    }
    let _entered = runtime().enter();
    Ok(options.build()?)
}

pub(crate) fn runtime() -> &'static Handle {
    RUNTIME.get().expect("`build` has started it")
}

/// Runs an operation of a client in this thread.
pub(crate) fn wait<T>(operation: impl Future<Output = T>) -> T {
    runtime().block_on(operation)
}

/// Like [`wait`], but cancels the operation after this time.
pub(crate) fn within<T>(time: Option<Duration>, operation: impl Future<Output = T>) -> Option<T> {
    wait(async {
        tokio::time::timeout(time.unwrap_or(Duration::MAX), operation)
            .await
            .ok()
    })
}

/// The next message. Keys that were accepted before may only be missing for a while.
pub(crate) async fn receive(subscription: &mut Subscription) -> Result<Message> {
    loop {
        match subscription.receive().await {
            Err(error) if error.kind() == ErrorKind::WrongKey => {
                tokio::time::sleep(KEY_PAUSE).await
            }
            received => return received?.context("the client is closed"),
        }
    }
}

/// Whether an error is the answer to a message, rather than a failure to get an answer.
pub(crate) fn is_answer(error: &Error) -> bool {
    error.id().is_some() || error.kind() == ErrorKind::BadRequest
}

/// The text of an error without its code.
pub(crate) fn reason(error: Error) -> anyhow::Error {
    anyhow!("{}", printable(error.text()))
}

pub(crate) fn refusal(error: Error) -> anyhow::Error {
    let id = match error.id() {
        None | Some("") => String::new(),
        Some(id) => format!(": {id}"),
    };
    anyhow!("the node refuses: {}{id}", printable(&error.to_string()))
}
