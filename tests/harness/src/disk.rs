//! Small disks that a test can fill, unplug or replace.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::files::MIB;

/// A small disk of its own; taken down when dropped.
pub struct Disk(PathBuf);

impl Disk {
    pub fn mount(path: &Path, mib: usize) -> Result<Self> {
        std::fs::create_dir_all(path)?;
        let size = format!("size={mib}m");
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(path).status()?;
        ensure!(mounted.success(), "{}", crate::not_here("permission to mount a tmpfs"));
        Ok(Self(path.to_owned()))
    }

    /// Shows a mounted disk at a second path, from which it can be unplugged without losing its files.
    pub fn bind(disk: &Path, path: &Path) -> Result<Self> {
        std::fs::create_dir_all(path)?;
        ensure!(Command::new("mount").arg("--bind").args([disk, path]).status()?.success(), "mount --bind");
        Ok(Self(path.to_owned()))
    }

    fn filler(&self) -> PathBuf {
        self.0.join("somebody-elses")
    }

    /// Leaves not one byte; says how many there were.
    pub fn fill(&self) -> Result<u64> {
        let mut file = std::fs::File::options().create(true).append(true).open(self.filler())?;
        for piece in [MIB, 4096, 1] {
            let piece = vec![1; piece];
            while std::io::Write::write(&mut file, &piece).is_ok_and(|written| written > 0) {}
        }
        Ok(file.metadata()?.len())
    }

    pub fn free(&self) -> Result<()> {
        std::fs::remove_file(self.filler()).context("remove what filled the disk")
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// Makes a node's disk a new one.
pub fn wipe(data: &Path) -> Result<()> {
    std::fs::remove_dir_all(data).with_context(|| format!("remove {}", data.display()))
}
