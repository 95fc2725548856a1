//! Reaches below SQLite's interface: to treat an exceeded disk quota as a full disk, and to copy a file that is in use.
//!
//! SQLite reports `ENOSPC` as `SQLITE_FULL`, which the writer survives, but `EDQUOT` (ZFS, user and project quotas) as an I/O
//! error, which must end the node. The two cannot be told apart afterwards, so the error is translated where it arises.

#![allow(unsafe_code)]

use std::ffi::{c_int, c_void};
use std::fs::File;
use std::mem::ManuallyDrop;
use std::os::fd::{AsFd as _, BorrowedFd, FromRawFd as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Arc, Once};

use parking_lot::Mutex;
use rusqlite::{Connection, ffi};
use rustix::fs::{Stat, fstat, stat};

type Pwrite = unsafe extern "C" fn(c_int, *const c_void, usize, i64) -> isize;

/// Replaces the system call that SQLite writes with. Call it before the first database is opened.
pub(crate) fn install() {
    static ONCE: Once = Once::new();
    // SAFETY: the default VFS is a static of SQLite. It casts the pointer back to the type of pwrite with a 64-bit offset,
    // which both names have because SQLite is built with large file support. No connection is open yet to race with this.
    ONCE.call_once(|| unsafe {
        let vfs = ffi::sqlite3_vfs_find(std::ptr::null());
        let Some((get, set)) = vfs.as_ref().and_then(|vfs| vfs.xGetSystemCall.zip(vfs.xSetSystemCall)) else {
            return;
        };
        let replacement = std::mem::transmute::<Pwrite, unsafe extern "C" fn()>(pwrite);
        for name in [c"pwrite", c"pwrite64"] {
            if get(vfs, name.as_ptr()).is_some() {
                set(vfs, name.as_ptr(), Some(replacement));
            }
        }
    });
}

unsafe extern "C" fn pwrite(file: c_int, bytes: *const c_void, count: usize, offset: i64) -> isize {
    // SAFETY: SQLite passes a buffer of that length, which it leaves alone during the call.
    let bytes = unsafe { std::slice::from_raw_parts(bytes.cast::<u8>(), count) };
    let offset = offset.unsigned_abs();
    // SAFETY: SQLite keeps the descriptor open during its write, and it is not closed here.
    let file = ManuallyDrop::new(unsafe { File::from_raw_fd(file) });
    let written = file.write_all_at(bytes, offset);
    // A failure may have written a part.
    note_write(file.as_fd(), offset, bytes.len() as u64);
    let Err(error) = written else { return count.cast_signed() };
    let code = match error.raw_os_error() {
        Some(libc::EDQUOT) | None => libc::ENOSPC,
        Some(code) => code,
    };
    // SAFETY: errno belongs to this thread.
    unsafe { *libc::__errno_location() = code };
    -1
}

/// The unit in which writes are tracked: one page.
pub(super) const BLOCK: u64 = 4 << 10;

static WATCHED: Mutex<Vec<Arc<WatchedFile>>> = Mutex::new(Vec::new());

struct WatchedFile {
    identity: Stat,
    /// For each block, whether it was written.
    written: Mutex<Vec<bool>>,
}

/// Tracks which blocks of a file SQLite writes in this process. A block is noted after its write.
pub(super) struct WriteWatch(Arc<WatchedFile>);

impl WriteWatch {
    pub fn start(path: &Path) -> std::io::Result<Self> {
        let watched = Arc::new(WatchedFile { identity: stat(path)?, written: Mutex::default() });
        WATCHED.lock().push(watched.clone());
        Ok(Self(watched))
    }

    /// The offsets of the blocks that were written since the last call.
    pub fn take(&self) -> impl Iterator<Item = u64> + use<> {
        let written = std::mem::take(&mut *self.0.written.lock());
        (0..).zip(written).filter_map(|(block, was_written)| was_written.then_some(block * BLOCK))
    }
}

impl Drop for WriteWatch {
    fn drop(&mut self) {
        WATCHED.lock().retain(|watched| !Arc::ptr_eq(watched, &self.0));
    }
}

fn note_write(file: BorrowedFd<'_>, offset: u64, bytes: u64) {
    if WATCHED.lock().is_empty() {
        return;
    }
    // Outside the lock, because the file may be on a disk that hangs.
    let identity = fstat(file);
    let blocks = (offset / BLOCK) as usize..(offset + bytes).div_ceil(BLOCK) as usize;
    for watched in WATCHED.lock().iter() {
        let is_other =
            |it: &Stat| it.st_dev != watched.identity.st_dev || it.st_ino != watched.identity.st_ino;
        if !identity.as_ref().is_ok_and(is_other) {
            let mut written = watched.written.lock();
            if written.len() < blocks.end {
                written.resize(blocks.end, false);
            }
            written[blocks.clone()].fill(true);
        }
    }
}

/// Reads a connection's file as it is, with zeros beyond its end. Closing a descriptor of our own would release the locks
/// that SQLite holds on the file.
pub(super) fn read_raw(db: &Connection, offset: u64, into: &mut [u8]) -> rusqlite::Result<()> {
    let length = c_int::try_from(into.len()).expect("a step reads a MiB at most");
    let mut file: *mut ffi::sqlite3_file = std::ptr::null_mut();
    // SAFETY: the file object lives as long as the connection, which no other thread can use meanwhile. `xRead` writes
    // `length` bytes.
    let code = unsafe {
        ffi::sqlite3_file_control(
            db.handle(),
            c"main".as_ptr(),
            ffi::SQLITE_FCNTL_FILE_POINTER,
            (&raw mut file).cast(),
        );
        match file.as_ref().and_then(|file| file.pMethods.as_ref()?.xRead) {
            Some(read) => read(file, into.as_mut_ptr().cast(), length, offset as i64),
            None => ffi::SQLITE_CANTOPEN,
        }
    };
    match code {
        ffi::SQLITE_OK | ffi::SQLITE_IOERR_SHORT_READ => Ok(()),
        code => Err(rusqlite::Error::SqliteFailure(ffi::Error::new(code), None)),
    }
}
