//! The settings of the services, and their fixed caps. The caps are parameters so that tests can exceed them.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use kepler_base::tasks::Patience;

#[derive(Clone, Debug)]
pub struct Config {
    pub thumbnail_cache: PathBuf,
    /// `THUMBNAIL_CACHE_MB`, in bytes.
    pub thumbnail_cache_bytes: u64,
    /// `BACKUP_DIRS`.
    pub backup_dirs: Vec<PathBuf>,
    /// `HTTP_BIND_ADDR`.
    pub http_bind: IpAddr,
    /// `MDNS`.
    pub mdns: bool,
    /// `FORGET_AFTER_SECS`.
    pub forget_after: Duration,
    /// `CHUNK_SIZE_MB`, in bytes.
    pub chunk_size: usize,
    /// `GC_GRACE_SECS`.
    pub gc_grace: Duration,
    /// How long garbage collection takes at most to free a chunk.
    pub frees_after: Duration,
    /// The caps that no setting changes.
    pub limits: Limits,
}

/// Caps on the memory and time that one request takes, and on how long background work may fail unreported.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The most folders in one answer about the space that history takes.
    pub usage_folders: usize,
    /// The most bytes of their names together.
    pub usage_bytes: usize,
    /// The purge of one file answers with progress lines once it has handled more versions than this.
    pub purged_quietly: u64,
    /// Multipart uploads that their sweep lists at a time.
    pub uploads_at_once: usize,
    /// An upload without a new part for this long is aborted when space is short.
    pub upload_idle_after: Duration,
    /// A page of S3 versions, of sizes or of the past ends early after this many names, so that no client is kept waiting.
    pub names_examined: usize,
    /// The rows of the log of changes that a page of recent files examines.
    pub changes_examined: usize,
    /// A page of the past ends early at this many names whose state is not known exactly.
    pub inexact_names: usize,
    /// Past versions of an S3 object that are read from the database at a time.
    pub versions_at_once: usize,
    /// The most chunks that a verification remembers as missing or suspect. Beyond it, a missing chunk may be counted
    /// twice and a suspect one counts as needed. A search of a backup takes as much memory for lost manifests.
    pub chunks_remembered: usize,
    /// The most signed-in devices of a user.
    pub devices_of_a_user: usize,
    /// The most app keys and links of a user.
    pub keys_of_a_user: usize,
    /// The most ended links that a sweep keeps of one maker. A page of them ends once it has as many targets.
    pub ended_links: usize,
    /// Only admins share a folder with a user who has this many.
    pub folders_of_a_user: usize,
    /// Only admins share a folder once the cluster has this many records of homes and shared folders.
    pub shared_folders: usize,
    /// The most approvals of deletions, each of up to 500 files.
    pub approvals: usize,
    /// The same for one user, or for one key without a user.
    pub approvals_of_a_user: usize,
    /// The most two-way syncs whose state is kept.
    pub syncs: usize,
    /// The same for one user, or for one key without a user; at least 1.
    pub syncs_of_a_user: usize,
    /// A sync that has been stuck for this long is a problem.
    pub sync_stuck_for: Duration,
    /// How soon background tasks are retried and reported.
    pub patience: Patience,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            usage_folders: 100_000,
            usage_bytes: 8 << 20,
            purged_quietly: 32,
            uploads_at_once: 1_000,
            upload_idle_after: Duration::from_secs(3_600),
            names_examined: 20_000,
            changes_examined: 10_000,
            inexact_names: 1_000,
            versions_at_once: 256,
            chunks_remembered: 100_000,
            devices_of_a_user: 100,
            keys_of_a_user: 1_000,
            ended_links: 200,
            folders_of_a_user: 100,
            shared_folders: 2_000,
            approvals: 2_000,
            approvals_of_a_user: 400,
            syncs: 2_000,
            syncs_of_a_user: 64,
            sync_stuck_for: Duration::from_secs(86_400),
            patience: Patience::USUAL,
        }
    }
}
