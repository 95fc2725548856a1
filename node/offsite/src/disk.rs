//! A repository in a folder below `BACKUP_DIRS`.
//!
//! Only the first use creates the folder. Later, a folder without its `config` is an unplugged disk, and gets no write.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Once;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use kepler_backup::format::MAX_BYTES;
use kepler_backup::io::{CONFIG, Folder, ListedFile};
use kepler_staged::StagedFile;

use crate::storage::{Meter, STALL, Storage, probe_id};

/// The folder of files that are being written.
const TEMPORARY: &str = "kepler-tmp";

/// What a new repository's folder may hold already, besides temporary files.
const ALLOWED: [&str; 2] = ["lost+found", Folder::Keys.as_str()];

pub struct Disk {
    root: PathBuf,
    may_create: bool,
    meter: Meter,
    /// The first write removes what a crash has left in [`TEMPORARY`].
    first_write: Once,
}

impl Disk {
    pub async fn open(
        root: PathBuf,
        backup_dirs: Vec<PathBuf>,
        may_create: bool,
        meter: Meter,
    ) -> Result<Self> {
        let disk = Self { root, may_create, meter, first_write: Once::new() };
        disk.run("use", "", move |root, _| {
            if may_create {
                check_new_target(root, &backup_dirs)?;
                create_folder(root)?;
            } else {
                check_allowed(root, &backup_dirs)?;
            }
            Ok(())
        })
        .await?;
        Ok(disk)
    }

    /// Runs `work` with the root and a path in it, off the async threads. A disk that hangs keeps only that thread.
    async fn run<T: Send + 'static>(
        &self,
        verb: &str,
        path: &str,
        work: impl FnOnce(&Path, &Path) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let root = self.root.clone();
        let full = self.root.join(path);
        let task = tokio::task::spawn_blocking(move || work(&root, &full));
        let result = self.meter.watch(STALL, async { task.await? }).await;
        result.with_context(|| format!("{verb} {}", self.root.join(path).display()))
    }
}

#[async_trait]
impl Storage for Disk {
    async fn list(&self, folder: Folder) -> Result<Vec<ListedFile>> {
        let mut files = Vec::new();
        let mut open = vec![folder.as_str().to_owned()];
        while let Some(path) = open.pop() {
            let may_create = self.may_create;
            let read = move |root: &Path, folder: &Path| {
                let mut found = Vec::new();
                for entry in if_present(fs::read_dir(folder))?.into_iter().flatten() {
                    let entry = entry?;
                    found.extend(entry.file_name().into_string().ok().zip(if_present(entry.metadata())?));
                }
                check_plugged(root, may_create).map(|()| found)
            };
            for (name, metadata) in self.run("list", &path, read).await? {
                if metadata.is_dir() {
                    open.push(format!("{path}/{name}"));
                } else if let Ok(id) = name.parse() {
                    files.push(ListedFile {
                        id,
                        size: metadata.len(),
                        written_at: metadata.modified().ok().map(Into::into),
                    });
                }
            }
        }
        Ok(files)
    }

    async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        let is_optional = self.may_create || path == CONFIG;
        let read = move |root: &Path, path: &Path| {
            let Some(file) = if_present(File::open(path))? else {
                return check_plugged(root, is_optional).map(|()| None);
            };
            let Range { start, end } = range.unwrap_or(0..u64::MAX);
            let length = end.min(file.metadata()?.len()).saturating_sub(start);
            ensure!(length <= MAX_BYTES as u64, "it is larger than {} MiB", MAX_BYTES >> 20);
            let mut bytes = vec![0; length as usize];
            file.read_exact_at(&mut bytes, start)?;
            Ok(Some(Bytes::from(bytes)))
        };
        let bytes = self.run("read", path, read).await?;
        self.meter.pass(bytes.as_ref().map_or(0, Bytes::len)).await;
        Ok(bytes)
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        self.meter.pass(bytes.len()).await;
        let may_create = self.may_create;
        let mut is_first = false;
        let name = path.replace('/', "-");
        self.first_write.call_once(|| is_first = true);
        self.run("write", path, move |root, path| {
            check_plugged(root, may_create)?;
            let folder = path.parent().unwrap_or(root);
            let temporary = root.join(TEMPORARY);
            if is_first {
                if_present(fs::remove_dir_all(&temporary))?;
            }
            create_folder(&temporary).and_then(|()| create_folder(folder))?;
            let staged = StagedFile::create(&temporary.join(name), 0o666)?;
            staged.file().write_all(&bytes)?;
            staged.persist(path)?;
            Ok(sync_folder(folder)?)
        })
        .await
    }

    async fn delete(&self, path: &str) -> Result<()> {
        self.run("delete", path, |root, path| {
            check_plugged(root, false)?;
            if_present(fs::remove_file(path))?;
            Ok(sync_folder(path.parent().unwrap_or(root))?)
        })
        .await
    }
}

/// Tries whether a new backup could use the folder `root`, and returns whether it has a repository. It blocks, and leaves
/// no file or folder behind.
///
/// # Errors
/// The folder is outside `backup_dirs`, has other files, or cannot be written.
pub fn try_folder(root: &Path, backup_dirs: &[PathBuf]) -> Result<bool> {
    let has_repository = check_new_target(root, backup_dirs)?;
    let existing = root.ancestors().find(|folder| folder.is_dir()).unwrap_or(root);
    let path = existing.join(format!("{TEMPORARY}-{}", probe_id()?));
    let write = || {
        let probe = StagedFile::create(&path, 0o600)?;
        // A full disk still takes an empty file.
        probe.file().write_all(&[0; 4096])?;
        probe.file().sync_all()
    };
    write().with_context(|| format!("the node cannot write in {}", existing.display()))?;
    Ok(has_repository)
}

fn check_allowed(root: &Path, backup_dirs: &[PathBuf]) -> Result<()> {
    let outside =
        "it is not in a folder of its node's BACKUP_DIRS: add one to that node's settings, and restart it";
    let allowed = backup_dirs.iter().find(|folder| root.starts_with(folder)).context(outside)?;
    let allowed = allowed.canonicalize().context("check that the disk is plugged in and mounted")?;
    let real = root.ancestors().find_map(|part| part.canonicalize().ok());
    ensure!(real.is_some_and(|real| real.starts_with(allowed)), "a link leads out of BACKUP_DIRS");
    Ok(())
}

/// Fails unless `root` has a repository or may get one. Returns whether it has one.
fn check_new_target(root: &Path, backup_dirs: &[PathBuf]) -> Result<bool> {
    check_allowed(root, backup_dirs)?;
    if root.join(CONFIG).try_exists()? {
        return Ok(true);
    }
    let is_repository =
        |folder: &Path| folder.join(CONFIG).is_file() && folder.join(Folder::Keys.as_str()).is_dir();
    ensure!(!root.ancestors().any(is_repository), "it is inside another repository");
    for entry in if_present(fs::read_dir(root))?.into_iter().flatten() {
        let name = entry?.file_name().to_string_lossy().into_owned();
        ensure!(
            ALLOWED.contains(&name.as_str()) || name.starts_with(TEMPORARY),
            "it has other files and is no repository: name a new folder in it"
        );
    }
    Ok(false)
}

fn check_plugged(root: &Path, is_optional: bool) -> Result<()> {
    ensure!(
        is_optional || root.join(CONFIG).try_exists()?,
        "the repository has gone: check that its disk is plugged in and mounted"
    );
    Ok(())
}

fn create_folder(folder: &Path) -> io::Result<()> {
    let Some(parent) = folder.parent().filter(|_| !folder.is_dir()) else { return Ok(()) };
    create_folder(parent)?;
    fs::create_dir_all(folder)?;
    sync_folder(parent)
}

/// Some network file systems cannot sync a folder.
fn sync_folder(folder: &Path) -> io::Result<()> {
    match File::open(folder)?.sync_all() {
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
        result => result,
    }
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn nothing_is_written_outside_a_repository_and_no_huge_file_is_read() {
        let place = tempfile::tempdir().unwrap();
        let at = |path: &str| place.path().join(path);
        let open = |path, may_create| Disk::open(at(path), vec![at("usb")], may_create, Meter::default());
        fs::create_dir(at("usb")).unwrap();
        std::os::unix::fs::symlink(place.path(), at("usb/link")).unwrap();
        for path in ["usb2", "usb/link/out", "usb"] {
            assert!(open(path, true).await.is_err(), "{path}");
        }
        let unplugged = open("usb/repo", false).await.unwrap();
        assert!(
            unplugged.put("locks/a", Bytes::new()).await.is_err()
                && unplugged.list(Folder::Snapshots).await.is_err()
        );
        assert!(["usb2", "out", "usb/repo"].iter().all(|path| !at(path).exists()));

        let disk = open("usb/repo", true).await.unwrap();
        File::create(at("usb/repo/config")).unwrap().set_len(MAX_BYTES as u64 + 1).unwrap();
        assert!(disk.get(CONFIG, None).await.is_err());
        fs::create_dir(at("usb/repo/keys")).unwrap();
        assert!(open("usb/repo/data/inner", true).await.is_err());
    }
}
