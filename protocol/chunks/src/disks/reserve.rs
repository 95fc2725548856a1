//! How much space a write has to leave on a disk.
//!
//! Clients leave the reserve, `MIN_FREE_MB`. Repair and conversion may use a part of it once no disk of the node has other room.
//! Shards may use more of it than copies, so that a cluster that repair has filled can still be converted, which shrinks it.
//!
//! While a disk is out of use, its chunks would fill the others. Repair then leaves the reserve and the [`headroom`].

use kepler_api::headroom;
use kepler_types::chunk::ChunkId;

use super::Volume;

/// The part of the reserve that only the database may use.
pub const DATABASE_BYTES: u64 = 32 << 20;

/// The bytes that the data directory keeps free beyond `reserve`, so that a database of this size can grow by an eighth.
pub const fn for_growth(database: u64, reserve: u64) -> u64 {
    (database / 8).saturating_sub(reserve)
}

/// Whether small chunks should leave the data directory. They stay while it has room for a rebuild of the database, and
/// for 4 GiB or half of a smaller disk.
pub fn is_crowded(data_dir: &Volume, reserve: u64, database: u64) -> bool {
    data_dir.room(reserve) < database.max((data_dir.size / 2).min(4 << 30))
}

/// Why a piece is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteClass {
    /// A client waits for it.
    Client,
    /// It is a whole copy that is repaired, handed off or delivered from a queue.
    Copy,
    /// It is a shard that is made by such work, or by a conversion.
    Shard,
}

impl WriteClass {
    /// The class of a piece that is written in the background.
    pub fn of_repair(piece: &ChunkId) -> Self {
        if piece.shard().is_some() { Self::Shard } else { Self::Copy }
    }
}

/// What one write has to leave on each disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Floor {
    bytes: u64,
    adds_headroom: bool,
}

impl Floor {
    /// The floor for a piece of `bytes` on a node whose writable disks are `disks`.
    pub fn of(class: WriteClass, reserve: u64, has_outage: bool, disks: &[Volume], bytes: u64) -> Self {
        let part = |divisor: u64| (reserve / divisor).max(DATABASE_BYTES).min(reserve);
        let bytes = match class {
            WriteClass::Client => reserve,
            _ if has_outage || disks.iter().any(|disk| disk.room(reserve) >= bytes.max(1)) => reserve,
            WriteClass::Copy => part(2),
            WriteClass::Shard => part(4),
        };
        Self { bytes, adds_headroom: has_outage && class != WriteClass::Client }
    }

    /// The bytes that stay free on a file system of this size.
    pub fn on(&self, size: u64) -> u64 {
        self.bytes.saturating_add(if self.adds_headroom { headroom(size) } else { 0 })
    }

    /// A file system without the bytes that stay free.
    pub fn above(&self, disk: &Volume) -> Volume {
        Volume { free: disk.room(self.on(disk.size)), ..*disk }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The MiB that each class leaves on disks of 10,000 MiB with so many free.
    fn floors(reserve: u64, has_outage: bool, free: &[u64]) -> [u64; 3] {
        let disk = |free: &u64| Volume { device: 1, free: free * MIB, size: 10_000 * MIB };
        let disks: Vec<Volume> = free.iter().map(disk).collect();
        [WriteClass::Client, WriteClass::Copy, WriteClass::Shard]
            .map(|class| Floor::of(class, reserve * MIB, has_outage, &disks, 4 * MIB).on(10_000 * MIB) / MIB)
    }

    #[test]
    fn a_larger_database_keeps_more_room() {
        assert_eq!([100, 16_000].map(|size| for_growth(size * MIB, 1_000 * MIB) / MIB), [0, 1_000]);
        let card = |free: u64| Volume { device: 1, free: free * MIB, size: 32_000 * MIB };
        assert!(is_crowded(&card(5_000), 1_000 * MIB, MIB));
        assert!(!is_crowded(&card(6_000), 1_000 * MIB, MIB));
        assert!(is_crowded(&card(6_000), 1_000 * MIB, 5_001 * MIB));
    }

    #[test]
    fn the_reserve_is_used_only_when_no_disk_has_other_room() {
        assert_eq!(floors(1_024, false, &[1_027]), [1_024, 512, 256]);
        assert_eq!(floors(1_024, false, &[900, 1_028]), [1_024; 3]);
    }

    #[test]
    fn the_database_keeps_its_part_of_a_small_reserve() {
        assert_eq!(floors(100, false, &[0]), [100, 50, 32]);
        assert_eq!(floors(16, false, &[0]), [16; 3]);
    }

    #[test]
    fn while_a_disk_is_out_of_use_repair_leaves_the_headroom() {
        assert_eq!(floors(1_024, true, &[1_027]), [1_024, 1_524, 1_524]);
    }
}
