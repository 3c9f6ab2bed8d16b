//! The clock of the cores and of gossip. It keeps running while the machine is suspended, so that
//! they notice the suspension. [`std::time::Instant`] keeps running only on Windows.

use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// How soon a jump of the wall clock is noticed.
const WALL_TICK: Duration = Duration::from_secs(5);

/// The time since 1970 according to the wall clock, which can jump.
pub fn wall() -> Duration {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default()
}

/// Waits until the wall clock shows this time.
pub(crate) async fn sleep_until_wall(end: Duration) {
    for pause in pauses(end, wall) {
        tokio::time::sleep(pause).await;
    }
}

fn pauses(end: Duration, mut now: impl FnMut() -> Duration) -> impl Iterator<Item = Duration> {
    std::iter::from_fn(move || Some(end.checked_sub(now())?.min(WALL_TICK)))
}

/// The time since an arbitrary start.
pub(crate) fn uptime() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    with_suspensions().unwrap_or_else(|| START.elapsed())
}

/// The processor time of this thread, or [`uptime`] if the system has no such clock.
pub(crate) fn thread_time() -> Duration {
    #[cfg(target_os = "linux")]
    if let Ok(time) = nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID.now() {
        return time.into();
    }
    uptime()
}

/// Reads a clock that includes suspensions. This avoids the clocks of rustix, which bypass libc:
/// they crash under Valgrind, and panic if the kernel lacks the requested clock.
#[cfg(unix)]
fn with_suspensions() -> Option<Duration> {
    use nix::time::ClockId;

    // On Linux, the monotonic clock stands still while the machine is suspended.
    #[cfg(target_os = "linux")]
    const CLOCK: ClockId = ClockId::CLOCK_BOOTTIME;
    #[cfg(not(target_os = "linux"))]
    const CLOCK: ClockId = ClockId::CLOCK_MONOTONIC;

    CLOCK.now().ok().map(Duration::from)
}

#[cfg(not(unix))]
fn with_suspensions() -> Option<Duration> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_ends_soon_after_the_wall_clock_jumps_past_it() {
        let mut times = [0, 5, 3600].map(Duration::from_secs).into_iter();
        let pauses = pauses(Duration::from_secs(600), || times.next().unwrap());
        assert_eq!(Vec::from_iter(pauses), [WALL_TICK; 2]);
    }
}
