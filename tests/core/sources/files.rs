//! Finds the workspace's source files.

use std::fs;
use std::path::{Path, PathBuf};

pub fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("this crate is inside the workspace")
}

/// The crate in a top-level folder and the crates directly below it, relative to the workspace.
pub fn crates_in(folder: &str) -> Vec<String> {
    let below =
        entries(&workspace().join(folder)).into_iter().filter(|path| path.join("Cargo.toml").exists());
    let below = below.map(|path| format!("{folder}/{}", path.file_name().unwrap_or_default().display()));
    below.chain([folder.to_owned()]).collect()
}

pub fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let files = entries(folder)
        .into_iter()
        .flat_map(|path| if path.is_dir() { rust_files(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap_or_else(|error| panic!("list {}: {error}", folder.display()));
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("a listed entry").path()).collect();
    paths.sort();
    paths
}
