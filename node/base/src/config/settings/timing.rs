//! Periods, grace periods and delays.

use std::time::Duration;

use kepler_chunks::replicator::rules::PROMISE;

use crate::config::reader::{Reader, declare};

/// Ten years.
const MAX_SECS: u64 = 315_360_000;

#[derive(Clone, Debug)]
pub struct TimingConfig {
    pub swim_period: Duration,
    pub ack_grace: Duration,
    /// Whether the operator has set `ack_grace`, so that it applies to much slower members too.
    pub awaits_slower_members: bool,
    pub repair_delay: Duration,
    pub handoff_grace: Duration,
    pub promise: Duration,
    pub gc_grace: Duration,
    pub forget_after: Duration,
    pub scrub_interval: Duration,
    pub database_copy_interval: Duration,
    pub inventory_interval: Duration,
}

pub fn read(reader: &mut Reader) -> TimingConfig {
    TimingConfig {
        swim_period: declare(reader, "SWIM_PERIOD_MS")
            .help("Milliseconds between probes of the membership protocol, 10 to 60000")
            .default("500")
            .millis(10..=60_000),
        ack_grace: declare(reader, "ACK_GRACE_MS")
            .help(
                "Milliseconds that a write waits for the remaining replicas after a majority has it, up to \
                 60000. Unless it is set, a write does not wait for a much slower machine",
            )
            .default("500")
            .millis(0..=60_000),
        awaits_slower_members: reader.source("ACK_GRACE_MS").is_some(),
        repair_delay: declare(reader, "REPAIR_DELAY_SECS")
            .help("Seconds before the chunks of a dead member or a missing disk are re-replicated")
            .default("30")
            .secs(0..=MAX_SECS),
        handoff_grace: declare(reader, "HANDOFF_GRACE_SECS")
            .help("Seconds a surplus copy is kept after its owners have theirs")
            .default("600")
            .secs(0..=MAX_SECS),
        promise: declare(reader, "PROMISE_SECS")
            .help(
                "Seconds that the owners promise to keep a chunk when this node deletes its surplus copy, 2 \
                 to 120; lower it only in tests",
            )
            .default("120")
            .secs(2..=PROMISE.as_secs()),
        gc_grace: declare(reader, "GC_GRACE_SECS")
            .help("Seconds before an unreferenced chunk is garbage collected")
            .default("3600")
            .secs(0..=MAX_SECS),
        forget_after: declare(reader, "FORGET_AFTER_SECS")
            .help("Seconds after which a dead member is removed from the roster")
            .default("3600")
            .secs(1..=MAX_SECS),
        scrub_interval: declare(reader, "SCRUB_INTERVAL_SECS")
            .help("Seconds between the starts of two scrubs, the checksum scans of all chunks")
            .default("604800")
            .secs(1..=MAX_SECS),
        database_copy_interval: declare(reader, "DATABASE_COPY_INTERVAL_SECS")
            .help(
                "Seconds between copies of the database to each folder of CHUNK_DIRS, if it has changed; 0 \
                 makes none",
            )
            .default("86400")
            .secs(0..=MAX_SECS),
        inventory_interval: declare(reader, "INVENTORY_INTERVAL_SECS")
            .help("Seconds between anti-entropy rounds, which compare chunks with their other owners")
            .default("600")
            .secs(1..=MAX_SECS),
    }
}
