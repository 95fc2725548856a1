//! Takes over a chunk disk or the data directory of a lost member.
//!
//! The command only writes a marker. The next check finds a disk of this node, and its scan indexes the chunk files. Then
//! `inherited` lists them, and `small` copies the chunks that are in databases.
//!
//! The lost member may have known files that no other node knows, so nothing that it wrote is ever deleted. It moves to the
//! folder `adopted/` instead, until the operator removes that folder.

mod small;

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kepler_types::node_id::NodeId;
use tracing::warn;

use super::Disks;
use crate::disks::inherited::{self, NOTE, is_adopted};
use crate::disks::probe::{self, Depth, Marker, Owner};
use crate::disks::set::{Adoption, Disk, DiskSet, Failure};
use crate::error::{DiskCommandError, DiskError};
use crate::layout::{Layout, if_there, replace_file, sync_folder};
use crate::threads::blocking;

/// The text of [`NOTE`].
const NOTE_TEXT: &str = "This disk was adopted from another node. What it had then is moved here instead of being \
    deleted.\n`kepler-node export` reads it. Delete this folder once `kepler health` says so.\n";

/// A file in `adopted/` that exists until the small chunks are copied.
const INCOMPLETE: &str = "INCOMPLETE";

/// What moves from an adopted data directory to `adopted/`, beside the files whose names begin with `kepler.db`.
const OF_THE_NODE: [&str; 11] = [
    "packs",
    "identity.key",
    "cluster",
    "losses",
    "disks.json",
    "addresses.json",
    "accepted-keys",
    "lock-out",
    kepler_api::LEFT_FILE,
    "ballast",
    "thumbnail-cache",
];

/// How soon an adoption that could not be completed is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(600);

/// Marks another node's disk in the listed folder `layout` as a disk of `node`. Blocks.
pub(super) fn adopt(
    layout: &Layout,
    node: NodeId,
    data_dir: &Layout,
    disks: &DiskSet,
) -> Result<(), DiskCommandError> {
    let path = layout.root.display();
    let refused = |why: &str| Err(DiskCommandError::Refused(format!("{path} cannot be adopted: {why}")));
    let export = format!("`kepler-node export {path} --to FOLDER` reads its files");
    // Held until the marker is written, which then keeps the old node from starting.
    let lock = if_there(File::open(layout.lock())).map_err(DiskError::when("open", &layout.lock()))?;
    if let Some(Err(TryLockError::WouldBlock)) = lock.as_ref().map(File::try_lock) {
        return refused("a node or an export is running on it");
    }
    let (owner, theirs) = match Marker::read(layout).map_err(DiskError::when("read", &layout.marker()))? {
        Some(marker) => match marker.refusal() {
            Some(why) => return refused(why),
            None => (Some(marker.node), marker.cluster),
        },
        None if layout.is_data_dir().map_err(DiskError::when("read", &layout.root))? => {
            (None, cluster_of(layout)?)
        }
        None => return refused("it is neither a chunk disk nor a data directory. Is the disk mounted?"),
    };
    let cluster = cluster_of(data_dir)?;
    if cluster.is_none() {
        return refused("this node has not joined a cluster yet");
    } else if theirs.is_some() && theirs != cluster {
        return refused(&format!("it is from another cluster, whose files this one does not know. {export}"));
    } else if owner == Some(node) {
        return refused("it belongs to this node already");
    }
    let folder = layout.adopted();
    let protect = || {
        DirBuilder::new().mode(0o700).create(&folder).or_else(|error| match error.kind() {
            ErrorKind::AlreadyExists => Ok(()),
            _ => Err(error),
        })?;
        inherited::forget(layout)?;
        replace_file(&folder.join(INCOMPLETE), 0o600, b"")?;
        replace_file(&folder.join(NOTE), 0o600, NOTE_TEXT.as_bytes())?;
        sync_folder(&layout.root)
    };
    if let Err(error) = protect() {
        return refused(&format!(
            "it cannot be written ({error}). Mount it writable for the node's user, or {export}"
        ));
    }
    let disks: BTreeMap<_, _> = disks.others().iter().map(|disk| (disk.id, Depth::Routine)).collect();
    let owner = Owner { node, cluster, data_dir: data_dir.clone(), disks };
    probe::initialize(layout, &owner).map_err(DiskError::when("write", &layout.marker()))?;
    Ok(())
}

fn cluster_of(data_dir: &Layout) -> Result<Option<String>, DiskError> {
    let text = if_there(fs::read_to_string(data_dir.cluster()));
    Ok(text.map_err(DiskError::when("read", &data_dir.cluster()))?.map(|text| text.trim().to_owned()))
}

impl Disks {
    /// Completes a disk's adoption, or notices that its folder was removed. Returns whether that may have added chunks.
    pub(super) async fn adoption_step(&self, disk: &Arc<Disk>) -> bool {
        let state = disk.state();
        let is_usable = state.condition.is_readable() && !disk.has_hung_operation();
        let Some(adoption) = state.adoption.filter(|_| is_usable) else { return false };
        let layout = state.layout.clone();
        // Like the marker, the note is in the kernel's cache.
        if !blocking(move || is_adopted(&layout)).await {
            disk.update(|state| state.adoption = None);
            return false;
        }
        let is_waiting = adoption.failure.is_some_and(|failure| self.blobs.disks().now() < failure.retry_at);
        if adoption.is_complete || is_waiting {
            return false;
        }
        let adoption = match self.complete_adoption(state.layout.clone()).await {
            Ok(bytes) => Adoption { bytes, is_complete: true, failure: None },
            Err(error) => {
                warn!(path = %state.layout.root.display(), "could not complete the adoption of a disk: {error:#}");
                let retry_at = self.blobs.disks().now() + RETRY_AFTER;
                Adoption {
                    failure: Some(Failure { cause: format!("{error:#}"), retry_at }),
                    ..Adoption::default()
                }
            }
        };
        disk.update(|state| state.adoption = Some(adoption));
        true
    }

    /// Each part can be repeated after a crash. Returns the bytes in `adopted/`.
    async fn complete_adoption(&self, layout: Layout) -> Result<u64> {
        let folder = layout.adopted();
        let disk = layout.clone();
        let prepare = move || -> Result<bool> {
            let is_incomplete = fs::exists(disk.adopted().join(INCOMPLETE))?;
            if is_incomplete {
                set_node_aside(&disk)?;
            }
            inherited::list(&disk).context("list its chunk files")?;
            Ok(is_incomplete)
        };
        let is_incomplete = blocking(prepare).await?;
        if is_incomplete {
            small::copy(layout, &self.chunks).await?;
        }
        let finish = move || -> Result<u64> {
            if is_incomplete {
                fs::remove_file(folder.join(INCOMPLETE))?;
                sync_folder(&folder)?;
            }
            size_of_files(&folder).with_context(|| format!("list {}", folder.display()))
        };
        blocking(finish).await
    }
}

/// Turns a data directory into a chunk disk: moves its database and identity to `adopted/`.
fn set_node_aside(layout: &Layout) -> Result<()> {
    for entry in fs::read_dir(&layout.root)? {
        let name = entry?.file_name();
        if name.to_str().is_some_and(|name| name.starts_with("kepler.db") || OF_THE_NODE.contains(&name)) {
            let from = layout.root.join(&name);
            let to = layout.adopted().join(&name);
            ensure!(!fs::exists(&to)?, "both {} and {} exist: move one away", from.display(), to.display());
            fs::rename(&from, &to).with_context(|| format!("move {}", from.display()))?;
        }
    }
    sync_folder(&layout.adopted())?;
    Ok(sync_folder(&layout.root)?)
}

/// The space that the files in and below a folder take. Packs are sparse.
fn size_of_files(folder: &Path) -> io::Result<u64> {
    fs::read_dir(folder)?.try_fold(0, |sum, entry| {
        let entry = entry?;
        let found = entry.metadata()?;
        Ok(sum
            + if found.is_dir() {
                size_of_files(&entry.path())?
            } else {
                found.len().min(found.blocks() * 512)
            })
    })
}
