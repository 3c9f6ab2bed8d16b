//! Requests to the HTTP API of a node.

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use std::sync::OnceLock;
use std::time::Duration;

/// The password for all nodes of this process, if their mesh has a key.
static PASSWORD: OnceLock<String> = OnceLock::new();

/// Sets the password for requests to nodes.
pub fn use_password(password: &str) {
    assert_eq!(
        PASSWORD.get_or_init(|| password.into()),
        password,
        "there is one"
    );
}

/// The status and the body of a page.
pub fn page(address: &str, path: &str) -> Result<(u16, String)> {
    page_within(address, path, Duration::from_secs(5))
}

/// Like [`page`], with this time limit.
pub fn page_within(address: &str, path: &str, limit: Duration) -> Result<(u16, String)> {
    let agent: ureq::Agent = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .timeout_global(Some(limit))
        .build()
        .into();
    let mut request = agent.get(format!("http://{address}{path}"));
    if let Some(password) = PASSWORD.get() {
        request = request.header("authorization", format!("Bearer {password}"));
    }
    let mut response = request.call()?;
    Ok((
        response.status().as_u16(),
        response.body_mut().read_to_string()?,
    ))
}

/// A JSON page.
pub fn json<T: DeserializeOwned>(address: &str, path: &str) -> Result<T> {
    let (status, body) = page(address, path)?;
    serde_json::from_str(&body).with_context(|| format!("{path}: {status} {body}"))
}

/// The sum of a metric over all series whose labels contain this text.
pub fn metric(address: &str, name: &str, labels: &str) -> Result<f64> {
    let (_, body) = page(address, "/metrics")?;
    let samples = body.lines().filter(|line| {
        let rest = line.strip_prefix(name).unwrap_or("-");
        rest.starts_with(['{', ' ']) && rest.contains(labels)
    });
    Ok(samples
        .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
        .sum())
}
