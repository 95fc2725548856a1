//! The pages of the manual, and the program of the latest release.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

/// The root of the repository.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ lies in the repository").to_owned()
}

/// The text of a file of the repository.
pub fn read(path: impl AsRef<Path>) -> Result<String> {
    let path = path.as_ref();
    std::fs::read_to_string(root().join(path)).with_context(|| format!("read {}", path.display()))
}

/// The Markdown pages in a folder of the repository and in its subfolders, relative to the root.
pub fn pages_in(folder: impl AsRef<Path>) -> Result<Vec<PathBuf>> {
    let (mut folders, mut pages) = (vec![folder.as_ref().to_owned()], Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(root().join(&folder))? {
            let path = folder.join(entry?.file_name());
            if root().join(&path).is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            }
        }
    }
    pages.sort();
    Ok(pages)
}

/// The `sh` blocks of a page, except those marked as needing something or as tested elsewhere.
pub fn runnable_blocks(page: &str) -> Vec<&str> {
    let parts: Vec<&str> = page.split("```sh\n").collect();
    let is_marked = |before: &str| {
        let line = before.trim_end().lines().last().unwrap_or_default();
        line.starts_with("<!-- needs:") || line.starts_with("<!-- tested by:")
    };
    parts
        .windows(2)
        .filter(|pair| !is_marked(pair[0]))
        .filter_map(|pair| pair[1].split("```").next())
        .collect()
}

/// The node of the latest release: the program that `KEPLER_LATEST_RELEASE` names, or one built from its commit.
pub fn latest_release() -> Result<PathBuf> {
    if let Some(program) = std::env::var_os("KEPLER_LATEST_RELEASE") {
        return Ok(program.into());
    }
    let releases = read("tests/vectors/releases.txt")?;
    let lines = releases.lines().filter(|line| !line.starts_with('#'));
    let mut commits = lines.filter_map(|line| line.split_whitespace().nth(4));
    let commit = commits.rfind(|commit| *commit != "-").context("releases.txt names no commit")?;
    let root = root();
    let folder = root.join("target/previous").join(commit);
    let (root, at) = (root.display(), folder.display());
    sh(&format!(
        "mkdir -p '{at}/source'
         git -C '{root}' archive {commit} | tar -x -C '{at}/source'
         cd '{at}/source' && cargo build --locked --bin kepler-node --target-dir '{at}/target'"
    ))?;
    Ok(folder.join("target/debug/kepler-node"))
}

/// Runs a shell command that must succeed.
pub fn sh(command: &str) -> Result<()> {
    ensure!(Command::new("sh").args(["-ec", command]).status()?.success(), "{command}");
    Ok(())
}
