//! Tells a local edit, which a download must not replace or delete, from a file whose content the store has had.
//!
//! The journal is asked first, so that the answer does not depend on history.

use std::fs::{File, Metadata};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use kepler_local::item::{Item, Kind, Time};
use kepler_local::platform::{files, names};
use kepler_protocol::api::endpoint::{ListEarlierVersions, ListVersions};
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::name::Name;
use kepler_requests::Client;
use kepler_transfer::Remote;
use kepler_transfer::compare::is_same;

use crate::cids::{LocalCids, is_refusal};
use crate::journal::{Journal, lacks_change_time};

/// The most pages of a name's history that are searched.
const MAX_PAGES: usize = 20;

/// The most past versions that are compared chunk by chunk, in case the store has cut them otherwise.
const MAX_COMPARISONS: usize = 16;

const SAVED_MEANWHILE: &str = "the local file was changed during the download";

const REMEDY: &str = "move it away to keep it, or add --force to discard it";

pub struct LocalEdits<'a> {
    client: &'a Client,
    root: &'a Path,
    prefix: &'a str,
    pub journal: &'a Journal,
    /// Whether edits are replaced too.
    pub force: bool,
    cids: LocalCids<'a>,
}

/// A local file that may be replaced for as long as it stays as it is.
pub struct ReplaceableFile {
    place: PathBuf,
    found: Metadata,
}

impl ReplaceableFile {
    /// Fails if the file was saved since it was checked.
    pub fn confirm(&self) -> Result<()> {
        let Ok(now) = self.place.symlink_metadata() else { return Ok(()) };
        // Replacing another hard link of the file gives it a new change time.
        let is_same = match files::has_other_links(&self.found) {
            true => now.len() == self.found.len() && Time::of(&now) == Time::of(&self.found),
            false => files::revision(&now) == files::revision(&self.found),
        };
        ensure!(is_same, "{SAVED_MEANWHILE}: {REMEDY}");
        Ok(())
    }
}

impl<'a> LocalEdits<'a> {
    pub fn new(
        client: &'a Client,
        root: &'a Path,
        prefix: &'a str,
        journal: &'a Journal,
        force: bool,
    ) -> Self {
        Self { client, root, prefix, journal, force, cids: LocalCids::new(client, prefix) }
    }

    /// Fails if replacing or deleting the local item at `listed`'s path would destroy an edit. Returns `None` if nothing needs protection.
    pub async fn check(&self, listed: &Item) -> Result<Option<ReplaceableFile>> {
        if !self.protects(listed) {
            return Ok(None);
        }
        let (local, file) = self.look(&listed.path)?;
        if !self.journal.is_untouched(&local) {
            let cid = self.hash(&file.place).await?;
            ensure!(
                self.journal.has_content(&local.path, cid) || self.is_in_history(&local, &file, cid).await?,
                "the local file has changes that the store does not have: {REMEDY}"
            );
        }
        Ok(Some(file))
    }

    /// Like [`Self::check`], for `--delete`. A name that the store never had is no edit, unless it was saved since the listing:
    /// it is what `--delete` asks to remove.
    pub async fn check_deletable(&self, listed: &Item) -> Result<Option<ReplaceableFile>> {
        if !self.protects(listed) || self.journal.has_path(&listed.path) || self.has_history(listed).await? {
            return self.check(listed).await;
        }
        let (local, file) = self.look(&listed.path)?;
        ensure!(local.kind == listed.kind && local.is_as_old_as(listed), "{SAVED_MEANWHILE}: {REMEDY}");
        Ok(Some(file))
    }

    const fn protects(&self, listed: &Item) -> bool {
        !self.force && matches!(listed.kind, Kind::File { .. })
    }

    async fn has_history(&self, local: &Item) -> Result<bool> {
        let request = ListVersions { name: self.name(local)?, after: None, limit: Some(1), follow: false };
        match self.client.call(request).send().await {
            Err(error) if is_refusal(&error) => Ok(false),
            page => Ok(!page?.versions.is_empty()),
        }
    }

    fn name(&self, local: &Item) -> Result<Name> {
        Ok(format!("{}{}", self.prefix, local.text()?).parse()?)
    }

    /// Notes that the local file has just been made equal to `stored`. If that fails, a later sync asks history.
    pub async fn note_download(&self, stored: &Item) {
        let Ok((local, file)) = self.look(&stored.path) else { return };
        let is_as_written = matches!(stored.kind, Kind::File { size, .. } if size == file.found.len());
        if !is_as_written {
            return;
        }
        // Only the bytes will tell whether it is untouched, and the store may have cut them into other chunks.
        if lacks_change_time(&local)
            && let Ok(cid) = self.hash(&file.place).await
            && file.confirm().is_ok()
        {
            self.journal.note_content(&local.path, cid);
        }
        self.journal.note_written(&local, stored);
    }

    fn look(&self, path: &[u8]) -> Result<(Item, ReplaceableFile)> {
        let place = names::below(self.root, path)?;
        let found = place.symlink_metadata()?;
        let local =
            Item { changed: files::change_time(&place, &found), ..Item::local(path.to_vec(), &found, None) };
        Ok((local, ReplaceableFile { place, found }))
    }

    async fn hash(&self, place: &Path) -> Result<ChunkId> {
        self.cids.of(open(place)?).await
    }

    /// Whether the file, whose bytes have this CID, is a version of its name.
    async fn is_in_history(&self, local: &Item, file: &ReplaceableFile, cid: ChunkId) -> Result<bool> {
        let name = self.name(local)?;
        let size = file.found.len();
        let mut of_same_size = Vec::new();
        let mut after = None;
        for _ in 0..MAX_PAGES {
            let request = ListVersions { name: name.clone(), after, limit: None, follow: false };
            let page = match self.client.call(request).send().await {
                Err(error) if is_refusal(&error) => break,
                page => page?,
            };
            for past in page.versions.into_iter().filter(|past| past.size == size) {
                if past.cid == cid {
                    return Ok(true);
                }
                if of_same_size.len() < MAX_COMPARISONS {
                    of_same_size.push(Remote::new(name.clone(), Some(past.version), past.cid, size));
                }
            }
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        for past in &of_same_size {
            if is_same(self.client, past, size, open(&file.place)?).await? {
                return Ok(true);
            }
        }
        // Nodes remember the latest replaced versions even without history.
        match self.client.call(ListEarlierVersions { name }).send().await {
            Err(error) if is_refusal(&error) => Ok(false),
            earlier => Ok(earlier?.versions.iter().any(|past| past.cid == cid)),
        }
    }
}

fn open(place: &Path) -> Result<File> {
    files::open_without_blocking(place).context("open the local file")
}
