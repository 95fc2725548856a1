//! Writes a download to a disk: first into a hidden partial file, which is renamed once it is complete and durable.
//!
//! An interrupted download leaves its partial file, and the next download of the same content resumes it.

mod sparse;
mod write_behind;

use std::ffi::{OsStr, OsString};
use std::fs::{File, TryLockError};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io::{self, ErrorKind, Write as _};

use anyhow::{Context as _, Result, bail};
use bytesize::ByteSize;
use indicatif::ProgressBar;
use kepler_local::platform::folder::Folder;
use kepler_local::platform::{files, flush};
use kepler_local::restore::{partial_mode, restore};
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::file_meta::Time;
use kepler_protocol::holes::Holes;
use tokio::sync::{Mutex, MutexGuard};
use tokio::task::spawn_blocking;
use unicode_normalization::UnicodeNormalization as _;

use self::sparse::Sparse;
use self::write_behind::WriteBehind;
use crate::compare::shared_prefix;
use crate::download::{Download, Options, Source, lacks_chunk};

/// A download up to this size, in bytes, stays in the page cache.
const MAX_CACHED_BYTES: u64 = 1 << 20;

/// Where a download goes, and what it looks like there.
#[derive(Clone, Copy)]
pub struct Target<'a> {
    /// The folder.
    pub folder: &'a Folder,
    /// The name that the file is meant to get in it.
    pub base: &'a OsStr,
    /// Its permission bits. The partial file is never open to more users.
    pub mode: Option<u32>,
    /// Its modification time.
    pub mtime: Option<Time>,
}

/// A verified and durable download that has not got its name yet.
pub struct StagedDownload<'a> {
    folder: &'a Folder,
    partial: OsString,
    _turn: MutexGuard<'static, ()>,
    pub file: File,
    /// How many of its bytes an earlier download had left.
    pub resumed: u64,
    /// What it lacks. That is nothing without [`Options::salvage`].
    pub holes: Holes,
    /// Whether the disk accepted the mode.
    pub has_mode: bool,
}

impl StagedDownload<'_> {
    /// Gives the file a name. With `replace` false, nothing that is there is replaced.
    ///
    /// # Errors
    /// As [`Folder::rename`].
    pub fn publish(&self, base: &OsStr, replace: bool) -> io::Result<()> {
        let renamed = self.folder.rename(&self.partial, base, replace);
        // If the disk refuses the name, repeating the command would not help either.
        if renamed.as_ref().is_err_and(|error| error.kind() == ErrorKind::InvalidFilename) {
            let _ = self.folder.remove(&self.partial);
        }
        renamed
    }

    /// Gives the file the group and the extended attributes, with the access list, of the one that it is to replace.
    ///
    /// # Errors
    /// The disk fails or is full.
    pub fn inherit(&self, old: &File) -> io::Result<()> {
        files::take_group(&self.file, &old.metadata()?)?;
        files::copy_extended_attributes(old, &self.file).map(drop)
    }

    /// Removes the file.
    pub fn give_up(&self) -> Result<()> {
        Ok(self.folder.remove(&self.partial)?)
    }
}

/// Downloads a file into a partial file beside its target, or resumes that. Then sets its mode and time, and flushes it.
///
/// # Errors
/// As [`Download::next_piece`], or the disk fails. The verified part stays for the next attempt.
pub async fn stage<'a>(
    source: &Source<'_>,
    target: Target<'a>,
    options: Options,
    bar: &ProgressBar,
) -> Result<StagedDownload<'a>> {
    let Target { folder, base, mode, mtime } = target;
    let file = source.file;
    let partial = partial(base, file.root);
    let turn = take_turn(&partial).await;
    let local = folder.own_file(&partial, partial_mode(mode));
    let local = local.with_context(|| format!("open {}", partial.display()))?;
    if let Err(TryLockError::WouldBlock) = local.try_lock() {
        bail!("another kepler process is downloading {}: wait for it to finish", base.display());
    }
    let resumed = match shared_prefix(source, local.metadata()?.len(), &local).await {
        Err(error) if options.salvage && lacks_chunk(&error) => 0,
        resumed => resumed?,
    };
    local.set_len(resumed)?;
    bar.inc(resumed);
    let mut sparse = Sparse::new(&local, resumed);
    let mut writer = WriteBehind::new(&mut sparse, &local);
    let copied = async { Download::new(source, resumed, options)?.copy_to(&mut writer, bar).await }.await;
    writer.finish().await?;
    let holes = match copied {
        Ok(holes) => holes,
        Err(error) => {
            let kept = sparse.flush().map_or(0, |()| sparse.position);
            if kept == 0 {
                let _ = folder.remove(&partial);
                return Err(error);
            }
            let progress = format!("{} of {}", ByteSize(kept), ByteSize(file.size));
            return Err(error.context(format!("{progress} are kept: run the same command to resume")));
        }
    };
    let has_mode = restore(&local, mode, mtime)?;
    let size = file.size;
    // If the file got its name first, a power cut could leave that name empty. Concurrent flushes share the disk's commits.
    let local =
        spawn_blocking(move || flush_download(&local, size).map(|()| local)).await?.context("flush")?;
    Ok(StagedDownload { folder, partial, _turn: turn, file: local, resumed, holes, has_mode })
}

fn flush_download(file: &File, size: u64) -> io::Result<()> {
    flush::file(file)?;
    if size > MAX_CACHED_BYTES {
        flush::release_pages(file);
    }
    Ok(())
}

/// Whether a name is that of a partial file.
pub fn is_partial(name: &OsStr) -> bool {
    partial_of(name).is_some()
}

/// Removes the partial files of a folder that are not `wanted`, which gets a file's name and root CID. The name is empty if
/// it was very long. A file that another process is downloading stays, and so does one that cannot be removed.
pub fn sweep(folder: &Folder, wanted: impl Fn(&str, ChunkId) -> bool) {
    for name in folder.names().into_iter().flatten().flatten() {
        if partial_of(&name).is_some_and(|(base, root)| !wanted(base, root))
            && folder.read(&name).is_ok_and(|file| file.try_lock().is_ok())
        {
            let _ = folder.remove(&name);
        }
    }
}

/// Keeps two downloads of this process out of one partial file. They meet there if their contents are equal and their names
/// are very long, or differ only in a way that the disk ignores.
async fn take_turn(partial: &OsStr) -> MutexGuard<'static, ()> {
    static TURNS: [Mutex<()>; 1024] = [const { Mutex::const_new(()) }; 1024];
    let folded: String = partial.to_string_lossy().to_uppercase().nfd().collect();
    TURNS[BuildHasherDefault::<DefaultHasher>::new().hash_one(folded) as usize % TURNS.len()].lock().await
}

/// The name of a partial file. It has the root CID, so that only the same content is resumed.
fn partial(base: &OsStr, root: ChunkId) -> OsString {
    let base = base.to_string_lossy();
    // A file name has 255 bytes at most.
    let base = if base.len() > 150 { "" } else { &*base };
    format!(".{base}.{root}.part").into()
}

/// The file name and the root CID in the name of a partial file.
fn partial_of(name: &OsStr) -> Option<(&str, ChunkId)> {
    let (base, root) = name.to_str()?.strip_prefix('.')?.strip_suffix(".part")?.rsplit_once('.')?;
    Some((base, root.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use kepler_protocol::chunk::Codec;

    use super::*;

    #[test]
    fn only_partial_files_that_nobody_wants_are_swept() {
        let place = tempfile::tempdir().expect("a folder");
        let folder = Folder::open(place.path()).expect("open");
        let [old, new] = [&b"old"[..], b"new"].map(|bytes| ChunkId::of(Codec::Raw, bytes));
        let partials = [("f", old), ("f", new), ("g", old), ("busy", old)];
        let partials = partials.map(|(base, root)| partial(OsStr::new(base), root));
        let others = ["f", ".f.part", ".f.old.part"].map(OsString::from);
        for name in partials.iter().chain(&others) {
            std::fs::write(place.path().join(name), "half").expect("written");
        }
        let busy = folder.read(&partials[3]).expect("there");
        busy.lock().expect("free");
        sweep(&folder, |base, root| base == "g" || root == new);
        let is_there = |name: &OsString| place.path().join(name).exists();
        assert_eq!(partials.each_ref().map(is_there), [false, true, true, true]);
        assert!(others.iter().all(is_there));
    }
}
