//! Logs what the core decides and waits for, if the log level of this module is `debug`.

use tracing::Level;
use zmesh_core::core::Core;

/// Logs the lines that the core has collected. It also tells the core whether to collect more,
/// because a reload can change the log level.
#[inline]
pub(super) fn log(core: &mut Core) {
    let is_wanted = tracing::enabled!(Level::DEBUG);
    core.set_explaining(is_wanted);
    while is_wanted && let Some(line) = core.take_decision() {
        tracing::debug!("{line}");
    }
}
