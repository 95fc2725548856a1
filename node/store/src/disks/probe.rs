//! Examines one folder of `CHUNK_DIRS`, and writes its marker file.
//!
//! A routine check reads only what the kernel has cached, so an idle disk can spin down. Nothing is ever created in a folder
//! that has no marker, except by [`initialize`].

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};

use kepler_api::DiskId;
use kepler_chunks::disks::Volume;
use kepler_chunks::disks::inventory::FolderState;
use kepler_types::node_id::NodeId;
use rustix::fs::{Access, access};
use serde::{Deserialize, Serialize};

use crate::disks::space::measure::volume;
use crate::error::{is_full, is_transient};
use crate::layout::{
    Layout, if_there, open_without_atime, remove_temporary_files, replace_file, sync_folder,
};

/// No marker that a node wrote is longer.
const MAX_MARKER_BYTES: u64 = 4 << 10;

/// The format of a disk's files. From 1 on they may be compressed.
const FORMAT: u32 = 1;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Marker {
    #[serde(default)]
    format: u32,
    pub node: NodeId,
    /// Format 0 calls it `disk`. Its readers check no format, and refuse the disk for lack of that field.
    #[serde(rename = "id", alias = "disk")]
    pub disk: DiskId,
    /// A copy of the data directory's file `cluster`, once that exists.
    pub cluster: Option<String>,
}

impl Marker {
    /// The marker of a folder, if it has one.
    pub fn read(layout: &Layout) -> io::Result<Option<Self>> {
        let Some(file) = if_there(open_without_atime(&layout.marker()))? else { return Ok(None) };
        let mut bytes = Vec::new();
        file.take(MAX_MARKER_BYTES).read_to_end(&mut bytes)?;
        let marker =
            serde_json::from_slice::<Self>(&bytes).ok().filter(|marker| marker.disk != DiskId::DATA_DIR);
        let damaged = || io::Error::other(format!("{} is damaged: delete it", layout.marker().display()));
        marker.map(Some).ok_or_else(damaged)
    }

    /// Why this release must not touch the disk, if that is so.
    pub fn refusal(&self) -> Option<&'static str> {
        (self.format > FORMAT).then_some("a newer release has written it: upgrade this node")
    }

    fn write(&self, layout: &Layout) -> io::Result<()> {
        replace_file(&layout.marker(), 0o600, format!("{}\n", serde_json::to_string(self)?).as_bytes())
    }
}

/// How thoroughly a disk is examined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Its marker, permissions and free space.
    Routine,
    /// Also a synced test write.
    Write,
    /// Before that, its subfolders are created and temporary files removed. Only for a disk that is not being written.
    Prepare,
}

/// What a probe needs to know of the node.
pub(crate) struct Owner {
    pub node: NodeId,
    pub cluster: Option<String>,
    pub data_dir: Layout,
    /// The disks that it knows.
    pub disks: BTreeMap<DiskId, Depth>,
}

pub(crate) struct ProbeOutcome {
    pub found: FolderState,
    /// The cluster that the marker names.
    pub cluster: Option<String>,
}

impl From<FolderState> for ProbeOutcome {
    fn from(found: FolderState) -> Self {
        Self { found, cluster: None }
    }
}

/// Examines a folder. `None` if this process lacks descriptors or memory, which says nothing about the disk.
pub(crate) fn probe(layout: &Layout, owner: &Owner) -> Option<ProbeOutcome> {
    match examine(layout, owner) {
        Ok(probed) => Some(probed),
        Err(error) if is_transient(&error) => None,
        Err(error) => Some(FolderState::Failed(error.to_string()).into()),
    }
}

fn examine(layout: &Layout, owner: &Owner) -> io::Result<ProbeOutcome> {
    if shares_chunks(layout, &owner.data_dir) {
        return Ok(FolderState::Foreign("its folder chunks/ is that of the data directory".to_owned()).into());
    }
    let Some(marker) = Marker::read(layout)? else { return Ok(unmarked(layout)?.into()) };
    if let Some(why) = marker.refusal() {
        return Ok(FolderState::Foreign(why.to_owned()).into());
    }
    let known = owner.disks.get(&marker.disk).copied();
    let is_other_cluster =
        marker.cluster.is_some() && owner.cluster.is_some() && marker.cluster != owner.cluster;
    if marker.node != owner.node {
        return Ok(FolderState::Foreign(format!("it belongs to node {}", marker.node)).into());
    } else if known.is_none() && is_other_cluster {
        return Ok(
            FolderState::Foreign(format!("it belongs to node {} of another cluster", marker.node)).into()
        );
    }
    let mut volume = volume(&layout.root)?;
    let written = check_writes(layout, known.unwrap_or(Depth::Prepare)).and_then(|()| {
        let cluster = owner.cluster.clone().or_else(|| marker.cluster.clone());
        if marker.format < FORMAT || marker.cluster != cluster {
            Marker { format: FORMAT, cluster, ..marker.clone() }.write(layout)
        } else {
            Ok(())
        }
    });
    let unwritable = match written {
        Ok(()) => None,
        // Under a quota the file system still reports free space.
        Err(error) if is_full(&error) => {
            volume = Volume { free: 0, ..volume };
            None
        }
        Err(error) if is_transient(&error) => return Err(error),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let found = match Marker::read(layout)? {
                // It was unmounted during this probe.
                None => unmarked(layout)?,
                Some(_) => FolderState::Failed("its folder chunks/ is gone".to_owned()),
            };
            return Ok(found.into());
        }
        Err(error) => Some(error.to_string()),
    };
    Ok(ProbeOutcome {
        found: FolderState::Disk { id: marker.disk, volume, unwritable },
        cluster: marker.cluster,
    })
}

/// Whether a link or a bind mount gives both the same folder of chunks. A scan would take each file for a second one and remove it.
fn shares_chunks(one: &Layout, other: &Layout) -> bool {
    let inode = |layout: &Layout| fs::metadata(layout.chunks()).ok().map(|found| (found.dev(), found.ino()));
    inode(one).is_some_and(|found| inode(other) == Some(found))
}

fn unmarked(layout: &Layout) -> io::Result<FolderState> {
    Ok(if !fs::exists(&layout.root)? {
        FolderState::Nothing
    } else if layout.is_data_dir()? {
        FolderState::Foreign("it is the data directory of another node".to_owned())
    } else {
        let denied = access(&layout.root, Access::WRITE_OK).err();
        FolderState::Unmarked { unwritable: denied.map(|errno| io::Error::from(errno).to_string()) }
    })
}

fn check_writes(layout: &Layout, depth: Depth) -> io::Result<()> {
    if depth == Depth::Prepare {
        create_subfolders(layout)?;
        remove_temporary_files(&layout.chunks())?;
    }
    access(layout.chunks(), Access::WRITE_OK)?;
    // A test write to a disk without a free byte says nothing new, and would keep it spinning.
    if depth == Depth::Routine || (depth == Depth::Write && volume(&layout.root)?.free == 0) {
        return Ok(());
    }
    let path = layout.chunks().join("probe.tmp");
    let written = File::create(&path).and_then(|mut file| {
        file.write_all(&[1; 4 << 10])?;
        file.sync_all()
    });
    written.and(if_there(fs::remove_file(&path)).map(drop))
}

/// Never creates the folder itself: where that is missing, so is the disk.
fn create_subfolders(layout: &Layout) -> io::Result<()> {
    for folder in [layout.chunks(), layout.quarantine()] {
        match DirBuilder::new().mode(0o700).create(folder) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => created.and_then(|()| sync_folder(&layout.root))?,
        }
    }
    Ok(())
}

/// Makes a folder a new disk of this node.
pub(crate) fn initialize(layout: &Layout, owner: &Owner) -> io::Result<DiskId> {
    let disk = loop {
        let id = DiskId(getrandom::u32().map_err(|error| io::Error::other(error.to_string()))?);
        if id != DiskId::DATA_DIR && !owner.disks.contains_key(&id) {
            break id;
        }
    };
    Marker { format: FORMAT, node: owner.node, disk, cluster: owner.cluster.clone() }.write(layout)?;
    Ok(disk)
}
