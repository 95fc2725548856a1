//! What tests need of the machine: other projects' programs, devices and privileges.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::not_here;

/// `PATH`, with what `tests/tools/install` brings from the registries of Python and Rust before it.
pub fn search_path() -> String {
    format!(
        "{}/../target/clients/bin:{}",
        env!("CARGO_MANIFEST_DIR"),
        std::env::var("PATH").unwrap_or_default()
    )
}

/// Skips the test unless a program is installed.
pub fn demand(program: &str) -> Result<()> {
    kepler_skip::note_demand(program);
    let there =
        Command::new("sh").args(["-c", "command -v \"$0\"", program]).env("PATH", search_path()).output()?;
    ensure!(there.status.success(), not_here(program));
    Ok(())
}

/// Skips the test unless this user can open a device, such as `/dev/fuse`.
pub fn demand_device(path: &str) -> Result<()> {
    let opened = File::options().read(true).write(true).open(path);
    opened.map(drop).with_context(|| not_here(&format!("access to {path}")))
}

/// Skips the test unless it runs as the machine's root, and not only as that of a user namespace.
pub fn demand_root(purpose: &str) -> Result<()> {
    kepler_skip::note_demand("root");
    let maps_all_users =
        fs::read_to_string("/proc/self/uid_map")?.split_whitespace().eq(["0", "0", "4294967295"]);
    let is_root = fs::metadata("/proc/self")?.uid() == 0;
    ensure!(is_root && maps_all_users, not_here(&format!("root, for {purpose}")));
    Ok(())
}
