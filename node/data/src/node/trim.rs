//! Returns the memory of a past backlog to the system. glibc would otherwise keep it.

use std::rc::Rc;

use zmesh_core::core::Core;

use crate::driver::Driver;

/// For how many checks, one per second, a backlog must be gone before a trim. A backlog that
/// returns sooner reuses the memory.
const CHECKS: u32 = 10;

/// The least memory that is worth a trim. Other threads cannot allocate while their heaps are
/// searched.
const WORTHWHILE_BYTES: usize = 4 << 20;

/// The highest use of memory since the last trim.
#[derive(Debug, Default)]
struct Peak {
    bytes: usize,
    checks_below: u32,
    /// The bytes in use and the resident memory at the last check.
    last: Option<(usize, usize)>,
}

impl Peak {
    /// Notes the current use. Returns whether it is time to trim.
    fn has_passed(&mut self, bytes: usize, resident: usize) -> bool {
        // A backlog that comes and goes between two checks shows only in the resident memory.
        if let Some((last_bytes, last_resident)) = self.last.replace((bytes, resident)) {
            self.bytes = self
                .bytes
                .max(last_bytes + resident.saturating_sub(last_resident));
        }
        self.bytes = self.bytes.max(bytes);
        let is_below = self.bytes - bytes >= WORTHWHILE_BYTES.max(self.bytes / 4);
        self.checks_below = if is_below { self.checks_below + 1 } else { 0 };
        let has_passed = self.checks_below >= CHECKS;
        if has_passed {
            self.bytes = bytes;
            self.checks_below = 0;
        }
        has_passed
    }
}

/// Checks every second whether to trim, for as long as the data thread runs.
pub(super) async fn trim_after_backlogs(driver: Rc<Driver>) {
    let mut peak = Peak {
        last: resident_bytes().map(|it| (0, it)),
        ..Peak::default()
    };
    loop {
        driver.second.notified().await;
        let mut arena = driver.arena.borrow_mut();
        arena.pool().expire(driver.now());
        let held = driver.read(Core::held_bytes) + arena.pool().bytes();
        if peak.has_passed(held, resident_bytes().unwrap_or(0)) {
            trim();
        }
    }
}

/// The memory of this process without its code, on Linux.
fn resident_bytes() -> Option<usize> {
    if !cfg!(target_os = "linux") {
        return None;
    }
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let (_, value) = status.split_once("RssAnon:")?;
    let kilobytes = value.split_whitespace().next()?;
    Some(kilobytes.parse::<usize>().ok()? << 10)
}

/// Makes glibc map each large buffer separately, so that freeing the buffer returns its memory.
/// Otherwise the heap of each thread keeps the gaps, and small allocations split them until no
/// large buffer fits. Under overload, such a heap grows without limit. Each mapped buffer costs
/// page faults, but forwarded messages reuse their buffers.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code, reason = "no library offers this function")]
pub fn fit_allocator(memory: usize) {
    use nix::libc::{M_MMAP_THRESHOLD, M_TRIM_THRESHOLD, mallopt};

    // With 8 GiB or more, the budgets leave enough room for the gaps.
    if (memory as u64) < 8 << 30 {
        let large = (memory / 8192).max(64 << 10) as i32;
        // SAFETY: `mallopt` takes no pointer, and only sets thresholds for later allocations.
        unsafe {
            mallopt(M_MMAP_THRESHOLD, large);
            mallopt(M_TRIM_THRESHOLD, 64 * large);
        }
    }
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn fit_allocator(_memory: usize) {}

/// After a backlog of a million tasks, this frees nine tenths of a node's memory.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code, reason = "no library offers this function")]
fn trim() {
    // SAFETY: `malloc_trim` takes no pointer, and any thread may call it at any time.
    unsafe { nix::libc::malloc_trim(0) };
}

/// Other allocators return memory by themselves.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn trim() {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_trimmed_once_after_a_backlog_and_never_under_a_steady_load() {
        let trims = |mebibytes: &mut dyn Iterator<Item = usize>| {
            let mut peak = Peak::default();
            mebibytes.filter(|it| peak.has_passed(it << 20, 0)).count()
        };
        assert_eq!(trims(&mut [200].into_iter().chain([1; 100])), 1);
        assert_eq!(trims(&mut [200, 1, 1, 1].into_iter().cycle().take(400)), 0);
        assert_eq!(trims(&mut [3].into_iter().chain([0; 100])), 0);
    }

    #[test]
    fn memory_is_trimmed_after_a_backlog_that_no_check_has_seen() {
        let (mut peak, resident) = (Peak::default(), [5].into_iter().chain([200; 100]));
        assert_eq!(
            resident.filter(|it| peak.has_passed(0, it << 20)).count(),
            1
        );
    }
}
