//! The steps that change the local folder.
//!
//! A local file gives way only after a majority has confirmed the store's state, and then goes to the trash. New content is
//! complete and durable in `DIR/.kepler/` before it gets its name.

use std::fs::{File, Metadata};
use std::io::{self, ErrorKind};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use indicatif::ProgressBar;
use kepler_local::item::Time;
use kepler_local::platform::{files, flush};
use kepler_local::restore::restore;
use kepler_protocol::chunk::ChunkId;
use kepler_requests::{Cause, Client, Failure};
use kepler_sync::{Content, Entry, Local, Outcome, Remote, Step, transfer_size};
use kepler_terminal::report::is_disk_full;
use kepler_transfer::compare::is_same;
use kepler_transfer::download::{Manifest, Options, Source};
use kepler_transfer::look_up;
use kepler_transfer::stage::{Target, stage, sweep};

use super::folder_metadata;
use crate::change_time;
use crate::two_way::Config;
use crate::two_way::disk::{Abilities, Disk, Place, Trash, excluded_files, hashing, stamp};
use crate::two_way::state::id_of;

/// The folder of unfinished downloads, in `DIR/.kepler/`.
pub const INCOMING: &str = "incoming";

pub struct Receiver<'a> {
    pub client: &'a Client,
    pub config: &'a Config,
    pub disk: &'a Disk<'a>,
    pub trash: Trash<'a>,
    pub bar: &'a ProgressBar,
}

impl Receiver<'_> {
    /// `old_name` is a local file with the same content, which is due to be deleted.
    pub async fn download(&self, entry: &Entry, old_name: Option<&Entry>) -> Result<Outcome> {
        let remote = entry.remote.as_ref().context("it has no stored version")?;
        if entry.is_folder() {
            let place = self.disk.place(&entry.path)?;
            self.disk.make(&place.folder, &entry.path)?;
            self.disk.note_metadata_change(&entry.path)?;
            return self.apply_mode(&place, entry, remote);
        }
        self.disk.unchanged(entry)?;
        if entry.local.is_some() {
            self.confirm(entry).await?;
        }
        let is_renamed = match old_name {
            Some(old) => self.trash_for_reuse(old).await?,
            None => false,
        };
        let staged = match self.stage(entry, remote).await {
            // A quota does not show in the free space, and other downloads may have taken it.
            Err(error)
                if is_disk_full(&error)
                    && self
                        .trash
                        .free(self.client, self.config, transfer_size(entry, Step::Download))
                        .await? =>
            {
                self.stage(entry, remote).await?
            }
            staged => staged?,
        };
        self.check_bytes(entry).await?;
        let staged_stamp = stamp::of(&staged.path, &staged.metadata()?);
        let place = self.disk.unchanged(entry)?;
        if inherit(&staged, &place).context("keep its group and extended attributes")? {
            self.disk.note_metadata_change(&entry.path)?;
        }
        match entry.local {
            Some(_) => self.trash.replace(entry, &place, &staged)?,
            None => staged.move_to(&place)?,
        }
        let local = self.applied(&place, remote, &staged_stamp)?;
        Ok(if is_renamed { Outcome::Renamed(local) } else { Outcome::Applied(local) })
    }

    pub fn set_mode(&self, entry: &Entry) -> Result<Outcome> {
        self.disk.note_metadata_change(&entry.path)?;
        self.apply_mode(
            &self.disk.unchanged(entry)?,
            entry,
            entry.remote.as_ref().context("it has no stored version")?,
        )
    }

    /// Renames a folder with everything in it, including the excluded files.
    pub fn rename_folder(&self, from: &Entry, to: &Entry) -> Result<Outcome> {
        let old = self.disk.place(&from.path)?;
        ensure!(old.metadata()?.is_dir(), "it is no longer a folder");
        let exposes = excluded_files::by_rename(&self.disk.home.root, self.config, &from.path, &to.path)?;
        ensure!(!exposes, "an excluded file in it would no longer be excluded");
        old.move_to(&self.disk.place(&to.path)?)?;
        Ok(Outcome::Changed)
    }

    /// `None` for a folder that is not empty.
    pub async fn delete(&self, entry: &Entry) -> Result<Option<Outcome>> {
        if entry.is_folder() {
            let place = self.disk.place(&entry.path)?;
            // A file manager may have its file locked. The folder then stays, and the next round tries again.
            let _ = folder_metadata::trash_local(self.disk, self.config, &self.trash, &entry.path);
            return match place.folder.remove_folder(&place.name) {
                Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => Ok(None),
                removed => Ok(removed.map(|()| Some(Outcome::Gone))?),
            };
        }
        self.confirm(entry).await?;
        self.check_bytes(entry).await?;
        self.trash.put(entry, &self.disk.unchanged(entry)?)?;
        Ok(Some(Outcome::Gone))
    }

    /// Gives the local file a conflict name, unless only its chunking differs from the stored one.
    pub async fn keep_both(&self, entry: &Entry) -> Result<Outcome> {
        self.confirm(entry).await?;
        if let Some(Content::File { cid, size }) = entry.local_content()
            && let Some(stored) = self.stored_file(entry)?
            && is_same(self.client, &stored, *size, self.open(&entry.path)?).await?
        {
            self.disk.unchanged(entry)?;
            self.disk.state.note_alias(*cid, stored.root)?;
            return Ok(Outcome::SameBytes);
        }
        let copy = self.config.own_conflict_path(&entry.path);
        self.disk.unchanged(entry)?.move_to(&self.disk.place(&copy)?)?;
        self.disk.hints.add(&copy);
        Ok(Outcome::Gone)
    }

    /// Deletes a renamed file, so that its download finds it in the trash. Returns `false` if it stays for a delete of its own,
    /// which reports what is wrong.
    async fn trash_for_reuse(&self, old: &Entry) -> Result<bool> {
        // The trash does not give such a file back.
        if self.disk.path(&old.path)?.symlink_metadata().is_ok_and(|found| files::has_other_links(&found)) {
            return Ok(false);
        }
        match self.delete(old).await {
            Ok(_) => Ok(true),
            Err(error) if Cause::of(&error) == Cause::Unavailable => Err(error),
            Err(_) => {
                self.disk.hints.add(&old.path);
                Ok(false)
            }
        }
    }

    fn apply_mode(&self, place: &Place, entry: &Entry, remote: &Remote) -> Result<Outcome> {
        let found = place.metadata()?;
        // The sync has to go on writing into a folder. Its setgid and sticky bits are not stored, and stay.
        let kept = if found.is_dir() { 0o700 | files::mode(&found).unwrap_or_default() & 0o3000 } else { 0 };
        restore(&place.open()?, entry.mode_to_apply().map(|mode| mode | kept), None)?;
        self.applied(place, remote, &stamp::of(&place.path, &found)).map(Outcome::Applied)
    }

    /// A file that was written since it had the stamp `before` gets none, so that the next scan reads it.
    fn applied(&self, place: &Place, remote: &Remote, before: &str) -> Result<Local> {
        let found = place.metadata()?;
        let stamp = stamp::of(&place.path, &found);
        let mut local =
            Abilities::of(self.disk.state)?.mask(stamp::local(remote.content.clone(), &found, stamp));
        if !stamp::survived_rename(&found, before) {
            local.stamp.clear();
        }
        Ok(local)
    }

    /// Fails if a file on a disk without change times has other bytes than the last scan found, and has the next one read it.
    async fn check_bytes(&self, entry: &Entry) -> Result<()> {
        let Some(Local { content: Content::File { cid: known, .. }, recent_cid, .. }) = entry.local else {
            return Ok(());
        };
        let place = self.disk.path(&entry.path)?;
        let found = place.symlink_metadata()?;
        if !change_time::is_missing(&place, &found) {
            return Ok(());
        }
        let state = self.disk.state;
        let cid = hashing::hash(&place, &found, state.chunk_bytes()?).await?;
        if recent_cid == Some(cid) || state.alias(cid, Some(known))? == known {
            return Ok(());
        }
        state.update(&entry.path, |entry| entry.local.iter_mut().for_each(|local| local.stamp.clear()))?;
        bail!("it was changed on this disk during the sync")
    }

    /// Fails unless a majority has the state that the feed showed.
    async fn confirm(&self, entry: &Entry) -> Result<()> {
        let version = match look_up(self.client, &self.config.name(&entry.path)?, None).await {
            Err(error) if Cause::of(&error) == Cause::NotFound => None,
            Ok(found) if !found.is_confirmed => return Err(Failure::Partial.into()),
            found => found?.version,
        };
        let expected = entry.remote.as_ref().map(|remote| &remote.version);
        ensure!(version.as_ref() == expected, "it changed in the store during the sync");
        Ok(())
    }

    /// Makes the new file or link, with its mode and time.
    async fn stage(&self, entry: &Entry, remote: &Remote) -> Result<Place> {
        let staged = Place::private(self.disk.home.path(INCOMING).join(id_of(entry.path.as_ref())))?;
        // An earlier attempt may have left one.
        let _ = staged.folder.remove(&staged.name);
        if let Content::Link(target) = &remote.content {
            return Ok(staged.folder.link(target, &staged.name, false).map(|()| staged)?);
        }
        let stored = self.stored_file(entry)?.context("a folder has no content")?;
        // Without a stored mode, a private file that is replaced stays private.
        let mode = entry.mode_to_apply().or(entry.local.as_ref().and_then(|local| local.mode));
        let mtime = remote.mtime.as_deref().and_then(Time::parse);
        if let Some(trashed) = self.trash.find(stored.root)? {
            restore(&trashed.open()?, mode, mtime)?;
            self.disk.note_metadata_change(&entry.path)?;
            return Ok(trashed);
        }
        self.trash.make_way(self.client, self.config, stored.size).await?;
        let target = Target { folder: &staged.folder, base: &staged.name, mode, mtime };
        let options =
            Options { similar: self.similar_file(entry, stored.root)?.map(Arc::new), ..Options::default() };
        let source = Source::new(self.client, &stored);
        match stage(&source, target, options, self.bar).await {
            Ok(fetched) => fetched.publish(&staged.name, true)?,
            Err(error) => {
                // Only an outage leaves a part to resume from. On a full disk it would block smaller files.
                sweep(&staged.folder, |of, _| staged.name != of || Cause::of(&error) == Cause::Unavailable);
                return Err(error.downcast::<io::Error>().map_or_else(|other| other, Into::into));
            }
        }
        flush::drive_cache(&self.disk.home.path(INCOMING))?;
        self.note_alias(&source, &staged).await?;
        Ok(staged)
    }

    /// Hashes a download that the store has cut otherwise than a scan would, so that a later scan recognizes it.
    async fn note_alias(&self, source: &Source<'_>, staged: &Place) -> Result<()> {
        let state = self.disk.state;
        let chunk_bytes = state.chunk_bytes()?;
        // Without the manifest, the hash tells as well.
        if has_even_chunks(source, chunk_bytes).await.unwrap_or(false) {
            return Ok(());
        }
        let local_cid = hashing::hash(&staged.path, &staged.metadata()?, chunk_bytes).await?;
        state.note_alias(local_cid, source.file.root)
    }

    /// The stored version of an entry, if it is a regular file.
    fn stored_file(&self, entry: &Entry) -> Result<Option<kepler_transfer::Remote>> {
        let Some(Remote { content: Content::File { cid, size }, version, .. }) = &entry.remote else {
            return Ok(None);
        };
        let name = self.config.name(&entry.path)?;
        Ok(Some(kepler_transfer::Remote::new(name, Some(version.clone()), *cid, *size)))
    }

    /// A local file that may have chunks of the content `cid`: one that had this very content, or else the old version.
    fn similar_file(&self, entry: &Entry, cid: ChunkId) -> Result<Option<File>> {
        if let Some(equal) = self.disk.state.settled_file_with(cid)?
            && let Ok(file) = self.open(&equal)
        {
            return Ok(Some(file));
        }
        match entry.local_content() {
            Some(Content::File { .. }) => Ok(self.open(&entry.path).ok()),
            _ => Ok(None),
        }
    }

    fn open(&self, path: &str) -> io::Result<File> {
        files::open_without_blocking(&self.disk.path(path)?)
    }
}

/// Gives a staged file what it would have if it had been written at `place`: the group and the extended attributes of the
/// file there, or the group that the folder passes on. Returns whether it has changed.
fn inherit(staged: &Place, place: &Place) -> io::Result<bool> {
    if !staged.metadata()?.is_file() {
        return Ok(false);
    }
    if let Some(old) = place.metadata().ok().filter(Metadata::is_file) {
        let new = staged.open()?;
        let has_new_group = files::take_group(&new, &old)?;
        return Ok(files::copy_extended_attributes(&place.open()?, &new)? || has_new_group);
    }
    let folder = place.path.with_file_name("").metadata()?;
    Ok(files::passes_on_group(&folder) && files::take_group(&staged.open()?, &folder)?)
}

/// Whether all chunks of a stored file but the last have `chunk_bytes`, and the last has no more.
async fn has_even_chunks(source: &Source<'_>, chunk_bytes: u64) -> Result<bool> {
    let mut manifest = Manifest::new(source, 0)?;
    while let Some(leaf) = manifest.next_leaf().await? {
        if leaf.length() != chunk_bytes.min(source.file.size - leaf.range.start) {
            return Ok(false);
        }
    }
    Ok(true)
}
