//! Reads the value of a constant from its definition in the source.
//!
//! Most limits are private to the file that enforces them. They stay so, because the compiler then
//! warns about one that is no longer used, and a new row of the page does not rebuild the core.

use anyhow::{Context, Result, ensure};

use super::read;

/// The folders of the crates, by the first part of a path.
const CRATES: [(&str, &str); 5] = [
    ("core", "node/core/src"),
    ("data", "node/data/src"),
    ("node", "node/src"),
    ("zmtp", "node/zmtp/src"),
    ("gossip", "gossip/src"),
];

/// The value of a constant such as `core::command::MAX_CREDIT`. Times are in milliseconds.
pub(super) fn value(path: &str) -> Result<u64> {
    let parts: Vec<&str> = path.split("::").collect();
    let [first, modules @ .., name] = &parts[..] else {
        anyhow::bail!("{path} is not the path of a constant");
    };
    let folder = CRATES.iter().find(|it| it.0 == *first);
    let (_, folder) = folder.with_context(|| format!("unknown crate in {path}"))?;
    let file = format!("{folder}/{}.rs", modules.join("/"));
    value_in(&read(&file)?, name).with_context(|| format!("{name} in {file}"))
}

fn value_in(source: &str, name: &str) -> Result<u64> {
    let start = format!("const {name}: ");
    let definitions: Vec<&str> = source.split(&start).skip(1).collect();
    ensure!(definitions.len() == 1, "it must be defined exactly once");
    let (_, rest) = definitions[0].split_once('=').context("it has no value")?;
    let (expression, _) = rest.split_once(';').context("it has no end")?;
    evaluate(expression).with_context(|| format!("cannot evaluate `{}`", expression.trim()))
}

/// Understands only whole numbers with `*` and `<<`, and times that are made of them.
fn evaluate(expression: &str) -> Option<u64> {
    if let Some((function, argument)) = expression.trim().split_once('(') {
        let millis = match function {
            "Time::from_secs" | "Duration::from_secs" => 1000,
            "Time::from_millis" | "Duration::from_millis" => 1,
            _ => return None,
        };
        return Some(millis * evaluate(argument.strip_suffix(')')?)?);
    }
    if let Some((number, bits)) = expression.split_once("<<") {
        return Some(evaluate(number)? << evaluate(bits)?);
    }
    let number = |text: &str| text.trim().replace('_', "").parse::<u64>().ok();
    expression.split('*').map(number).product()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_values_are_those_of_the_compiler() {
        use zmesh_core::{command, core, names, settings};
        let millis = |time: std::time::Duration| time.as_millis() as u64;
        for (path, compiled) in [
            ("core::command::MAX_CREDIT", command::MAX_CREDIT.into()),
            (
                "core::names::timers::ABSENCE",
                millis(names::groups::ABSENCE),
            ),
            (
                "core::edges::timers::UPLINK_PING",
                millis(core::UPLINK_PING),
            ),
            ("core::settings::timers::MAX_AGE", millis(settings::MAX_AGE)),
        ] {
            assert_eq!(value(path).unwrap(), compiled, "{path}");
        }
        assert_eq!(evaluate("3 * 2 << 10"), Some((3 * 2) << 10));
    }

    #[test]
    fn a_missing_ambiguous_or_complex_constant_is_an_error() {
        for source in [
            "const OTHER_A: u8 = 1;",
            "const A: u8 = 1; mod b { const A: u8 = 2; }",
            "const A: u8 = 1 + 2;",
            "const A: u8 = B * 2;",
            "const A: Time = Time::from_mins(1);",
            "const A: Time = Time::from_secs(1).mul(2);",
        ] {
            assert!(value_in(source, "A").is_err(), "{source}");
        }
    }
}
