//! A `kepler mount` with a home of its own, as on another machine.

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

use crate::cluster::{Node, binary};
use crate::programs::demand_device;
use crate::waits::PATIENCE;

/// A mount, which ends with this.
pub struct Mount {
    child: Option<Child>,
    home: TempDir,
    /// What every start passes.
    arguments: Vec<String>,
}

impl Mount {
    /// Mounts the store at these addresses, with further arguments.
    pub fn new(urls: &str, more: &[&str]) -> Result<Self> {
        let mut mount = Self::prepare()?;
        mount.start(urls, more)?;
        Ok(mount)
    }

    /// Mounts the home of the member that is signed in at `node`, with their key, through these addresses.
    pub fn of_member(node: &Node, urls: &str, more: &[&str]) -> Result<Self> {
        let key = node.member_key().context("no member is signed in")?;
        let mut mount = Self::prepare()?;
        mount.arguments = [node.home(), "--token", key].map(str::to_owned).into();
        mount.start(urls, more)?;
        Ok(mount)
    }

    /// A place for one.
    pub fn prepare() -> Result<Self> {
        demand_device("/dev/fuse")?;
        let mount = Self { child: None, home: tempfile::tempdir()?, arguments: Vec::new() };
        fs::create_dir(mount.path(""))?;
        Ok(mount)
    }

    /// Mounts it, or mounts it again at the same place.
    pub fn start(&mut self, urls: &str, more: &[&str]) -> Result<()> {
        let mut kepler = self.command(binary("kepler"));
        kepler
            .args(["mount", "--foreground", "--url", urls])
            .arg(self.path(""))
            .args(&self.arguments)
            .args(more);
        let (status, begun) = (self.path(".kepler-mount"), Instant::now());
        let child = self.child.insert(kepler.spawn()?);
        while fs::read(&status).is_err() {
            ensure!(child.try_wait()?.is_none() && begun.elapsed() < PATIENCE, "no mount");
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    /// A program on that machine.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(program);
        for variable in ["KEPLER_TOKEN", "KEPLER_URL", "XDG_CACHE_HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME"]
        {
            command.env_remove(variable);
        }
        command.env("HOME", self.home.path()).stdin(Stdio::null());
        command
    }

    /// Where a name is in it.
    pub fn path(&self, name: &str) -> PathBuf {
        self.home.path().join("at").join(name)
    }

    /// What `--status` says.
    pub fn status(&self) -> Result<String> {
        let said = self.command(binary("kepler")).args(["mount", "--status"]).arg(self.path("")).output()?;
        Ok(String::from_utf8(said.stdout)?)
    }

    /// Unmounts it, as people do; whether all was published.
    pub fn unmount(&mut self) -> Result<bool> {
        ensure!(Command::new("umount").arg(self.path("")).status()?.success(), "umount");
        Ok(self.child.take().context("it is not mounted")?.wait()?.success())
    }

    /// The same for good, where all must be.
    pub fn end(mut self) -> Result<()> {
        ensure!(self.unmount()?, "not all was published");
        Ok(())
    }

    /// Ends it by SIGTERM, where all must be published. `umount` would not end it while a process that was started meanwhile in a
    /// namespace of its own has a copy of it.
    pub fn terminate(mut self) -> Result<()> {
        ensure!(self.stop()? && !self.path(".kepler-mount").try_exists()?, "it did not end cleanly");
        Ok(())
    }

    /// Ends it by SIGTERM; whether all was published.
    pub fn stop(&mut self) -> Result<bool> {
        let mut child = self.child.take().context("it is not mounted")?;
        Command::new("kill").arg(child.id().to_string()).status()?;
        Ok(child.wait()?.success())
    }

    /// `kill -9`.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = (child.kill(), child.wait());
        }
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.path("")).stderr(Stdio::null()).status();
        self.kill();
    }
}
