//! Lets a test report that this machine cannot run it. Neither libtest nor nextest can skip a test that has started.
//!
//! Under `make test`, the test writes what it lacks to the file that `SKIP_FILE` names, and `tests/tools/run` counts it as
//! skipped. Under plain `cargo test`, it prints a line that starts with `SKIP`.

use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Write as _};

/// Marks the running test as skipped because it needs `what`. The caller then returns.
///
/// # Panics
/// With `STRICT=1`, which allows no skip.
pub fn skip(what: &str) {
    assert!(env::var_os("STRICT").is_none_or(|strict| strict != "1"), "this test needs {what}");
    let written = match env::var_os("SKIP_FILE") {
        Some(path) => append_line(&path, what),
        None => {
            let thread = std::thread::current();
            let test = thread.name().unwrap_or("a test");
            // libtest would hide the output of `eprintln!`.
            writeln!(
                io::stderr(),
                "SKIP {test}: needs {what} (`sudo tests/tools/install system` installs programs)"
            )
        }
    };
    written.expect("report the skip");
}

/// Tells `tests/tools/wrap` that the running test needs a program or `root`, whether or not this machine has it.
///
/// # Panics
/// If the file that `DEMANDS_FILE` names cannot be written.
pub fn note_demand(what: &str) {
    if let Some(path) = env::var_os("DEMANDS_FILE") {
        append_line(&path, what).expect("note the demand");
    }
}

fn append_line(path: &OsStr, line: &str) -> io::Result<()> {
    File::options().create(true).append(true).open(path)?.write_all(format!("{line}\n").as_bytes())
}

/// Whether the program is on `PATH`.
pub fn is_installed(program: &str) -> bool {
    env::split_paths(&env::var_os("PATH").unwrap_or_default()).any(|folder| folder.join(program).is_file())
}

/// Skips the rest of the test unless all these programs are installed.
#[macro_export]
macro_rules! needs_programs {
    ($($program:expr),+) => {$(
        $crate::note_demand($program);
        if !$crate::is_installed($program) {
            return $crate::skip($program);
        }
    )+};
}
