//! The tests that are not written in Rust, as tests that cargo-nextest can schedule beside the others.
//!
//! A script's path is its name: `tests/core/sync/feed.sh` is the test `core::sync::feed`.

use std::path::Path;
use std::process::{Command, ExitCode};
use std::{env, fs};

use kepler_skip::{is_installed, skip};
use libtest_mimic::{Arguments, Failed, Trial};

const NPM: &[&str] = &["npm"];
const CHROMIUM: &[&str] = &["chromium", "chromium-browser", "google-chrome"];

/// Folders whose scripts are no tests by themselves. Another test or a step of the release runs them.
const DRIVEN_FOLDERS: [&str; 3] = ["tests/scenarios/drive", "tests/scenarios/s3", "tests/release/vm"];

fn main() -> ExitCode {
    env::set_current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).expect("enter the workspace");
    let trials = ["core", "scenarios", "release"].into_iter().flat_map(trials_of).collect();
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

/// A test for each script in the folders of a tier.
fn trials_of(tier: &str) -> Vec<Trial> {
    let trials: Vec<Trial> = paths_in(&format!("tests/{tier}"))
        .into_iter()
        .filter(|folder| Path::new(folder).is_dir() && !DRIVEN_FOLDERS.contains(&folder.as_str()))
        .flat_map(|folder| paths_in(&folder))
        .filter_map(trial_of_file)
        .map(|trial| trial.with_ignored_flag(tier == "release"))
        .collect();
    assert!(!trials.is_empty(), "tests/{tier} has no scripts");
    trials
}

fn paths_in(folder: &str) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("list the tests");
    entries.map(|entry| entry.expect("list the tests").path().display().to_string()).collect()
}

fn trial_of_file(path: String) -> Option<Trial> {
    let name = path.strip_prefix("tests/")?.replace('/', "::");
    if let Some(name) = name.strip_suffix(".test.mjs") {
        let command = format!("node --test --test-reporter=spec {path}");
        return Some(trial(name, command, &[NPM, CHROMIUM]));
    }
    Some(trial(name.strip_suffix(".sh")?, path, &[]))
}

/// A test that passes if a shell command succeeds. It needs one program of each list in `needs`.
fn trial(name: &str, command: String, needs: &'static [&'static [&'static str]]) -> Trial {
    Trial::test(name, move || {
        if let Some(missing) =
            needs.iter().find(|programs| !programs.iter().any(|program| is_installed(program)))
        {
            skip(missing[0]);
            return Ok(());
        }
        let mut shell = Command::new("sh");
        // Cargo sets these for a test. A build script that watches one of them would run again in the command's builds.
        for (variable, _) in env::vars_os() {
            let is_of_package =
                |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
            if variable.to_str().is_some_and(is_of_package) {
                shell.env_remove(variable);
            }
        }
        let status = shell.args(["-c", &command]).status()?;
        if status.success() { Ok(()) } else { Err(Failed::from(format!("`{command}` ended with {status}"))) }
    })
}
