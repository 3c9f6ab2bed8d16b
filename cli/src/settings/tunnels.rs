//! Tunnels: `KEY=VALUE` pairs in a flag or a variable, tables `[[tunnel]]` in the file.

use std::path::Path;

use toml::de::DeTable;
use zmesh_node::settings::{Endpoint, EndpointAddress, Role};

use super::catalogue::Shown;
use super::endpoints::{mode, mode_digits, start_socket_at};
use super::given::{Given, Refusal};
use super::tables::{RefusalAt, Table};

/// The name of the setting.
pub(crate) const NAME: &str = "tunnel";

pub(super) const KEYS: [&str; 4] = ["name", "bind", "connect", "mode"];

const FORM: &str = "must be KEY=VALUE pairs, such as name=locust,bind=tcp://127.0.0.1:6000";

/// The keys of one tunnel that are read so far.
#[derive(Default)]
struct Keys {
    name: Option<String>,
    end: Option<Endpoint>,
    mode: Option<u32>,
}

impl Keys {
    fn set(&mut self, key: &str, given: &Given) -> Result<(), Refusal> {
        let end = |role| Ok::<_, Refusal>(Endpoint::new(role, given.text()?.parse()?));
        let is_repeated = match key {
            "name" => self.name.replace(given.word(1..=64)?).is_some(),
            "bind" => self.end.replace(end(Role::Bind)?).is_some(),
            "connect" => self.end.replace(end(Role::Connect)?).is_some(),
            "mode" => self.mode.replace(mode(given)?).is_some(),
            _ => return Err(format!("unknown key; a tunnel has {}", KEYS.join(", "))),
        };
        if is_repeated {
            Err("a tunnel has each key once, and either bind or connect".into())
        } else {
            Ok(())
        }
    }

    fn finish(self) -> Result<Endpoint, Refusal> {
        let missing = "a tunnel needs connect at the server's node, or bind at a client's node";
        let mut end = self.end.ok_or(missing)?;
        end.tunnel = Some(
            self.name
                .ok_or("a tunnel needs a name, the same at both ends")?,
        );
        end.mode = self.mode;
        validate(end)
    }
}

/// Parses the tunnels of a flag, a variable or strings in the file. An empty text has none.
pub(super) fn read(given: &Given) -> Result<Vec<Endpoint>, Refusal> {
    match given {
        Given::Tunnels(all) => all.iter().cloned().map(validate).collect(),
        Given::Text(text) => of_text(text),
        Given::List(all) => {
            let each: Result<Vec<_>, _> = all.iter().map(|text| of_text(text)).collect();
            Ok(each?.concat())
        }
        _ => Err(format!("{FORM}, or tables [[{NAME}]]")),
    }
}

pub(super) fn of_tables(tables: &[(usize, &DeTable<'_>)]) -> Result<Vec<Endpoint>, RefusalAt> {
    let each = tables.iter().map(|(at, raw)| {
        let table = Table::of(NAME, *at, raw, &KEYS)?;
        let mut keys = Keys::default();
        for key in KEYS {
            let digits = mode_digits(raw).filter(|_| key == "mode");
            table.read(key, |it| keys.set(key, digits.as_ref().unwrap_or(it)))?;
        }
        keys.finish().map_err(|refusal| (*at, refusal))
    });
    each.collect()
}

/// The tunnels as tables, with only the keys that are set.
pub(super) fn show(tunnels: &[Endpoint]) -> Shown {
    let table = |endpoint: &Endpoint| {
        let values = [
            ("name", endpoint.tunnel.clone()),
            (endpoint.role.name(), Some(endpoint.address.to_string())),
            ("mode", endpoint.mode.map(|mode| format!("{mode:03o}"))),
        ];
        values
            .into_iter()
            .filter_map(|(key, it)| Some((key, Shown::Text(it?))))
            .collect()
    };
    Shown::Tables(tunnels.iter().map(table).collect())
}

/// Makes relative paths start at this folder. An invalid value stays, and is refused later.
pub(super) fn resolve_paths(given: Given, folder: &Path) -> Given {
    let Ok(mut tunnels) = read(&given) else {
        return given;
    };
    for tunnel in &mut tunnels {
        start_socket_at(&mut tunnel.address, folder);
    }
    Given::Tunnels(tunnels)
}

fn of_text(text: &str) -> Result<Vec<Endpoint>, Refusal> {
    let mut all: Vec<Keys> = Vec::new();
    for pair in text.split(',').filter(|it| !it.trim().is_empty()) {
        let (key, value) = pair.split_once('=').ok_or(FORM)?;
        let key = key.trim();
        let given = Given::Text(value.trim().into());
        let continues = |it: &mut Keys| key == "mode" || it.name.is_none() || it.end.is_none();
        let mut keys = all.pop_if(continues).unwrap_or_default();
        let named = |refusal| format!("{}: {refusal}", key.escape_debug());
        keys.set(key, &given).map_err(named)?;
        all.push(keys);
    }
    all.into_iter().map(Keys::finish).collect()
}

fn validate(end: Endpoint) -> Result<Endpoint, Refusal> {
    // The folder of the file can make the path of a socket too long.
    let address = end.address.to_string().parse::<EndpointAddress>();
    match address.err().or_else(|| end.problem()) {
        Some(problem) => Err(format!("{end}: {problem}")),
        None => Ok(end),
    }
}

#[cfg(test)]
mod tests {
    use crate::settings::Settings;

    fn load(text: &str) -> anyhow::Result<Settings> {
        let mut settings = Settings::of_file(text, "host")?;
        settings.read_files()?;
        settings.node.check()?;
        Ok(settings)
    }

    #[test]
    fn pairs_in_any_order_equal_their_printed_tables() {
        let settings = load("tunnel = 'name=a,bind=tcp://*:1,connect=tcp://b:2,name=b'").unwrap();
        assert_eq!(settings.tunnels.len(), 2);
        assert_eq!(load(&settings.to_toml()).unwrap().tunnels, settings.tunnels);
    }

    #[test]
    fn mistakes_are_named() {
        for (pairs, part) in [
            ("bind=tcp://a:1", "needs a name"),
            ("name=a", "needs connect"),
            ("bind=tcp://a:1,connect=tcp://a:2", "either"),
            ("name=a,socket=PAIR", "unknown key"),
            ("name=a,connect=tcp://*:1", "needs the host"),
            ("name=a,bind=tcp://a:1,mode=660", "mode is for"),
            ("name=a,bind=tcp://a:1,name=a,connect=tcp://a:1", "its own"),
            ("name=a,connect=tcp://a:1,name=a,connect=tcp://a:2", "two"),
        ] {
            let error = load(&format!("tunnel = '{pairs}'")).unwrap_err();
            assert!(error.to_string().contains(part), "{error}");
        }
    }
}
