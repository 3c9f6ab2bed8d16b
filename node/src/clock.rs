//! The clock of the cores and of gossip. It also runs while the machine is suspended, so that they
//! notice this. [`std::time::Instant`] does so only on Windows.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The time since 1970 according to the wall clock, which can jump.
pub(crate) fn wall() -> Duration {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default()
}

/// The time since an arbitrary start.
#[cfg(unix)]
pub(crate) fn uptime() -> Duration {
    use rustix::time::{ClockId, clock_gettime};

    // On Linux, the monotonic clock stands still while the machine is suspended.
    #[cfg(target_os = "linux")]
    const CLOCK: ClockId = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    const CLOCK: ClockId = ClockId::Monotonic;

    let time = clock_gettime(CLOCK);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// The time since an arbitrary start.
#[cfg(not(unix))]
pub(crate) fn uptime() -> Duration {
    use std::sync::LazyLock;
    use std::time::Instant;

    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}
