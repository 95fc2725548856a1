//! Takes over the chunk disk of a lost member.
//!
//! Adoption only rewrites the marker. The next check finds a disk of this node, and its scan indexes the chunks. The lost
//! member may have known files that no other node knows, so nothing that it wrote is ever deleted: such a file moves to the
//! folder `adopted/` instead, until the operator removes that folder.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::time::SystemTime;

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;

use super::probe::{self, Depth, Marker, Owner};
use super::set::DiskSet;
use crate::error::{DiskCommandError, DiskError};
use crate::layout::{Layout, if_there, replace_file, sync_folder};

/// The name and text of a file in `adopted/`. Its modification time is that of the adoption.
const NOTE: &str = "README";
const NOTE_TEXT: &str = "This disk was adopted from another node. Chunks that it had then are moved here instead of being \
    deleted.\n`kepler-node export` reads them. Delete this folder once `kepler verify --all` finds no problems.\n";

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
    let Some(marker) = Marker::read(layout).map_err(DiskError::when("read", &layout.marker()))? else {
        return if layout.identity().exists() {
            refused(&format!(
                "it is a data directory. Start a node from it with its old NODE_ID, or {export}"
            ))
        } else {
            refused("it has no kepler-disk.json, so no chunk disk is mounted there")
        };
    };
    let cluster = if_there(fs::read_to_string(data_dir.cluster()));
    let cluster =
        cluster.map_err(DiskError::when("read", &data_dir.cluster()))?.map(|text| text.trim().to_owned());
    if cluster.is_none() {
        return refused("this node has not joined a cluster yet");
    } else if marker.cluster.is_some() && marker.cluster != cluster {
        return refused(&format!("it is from another cluster, whose files this one does not know. {export}"));
    } else if marker.node == node {
        return refused("it belongs to this node already");
    }
    let folder = layout.adopted();
    let protect = || {
        DirBuilder::new().mode(0o700).create(&folder).or_else(|error| match error.kind() {
            ErrorKind::AlreadyExists => Ok(()),
            _ => Err(error),
        })?;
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

/// Before chunks are unlinked: durably moves those that came with an adopted disk to its folder `adopted/`.
pub(crate) fn keep_inherited(layout: &Layout, ids: &[ChunkId]) -> io::Result<()> {
    let Some(note) = if_there(fs::metadata(layout.adopted().join(NOTE)))? else { return Ok(()) };
    let adopted_at = note.modified()?;
    for id in ids {
        let Some(file) = if_there(fs::metadata(layout.chunk(id)))? else { continue };
        // A time in the future is from the other machine's clock.
        let written_at = file.modified()?;
        if written_at <= adopted_at || written_at > SystemTime::now() {
            fs::rename(layout.chunk(id), layout.adopted().join(id.to_string()))?;
            sync_folder(&layout.adopted())?;
            sync_folder(&layout.folder(id))?;
        }
    }
    Ok(())
}
