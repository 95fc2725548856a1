//! Gives the program enough stack on every system.

/// The default of Linux. Windows gives the main thread 1 MiB, and an unoptimised `kepler` needs 2.
const STACK_BYTES: usize = 8 << 20;

/// Runs the program's work with at least 8 MiB of stack. Call it from the main thread, which also receives any panic.
pub fn run_with_large_stack<T: Send + 'static>(work: fn() -> T) -> T {
    // The main thread is preferred, since `memory::release_freed` does not trim the top of another thread's heap.
    if main_stack_suffices() {
        return work();
    }
    match std::thread::Builder::new().name("kepler".into()).stack_size(STACK_BYTES).spawn(work) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        // At the limit on threads, the smaller stack may still be enough.
        Err(_) => work(),
    }
}

#[cfg(target_os = "linux")]
fn main_stack_suffices() -> bool {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Stack).current;
    limit.is_none_or(|bytes| bytes >= STACK_BYTES as u64)
}

/// On other systems, the size depends on how the program was linked.
#[cfg(not(target_os = "linux"))]
const fn main_stack_suffices() -> bool {
    false
}
