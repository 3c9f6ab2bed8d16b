//! Generates `docs/limits.md`: fills the figures of the code into `limits.template`.
//!
//! A placeholder is `{UNIT SOURCE}`, with the unit `size`, `time` or `count`. The source is the
//! path of a constant, a setting such as `max-message` or `service.deadline` for its default, or a
//! name from [`computed`]. `{key SETTING}` names a setting. The template itself has no figures.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use zmesh::reference::NodeSetting;
use zmesh_core::settings::units::{parse_duration, parse_size};
use zmesh_core::{queues, services};

use super::{constants, head, read};

const TEMPLATE: &str = "chaos-tests/src/references/limits.template";

/// The longest round trip that is tested. No node enforces it.
const SUPPORTED_ROUND_TRIP_MS: u64 = 2000;

/// Everything that a placeholder can name, except for constants.
struct Sources {
    /// The default of each setting, as in the reference.
    defaults: BTreeMap<String, String>,
    computed: BTreeMap<&'static str, u64>,
}

pub(super) fn page(settings: &[NodeSetting]) -> Result<String> {
    let sources = Sources::new(settings)?;
    let mut page = head("Limits", "the constants and defaults in the code");
    for (number, line) in (1..).zip(read(TEMPLATE)?.lines()) {
        let filled = sources.fill(line);
        page += &filled.with_context(|| format!("{TEMPLATE}:{number}"))?;
        page.push('\n');
    }
    Ok(page)
}

impl Sources {
    fn new(settings: &[NodeSetting]) -> Result<Self> {
        let mut defaults = BTreeMap::new();
        for setting in settings {
            let name = setting.key.name;
            defaults.insert(name.into(), setting.key.default.clone());
            for key in setting.table.iter().flat_map(|it| &it.keys) {
                defaults.insert(format!("{name}.{}", key.name), key.default.clone());
            }
        }
        let mut sources = Self {
            defaults,
            computed: BTreeMap::new(),
        };
        sources.computed = computed(&sources)?;
        Ok(sources)
    }

    fn fill(&self, line: &str) -> Result<String> {
        let mut parts = line.split(['{', '}']);
        let mut filled = String::new();
        while let Some(text) = parts.next() {
            let mut prose = text.split('`').step_by(2);
            let has_figure = prose.any(|it| it.contains(|c: char| c.is_ascii_digit()));
            ensure!(!has_figure, "take the figure in {text:?} from the code");
            filled += text;
            if let Some(placeholder) = parts.next() {
                filled += &self.figure(placeholder)?;
            }
        }
        Ok(filled)
    }

    fn figure(&self, placeholder: &str) -> Result<String> {
        Ok(match placeholder.split_once(' ') {
            Some(("size", source)) => size(self.value(source)?),
            Some(("time", source)) => time(self.value(source)?),
            Some(("count", source)) => count(self.value(source)?),
            Some(("fraction", source)) => format!("1/{}", self.value(source)?),
            Some(("key", name)) if self.defaults.contains_key(name) => match name.split_once('.') {
                Some((table, key)) => format!("`{key}` in `[[{table}]]`"),
                None => format!("`{name}`"),
            },
            _ => bail!("unknown unit or setting in {{{placeholder}}}"),
        })
    }

    /// Times are in milliseconds.
    fn value(&self, source: &str) -> Result<u64> {
        if let Some(value) = self.computed.get(source) {
            return Ok(*value);
        }
        let Some(default) = self.defaults.get(source) else {
            return constants::value(source);
        };
        let text = default.split('`').nth(1).unwrap_or_default();
        // The duration comes first, because `15m` is also a size.
        let millis = parse_duration(text).map(|it| it.as_millis() as u64);
        let value = millis.or_else(|_| parse_size(text)).ok();
        value.with_context(|| format!("the default of {source} is not a figure: {default}"))
    }
}

/// The limits that are fields of the cores' defaults, or follow from several values.
fn computed(sources: &Sources) -> Result<BTreeMap<&'static str, u64>> {
    let of = |source| sources.value(source);
    let (tasks, requests) = (queues::Limits::default(), services::Limits::default());
    let fields = [
        ("seeds", zmesh_gossip::Config::local().max_seeds),
        ("queues", tasks.queues),
        ("dead_tasks", tasks.dead_tasks),
        ("dead_bytes", tasks.dead_bytes),
        ("all_dead_bytes", tasks.all_dead_bytes),
        ("pusher_tasks", tasks.pusher_tasks),
        ("pusher_bytes", tasks.pusher_bytes),
        ("uncommitted_bytes", tasks.uncommitted_bytes),
        ("worker_bytes", tasks.client_bytes),
        ("client_requests", requests.client_in_flight),
        ("proxied_requests", requests.proxied_in_flight),
        ("node_requests", requests.node_in_flight),
        ("request_bytes", requests.bytes),
    ];
    // A worker is lost at the first check after its last unanswered PING.
    let worker_silence = (of("zmtp::heartbeat::UNANSWERED")? + 1)
        * of("core::connection::timers::WORKER_PING_EVERY")?;
    let uplink_silence = of("core::edges::pings::MISSED_PINGS")? * of("uplink-ping")?
        + of("core::edges::timers::PING_GRACE")?;
    let outbox = of("tasks-budget")? / of("core::queues::owner::admission::OUTBOX_SHARE")?;
    let reserve = of("connection-budget")? / of("core::pubsub::publish::budgets::RESERVE")?;
    let exempt = of("node-budget")? / of("core::pubsub::context::EXEMPT_SHARE")?;
    let deletions = of("kept-size")? / of("core::values::store::forgetting::HISTORY_SHARE")?;
    let id_rate =
        of("core::copies::keys::MAX_KEYS")? * 1000 / of("core::copies::timers::KEY_LIFETIME")?;
    let derived = [
        ("round_trip", SUPPORTED_ROUND_TRIP_MS),
        ("worker_silence", worker_silence),
        ("uplink_silence", uplink_silence),
        ("outbox", outbox.min(tasks.queue_bytes as u64)),
        ("publisher_reserve", reserve),
        ("exempt_bytes", exempt),
        ("deletion_bytes", deletions),
        ("id_rate", id_rate),
    ];
    let fields = fields.map(|(name, value)| (name, value as u64));
    Ok(fields.into_iter().chain(derived).collect())
}

fn size(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
    let unit = units.iter().find(|it| bytes.is_multiple_of(1 << it.0));
    match unit {
        Some((bits, unit)) => format!("{} {unit}", bytes >> bits),
        None => format!("{} bytes", count(bytes)),
    }
}

fn time(millis: u64) -> String {
    const MINUTE: u64 = 60_000;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;
    match millis {
        ..1000 => format!("{millis} ms"),
        _ if millis > DAY && millis.is_multiple_of(DAY) => format!("{} days", millis / DAY),
        _ if millis.is_multiple_of(HOUR) => format!("{} h", millis / HOUR),
        _ if millis.is_multiple_of(MINUTE) => format!("{} min", millis / MINUTE),
        _ => format!("{} s", millis as f64 / 1000.0),
    }
}

/// With commas from five digits on.
fn count(number: u64) -> String {
    let mut digits = number.to_string();
    if digits.len() > 4 {
        for at in (1..digits.len()).rev().skip(2).step_by(3) {
            digits.insert(at, ',');
        }
    }
    digits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_come_only_from_the_code() {
        let sources = Sources::new(&zmesh::reference::settings().unwrap()).unwrap();
        let filled = sources.fill("`MDPC01` {count max-frames} {key service.deadline}");
        let frames = zmesh_node::settings::Limits::default().max_frames;
        let expected = format!("`MDPC01` {frames} `deadline` in `[[service]]`");
        assert_eq!(filled.unwrap(), expected);
        for wrong in [
            "5 s",
            "{size max-nothing}",
            "{key max-nothing}",
            "{size zone}",
        ] {
            assert!(sources.fill(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn figures_are_exact_and_have_the_usual_units() {
        assert_eq!([255, 1536 << 10].map(size), ["255 bytes", "1536 KiB"]);
        let times = [50, 7500, 620_000, 86_400_000, 604_800_000];
        assert_eq!(
            times.map(time),
            ["50 ms", "7.5 s", "620 s", "24 h", "7 days"]
        );
        assert_eq!(
            [4096, 10_000, 1 << 20].map(count),
            ["4096", "10,000", "1,048,576"]
        );
    }
}
