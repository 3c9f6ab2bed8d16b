//! Signals: Ctrl-C, the stop request of a service manager, and SIGHUP.

use std::time::Duration;

use anyhow::{Context, Result};

use crate::{shell, stderr};

/// A second signal within this time counts as the same request.
const DEBOUNCE: Duration = Duration::from_millis(200);

fn runtime() -> Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build();
    runtime.context("cannot listen for signals")
}

/// Lets a write beyond `ulimit -f` fail like one to a full disk, instead of ending the process.
#[cfg(unix)]
pub(crate) fn survive_file_limit() -> Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let kind = SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw());
    // The handler stays for the life of the process.
    let listener = runtime()?.block_on(async { signal(kind) });
    listener.map(drop).context("cannot listen for SIGXFSZ")
}

/// Calls `stop` in a thread of its own at the first signal; a second one ends the process.
pub(crate) fn on_stop(stop: impl FnOnce() + Send + 'static) -> Result<()> {
    let runtime = runtime()?;
    let mut signals = runtime.block_on(async { Signals::listen() })?;
    std::thread::Builder::new()
        .name("signals".into())
        .spawn(move || {
            runtime.block_on(signals.next());
            stop();
            runtime.block_on(async {
                // `timeout` sends its signal twice, to the process and to its group.
                let _ = tokio::time::timeout(DEBOUNCE, signals.next()).await;
                signals.next().await;
            });
            stderr::print("stopped by a second signal before all was put away");
            stderr::flush();
            shell::exit(2);
        })
        .context("cannot start a thread")?;
    Ok(())
}

/// The SIGHUP signals that request a reload of the settings.
#[cfg(unix)]
pub(crate) struct Hangups {
    runtime: tokio::runtime::Runtime,
    signal: tokio::signal::unix::Signal,
}

#[cfg(unix)]
impl Hangups {
    /// Starts to receive SIGHUP, which then no longer ends the process.
    pub(crate) fn listen() -> Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        let runtime = runtime()?;
        let signal = runtime
            .block_on(async { signal(SignalKind::hangup()) })
            .context("cannot listen for SIGHUP")?;
        Ok(Self { runtime, signal })
    }

    /// Calls `reload` in a separate thread at each signal, including earlier ones.
    pub(crate) fn on_each(mut self, reload: impl Fn() + Send + 'static) -> Result<()> {
        std::thread::Builder::new()
            .name("reload".into())
            .spawn(move || {
                while self.runtime.block_on(self.signal.recv()).is_some() {
                    reload();
                }
            })
            .context("cannot start a thread")?;
        Ok(())
    }
}

/// Windows has no SIGHUP, but it can request a reload from a service.
#[cfg(not(unix))]
pub(crate) struct Hangups;

#[cfg(not(unix))]
impl Hangups {
    pub(crate) fn listen() -> Result<Self> {
        Ok(Self)
    }

    pub(crate) fn on_each(self, reload: impl Fn() + Send + 'static) -> Result<()> {
        crate::windows::service::on_reload(reload)
    }
}

#[cfg(unix)]
struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
}

#[cfg(unix)]
impl Signals {
    fn listen() -> Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Self {
            interrupt: signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?,
            terminate: signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?,
        })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

#[cfg(not(unix))]
struct Signals {
    /// Windows ends the process 5 s after its console was closed.
    close: tokio::signal::windows::CtrlClose,
}

#[cfg(not(unix))]
impl Signals {
    fn listen() -> Result<Self> {
        let close = tokio::signal::windows::ctrl_close().context("cannot listen for signals")?;
        Ok(Self { close })
    }

    async fn next(&mut self) {
        tokio::select! {
            Ok(()) = tokio::signal::ctrl_c() => {}
            Some(()) = self.close.recv() => {}
            () = crate::windows::service::stop_requested() => {}
        }
    }
}
