//! The log level and the log format: short lines for people, or JSON.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use anyhow::{Context, Result};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

use crate::output;
use crate::settings::{LogFormat, Settings};
use crate::stderr::{self, Lines};

/// Modules that filters for earlier releases can name, with their current names.
const RENAMED: [(&str, &str); 6] = [
    ("data", "node::data"),
    ("edge", "clients"),
    ("guard", "auth"),
    ("hub", "driver"),
    ("reload", "node::reload"),
    ("shortage", "metrics::shortage"),
];

static IS_STARTED: AtomicBool = AtomicBool::new(false);

/// The log filter, which can change while the process runs.
pub(crate) struct Filter(reload::Handle<EnvFilter, Registry>);

impl Filter {
    /// Replaces the filter, for example with `debug`.
    pub(crate) fn set(&self, filter: &str) -> Result<()> {
        let set = self.0.reload(parse(filter)?);
        set.context("cannot change what is logged")
    }
}

/// Logs a warning, or prints it if this process has no log.
pub(crate) fn warn(text: &str) {
    if IS_STARTED.load(SeqCst) {
        tracing::warn!("{text}")
    } else {
        stderr::print(text)
    }
}

/// Starts logging for the whole process.
pub(crate) fn start(settings: &Settings) -> Result<Filter> {
    let (filter, handle) = reload::Layer::new(parse(&settings.log)?);
    let lines = tracing_subscriber::fmt::layer().with_writer(Lines);
    let lines = match settings.log_format {
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
        LogFormat::Text => lines
            .with_timer(Milliseconds)
            .with_target(false)
            .with_ansi(output::stderr_has_colour())
            .boxed(),
    };

    let logging = tracing_subscriber::registry().with(filter).with(lines);
    #[cfg(windows)]
    let logging = logging.with(crate::windows::log::warnings());
    logging
        .try_init()
        .map_err(|error| anyhow::anyhow!("cannot start logging: {error}"))?;
    IS_STARTED.store(true, SeqCst);
    Ok(Filter(handle))
}

pub(crate) fn parse(filter: &str) -> Result<EnvFilter> {
    let rename = |filter: String, (old, new): &(&str, &str)| {
        filter.replace(&format!("zmesh_node::{old}"), &format!("zmesh_node::{new}"))
    };
    EnvFilter::try_new(RENAMED.iter().fold(filter.to_owned(), rename))
        .with_context(|| format!("`{filter}` is no log filter: try --log info"))
}

/// UTC in milliseconds. The default has microseconds, which only make the lines longer.
struct Milliseconds;

impl FormatTime for Milliseconds {
    fn format_time(&self, out: &mut Writer<'_>) -> fmt::Result {
        let mut exact = String::with_capacity(32);
        SystemTime.format_time(&mut Writer::new(&mut exact))?;
        out.write_str(exact.get(..23).unwrap_or(&exact))?;
        out.write_char('Z')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_can_name_a_module_of_an_earlier_release() {
        let filter = parse("zmesh_node::edge::session=debug").unwrap();
        assert_eq!(filter.to_string(), "zmesh_node::clients::session=debug");
    }

    #[test]
    fn timestamps_have_milliseconds() {
        let mut time = String::new();
        Milliseconds
            .format_time(&mut Writer::new(&mut time))
            .expect("a string takes it");
        assert_eq!(time.len(), "2026-01-31T12:34:56.789Z".len(), "{time}");
        assert_eq!(time.as_bytes()[19], b'.', "{time}");
        assert!(time.ends_with('Z'), "{time}");
    }
}
