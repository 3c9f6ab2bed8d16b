//! Parses endpoints from tables, and from `KEY=VALUE` pairs.

use std::path::Path;

use toml::de::{DeTable, DeValue};
use zmesh_node::settings::{Endpoint, MAX_ENDPOINT_CREDIT, MAX_ENDPOINTS, Role, SocketType};

use super::{EndpointSetting, NAME, is_key};
use crate::settings::given::{Given, Refusal};
use crate::settings::tables::{RefusalAt, Table};

/// Keys of a table. The first two are the roles.
pub(in crate::settings) const KEYS: [&str; 17] = [
    "bind",
    "connect",
    "socket",
    "topic",
    "group",
    "service",
    "queue",
    "prefixes",
    "credit",
    "errors",
    "failover",
    "mode",
    "server-key",
    "key",
    "client",
    "username",
    "password-file",
];

const FORM: &str = "must be KEY=VALUE pairs that begin with bind or connect, such as \
                    connect=tcp://127.0.0.1:28332,socket=PUB";

/// Parses the endpoints of a flag, a variable or strings in the file. An empty text has none.
pub(in crate::settings) fn read(given: &Given) -> Result<Vec<EndpointSetting>, Refusal> {
    let endpoints = match given {
        Given::Endpoints(endpoints) => endpoints.clone(),
        Given::Text(text) => parse_text(text)?,
        Given::List(all) => {
            let each: Result<Vec<_>, _> = all.iter().map(|text| parse_text(text)).collect();
            each?.concat()
        }
        _ => return Err(format!("{FORM}, or tables [[{NAME}]]")),
    };
    if endpoints.len() > MAX_ENDPOINTS {
        return Err(format!("must be at most {MAX_ENDPOINTS} endpoints"));
    }
    match endpoints.iter().find_map(EndpointSetting::problem) {
        Some(problem) => Err(problem),
        None => Ok(endpoints),
    }
}

/// Parses the endpoints in tables of the file.
pub(in crate::settings) fn of_tables(
    tables: &[(usize, &DeTable<'_>)],
) -> Result<Vec<EndpointSetting>, RefusalAt> {
    tables.iter().map(|(at, it)| of_table(*at, it)).collect()
}

fn of_table(at: usize, raw: &DeTable<'_>) -> Result<EndpointSetting, RefusalAt> {
    let table = Table::of(NAME, at, raw, &KEYS)?;
    let bind = table.read("bind", |it| new_endpoint(Role::Bind, it))?;
    let connect = table.read("connect", |it| new_endpoint(Role::Connect, it))?;
    let mut setting = match (bind, connect) {
        (Some(setting), None) | (None, Some(setting)) => setting,
        (None, None) => return Err((at, format!("[[{NAME}]] has no bind or connect: add one"))),
        _ => return Err((at, format!("[[{NAME}]] has bind and connect: keep one"))),
    };
    let digits = mode_digits(raw);
    for key in &KEYS[2..] {
        let digits = digits.as_ref().filter(|_| *key == "mode");
        table.read(key, |it| set_key(&mut setting, key, digits.unwrap_or(it)))?;
    }

    match setting.problem() {
        Some(problem) => Err((at, problem)),
        None => Ok(setting),
    }
}

/// The digits of a `mode` that is a number: `660` and `0o660` both mean what `chmod 660` does.
pub(in crate::settings) fn mode_digits(table: &DeTable<'_>) -> Option<Given> {
    let (_, value) = table.iter().find(|(key, _)| key.get_ref() == "mode")?;
    match value.get_ref() {
        DeValue::Integer(number) if [8, 10].contains(&number.radix()) => {
            Some(Given::Text(number.as_str().into()))
        }
        _ => None,
    }
}

/// Parses `key=value` pairs between commas. Each `bind` or `connect` begins a new endpoint.
fn parse_text(text: &str) -> Result<Vec<EndpointSetting>, Refusal> {
    let mut endpoints = Vec::new();
    let mut seen = Vec::new();
    for pair in text.split(',').filter(|it| !it.trim().is_empty()) {
        // A Z85 key can contain `=`, and a prefix can end with a space.
        let (key, value) = pair.split_once('=').ok_or(FORM)?;
        let key = key.trim();
        let given = Given::Text(value.into());
        let named = |refusal| format!("{}: {refusal}", key.escape_debug());
        let mut roles = [Role::Bind, Role::Connect].into_iter();
        if let Some(role) = roles.find(|role| role.name() == key) {
            endpoints.push(new_endpoint(role, &given).map_err(named)?);
            seen.clear();
            continue;
        }

        let setting = endpoints.last_mut().ok_or(FORM)?;
        if key == "prefix" || key == "prefixes" {
            let prefix = parse_prefixes(&Given::List(vec![value.into()])).map_err(named)?;
            setting.endpoint.prefixes.extend(prefix);
        } else if seen.contains(&key) {
            return Err(format!("{} has {key} twice: keep one", setting.endpoint));
        } else {
            set_key(setting, key, &given).map_err(named)?;
            seen.push(key);
        }
    }

    Ok(endpoints)
}

/// An endpoint that has only its address.
fn new_endpoint(role: Role, address: &Given) -> Result<EndpointSetting, Refusal> {
    Ok(EndpointSetting {
        endpoint: Endpoint::new(role, address.text()?.trim().parse()?),
        server_key_file: None,
        key_file: None,
        password_file: None,
    })
}

/// Sets a key other than `bind` and `connect`.
fn set_key(setting: &mut EndpointSetting, key: &str, given: &Given) -> Result<(), Refusal> {
    let endpoint = &mut setting.endpoint;
    match key {
        "socket" => endpoint.socket = Some(given.choice(&SocketType::ALL)?),
        "topic" => endpoint.topic = Some(given.text()?),
        "group" => endpoint.group = Some(given.text()?),
        "service" => endpoint.service = Some(given.text()?),
        "queue" => endpoint.queue = Some(given.text()?),
        "prefixes" => endpoint.prefixes = parse_prefixes(given)?,
        "credit" => endpoint.credit = Some(given.number(1..=MAX_ENDPOINT_CREDIT.into())? as u32),
        "errors" => endpoint.errors = given.boolean()?,
        "failover" => endpoint.failover = given.boolean()?,
        "mode" => endpoint.mode = Some(mode(given)?),
        "server-key" => match given {
            Given::Text(text) if is_key(text) && !Path::new(text).exists() => {
                endpoint.server_key = text.parse().ok()
            }
            Given::Text(text) if !text.is_empty() => setting.server_key_file = Some(given.path()?),
            _ => return Err("must be a public key of 40 characters, or its file".into()),
        },
        "key" => setting.key_file = Some(given.path()?),
        "username" => endpoint.username = Some(given.text()?),
        "password-file" => setting.password_file = Some(given.path()?),
        "client" => endpoint.client = Some(given.text()?),
        _ => return Err(format!("unknown key; an endpoint has {}", KEYS.join(", "))),
    }
    Ok(())
}

/// An empty list reads as "nothing", but would let everything cross.
fn parse_prefixes(given: &Given) -> Result<Vec<String>, Refusal> {
    match given {
        Given::List(all) if all.is_empty() || all.iter().any(String::is_empty) => {
            Err("must not be empty: leave the key out to allow everything".into())
        }
        Given::List(all) => Ok(all.clone()),
        _ => Err("must be a list of prefixes, such as [\"ORDER.\"]".into()),
    }
}

pub(in crate::settings) fn mode(given: &Given) -> Result<u32, Refusal> {
    let text = given.text().unwrap_or_default();
    let digits = text.strip_prefix("0o").unwrap_or(&text);
    // With fewer digits, it could be the decimal value of a mode.
    let is_complete = digits.len() >= 3 && digits.bytes().all(|it| it.is_ascii_digit());
    let mode = u32::from_str_radix(digits, 8).ok();
    mode.filter(|mode| is_complete && *mode <= 0o777)
        .ok_or_else(|| "must be three octal digits as for chmod, such as \"660\"".into())
}
