//! Starts the program under test.

use assert_cmd::Command;
use assert_cmd::cargo::cargo_bin;

/// `kepler` with 1 MiB of stack for its main thread, as on Windows.
pub fn command() -> Command {
    if cfg!(windows) {
        return Command::new(cargo_bin("kepler"));
    }
    let mut command = Command::new("/bin/sh");
    command.args(["-c", r#"ulimit -S -s 1024 && exec "$0" "$@""#]).arg(cargo_bin("kepler"));
    command
}
