//! The ballast, which keeps the database writable when the disk fills up.
//!
//! If a transaction does not fit on the disk, the replica has already moved on and its changes must still be written. A file of
//! [`BALLAST_BYTES`] is deleted for that, and also for a start on a full disk. Until it can be restored, only work that frees
//! space is started: deletes and garbage collection.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;

use kepler_chunks::disks::LITTLE;
use rustix::fs::{FallocateFlags, fallocate};

use super::measure::space;
use crate::error::is_full;
use crate::layout::Layout;

/// More than one transaction writes.
const BALLAST_BYTES: u64 = 16 << 20;

/// The free space that restoring the ballast needs.
pub(crate) const ENOUGH_BYTES: u64 = 2 * BALLAST_BYTES;

// Repair stops before the database would have to give its ballast up for good.
const _: () = assert!(kepler_chunks::disks::reserve::DATABASE_BYTES >= ENOUGH_BYTES);

/// Gives the ballast up where the disk has too little room for a start: a database that is opened makes files.
pub(crate) fn make_way(layout: &Layout) {
    if !has_free(layout, BALLAST_BYTES) || is_over_quota(layout) {
        give_up_ballast(layout);
    }
}

/// Free space says nothing about a user quota; only an allocation does.
fn is_over_quota(layout: &Layout) -> bool {
    let path = layout.root.join("quota.tmp");
    let allocated = fs::File::create_new(&path)
        .and_then(|file| Ok(fallocate(&file, FallocateFlags::empty(), 0, LITTLE)?));
    let _ = fs::remove_file(&path);
    allocated.is_err_and(|error| is_full(&error))
}

fn has_free(layout: &Layout, bytes: u64) -> bool {
    space(&layout.root).is_ok_and(|(free, _)| free >= bytes)
}

/// Gives the room of the ballast back to the disk.
pub(crate) fn give_up_ballast(layout: &Layout) {
    let _ = fs::remove_file(layout.ballast());
}

/// Takes the room again; says whether it has it.
pub(crate) fn restore_ballast(layout: &Layout) -> bool {
    let path = layout.ballast();
    if fs::symlink_metadata(&path).is_ok_and(|found| found.is_file() && found.len() >= BALLAST_BYTES) {
        return true;
    }
    if !has_free(layout, ENOUGH_BYTES) {
        return false;
    }
    let taken = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .custom_flags(libc::O_NOFOLLOW)
        .open(&path)
        .and_then(|file| {
            // More than the ballast is allocated for a moment, to prove that a quota leaves enough as well.
            match fallocate(&file, FallocateFlags::empty(), 0, ENOUGH_BYTES - LITTLE) {
                // A file system without preallocation gets a sparse file, which frees nothing later.
                Ok(()) | Err(rustix::io::Errno::OPNOTSUPP) => file.set_len(BALLAST_BYTES),
                Err(errno) => Err(errno.into()),
            }
        });
    if taken.is_err() {
        give_up_ballast(layout);
    }
    taken.is_ok()
}
