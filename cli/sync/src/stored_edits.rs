//! Tells a save from elsewhere, which an upload must not replace or delete, from a file that this folder has synchronized.

use anyhow::{Result, bail, ensure};
use kepler_local::item::{Item, Kind};
use kepler_protocol::api::Durability;
use kepler_protocol::api::endpoint::ListVersions;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::name::Name;
use kepler_requests::Client;
use kepler_transfer::upload::Condition;

use crate::cids::is_refusal;
use crate::journal::Journal;

pub const CONFLICT: &str = "the stored file was changed since the last sync of this folder";

const NEWER: &str =
    "the store has a newer file from elsewhere: add --update to keep it, or --force to replace it";

pub struct StoredEdits<'a> {
    pub client: &'a Client,
    pub journal: &'a Journal,
    pub durability: Durability,
    /// Whether saves from elsewhere are replaced and deleted too.
    pub force: bool,
}

impl StoredEdits<'_> {
    /// Fails if replacing `stored` would destroy a save from elsewhere. Returns the condition that also protects a save made
    /// since the listing.
    pub async fn check_replaceable(
        &self,
        stored: &Item,
        local: &Item,
        name: &Name,
        is_damaged: bool,
    ) -> Result<Condition> {
        let Some((cid, version)) = self.protected(stored) else { return Ok(Condition::None) };
        if !self.journal.has_path(&stored.path) {
            ensure!(is_damaged || !self.is_newer_work(stored, cid, local), "{name}: {NEWER}");
            return Ok(Condition::None);
        }
        if !self.is_own(stored, cid, version, name).await? {
            ensure!(!local.is_older_file_than(stored), "{name}: {NEWER}");
            bail!("{name}: {CONFLICT}: add --force to replace it");
        }
        // A condition needs a majority, and a fast write has to work without one.
        Ok(if self.durability == Durability::Fast {
            Condition::None
        } else {
            Condition::Is(version.to_owned())
        })
    }

    /// Fails if deleting `stored` would destroy a save from elsewhere. A file that was never synchronized is no such save: it
    /// is what `--delete` asks to remove.
    pub async fn check_deletable(&self, stored: &Item, name: &Name) -> Result<()> {
        if let Some((cid, version)) = self.protected(stored)
            && self.journal.has_path(&stored.path)
        {
            ensure!(
                self.is_own(stored, cid, version, name).await?,
                "{name}: {CONFLICT}: add --force to delete it"
            );
        }
        Ok(())
    }

    /// The CID and version of a file, unless nothing is protected.
    fn protected<'s>(&self, stored: &'s Item) -> Option<(ChunkId, &'s str)> {
        match (&stored.kind, &stored.version) {
            (Kind::File { cid: Some(cid), .. }, Some(version)) if !self.force => Some((*cid, version)),
            _ => None,
        }
    }

    async fn is_own(&self, stored: &Item, cid: ChunkId, version: &str, name: &Name) -> Result<bool> {
        Ok(self.journal.has_version(&stored.path, version)
            || self.journal.is_unanswered(stored)
            || self.is_last_synced(&stored.path, cid, name).await?)
    }

    /// Whether `cid` is the content that was last synchronized at `path`. The journal has no order, so only history tells a
    /// change of time or mode from the restore of an earlier version. Without history, any content that was synchronized counts.
    async fn is_last_synced(&self, path: &[u8], cid: ChunkId, name: &Name) -> Result<bool> {
        if !self.journal.has_content(path, cid) {
            return Ok(false);
        }
        let request = ListVersions { name: name.clone(), after: None, limit: None, follow: false };
        let newest_first = match self.client.call(request).send().await {
            Err(error) if is_refusal(&error) => return Ok(true),
            page => page?.versions,
        };
        let last_synced = newest_first.iter().find(|past| self.journal.has_version(path, &past.version));
        Ok(last_synced.is_none_or(|past| past.cid == cid))
    }

    /// Whether a stored file is newer than the local one, and came from elsewhere. Going back to an older file of one's own
    /// is no accident.
    fn is_newer_work(&self, stored: &Item, cid: ChunkId, local: &Item) -> bool {
        // Without a journal, a file that was put in place after the stored one was written is taken for such a return.
        let is_put_back = self.journal.is_empty() && local.changed > stored.changed;
        local.is_older_file_than(stored) && !is_put_back && !self.journal.has_content(&stored.path, cid)
    }
}
