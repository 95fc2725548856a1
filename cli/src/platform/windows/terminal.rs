//! Reading secrets at a console.

use std::io;

use winapi_util::HandleRef;
use winapi_util::console::{mode, set_mode};

const ENABLE_ECHO_INPUT: u32 = 4;

pub fn without_echo<T>(read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let shown = mode(HandleRef::stdin())?;
    set_mode(HandleRef::stdin(), shown & !ENABLE_ECHO_INPUT)?;
    let result = read();
    set_mode(HandleRef::stdin(), shown)?;
    result
}
