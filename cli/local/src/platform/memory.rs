//! Returns freed memory to the system.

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
