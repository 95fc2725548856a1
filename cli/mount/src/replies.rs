//! Names as the kernel gives them, and results as it takes them.

use std::ffi::OsStr;
use std::time::Duration;

use fuser::{Errno, FileAttr, Generation, ReplyAttr, ReplyData, ReplyEmpty, ReplyEntry, ReplyStatfs};
use kepler_local::paths::LONGEST_PART;

use super::inode::FRESH;
use super::tree::STATUS;

/// How long the kernel relies on the name of the status. A lookup would wait for whoever is stuck in the same folder, just when
/// somebody wants to know why.
const FOR_EVER: Duration = Duration::from_secs(365 * 86_400);

/// Bytes of room where the nodes do not say: with none, file managers would not even try.
const PLENTY: u64 = 1 << 50;

/// A name as the store takes it.
///
/// # Errors
/// It is no UTF-8.
pub fn text(name: &OsStr) -> Result<String, Errno> {
    name.to_str().map(str::to_owned).ok_or(Errno::EILSEQ)
}

/// Answers with what something new or found is, and how long the kernel may rely on that.
pub fn entry(reply: ReplyEntry, found: Result<(FileAttr, Duration), Errno>) {
    match found {
        Ok((found, fresh)) => {
            reply.entry(if found.ino.0 == STATUS { &FOR_EVER } else { &fresh }, &found, Generation(0))
        }
        Err(error) => reply.error(error),
    }
}

/// Answers with what `stat` says.
pub fn attributes(reply: ReplyAttr, found: Result<FileAttr, Errno>) {
    match found {
        Ok(found) => reply.attr(&FRESH, &found),
        Err(error) => reply.error(error),
    }
}

/// Answers with bytes.
pub fn data(reply: ReplyData, read: Result<impl AsRef<[u8]>, Errno>) {
    match read {
        Ok(bytes) => reply.data(bytes.as_ref()),
        Err(error) => reply.error(error),
    }
}

/// Answers whether something was done.
pub fn done(reply: ReplyEmpty, done: Result<(), Errno>) {
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error),
    }
}

/// Answers with the bytes that there is room for, and those that are free.
pub fn room(reply: ReplyStatfs, room: Option<(u64, u64)>) {
    let (all, free) = room.unwrap_or((PLENTY, PLENTY));
    reply.statfs(all / 4096, free / 4096, free / 4096, 1 << 40, 1 << 40, 4096, LONGEST_PART as u32, 4096);
}
