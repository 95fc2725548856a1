//! Accounts, and processes that are not children of this one.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};

/// An entry of the system's user database.
pub struct User {
    /// The login name.
    pub name: String,
    pub home: PathBuf,
    uid: u32,
    gid: u32,
}

impl User {
    /// Looks a user up by name.
    pub fn find(name: &str) -> Option<Self> {
        let found = Command::new("getent").args(["passwd", "--", name]).output().ok()?;
        let line = String::from_utf8(found.stdout).ok()?;
        let [name, _, uid, gid, _, home, ..] = line.split(':').collect::<Vec<_>>()[..] else { return None };
        Some(Self {
            name: name.to_owned(),
            home: home.into(),
            uid: uid.parse().ok()?,
            gid: gid.parse().ok()?,
        })
    }

    /// The user who started this program through `sudo`.
    pub fn behind_sudo() -> Option<Self> {
        Self::find(&std::env::var("SUDO_USER").ok().filter(|_| is_root())?).filter(|user| user.uid != 0)
    }

    /// Makes this user the owner of a file or folder.
    ///
    /// # Errors
    /// Only root may.
    pub fn take_over(&self, path: &Path) -> io::Result<()> {
        std::os::unix::fs::chown(path, Some(self.uid), Some(self.gid))
    }

    /// A command that runs as this user, with nothing but `HOME` in its environment.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.uid(self.uid).gid(self.gid).env_clear().env("HOME", &self.home).current_dir("/");
        command
    }
}

/// The numbers of this process's user and group.
pub fn own_ids() -> (u32, u32) {
    (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw())
}

pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Asks a process to stop.
///
/// # Errors
/// There is no such process, or it is another user's.
pub fn terminate(pid: u32) -> io::Result<()> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidInput)?;
    Ok(kill_process(pid, Signal::TERM)?)
}
