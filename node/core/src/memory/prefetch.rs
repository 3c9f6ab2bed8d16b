//! Loads memory into the processor's caches before it is needed.
//!
//! With thousands of active partitions, a partition's state has left the caches before its next
//! record arrives. If the state for a whole batch of records is requested first, the loads overlap,
//! and the records share one wait.

const CACHE_LINE_BYTES: usize = 64;

/// Only this much of a value is requested. The processor detects longer reads by itself.
const MAX_BYTES: usize = 1024;

/// Hints that `value` will be used soon. Does not follow pointers, and has no effect on results.
#[inline]
pub(crate) fn prefetch<T: ?Sized>(value: &T) {
    let start = std::ptr::from_ref(value).cast::<i8>();
    let end = start.wrapping_add(size_of_val(value).min(MAX_BYTES));
    let mut line = start.wrapping_sub(start.addr() % CACHE_LINE_BYTES);
    while line < end {
        prefetch_line(line);
        line = line.wrapping_add(CACHE_LINE_BYTES);
    }
}

#[cfg(target_arch = "x86_64")]
#[allow(unsafe_code, reason = "saves a tenth of the time for 10,000 topics")]
#[inline]
fn prefetch_line(address: *const i8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};

    // SAFETY: every x86-64 processor has the instruction, which never faults, whatever the address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address) };
}

/// Stable Rust has no prefetch instruction for other processors.
#[cfg(not(target_arch = "x86_64"))]
fn prefetch_line(_address: *const i8) {}
