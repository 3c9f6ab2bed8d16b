//! `zmesh token`: makes a token for a web page.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use serde_json::{Map, json};
use zmesh_node::auth::token_key;
use zmesh_node::auth::tokens::sign_claims;
use zmesh_node::settings::Right;

use crate::exit::Outcome;
use crate::settings::security::read_secret;
use crate::{flags, output, stderr, text};

const EXAMPLES: &str = "\
Examples:
  zmesh token viewer --expires 1h --key mesh.key_secret
  zmesh token user --only subscribe=USER.17. --only publish=CHAT.17.
  curl -N \"127.0.0.1:5555/api/v1/subscribe?prefix=STOCK.&token=$(zmesh token viewer)\"

The nodes need a [[client]] rule with this name. It says what the token permits.";

/// `zmesh token`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TokenArgs {
    /// Name of the [[client]] rule
    name: String,
    /// How long the token is valid
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = flags::duration)]
    expires: Duration,
    /// Narrow a right of the rule to this prefix; repeatable
    #[arg(long, value_name = "RIGHT=PREFIX", value_parser = parse_narrowing)]
    only: Vec<(Right, String)>,
    /// Secret key of the mesh
    #[arg(long, env = "ZMESH_KEY", hide_env_values = true, value_name = "FILE")]
    key: Option<String>,
}

/// Prints a token that is signed with a key derived from the mesh's secret key. It contacts no
/// node.
pub(crate) fn run(args: &TokenArgs) -> Result<Outcome> {
    // `zmesh node` reads the same variable, which may list several keys.
    let first = args.key.as_deref().and_then(|it| it.split(',').next());
    let path = first.context("tokens are for a mesh with a key: give it with --key FILE")?;
    ensure!(
        !args.expires.is_zero(),
        "--expires must be longer than 0, such as 1h"
    );
    ensure!(
        (1..=255).contains(&args.name.len()),
        "a client has a name of 1 to 255 bytes"
    );

    for (_, prefix) in &args.only {
        text::hint_at_wildcard(prefix);
        if prefix.contains(char::is_whitespace) {
            stderr::print(&format!(
                "{prefix:?} is one prefix: repeat --only for several"
            ));
        }
    }

    let key = token_key(&read_secret(Path::new(path))?);
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let expires = now.saturating_add(args.expires).as_secs_f64().ceil() as u64;
    let mut narrowed = Map::from_iter([("client".into(), json!(args.name))]);
    for (right, _) in &args.only {
        let prefixes = args
            .only
            .iter()
            .filter(|(other, _)| other == right)
            .map(|(_, prefix)| prefix.as_str());
        narrowed.insert(right.name().into(), prefixes.collect());
    }

    let claims = if args.only.is_empty() {
        json!({"sub": args.name, "exp": expires})
    } else {
        json!({"zmesh": narrowed, "exp": expires})
    };
    output::print(&(sign_claims(&key, claims.to_string().as_bytes()) + "\n"))?;
    Ok(Outcome::Done)
}

fn parse_narrowing(text: &str) -> Result<(Right, String), String> {
    let parsed: Option<(Right, String)> = text.split_once('=').and_then(|(name, prefix)| {
        let right = Right::ALL.into_iter().find(|it| it.name() == name)?;
        Some((right, prefix.into()))
    });
    if let Some((_, prefix)) = &parsed
        && prefix.is_empty()
    {
        return Err("an empty prefix matches everything: give one, or leave this flag out".into());
    }
    let rights = Right::ALL.map(Right::name).join(", ");
    parsed.ok_or_else(|| format!("write RIGHT=PREFIX, where the right is one of {rights}"))
}
