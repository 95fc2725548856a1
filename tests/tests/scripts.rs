//! The tests that are not written in Rust, as tests that cargo-nextest can schedule beside the others.
//!
//! | name | runs |
//! | --- | --- |
//! | `make::verbs` | `tests/verbs`: the recipes of the Makefile |
//! | `browser::NAME` | `tests/browser/NAME.test.mjs`, which has a cluster and a browser of its own |
//! | `family::NAME` | `tests/family/NAME.sh`: users and https, with the test CA pebble; in `full/`, address takeover |
//! | `disks::NAME` | `tests/disks/NAME.sh`: a node on full file systems, and in power cuts |
//! | `offsite::NAME` | `tests/offsite/NAME.sh`: backups and alerts, with restic and MinIO |
//! | `packaging::NAME` | `tests/packaging/NAME.sh`; those in `full/` only with `FULL=1` |
//! | `sync::NAME` | `tests/sync/NAME.sh`: the change feed and two-way sync; in `full/`, Windows and macOS |

use std::path::Path;
use std::process::{Command, ExitCode};
use std::{env, fs};

use kepler_skip::{is_installed, skip};
use libtest_mimic::{Arguments, Failed, Trial};

const NPM: &[&str] = &["npm"];
const CHROMIUM: &[&str] = &["chromium", "chromium-browser", "google-chrome"];

fn main() -> ExitCode {
    env::set_current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).expect("enter the workspace");
    let mut trials = vec![trial("make::verbs".into(), "tests/verbs".into(), &[])];
    for name in names("tests/browser", ".test.mjs") {
        let command = format!("node --test --test-reporter=spec tests/browser/{name}.test.mjs");
        trials.push(trial(format!("browser::{name}"), command, &[NPM, CHROMIUM]));
    }
    for kind in ["disks", "family", "offsite", "packaging", "sync"] {
        for name in names(&format!("tests/{kind}"), ".sh").into_iter().filter(|name| name != "lib") {
            trials.push(trial(format!("{kind}::{name}"), format!("tests/{kind}/{name}.sh"), &[]));
        }
    }
    for kind in ["family", "packaging", "sync"] {
        for name in names(&format!("tests/{kind}/full"), ".sh") {
            let command = format!("tests/{kind}/full/{name}.sh");
            trials.push(trial(format!("{kind}::full::{name}"), command, &[]).with_ignored_flag(true));
        }
    }
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

/// The names of the files in `folder` that end with `suffix`, without it.
fn names(folder: &str, suffix: &str) -> Vec<String> {
    let files =
        fs::read_dir(folder).expect("list the tests").map(|entry| entry.expect("list the tests").file_name());
    let names: Vec<String> =
        files.filter_map(|file| Some(file.to_str()?.strip_suffix(suffix)?.to_owned())).collect();
    assert!(!names.is_empty(), "{folder} has no tests");
    names
}

/// A test that passes if a shell command succeeds. It needs one program of each list in `needs`.
fn trial(name: String, command: String, needs: &'static [&'static [&'static str]]) -> Trial {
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
