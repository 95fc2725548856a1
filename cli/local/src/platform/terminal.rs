//! Whether output ends up on a terminal.

use std::os::fd::AsFd;

use rustix::fs::{FileType, fstat};
use rustix::termios::isatty;

/// Whether a stream is a terminal, or a pipe whose reader may print to one.
pub fn may_reach_screen(stream: impl AsFd) -> bool {
    let kind = fstat(&stream).map(|found| FileType::from_raw_mode(found.st_mode));
    isatty(stream) || matches!(kind, Ok(FileType::Fifo | FileType::Socket))
}
