//! Secrets and escape codes at a console.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::os::windows::io::AsHandle;

use winapi_util::HandleRef;
use winapi_util::console::{mode, set_mode};

const ENABLE_ECHO_INPUT: u32 = 4;
const ENABLE_VIRTUAL_TERMINAL_PROCESSING: u32 = 4;

/// The classic console prints escape codes as text unless it is told otherwise.
pub fn enable_escape_codes() {
    for stream in [HandleRef::stdout(), HandleRef::stderr()] {
        // A stream that is no console has no mode.
        let _ = mode(&stream).and_then(|old| set_mode(&stream, old | ENABLE_VIRTUAL_TERMINAL_PROCESSING));
    }
}

pub fn without_echo<T>(read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let shown = mode(HandleRef::stdin())?;
    set_mode(HandleRef::stdin(), shown & !ENABLE_ECHO_INPUT)?;
    let result = read();
    set_mode(HandleRef::stdin(), shown)?;
    result
}

pub fn may_reach_screen(stream: impl AsHandle) -> bool {
    let handle = stream.as_handle();
    let kind = handle.try_clone_to_owned().map(File::from).and_then(winapi_util::file::typ);
    handle.is_terminal() || kind.is_ok_and(|kind| kind.is_pipe())
}
