//! Warns before the certificate for HTTPS expires.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::auth::Guard;
use crate::clock;
use crate::findings::CERTIFICATE_NOTICE;
use crate::findings::catalogue::CERTIFICATE_EXPIRED;

const REPEAT_EVERY: Duration = Duration::from_secs(6 * 3600);

/// Checks at the start, after each reload, and several times a day.
pub(super) async fn watch_expiry(mut guards: watch::Receiver<Arc<Guard>>) {
    let remedy = CERTIFICATE_EXPIRED.remedy;
    loop {
        let end = guards
            .borrow_and_update()
            .tls()
            .and_then(|it| it.expires_at());
        match end.map(|it| it.saturating_sub(clock::wall())) {
            Some(Duration::ZERO) => tracing::warn!(remedy, "the TLS certificate has expired"),
            Some(left) if left < CERTIFICATE_NOTICE => {
                let hours = left.as_secs() / 3600;
                tracing::warn!(hours, remedy, "the TLS certificate expires soon");
            }
            _ => {}
        }
        if let Ok(Err(_)) = tokio::time::timeout(REPEAT_EVERY, guards.changed()).await {
            return;
        }
    }
}
