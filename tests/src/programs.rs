//! Other people's programs, which tests run.

use std::process::Command;

use anyhow::{Result, ensure};

/// `PATH`, with what `tests/install` brings from the registries of Python and Rust before it.
pub fn search_path() -> String {
    format!(
        "{}/../target/clients/bin:{}",
        env!("CARGO_MANIFEST_DIR"),
        std::env::var("PATH").unwrap_or_default()
    )
}

/// Has the test skipped where a program is not here.
pub fn demand(program: &str) -> Result<()> {
    let there =
        Command::new("sh").args(["-c", "command -v \"$0\"", program]).env("PATH", search_path()).output()?;
    ensure!(there.status.success(), "skipped, not here: {program}; tests/install brings it");
    Ok(())
}
