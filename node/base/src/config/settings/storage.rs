//! How files are cut and kept.

use kepler_api::{DAY, MAX_HISTORY_DAYS};

use crate::config::parse;
use crate::config::reader::{Reader, declare};

/// Sizes are in bytes.
#[derive(Clone, Debug)]
pub struct StorageConfig {
    pub replication_factor: u8,
    pub chunk_size: usize,
    pub background_bytes_per_second: u64,
    pub compresses: bool,
    pub min_free: u64,
    pub thumbnail_cache: u64,
    pub history_days: u16,
}

pub fn read(reader: &mut Reader) -> StorageConfig {
    // A founder that sets `GC_GRACE_SECS` expects deleted data to be gone after that time.
    let default_history_days = if reader.source("GC_GRACE_SECS").is_some() { "0" } else { "30" };
    StorageConfig {
        replication_factor: declare(reader, "REPLICATION_FACTOR")
            .help(
                "Copies and voters that a new cluster starts with, 1 to 32. Keep it the same on all nodes, \
                 also after `kepler cluster redundancy` has changed the copies",
            )
            .default("3")
            .number(1..=32) as u8,
        chunk_size: declare(reader, "CHUNK_SIZE_MB")
            .help("Size of a chunk in MiB, 1 to 64")
            .default("4")
            .mebibytes(1..=64) as usize,
        background_bytes_per_second: declare(reader, "REBALANCE_BANDWIDTH_MBPS")
            .help("Bandwidth limit for background traffic such as repair, in MB/s, 1 to 1000000")
            .default("50")
            .number(1..=1_000_000)
            * 1_000_000,
        compresses: declare(reader, "COMPRESSION")
            .help("Whether this node compresses new chunks on its disks: on or off. Stored chunks stay as they are")
            .default("on")
            .parse(parse::on_or_off),
        min_free: declare(reader, "MIN_FREE_MB")
            .help("Space that client writes leave free on each disk, in MiB")
            .default("1024")
            .mebibytes(0..=1 << 40),
        thumbnail_cache: declare(reader, "THUMBNAIL_CACHE_MB")
            .help("Disk space for cached thumbnails beside CAPACITY, in MiB, up to 4096; 0 caches none")
            .default("512")
            .mebibytes(0..=4096),
        history_days: declare(reader, "HISTORY_DAYS")
            .help(
                "Days for which replaced and deleted files can be restored; read only when the cluster is \
                 founded, and changed later with `kepler history` [default: 30, or 0 if GC_GRACE_SECS is set]",
            )
            .computed_default(default_history_days)
            .parse(|text| parse::duration(text, DAY, 0..=MAX_HISTORY_DAYS.into()))
            as u16,
    }
}
