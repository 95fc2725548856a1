//! A user's shell on the machine of one of the [`Homes`].

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::binary;
use crate::homes::Homes;
use crate::programs::search_path;

/// A machine with an empty home folder. Its node is stopped when this is dropped.
pub struct Machine<'a> {
    homes: &'a Homes,
    number: usize,
    folder: TempDir,
}

impl<'a> Machine<'a> {
    /// The machines of the first `N` homes.
    pub fn all<const N: usize>(homes: &'a Homes) -> Result<[Self; N]> {
        let machines = (0..N).map(|number| Ok(Self { homes, number, folder: TempDir::new()? }));
        machines.collect::<Result<Vec<_>>>()?.try_into().map_err(|_| anyhow!("not {N} machines"))
    }

    /// A path in the home folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn settings_file(&self) -> PathBuf {
        self.path(".config/kepler/kepler.env")
    }

    pub fn setting(&self, name: &str) -> Result<String> {
        let text = std::fs::read_to_string(self.settings_file())?;
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        Ok(value.with_context(|| format!("{name} is not set"))?.to_owned())
    }

    /// A program that runs in the home folder, with `kepler` on its `PATH`.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = self.homes.command(self.number, program);
        let path = format!("{}:{}", binary("kepler").with_file_name("").display(), search_path());
        command.env_clear().env("HOME", self.folder.path()).env("PATH", path).current_dir(self.folder.path());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    pub fn spawn(&self, arguments: &[&str]) -> Result<Child> {
        Ok(self.command("kepler").args(arguments).spawn()?)
    }

    /// The output of a `kepler` command that must succeed.
    pub fn run(&self, arguments: &[&str]) -> Result<String> {
        self.succeeds(self.command("kepler").args(arguments))
    }

    /// The output of a command that must succeed.
    pub fn succeeds(&self, command: &mut Command) -> Result<String> {
        let output = command.output()?;
        let (said, complaint) = (String::from_utf8(output.stdout)?, String::from_utf8_lossy(&output.stderr));
        let log = || std::fs::read_to_string(self.path(".local/state/kepler/node.log")).unwrap_or_default();
        ensure!(
            output.status.success(),
            "{}\n{:?}: {}\n{said}{complaint}",
            log(),
            command.get_args(),
            output.status
        );
        Ok(said)
    }

    /// Runs a shell script that must succeed. `$ENV` is the settings file.
    pub fn shell(&self, script: &str) -> Result<String> {
        self.succeeds(self.command("bash").env("ENV", self.settings_file()).args(["-euc", script]))
    }

    pub fn json(&self, arguments: &[&str]) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&[&["--json"], arguments].concat())?)?)
    }

    /// A new invitation from this machine.
    pub fn invite(&self, flags: &[&str]) -> Result<String> {
        Ok(self.run(&[&["invite"], flags].concat())?.trim().to_owned())
    }

    /// Runs a `kepler` command that must exit with `code` and mention `why`.
    pub fn fails(&self, code: i32, why: &str, arguments: &[&str]) -> Result<()> {
        let output = self.spawn(arguments)?.wait_with_output()?;
        let complaint = String::from_utf8_lossy(&output.stderr);
        let is_expected = output.status.code() == Some(code) && complaint.contains(why);
        ensure!(
            is_expected,
            "kepler {arguments:?} should say {why:?}, but ended with {}: {complaint}",
            output.status
        );
        Ok(())
    }
}

impl Drop for Machine<'_> {
    fn drop(&mut self) {
        let _ = self.run(&["stop"]);
    }
}
