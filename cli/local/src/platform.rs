//! Every call that is specific to an operating system.
//!
//! `files`, `flush`, `folder` and `terminal` are for Unix, and `windows` has the same functions. Nodes run only on Linux, so
//! `process` and `users` exist only there. The mount is FUSE throughout, and makes its own calls.

pub mod autostart;
pub mod boot;
pub mod desktop;
#[cfg(unix)]
pub mod files;
#[cfg(unix)]
pub mod flush;
#[cfg(unix)]
pub mod folder;
pub mod identity;
pub mod memory;
pub mod mounts;
pub mod names;
pub mod open_files;
#[cfg(target_os = "linux")]
pub mod process;
pub mod signals;
pub mod stack;
#[cfg(unix)]
pub mod terminal;
#[cfg(target_os = "linux")]
pub mod users;
pub mod wildcards;
#[cfg(windows)]
mod windows;

#[cfg(windows)]
pub use self::windows::{files, flush, folder, terminal};

/// Whether files have permission bits.
pub const HAS_MODES: bool = cfg!(unix);

/// Whether symbolic links are stored and created.
pub const HAS_LINKS: bool = cfg!(unix);

/// The system's own place for the folder that an XDG variable names, if it has one.
pub fn native_folder(variable: &str) -> Option<std::path::PathBuf> {
    if cfg!(windows) {
        let native = if variable == "XDG_CONFIG_HOME" { "APPDATA" } else { "LOCALAPPDATA" };
        return std::env::var_os(native).map(Into::into);
    }
    cfg!(target_os = "macos").then(|| Some(std::env::home_dir()?.join("Library/Application Support")))?
}

/// The name of this machine; empty if the system does not say.
pub fn host_name() -> String {
    let name = if cfg!(target_os = "linux") {
        std::fs::read_to_string("/proc/sys/kernel/hostname").ok()
    } else if cfg!(windows) {
        std::env::var("COMPUTERNAME").ok()
    } else {
        std::process::Command::new("hostname")
            .output()
            .ok()
            .and_then(|out| String::from_utf8(out.stdout).ok())
    };
    name.unwrap_or_default().trim().to_owned()
}
