//! Conversions of FUSE arguments and replies.

use std::ffi::OsStr;
use std::time::Duration;

use fuser::{
    Errno, FileAttr, Generation, ReplyAttr, ReplyData, ReplyEmpty, ReplyEntry, ReplyStatfs, ReplyWrite,
};
use kepler_local::paths::LONGEST_PART;

use super::inode::CACHE_TTL;
use super::tree::STATUS;

/// How long the kernel caches the status file's entry. A new lookup would queue behind a stuck call in the same folder, just
/// when the user wants to know why it is stuck.
const STATUS_TTL: Duration = Duration::from_secs(365 * 86_400);

/// The capacity reported if the nodes report none. With zero, file managers would not try to write.
const FALLBACK_CAPACITY: u64 = 1 << 50;

/// Names in the store must be UTF-8.
pub fn utf8_name(name: &OsStr) -> Result<String, Errno> {
    name.to_str().map(str::to_owned).ok_or(Errno::EILSEQ)
}

/// `found` includes how long the kernel may cache the entry.
pub fn entry(reply: ReplyEntry, found: Result<(FileAttr, Duration), Errno>) {
    match found {
        Ok((found, ttl)) => {
            reply.entry(if found.ino.0 == STATUS { &STATUS_TTL } else { &ttl }, &found, Generation(0))
        }
        Err(error) => reply.error(error),
    }
}

pub fn attributes(reply: ReplyAttr, found: Result<FileAttr, Errno>) {
    match found {
        Ok(found) => reply.attr(&CACHE_TTL, &found),
        Err(error) => reply.error(error),
    }
}

pub fn data(reply: ReplyData, read: Result<impl AsRef<[u8]>, Errno>) {
    match read {
        Ok(bytes) => reply.data(bytes.as_ref()),
        Err(error) => reply.error(error),
    }
}

pub fn written(reply: ReplyWrite, written: Result<u32, Errno>) {
    match written {
        Ok(bytes) => reply.written(bytes),
        Err(error) => reply.error(error),
    }
}

pub fn done(reply: ReplyEmpty, done: Result<(), Errno>) {
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error),
    }
}

/// Replies to `statfs` with the total and the free bytes.
pub fn space(reply: ReplyStatfs, space: Option<(u64, u64)>) {
    let (all, free) = space.unwrap_or((FALLBACK_CAPACITY, FALLBACK_CAPACITY));
    reply.statfs(all / 4096, free / 4096, free / 4096, 1 << 40, 1 << 40, 4096, LONGEST_PART as u32, 4096);
}
