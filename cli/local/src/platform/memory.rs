//! Decides when freed memory returns to the system.

/// Keeps the freed buffers of chunks for the next ones. By itself, glibc returns them, and each chunk pays for page faults and
/// zeroing again. Call it before other threads run.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)]
pub fn reuse_large_buffers() {
    use std::ffi::c_int;

    const M_TRIM_THRESHOLD: c_int = -1;
    const M_MMAP_THRESHOLD: c_int = -3;
    const M_ARENA_MAX: c_int = -8;
    // SAFETY: this is glibc's signature, and the call only sets a parameter, under the allocator's lock.
    unsafe extern "C" {
        safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
    }
    mallopt(M_MMAP_THRESHOLD, 16 << 20);
    mallopt(M_TRIM_THRESHOLD, 96 << 20);
    // Each further heap would keep as much, out of the reach of `release_freed`.
    mallopt(M_ARENA_MAX, 1);
}

/// Only glibc has such a call.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub const fn reuse_large_buffers() {}

/// By itself, glibc keeps every free page that lies below one in use.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)]
pub fn release_freed() {
    // SAFETY: this is glibc's signature, and the call is thread-safe and has no precondition.
    unsafe extern "C" {
        safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
    }
    malloc_trim(0);
}

/// Only glibc has such a call.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub const fn release_freed() {}
