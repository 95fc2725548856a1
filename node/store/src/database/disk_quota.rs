//! Makes SQLite treat an exceeded disk quota as a full disk.
//!
//! SQLite reports `ENOSPC` as `SQLITE_FULL`, which the writer survives, but `EDQUOT` (ZFS, user and project quotas) as an I/O
//! error, which must end the node. The two cannot be told apart afterwards, so the error is translated where it arises.

#![allow(unsafe_code)]

use std::ffi::{c_int, c_void};
use std::sync::Once;

use rusqlite::ffi;

type Pwrite = unsafe extern "C" fn(c_int, *const c_void, usize, i64) -> isize;

/// Replaces the system call that SQLite writes with. Call it before the first database is opened.
pub(crate) fn treat_as_full_disk() {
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
    // SAFETY: the arguments are SQLite's for the same call, and errno belongs to this thread.
    unsafe {
        let written = libc::pwrite64(file, bytes, count, offset);
        let errno = libc::__errno_location();
        if written < 0 && *errno == libc::EDQUOT {
            *errno = libc::ENOSPC;
        }
        written
    }
}
