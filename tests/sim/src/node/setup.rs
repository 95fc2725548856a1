//! How a simulated cluster is set up.

use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// `REPLICATION_FACTOR`.
    pub replication_factor: u8,
    /// `FORGET_AFTER_SECS`.
    pub forget_after: Duration,
    /// How many zones the nodes are in, another one each after each start; none for 0.
    pub zones: u8,
    /// `REPAIR_DELAY_SECS`.
    pub repair_delay: Duration,
    /// `HANDOFF_GRACE_SECS`.
    pub handoff_grace: Duration,
    /// Whether the cluster is founded with history on.
    pub history: bool,
    /// `GC_GRACE_SECS`.
    pub gc_grace: Duration,
    /// The grace of what a member may bring back that was given up.
    pub lost_grace: Duration,
    /// `INVENTORY_INTERVAL_SECS`.
    pub inventory_interval: Duration,
    /// `SCRUB_INTERVAL_SECS`.
    pub scrub_interval: Duration,
    /// The cap of background traffic, in bytes a second, when a process starts.
    pub cap: u64,
    /// Whether who leaves drains before: without it only what becomes of names is looked at.
    pub drains: bool,
    /// Whether what uploads still owe is queued; without, only that of `fast` ones is, and all else is left to the
    /// comparison of what is held.
    pub queue: bool,
    /// Whether some uploads take so long that a grace ends while they are under way.
    pub slow_uploads: bool,
    /// Whether a quarter of the uploads are refused as too large. Their pieces are discarded at once, as are those of uploads
    /// that could not be placed.
    pub refusals: bool,
    /// Each node offers 1 to so many GiB, drawn evenly on a logarithmic scale.
    pub largest_gib: u32,
    /// The pieces that fit on each node, in place of `largest_gib`. A node without an entry is never full by itself.
    pub disks: &'static [u64],
    /// Whether commands share transactions and messages, in pages whose size each process draws, and dots are opened ahead.
    /// Without it every page has one name, which is what the recorded seeds were found with.
    pub pages: bool,
    /// Whether nodes search their files for chunks that they have never received. Only health depends on that.
    pub searches: bool,
    /// Whether nodes ping each other, judge their fitness, and learn which peers are late. The recorded seeds were found without.
    pub fitness: bool,
    /// Whether owners fetch the copies of uploads from each other.
    pub forwards: bool,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            replication_factor: 3,
            forget_after: Duration::from_secs(3600),
            zones: 0,
            repair_delay: Duration::from_secs(8),
            handoff_grace: Duration::from_secs(20),
            history: false,
            gc_grace: Duration::from_secs(15),
            lost_grace: Duration::from_secs(3600),
            inventory_interval: Duration::from_secs(20),
            scrub_interval: Duration::from_secs(240),
            cap: 4 << 20,
            drains: false,
            queue: true,
            slow_uploads: false,
            refusals: false,
            largest_gib: 1,
            disks: &[],
            pages: false,
            searches: false,
            fitness: false,
            forwards: false,
        }
    }
}
