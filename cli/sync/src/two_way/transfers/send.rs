//! The steps that change the store or read its history. Every write has a condition, so it replaces only the version
//! that it names. A concurrent version survives, and the next round splits it off.

use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use indicatif::ProgressBar;
use kepler_local::item::Item;
use kepler_protocol::api::endpoint::{CopyFile, DeleteFile, ListVersions, MoveFile, MoveFolder, StatFile};
use kepler_protocol::api::{CopyRequest, FolderLine, FolderRequest, Receipt, VersionInfo};
use kepler_protocol::file_meta::FileMeta;
use kepler_protocol::name::Name;
use kepler_requests::{Cause, Client, ErrorExt as _, Failure};
use kepler_sync::{Content, Entry, Expect, Outcome, Remote, Save};
use kepler_transfer::look_up;
use kepler_transfer::strays::Sign;
use kepler_transfer::upload::{
    Condition, LARGE, Reuse, Source, Turn, UnansweredAttempts, Upload, store_described,
};

use super::folder_metadata;
use crate::two_way::Config;
use crate::two_way::disk::{Disk, stamp};
use crate::two_way::feed::history;

#[derive(Clone, Copy)]
pub struct Sender<'a> {
    pub client: &'a Client,
    pub config: &'a Config,
    pub disk: &'a Disk<'a>,
    /// See [`Save::writer`].
    pub writer: &'a str,
    pub bar: &'a ProgressBar,
    /// Where the task notes the attempts that got no answer.
    pub unanswered: &'a UnansweredAttempts,
    /// See [`Upload::lacks_room`].
    pub lacks_room: bool,
    /// See [`Upload::turn`].
    pub turn: Option<&'a Arc<Turn>>,
}

impl Sender<'_> {
    pub async fn upload(&self, entry: &Entry) -> Result<Outcome> {
        let Self { client, config, disk, writer, bar, unanswered, lacks_room, turn } = *self;
        let local = entry.local.as_ref().context("it has no local file")?;
        let path = disk.path(&entry.path)?;
        let found = path.symlink_metadata()?;
        let check = |found: &_| stamp::check(&path, found, &local.stamp);
        check(&found)?;
        let (source, target) = match &local.content {
            Content::File { .. } => (Source::File(path.clone()), None),
            Content::Link(target) => (Source::NOTHING, Some(target.clone())),
            Content::Folder => (Source::NOTHING, None),
        };
        let mode = entry.mode_to_store();
        let mut upload = Upload {
            durability: config.durability,
            condition: condition(entry),
            attributes: Item { mode, ..Item::local(Vec::new(), &found, target) }.attributes()?,
            reuse: Reuse::Unchanged,
            unanswered: Some(unanswered.clone()),
            lacks_room,
            turn: turn.cloned(),
            ..Upload::new(source, config.name(&entry.path)?)
        };
        // A multipart upload resumes only with the same attributes, so it gets no stamp.
        if let Content::File { cid, size: ..LARGE } = local.content {
            let save = Save { writer, time: SystemTime::now().into() };
            save.stamp(&mut upload.attributes, upload.name.as_str(), cid)?;
        }
        let describe = |now: &_| check(now).map(|()| upload.attributes.clone());
        let Receipt { cid, size, version, .. } = store_described(client, &upload, describe, bar).await?;
        let content = match &local.content {
            Content::File { cid: local, .. } => {
                disk.state.note_alias(*local, cid)?;
                Content::File { cid, size }
            }
            other => other.clone(),
        };
        Ok(Outcome::Stored(Remote {
            content,
            mode,
            mtime: None,
            is_undated: false,
            version,
            has_conflicts: false,
        }))
    }

    pub async fn rename(&self, from: &Entry, to: &Entry) -> Result<Outcome> {
        self.disk.check_absent(&from.path)?;
        let version = from.base_version().context("it has no stored version")?;
        let receipt = self.move_version(&from.path, version, &to.path).await?;
        Ok(Outcome::Moved { version: receipt.version, from: Box::new(from.clone()) })
    }

    /// Moves a folder with everything that the store has in it, including its history policy.
    pub async fn move_folder(&self, from: &Entry, to: &Entry) -> Result<Outcome> {
        self.disk.check_folder_has_left(from)?;
        self.run_folder_job(&from.path, &to.path).await?;
        // The job leaves behind what other machines have saved since it began.
        let left = self.client.scoped_listing(self.config.name(&from.path)?.as_str(), None).await?.page.files;
        if !left.is_empty() && self.disk.check_absent(&from.path).is_ok() {
            self.run_folder_job(&from.path, &to.path).await?;
        }
        Ok(Outcome::Changed)
    }

    async fn run_folder_job(&self, from: &str, to: &str) -> Result<()> {
        let request = FolderRequest::new(self.config.name(from)?, self.config.name(to)?);
        let failed = |line| match line {
            FolderLine::Total { failed, .. } => Ok(Some(failed)),
            _ => Ok(None),
        };
        let left_behind =
            self.client.call_with(MoveFolder, &request).open().await?.until_total(failed).await?;
        ensure!(left_behind == 0, "it was only partly moved");
        Ok(())
    }

    /// Gives a stored file or folder a conflict name.
    pub async fn move_aside(&self, entry: &Entry) -> Result<Outcome> {
        let copy = self.config.own_conflict_path(entry.path.trim_end_matches('/'));
        if entry.is_folder() {
            self.run_folder_job(&entry.path, &format!("{copy}/")).await?;
            return Ok(Outcome::Changed);
        }
        let remote = entry.remote.as_ref().context("it has no stored version")?;
        match self.move_version(&entry.path, &remote.version, &copy).await {
            // Another machine was first.
            Err(error) if Cause::of(&error) == Cause::NotFound => Ok(Outcome::Split { has_copies: false }),
            moved => moved.map(|_| Outcome::Changed),
        }
    }

    /// Deletes the markers of the folder that has this file's name.
    pub async fn clear_name(&self, file: &Entry) -> Result<Outcome> {
        let state = self.disk.state;
        for path in state.stored_in(&file.path)?.iter().rev().filter(|path| path.ends_with('/')) {
            self.delete_if_unchanged(&state.entry(path)?).await?;
        }
        Ok(Outcome::Changed)
    }

    async fn delete_if_unchanged(&self, entry: &Entry) -> Result<()> {
        let deletion = self.deletion(&self.config.name(&entry.path)?, None);
        match self.client.call(deletion).condition(&condition(entry)).send().await {
            // Another machine was first.
            Err(error) if matches!(error.status(), Some(404 | 412)) => Ok(()),
            deleted => deleted,
        }
    }

    /// Stores a version again that this sync has deleted or emptied.
    pub async fn revive(&self, entry: &Entry) -> Result<Outcome> {
        let version = entry.wanted_back().context("no version is wanted back")?;
        match self.copy_version(&entry.path, version, &entry.path, &condition(entry)).await {
            Err(error) if Cause::of(&error) == Cause::NotFound => Ok(Outcome::Lost),
            copied => copied.map(|()| Outcome::Changed),
        }
    }

    pub async fn delete(&self, entry: &Entry) -> Result<Outcome> {
        self.disk.check_absent(&entry.path)?;
        if entry.is_folder() {
            for file in folder_metadata::stored(self.disk.state, self.config, &entry.path)? {
                self.delete_if_unchanged(&file).await?;
            }
        }
        // With the version, a concurrent one that has just surfaced survives.
        let version = entry.base_version().filter(|_| !entry.is_folder());
        let deletion = self.deletion(&self.config.name(&entry.path)?, version);
        self.client.call(deletion).condition(&condition(entry)).send().await?;
        Ok(Outcome::Gone)
    }

    /// Deletes the stored file if it has one of the signs of a stray. Returns whether it had.
    pub async fn delete_stray(&self, entry: &Entry, signs: &[Sign]) -> Result<bool> {
        let remote = entry.remote.as_ref().context("it has no stored version")?;
        let name = self.config.name(&entry.path)?;
        let history = ListVersions { name: name.clone(), after: None, limit: None, follow: false };
        let versions = match self.client.call(history).send().await {
            // The key may not read history.
            Err(error) if matches!(error.status(), Some(403 | 404)) => return Ok(false),
            page => page?.versions,
        };
        let (head, earlier): (Vec<_>, Vec<_>) =
            versions.into_iter().partition(|it| it.version == remote.version);
        if !head.iter().any(|head| signs.iter().any(|sign| sign.is_on(head, &earlier))) {
            return Ok(false);
        }
        let version = (!entry.is_folder()).then_some(remote.version.as_str());
        self.client.call(self.deletion(&name, version)).condition(&condition(entry)).send().await?;
        Ok(true)
    }

    /// Deletes each concurrent version. One that is not redundant is first copied to a name that every client derives alike.
    pub async fn split_conflicts(&self, entry: &Entry) -> Result<Outcome> {
        let name = self.config.name(&entry.path)?;
        let stat = self.client.call(StatFile { name: name.clone() }).send().await?;
        ensure!(stat.consistency == "majority", Failure::Partial);
        let (head, others) = stat.versions.split_first().context("the node returned no version")?;
        let mut has_copies = false;
        for other in others {
            if !is_redundant(&name, other, head) {
                self.copy_conflict(&entry.path, other).await?;
                has_copies = true;
            }
            self.client.call(self.deletion(&name, Some(&other.version))).send().await?;
        }
        Ok(Outcome::Split { has_copies })
    }

    pub async fn check_history(&self, entry: &Entry) -> Result<Outcome> {
        let base = entry.base_version().context("it has no stored version")?;
        let folder = entry.base_folder().unwrap_or(&self.config.prefix);
        let name = format!("{folder}{}", entry.base_path().unwrap_or(&entry.path)).parse()?;
        match history::has_ended(self.client, &name, base).await {
            Err(error) if error.is::<history::StillCurrent>() && entry.base_folder().is_some() => {
                Ok(Outcome::LeftBehind)
            }
            // The store has lost the move of its folder.
            Err(error) if error.is::<history::StillCurrent>() && entry.base_path().is_some() => {
                Ok(Outcome::Ended(false))
            }
            ended => ended.map(Outcome::Ended),
        }
    }

    async fn copy_conflict(&self, path: &str, other: &VersionInfo) -> Result<()> {
        let parts: Vec<_> = other.version.rsplitn(3, '.').collect();
        let [sequence, _, node] = parts[..] else { anyhow::bail!("invalid version {}", other.version) };
        let copy = self.config.conflict_path(path, &format!("{node}-{sequence}"), other.created_at);
        match self.copy_version(path, &other.version, &copy, &Condition::Absent).await {
            Err(error) if Cause::of(&error) == Cause::PreconditionFailed => {
                let found = look_up(self.client, &self.config.name(&copy)?, None).await?;
                ensure!(found.root == other.cid, "{copy} is in the way of a conflict copy: rename it");
                Ok(())
            }
            copied => copied,
        }
    }

    async fn move_version(&self, from: &str, version: &str, to: &str) -> Result<Receipt> {
        let request = self.relocation(from, version, to)?;
        self.client.call_with(MoveFile::default(), &request).condition(&Condition::Absent).send().await
    }

    async fn copy_version(&self, from: &str, version: &str, to: &str, condition: &Condition) -> Result<()> {
        let request = self.relocation(from, version, to)?.into();
        self.client.call_with(CopyFile::default(), &request).condition(condition).send().await.map(drop)
    }

    fn relocation(&self, from: &str, version: &str, to: &str) -> Result<CopyRequest> {
        Ok(CopyRequest {
            from: Some(self.config.name(from)?),
            version: Some(version.to_owned()),
            durability: self.config.durability,
            ..CopyRequest::new(self.config.name(to)?)
        })
    }

    fn deletion(&self, name: &Name, version: Option<&str>) -> DeleteFile {
        DeleteFile {
            name: name.clone(),
            version: version.map(str::to_owned),
            durability: self.config.durability,
        }
    }
}

/// Whether a concurrent version equals the head, or is an earlier save of the head's writer.
fn is_redundant(name: &Name, other: &VersionInfo, head: &VersionInfo) -> bool {
    let [earlier, later] = [other, head].map(|it| Save::of(&it.attributes, name.as_str(), it.cid));
    let kind = |version: &VersionInfo| FileMeta::of(&version.attributes).kind;
    (other.cid == head.cid && kind(other) == kind(head))
        || earlier.zip(later).is_some_and(|(earlier, later)| earlier.is_replaced_by(later))
}

fn condition(entry: &Entry) -> Condition {
    match entry.expect() {
        Expect::Absent => Condition::Absent,
        Expect::Version(version) => Condition::Is(version),
    }
}
