//! Escape codes at a console.

use std::fs::File;
use std::io::IsTerminal as _;
use std::os::windows::io::AsHandle;

use winapi_util::HandleRef;
use winapi_util::console::{mode, set_mode};

const ENABLE_VIRTUAL_TERMINAL_PROCESSING: u32 = 4;

/// The classic console prints escape codes as text unless it is told otherwise.
pub fn enable_escape_codes() {
    for stream in [HandleRef::stdout(), HandleRef::stderr()] {
        // A stream that is no console has no mode.
        let _ = mode(&stream).and_then(|old| set_mode(&stream, old | ENABLE_VIRTUAL_TERMINAL_PROCESSING));
    }
}

pub fn may_reach_screen(stream: impl AsHandle) -> bool {
    let handle = stream.as_handle();
    let kind = handle.try_clone_to_owned().map(File::from).and_then(winapi_util::file::typ);
    handle.is_terminal() || kind.is_ok_and(|kind| kind.is_pipe())
}
