//! Several disks in one node: which one gets a chunk, how much space they have together, and whether one can be drained.
//!
//! Folders on one file system share its space, so every sum here counts a device once. [`inventory`] decides which disk is in
//! which folder, [`traffic`] when one is stalled, [`outage`] how long repair waits for one that is missing, [`reserve`] how
//! much space a write has to leave, and [`copies`] which copies of the database stay.

pub mod copies;
pub mod inventory;
pub mod outage;
pub mod reserve;
pub mod traffic;

use std::collections::BTreeMap;

use bytesize::ByteSize;
use kepler_types::chunk::ChunkId;

/// A file system with less room than this, one chunk of the default size, counts as full.
pub const LITTLE: u64 = 4 << 20;

/// The file system under a folder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    /// Its device number.
    pub device: u64,
    pub free: u64,
    /// The total size in bytes.
    pub size: u64,
}

impl Volume {
    /// The bytes that can be written before only `reserve` is left.
    pub const fn room(&self, reserve: u64) -> u64 {
        self.free.saturating_sub(reserve)
    }
}

/// The index of the folder that gets a chunk of `bytes`; `None` if it fits nowhere.
///
/// Each file system is chosen in proportion to its room. So all of them fill up at the same time, and unlike with "the
/// emptiest first" a new disk does not get every write.
pub fn choose(folders: &[Volume], reserve: u64, chunk: &ChunkId, bytes: u64) -> Option<usize> {
    let weight = |folder: &Volume| {
        let sharing = folders.iter().filter(|other| other.device == folder.device).count() as u64;
        let room = folder.room(reserve);
        if room < bytes { 0 } else { u128::from(room.div_ceil(sharing)) }
    };
    // The ring is keyed by the first bytes of the digest, which are therefore not uniform on one node.
    let draw = u128::from_le_bytes(*chunk.digest().last_chunk().expect("a digest has 32 bytes"));
    let mut point = draw.checked_rem(folders.iter().map(weight).sum())?;
    folders.iter().position(|folder| match point.checked_sub(weight(folder)) {
        Some(rest) => {
            point = rest;
            false
        }
        None => true,
    })
}

/// The space of several folders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Total {
    pub free: u64,
    /// The free bytes that chunks can use.
    pub room: u64,
    /// The total size in bytes.
    pub size: u64,
}

/// Sums the file systems of these folders. Each keeps its own `reserve`, and one that is full adds no room.
pub fn total(folders: &[Volume], reserve: u64) -> Total {
    let devices: BTreeMap<u64, &Volume> = folders.iter().map(|folder| (folder.device, folder)).collect();
    let sum =
        |of: &dyn Fn(&Volume) -> u64| devices.values().map(|volume| of(volume)).fold(0, u64::saturating_add);
    Total {
        free: sum(&|volume| volume.free),
        room: sum(&|volume| Some(volume.room(reserve)).filter(|room| *room >= LITTLE).unwrap_or(0)),
        size: sum(&|volume| volume.size),
    }
}

/// The default `CAPACITY`: the size of the `present` file systems, and of the `absent` ones as last seen. Counting those keeps
/// the node's share of the ring when a disk is mounted late.
pub fn capacity(present: &[Volume], absent: &[Volume]) -> u64 {
    // Device numbers are reused after a reboot, so the size has to match too.
    let key = |volume: &Volume| (volume.device, volume.size);
    let mut absent: Vec<_> = absent.iter().map(key).collect();
    absent.sort_unstable();
    absent.dedup();
    absent.retain(|gone| !present.iter().map(key).any(|here| here == *gone));
    absent.iter().map(|(_, size)| *size).fold(total(present, 0).size, u64::saturating_add)
}

/// A drain needs more room than the other disks have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} have to move, but the node's other disks have room for only {} above MIN_FREE_MB: add a disk, or free space first",
    ByteSize(*needed),
    ByteSize(*room)
)]
pub struct DoesNotFit {
    /// Bytes to move.
    pub needed: u64,
    /// Bytes that the remaining disks can take.
    pub room: u64,
}

/// Checks that the `remaining` folders can take the bytes on the `leaving` ones, which are given as (device, bytes).
///
/// # Errors
/// The bytes do not fit.
pub fn check_drain(leaving: &[(u64, u64)], remaining: &[Volume], reserve: u64) -> Result<(), DoesNotFit> {
    let needed_for = |&(device, bytes): &(u64, u64)| {
        // Within one file system each chunk that moves frees the room for the next.
        if remaining.iter().any(|folder| folder.device == device) { bytes.min(LITTLE) } else { bytes }
    };
    let needed = leaving.iter().map(needed_for).fold(0, u64::saturating_add);
    let room = total(remaining, reserve).room;
    if needed <= room { Ok(()) } else { Err(DoesNotFit { needed, room }) }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn volume(device: u64, free_mib: u64) -> Volume {
        Volume { device, free: free_mib * MIB, size: 1_000 * MIB }
    }

    /// The percentage of 4,000 chunks that each folder gets, rounded to tens.
    fn shares(folders: &[Volume], reserve: u64) -> Vec<usize> {
        let mut counts = vec![0; folders.len()];
        for number in 0..4_000_u32 {
            let chunk = ChunkId::of(Codec::Raw, &number.to_le_bytes());
            counts[choose(folders, reserve, &chunk, 4 * MIB).unwrap()] += 1;
        }
        counts.into_iter().map(|count| (count + 200) / 400 * 10).collect()
    }

    #[test]
    fn chunks_are_spread_by_the_room_above_the_reserve() {
        assert_eq!(shares(&[volume(1, 200), volume(2, 400), volume(3, 700)], 100 * MIB), [10, 30, 60]);
        assert_eq!(shares(&[volume(1, 103), volume(2, 104)], 100 * MIB), [0, 100]);
        let chunk = ChunkId::of(Codec::Raw, b"");
        assert_eq!(choose(&[volume(1, 103), volume(2, 50)], 100 * MIB, &chunk, 4 * MIB), None);
        assert_eq!(choose(&[], 0, &chunk, 0), None);
    }

    #[test]
    fn two_folders_on_one_file_system_count_its_space_once() {
        let folders = [volume(1, 400), volume(1, 400), volume(2, 600)];
        assert_eq!(shares(&folders, 0), [20, 20, 60]);
        assert_eq!(
            total(&folders, 100 * MIB),
            Total { free: 1_000 * MIB, room: 800 * MIB, size: 2_000 * MIB }
        );
    }

    #[test]
    fn a_disk_below_its_reserve_takes_no_room_from_the_others() {
        assert_eq!(total(&[volume(1, 0), volume(2, 103), volume(3, 150)], 100 * MIB).room, 50 * MIB);
    }

    #[test]
    fn a_missing_disk_still_counts_towards_the_default_capacity() {
        let present = [volume(1, 5), volume(2, 5), volume(2, 5)];
        assert_eq!(capacity(&present, &[]), 2_000 * MIB);
        assert_eq!(capacity(&present, &[volume(2, 0), volume(3, 0), volume(3, 0)]), 3_000 * MIB);
    }

    #[test]
    fn a_drain_fits_only_with_all_other_drains() {
        let remaining = [volume(1, 150), volume(1, 150)];
        assert_eq!(check_drain(&[(2, 50 * MIB)], &remaining, 100 * MIB), Ok(()));
        let refused = check_drain(&[(2, 50 * MIB), (3, MIB)], &remaining, 100 * MIB);
        assert_eq!(refused, Err(DoesNotFit { needed: 51 * MIB, room: 50 * MIB }));
        assert!(refused.unwrap_err().to_string().starts_with("51.0 MiB have to move"));
        assert_eq!(
            check_drain(&[(1, 800 * MIB)], &remaining, 100 * MIB),
            Ok(()),
            "it stays on its file system"
        );
    }
}
