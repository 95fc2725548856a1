//! Reading secrets at a terminal.

use std::io;

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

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
