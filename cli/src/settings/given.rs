//! A value from a flag, a variable or the file, and the parser for each type of setting.

pub(super) mod path;

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use zmesh_node::settings::{
    ClientRule, Endpoint, HubUrl, QueueRule, ServiceRule, TopicRule, WorkQueueRule,
};

use super::endpoints::EndpointSetting;
use super::named::Written;
use super::units;

/// A value that is not parsed yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Given {
    /// From a flag, a variable, or a string of the file.
    Text(String),
    /// A whole number in the file.
    Integer(i64),
    /// The values of a repeatable flag, or a list of strings in the file.
    List(Vec<String>),
    /// `true` or `false` in the file.
    Boolean(bool),
    /// Rules for queues, from tables of the file.
    Rules(Vec<QueueRule>),
    /// Rules for topics, from tables of the file.
    Topics(Vec<TopicRule>),
    /// Rules for services, from tables of the file.
    Services(Vec<Written<ServiceRule>>),
    /// Rules for work queues, from tables of the file.
    WorkQueues(Vec<Written<WorkQueueRule>>),
    /// Rules for clients, from tables of the file.
    Clients(Vec<Written<ClientRule>>),
    /// Endpoints, from the file.
    Endpoints(Vec<EndpointSetting>),
    /// Tunnels, from the file.
    Tunnels(Vec<Endpoint>),
    /// A value in the file with a type that no setting has, such as `a table`.
    Other(&'static str),
}

/// Maximum number of addresses or hosts in one setting.
const MAX_ITEMS: usize = 256;

/// Why a value is refused, as the end of a sentence that says what is allowed.
pub(crate) type Refusal = String;

impl Given {
    /// Text with a length in this range and without white space, so that it can stand in a line of
    /// `key=value`.
    pub(crate) fn word(&self, length: RangeInclusive<usize>) -> Result<String, Refusal> {
        let allowed = || {
            let min = length.start();
            let max = length.end();
            format!("must be text of {min} to {max} bytes without spaces")
        };
        match self {
            Self::Text(text)
                if length.contains(&text.len())
                    && !text.contains(|c: char| c.is_whitespace() || c.is_control()) =>
            {
                Ok(text.clone())
            }
            _ => Err(allowed()),
        }
    }

    /// Any text.
    pub(crate) fn text(&self) -> Result<String, Refusal> {
        match self {
            Self::Text(text) => Ok(text.clone()),
            _ => Err("must be text".into()),
        }
    }

    /// Yes or no.
    pub(crate) fn boolean(&self) -> Result<bool, Refusal> {
        match self {
            Self::Boolean(boolean) => Ok(*boolean),
            Self::Text(text) if text == "yes" || text == "true" => Ok(true),
            Self::Text(text) if text == "no" || text == "false" => Ok(false),
            _ => Err("must be yes or no".into()),
        }
    }

    /// A whole number in the range.
    pub(crate) fn number(&self, range: RangeInclusive<u64>) -> Result<u64, Refusal> {
        let number = match self {
            Self::Text(text) => text.trim().parse().ok(),
            Self::Integer(number) => u64::try_from(*number).ok(),
            _ => None,
        };
        number
            .filter(|number| range.contains(number))
            .ok_or_else(|| {
                format!(
                    "must be a whole number from {} to {}",
                    range.start(),
                    range.end()
                )
            })
    }

    /// A port number.
    pub(crate) fn port(&self) -> Result<u16, Refusal> {
        let number = self.number(0..=u64::from(u16::MAX))?;
        u16::try_from(number).map_err(|error| error.to_string())
    }

    /// A size in bytes in the range.
    pub(crate) fn size(&self, range: RangeInclusive<u64>) -> Result<usize, Refusal> {
        let bytes = match self {
            Self::Text(text) => units::parse_size(text)?,
            Self::Integer(number) => u64::try_from(*number).unwrap_or(0),
            _ => return Err("must be a size such as 4MiB".into()),
        };
        let min = units::show_size(*range.start());
        let max = units::show_size(*range.end());
        match usize::try_from(bytes) {
            Ok(size) if range.contains(&bytes) => Ok(size),
            _ => Err(format!("must be a size from {min} to {max}")),
        }
    }

    /// A duration in the range.
    pub(crate) fn duration(&self, range: RangeInclusive<Duration>) -> Result<Duration, Refusal> {
        let Self::Text(text) = self else {
            return Err("must be a duration with its unit, such as \"5s\"".into());
        };
        let min = units::show_duration(*range.start());
        let max = units::show_duration(*range.end());
        let duration = units::parse_duration(text)?;
        if !range.contains(&duration) {
            return Err(format!("must be a duration from {min} to {max}"));
        }
        Ok(duration)
    }

    /// An IP address without a port.
    pub(crate) fn ip(&self) -> Result<IpAddr, Refusal> {
        let text = self.text().unwrap_or_default();
        text.trim_matches(['[', ']']).parse().map_err(|_| {
            let allowed = "must be an IP address such as 127.0.0.1, 0.0.0.0 or ::1";
            match text.rsplit(':').next().map(str::parse::<u16>) {
                Some(Ok(port)) => format!("{allowed}, without a port: set that with --port {port}"),
                _ => allowed.into(),
            }
        })
    }

    /// A host name or an IP address, without a port.
    pub(crate) fn host(&self) -> Result<String, Refusal> {
        const ALLOWED: &str = "must be a host name or an IP address, without a port";
        let host = self.word(1..=255).map_err(|_| ALLOWED.to_string())?;
        let bare = host.trim_start_matches('[').trim_end_matches(']');
        let is_address = bare.parse::<IpAddr>().is_ok();
        if is_address || !host.contains([':', '/', '[', ']']) {
            Ok(bare.to_string())
        } else {
            Err(ALLOWED.into())
        }
    }

    /// A host, and the ports for clients, gossip and links if they are given. If only the client
    /// port is given, the other two are the next ports.
    pub(crate) fn advertised(&self) -> Result<(String, Option<[u16; 3]>), Refusal> {
        let with_ports = || {
            let text = self.text().ok()?;
            let mut parts = text.split(',').map(str::trim);
            let (host, client) = split_address(parts.next()?)?;
            let port = |it: &str| it.parse::<u16>().ok().filter(|port| *port > 0);
            let [gossip, link] = match parts.map(port).collect::<Option<Vec<u16>>>()?[..] {
                [] => [client.checked_add(1)?, client.checked_add(2)?],
                [gossip, link] => [gossip, link],
                _ => return None,
            };
            if client == gossip || gossip == link || link == client {
                return None;
            }
            let host = Self::Text(host.into()).host().ok()?;
            Some((host, Some([client, gossip, link])))
        };
        let host = self.host().ok().map(|host| (host, None));
        host.or_else(with_ports).ok_or_else(|| {
            "must be HOST, HOST:PORT or HOST:PORT,GOSSIPPORT,LINKPORT, with different ports".into()
        })
    }

    /// Texts that were repeated, in a list, or separated by commas; `None` for anything else.
    pub(super) fn split_list(&self) -> Option<Vec<String>> {
        let all = match self {
            Self::Text(text) => std::slice::from_ref(text),
            Self::List(all) => all,
            _ => return None,
        };
        let each = all
            .iter()
            .flat_map(|text| text.split(','))
            .map(str::trim)
            .filter(|text| !text.is_empty());
        Some(each.map(String::from).collect())
    }

    /// Host names or IP addresses, without ports.
    pub(crate) fn hosts(&self) -> Result<Vec<String>, Refusal> {
        let Some(each) = self.split_list().filter(|it| it.len() <= MAX_ITEMS) else {
            return Err(format!("must be a list of at most {MAX_ITEMS} host names"));
        };
        each.into_iter().map(|it| Self::Text(it).host()).collect()
    }

    /// The same for origins. The node checks each.
    pub(crate) fn origins(&self) -> Result<Vec<String>, Refusal> {
        let each = self.split_list().filter(|it| it.len() <= MAX_ITEMS);
        each.ok_or_else(|| format!("must be a list of at most {MAX_ITEMS} origins"))
    }

    /// The same for prefixes of names.
    pub(crate) fn prefixes(&self) -> Result<Vec<String>, Refusal> {
        let each = self.split_list().filter(|it| it.len() <= MAX_ITEMS);
        each.ok_or_else(|| format!("must be a list of at most {MAX_ITEMS} prefixes"))
    }

    /// Files that were repeated, in a list, or separated by commas.
    pub(crate) fn files(&self) -> Result<Vec<PathBuf>, Refusal> {
        let each = self
            .split_list()
            .ok_or("must be a file, or a list of files")?;
        each.into_iter().map(|it| Self::Text(it).path()).collect()
    }

    /// A file or folder.
    pub(crate) fn path(&self) -> Result<PathBuf, Refusal> {
        match self {
            Self::Text(text) if !text.is_empty() => path::resolve(text, Path::new("")),
            _ => Err("must be the path of a file or folder".into()),
        }
    }

    /// A file or folder, or none if the text is empty.
    pub(crate) fn optional_path(&self) -> Result<Option<PathBuf>, Refusal> {
        match self {
            Self::Text(text) if text.is_empty() => Ok(None),
            _ => self.path().map(Some),
        }
    }

    /// Makes relative paths start at this folder.
    pub(crate) fn within(self, folder: &Path) -> Self {
        // A wrong path stays as it is, and is refused when the setting is applied.
        let begin = |text: String| {
            path::resolve(&text, folder).map_or(text, |it| it.to_string_lossy().into_owned())
        };
        match self {
            Self::Text(path) => Self::Text(begin(path)),
            Self::List(all) => Self::List(all.into_iter().map(begin).collect()),
            other => other,
        }
    }

    /// Addresses `host:port`, which may begin with `tcp://`.
    pub(crate) fn addresses(&self) -> Result<Vec<String>, Refusal> {
        let Some(mut each) = self.split_list() else {
            return Err("must be a list of addresses such as [\"10.0.0.1:5556\"]".into());
        };
        if each.len() > MAX_ITEMS {
            return Err(format!("must be at most {MAX_ITEMS} addresses"));
        }
        for text in &mut each {
            *text = text.strip_prefix("tcp://").unwrap_or(text).into();
        }
        match each.iter().find(|text| split_address(text).is_none()) {
            None => Ok(each),
            Some(_) => Err("must be HOST:PORT, such as 10.0.0.1:5556 or [::1]:5556".into()),
        }
    }

    /// Like [`Self::addresses`], but each may also be a URL `wss://host/path`.
    pub(crate) fn hub_addresses(&self) -> Result<Vec<String>, Refusal> {
        let Some(each) = self.split_list().filter(|it| it.len() <= MAX_ITEMS) else {
            return self.addresses();
        };
        let check = |text: String| {
            if !text.trim_start_matches("tcp://").contains(['/', '@']) {
                return Ok(Self::Text(text).addresses()?.concat());
            }
            text.parse::<HubUrl>()?;
            Ok(text)
        };
        each.into_iter().map(check).collect()
    }

    /// A log filter: a level, or levels by module.
    pub(crate) fn log_filter(&self) -> Result<String, Refusal> {
        const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
        let is_part = |part: &str| {
            let (module, level) = part.split_once('=').unwrap_or(("*", part));
            !module.is_empty() && LEVELS.iter().any(|it| it.eq_ignore_ascii_case(level))
        };
        match self {
            Self::Text(text) if text.len() <= 1024 && text.split(',').all(is_part) => {
                Ok(text.clone())
            }
            _ => Err(format!(
                "must be one of {}, or MODULE=LEVEL,…",
                LEVELS.join(", ")
            )),
        }
    }

    /// One of a fixed set of names.
    pub(crate) fn choice<T: Copy>(&self, all: &[(&str, T)]) -> Result<T, Refusal> {
        let found = match self {
            Self::Text(text) => all.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)),
            _ => None,
        };
        found.map(|(_, value)| *value).ok_or_else(|| {
            let names: Vec<&str> = all.iter().map(|(name, _)| *name).collect();
            format!("must be one of {}", names.join(", "))
        })
    }

    /// Like [`Self::shown`], but hides the parts of a setting's URLs that can have a password.
    pub(crate) fn shown_for(&self, setting: &str) -> String {
        let mut urls = match self.split_list() {
            Some(urls) if matches!(setting, "uplink" | "uplink-proxy") => urls.join(","),
            _ => return self.shown(),
        };
        if let Some(login_end) = urls.rfind('@') {
            urls.replace_range(..login_end, "…");
        }
        if let Some(query) = urls.find('?') {
            urls.replace_range(query.., "?…");
        }
        Self::Text(urls).shown()
    }

    /// The value for an error message, shortened to fit on a line.
    pub(crate) fn shown(&self) -> String {
        let whole = match self {
            Self::Text(text) => text.clone(),
            Self::Integer(number) => number.to_string(),
            Self::List(all) => all.join(","),
            Self::Boolean(boolean) => boolean.to_string(),
            Self::Rules(rules) => format!("{} rules", rules.len()),
            Self::Topics(rules) => format!("{} rules", rules.len()),
            Self::Services(rules) => format!("{} rules", rules.len()),
            Self::WorkQueues(rules) => format!("{} rules", rules.len()),
            Self::Clients(rules) => format!("{} rules", rules.len()),
            Self::Endpoints(all) => format!("{} endpoints", all.len()),
            Self::Tunnels(all) => format!("{} tunnels", all.len()),
            Self::Other(kind) => (*kind).to_string(),
        };

        let mut short: String = whole
            .chars()
            .take(80)
            .flat_map(char::escape_debug)
            .collect();
        if whole.chars().count() > 80 {
            short.push('…');
        }
        short
    }
}

/// Host (without brackets) and port of `host:port` or `[v6]:port`.
pub(crate) fn split_address(text: &str) -> Option<(&str, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    let port = port.parse().ok().filter(|port| *port != 0)?;
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']').filter(|inner| inner.contains(':'))?,
        None if host.contains(':') => return None,
        None => host,
    };
    let clean = !host.is_empty() && !host.contains(|c: char| c.is_whitespace() || c == '/');
    clean.then_some((host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Given {
        Given::Text(text.into())
    }

    #[test]
    fn the_error_for_a_number_out_of_range_names_the_range() {
        assert_eq!(text("16").number(1..=16), Ok(16));
        assert_eq!(Given::Integer(3).number(1..=16), Ok(3));
        let refusal = text("17").number(1..=16).expect_err("out of range");
        assert_eq!(refusal, "must be a whole number from 1 to 16");
        assert!(Given::Integer(-1).number(0..=16).is_err());
        assert!(Given::List(vec!["3".into()]).number(1..=16).is_err());
    }

    #[test]
    fn a_size_is_a_number_of_bytes_or_text_with_a_unit() {
        assert_eq!(Given::Integer(4096).size(1024..=8192), Ok(4096));
        assert_eq!(text("4KiB").size(1024..=8192), Ok(4096));
        let refusal = text("1").size(1024..=8192).expect_err("out of range");
        assert_eq!(refusal, "must be a size from 1KiB to 8KiB");
    }

    #[test]
    fn addresses_come_repeated_in_a_list_or_between_commas() {
        let both = vec!["a:1".to_string(), "[::1]:2".to_string()];
        assert_eq!(text("tcp://a:1, [::1]:2").addresses(), Ok(both.clone()));
        assert_eq!(Given::List(both.clone()).addresses(), Ok(both));
        for wrong in [
            "a",
            "a:0",
            "a:99999",
            "::1:5556",
            ":5556",
            "udp://a:5556",
            "a b:1",
        ] {
            assert!(text(wrong).addresses().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_host_has_no_port() {
        assert_eq!(text("node1.example").host(), Ok("node1.example".into()));
        assert_eq!(text("[::1]").host(), Ok("::1".into()));
        assert!(text("node1:5555").host().is_err());
    }
}
