//! Runs `kepler` against a node.

use std::path::Path;
use std::process::{Command, Output, Stdio};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::cluster::{Node, binary};
use crate::waits::eventually;

/// A user of the command line.
pub struct User<'a> {
    /// `KEPLER_URL`.
    pub url: String,
    /// `KEPLER_TOKEN`.
    pub key: Option<String>,
    /// Where they are.
    pub folder: &'a Path,
}

impl User<'_> {
    /// A verb, not started yet.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(binary("kepler"));
        command.current_dir(self.folder).env("KEPLER_URL", &self.url).env_remove("KEPLER_TOKEN").args(args);
        command.envs(self.key.iter().map(|key| ("KEPLER_TOKEN", key)));
        command
    }

    /// Runs a verb that must end with this exit code.
    pub fn exits(&self, code: i32, args: &[&str]) -> Result<Output> {
        let out = self.command(args).stdin(Stdio::null()).output()?;
        ensure!(
            out.status.code() == Some(code),
            "kepler {args:?} ended with {}: {}",
            out.status,
            String::from_utf8_lossy(&out.stderr)
        );
        Ok(out)
    }

    pub fn json(&self, args: &[&str]) -> Result<Value> {
        let out = self.exits(0, &[&["--json"], args].concat())?;
        serde_json::from_slice(&out.stdout).with_context(|| format!("kepler --json {args:?}"))
    }

    pub fn sh(&self, script: &str) -> Result<Output> {
        let path = format!(
            "{}:{}",
            binary("kepler").parent().context("in a folder")?.display(),
            std::env::var("PATH").unwrap_or_default()
        );
        let mut bash = Command::new("bash");
        bash.args(["-euo", "pipefail", "-c", script]).current_dir(self.folder);
        bash.envs(self.key.iter().map(|key| ("KEPLER_TOKEN", key)));
        Ok(bash.env("KEPLER_URL", &self.url).env("PATH", path).output()?)
    }
}

/// A user of this node, with the key of the member that is signed in there.
pub fn user<'a>(node: &Node, folder: &'a Path) -> User<'a> {
    User { url: node.url(), key: node.member_key().map(str::to_owned), folder }
}

/// What was printed.
pub fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap_or("(not UTF-8)")
}

/// Runs `kepler` against a node.
pub async fn kepler(node: &Node, args: &[&str]) -> Result<Output> {
    let mut command = Command::new(binary("kepler"));
    command.env("KEPLER_URL", node.url()).env_remove("KEPLER_TOKEN").args(args);
    Ok(tokio::task::spawn_blocking(move || command.output()).await??)
}

pub fn stdout(out: &Output) -> String {
    String::from_utf8_lossy(&out.stdout).into_owned()
}

/// Runs a command that must end with `code`, and returns all that it printed.
pub async fn run(node: &Node, code: i32, line: &str) -> Result<String> {
    let out = kepler(node, &line.split(' ').collect::<Vec<_>>()).await?;
    let text = stdout(&out) + &String::from_utf8_lossy(&out.stderr);
    ensure!(out.status.code() == Some(code), "kepler {line}: {}\n{text}", out.status);
    Ok(text)
}

/// Repeats a command until it ends with `code` and prints `words`.
pub async fn until_it_says(node: &Node, code: i32, line: &str, words: &str) -> Result<String> {
    let mut last = Ok(String::new());
    let waiting = eventually(words, async || {
        last = run(node, code, line).await;
        last.as_ref().is_ok_and(|text| text.contains(words))
    });
    waiting.await.with_context(|| format!("{last:?}"))?;
    last
}
