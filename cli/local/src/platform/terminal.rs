//! Reading secrets at a terminal, and telling whether output ends up on one.

use std::io;
use std::os::fd::AsFd;

use rustix::fs::{FileType, fstat};
use rustix::termios::{LocalModes, OptionalActions, isatty, tcgetattr, tcsetattr};

/// Runs `read` while the terminal on standard input does not show what is typed.
///
/// # Errors
/// Standard input is not a terminal, or `read` fails.
pub fn without_echo<T>(read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let shown = tcgetattr(io::stdin())?;
    let mut hidden = shown.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(io::stdin(), OptionalActions::Now, &hidden)?;
    let result = read();
    tcsetattr(io::stdin(), OptionalActions::Now, &shown)?;
    result
}

/// Whether a stream is a terminal, or a pipe whose reader may print to one.
pub fn may_reach_screen(stream: impl AsFd) -> bool {
    let kind = fstat(&stream).map(|found| FileType::from_raw_mode(found.st_mode));
    isatty(stream) || matches!(kind, Ok(FileType::Fifo | FileType::Socket))
}
