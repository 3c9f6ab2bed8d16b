//! `zmesh token`: makes a token for a web page.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use zmesh_node::auth::{sign_token, token_key};

use crate::exit::Outcome;
use crate::settings::security::read_secret;
use crate::{args, output};

const EXAMPLES: &str = "\
Examples:
  zmesh token viewer --expires 1h --key mesh.key_secret
  curl -N \"127.0.0.1:5555/api/v1/subscribe?prefix=STOCK.&token=$(zmesh token viewer)\"

The nodes need a [[client]] rule with this name. It says what the token permits.";

/// `zmesh token`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TokenArgs {
    /// Name of the [[client]] rule
    name: String,
    /// How long the token is valid
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = args::duration)]
    expires: Duration,
    /// Secret key of the mesh
    #[arg(long, env = "ZMESH_KEY", hide_env_values = true, value_name = "FILE")]
    key: Option<String>,
}

pub(crate) fn run(args: &TokenArgs) -> Result<Outcome> {
    // `zmesh node` reads the same variable, which may list several keys.
    let first = args.key.as_deref().and_then(|it| it.split(',').next());
    let path = first.context("tokens are for a mesh with a key: give it with --key FILE")?;
    ensure!(
        !args.expires.is_zero(),
        "--expires must be longer than 0, such as 1h"
    );
    let key = token_key(&read_secret(Path::new(path))?);
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let expires = now.saturating_add(args.expires).as_secs_f64().ceil() as u64;
    output::print(&format!("{}\n", sign_token(&key, &args.name, expires)))?;
    Ok(Outcome::Done)
}
