//! Whether a program still has a file open. FUSE reports every `close`, but not whether it was the program's last.

use std::fs;
use std::time::Duration;

/// `/proc` blocks while a process is in `execve`, which may itself be waiting for the `close` that is being answered.
const SCAN_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a thread's process has the file with this inode number and mount-relative path open for writing. False if `/proc`
/// cannot be read in time.
pub async fn is_open_for_writing(thread: u32, number: u64, path: String) -> bool {
    let scan = tokio::task::spawn_blocking(move || {
        let Ok(descriptors) = fs::read_dir(format!("/proc/{thread}/fd")) else { return false };
        descriptors.flatten().any(|descriptor| {
            // Neither of these sends a request to the mount.
            let info =
                || fs::read_to_string(format!("/proc/{thread}/fdinfo/{}", descriptor.file_name().display()));
            fs::read_link(descriptor.path()).is_ok_and(|target| target.ends_with(&path))
                && info().is_ok_and(|info| writes_to(&info, number))
        })
    });
    matches!(tokio::time::timeout(SCAN_TIMEOUT, scan).await, Ok(Ok(true)))
}

/// Reads an entry of `/proc/PID/fdinfo`. Before Linux 5.14 it has no inode number.
fn writes_to(info: &str, number: u64) -> bool {
    let field = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    let flags = field("flags:").and_then(|flags| u32::from_str_radix(flags, 8).ok());
    flags.is_some_and(|flags| flags & rustix::fs::OFlags::ACCMODE.bits() != 0)
        && field("ino:").is_none_or(|found| found.parse() == Ok(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_writable_descriptor_of_the_same_inode_counts() {
        let info = |flags: &str| format!("pos:\t0\nflags:\t{flags}\nmnt_id:\t30\nino:\t7\n");
        assert!(writes_to(&info("0100001"), 7) && writes_to(&info("02100002"), 7));
        assert!(!writes_to(&info("0100000"), 7) && !writes_to(&info("0100001"), 8));
        assert!(writes_to("flags:\t01\n", 8) && !writes_to("", 7));
    }
}
