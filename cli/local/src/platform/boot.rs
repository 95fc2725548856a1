//! When the system last started.

/// In seconds since 1970; `None` if the system does not say.
#[cfg(unix)]
pub fn started_at() -> Option<u64> {
    if cfg!(target_os = "linux") {
        let text = std::fs::read_to_string("/proc/stat").ok()?;
        return text.lines().find_map(|line| line.strip_prefix("btime "))?.parse().ok();
    }
    // It prints `{ sec = 1700000000, usec = 0 }` and a date.
    let output =
        std::process::Command::new("/usr/sbin/sysctl").args(["-n", "kern.boottime"]).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    text.strip_prefix("{ sec = ")?.split(',').next()?.parse().ok()
}

/// In seconds since 1970.
#[cfg(windows)]
pub fn started_at() -> Option<u64> {
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed().ok()?;
    Some(now.checked_sub(super::windows::kernel::uptime())?.as_secs())
}
