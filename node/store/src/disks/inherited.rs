//! The list of the chunk files that came with an adopted disk. File times cannot tell, because clocks differ and copying
//! changes them.
//!
//! The list is a sorted file of fixed-size keys, which is searched on the disk. Until it is complete, every file counts as
//! inherited.

use std::cmp::Ordering;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use kepler_staged::StagedFile;
use kepler_types::chunk::ChunkId;

use crate::layout::{Layout, if_there, sync_folder};

/// A file in `adopted/`. The disk counts as adopted while it exists.
pub(crate) const NOTE: &str = "README";

/// Whether a disk has its folder `adopted/`. A read error does not prove that it is gone. Blocks.
pub(crate) fn is_adopted(layout: &Layout) -> bool {
    fs::exists(layout.adopted().join(NOTE)).unwrap_or(true)
}

/// A chunk's two folders and the beginning of its digest, so that keys sort like paths. The shards of a chunk share one.
type Key = [u8; 10];

fn key(id: &ChunkId) -> Key {
    let digest = id.digest();
    let mut key = [digest[0] >> 4; 10];
    key[1..].copy_from_slice(&digest[1..10]);
    key
}

fn path(layout: &Layout) -> PathBuf {
    layout.adopted().join("inherited.list")
}

/// Removes the list of an earlier adoption.
pub(crate) fn forget(layout: &Layout) -> io::Result<()> {
    if_there(fs::remove_file(path(layout))).map(drop)
}

/// Writes the list unless it exists. Only one folder's keys are in memory at a time.
pub(crate) fn list(layout: &Layout) -> io::Result<()> {
    let path = path(layout);
    if fs::exists(&path)? {
        return Ok(());
    }
    let staged = StagedFile::create(&path.with_extension("tmp"), 0o666)?;
    let mut file = BufWriter::new(staged.file());
    for outer in subfolders(&layout.chunks())? {
        for folder in subfolders(&outer)? {
            let mut keys = Vec::new();
            for entry in fs::read_dir(folder)? {
                keys.extend(layout.parse(&entry?.path()).as_ref().map(key));
            }
            keys.sort_unstable();
            file.write_all(keys.as_flattened())?;
        }
    }
    file.into_inner()?;
    staged.persist(&path)?;
    sync_folder(&layout.adopted())
}

fn subfolders(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut folders = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            folders.push(entry.path());
        }
    }
    folders.sort();
    Ok(folders)
}

/// Before chunks are unlinked: durably moves those that came with an adopted disk to its folder `adopted/`. Returns their bytes.
pub(crate) fn keep_inherited(layout: &Layout, ids: &[ChunkId]) -> io::Result<u64> {
    if !is_adopted(layout) {
        return Ok(0);
    }
    let list = if_there(File::open(path(layout)))?;
    let mut bytes = 0;
    for id in ids {
        let Some(file) = if_there(fs::metadata(layout.chunk(id)))? else { continue };
        let kept = layout.adopted().join(id.to_string());
        // A file that is there already is the inherited one, and this one was stored later.
        if list.as_ref().map_or(Ok(true), |list| contains(list, &key(id)))? && !fs::exists(&kept)? {
            fs::rename(layout.chunk(id), kept)?;
            sync_folder(&layout.adopted())?;
            sync_folder(&layout.folder(id))?;
            bytes += file.len();
        }
    }
    Ok(bytes)
}

fn contains(list: &File, wanted: &Key) -> io::Result<bool> {
    let mut key = Key::default();
    let mut low = 0;
    let mut high = list.metadata()?.len() / key.len() as u64;
    while low < high {
        let middle = low.midpoint(high);
        list.read_exact_at(&mut key, middle * size_of::<Key>() as u64)?;
        match key.cmp(wanted) {
            Ordering::Equal => return Ok(true),
            Ordering::Less => low = middle + 1,
            Ordering::Greater => high = middle,
        }
    }
    Ok(false)
}
