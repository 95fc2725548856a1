//! One search of a backup. It looks at the chunks of every version, because the members list only some of their losses.
//!
//! Invariant: from before the first chunk is stored until all its versions refer to it, [`Repairs::unfinished_on`] is set.
//! Otherwise a crash could leave a shared chunk to be collected with one of its files.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_api::Event;
use kepler_backup::io::{Error, Result};
use kepler_backup::last_replica::{Contents, Repairs, SearchOutcome};
use kepler_backup::repository::Repository;
use kepler_backup::schedule::Backup;
use kepler_base::clock::wall_clock;
use kepler_chunks::retrieval;
use kepler_replication::chunks::HOLDERS_WITHIN;
use kepler_types::chunk::{Chunk, ChunkId, Codec};
use kepler_types::version::Version;
use tokio::time::Instant;
use tracing::{info, warn};

use super::losses::LossWatch;
use super::needs::{Need, Needs};
use crate::ReadError;
use crate::backups::repair::{Repairer, build_manifest};
use crate::backups::sharers::RestoredChunks;
use crate::backups::{Backups, failed};

/// How often a search that downloads checks that it should go on.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// A version takes as much memory as about this many chunk ids.
const IDS_PER_VERSION: usize = 16;

pub(super) struct Search<'a> {
    backups: &'a Backups,
    /// Of the backup.
    name: String,
    contents: Contents<'a>,
    watch: LossWatch,
    checked_at: Instant,
    /// What the members list as lost. A holder may still list such a chunk, if its disk cannot read it.
    reported: BTreeSet<ChunkId>,
    returned: RestoredChunks,
    /// Bounds the versions that wait for their manifests, in chunk ids.
    most_remembered: usize,
    /// The record as it was before this search, once the search has changed it.
    earlier: Option<Repairs>,
    /// Needs that the backup cannot meet.
    lacking: usize,
    result: SearchOutcome,
}

impl<'a> Search<'a> {
    pub fn new(
        backups: &'a Backups,
        name: String,
        repository: &'a Repository<'a>,
        watch: LossWatch,
        reported: BTreeSet<ChunkId>,
        most_remembered: usize,
    ) -> Self {
        Self {
            backups,
            name,
            contents: Contents::new(repository),
            watch,
            checked_at: Instant::now(),
            reported,
            returned: RestoredChunks::for_all_versions(),
            most_remembered,
            earlier: None,
            lacking: 0,
            result: SearchOutcome::default(),
        }
    }

    pub async fn run(mut self) -> SearchOutcome {
        let fetched = Box::pin(self.fetch_all()).await;
        let finished = Box::pin(self.finish()).await;
        if let Err(error) = fetched.and(finished) {
            self.result.error = Some(error.to_string());
        }
        let SearchOutcome { chunks, bytes, .. } = self.result;
        if chunks > 0 {
            warn!(backup = self.name, chunks, bytes, "fetched lost chunks from a backup: check the disks");
            let handles = &self.backups.handles;
            let _ = handles.events.send(Event::Repaired { node: handles.me, chunks, bytes });
        }
        if self.lacking > 0 {
            warn!(
                backup = self.name,
                chunks = self.lacking,
                "a backup lacks lost chunks: `kepler verify --all` lists their files"
            );
        }
        self.result
    }

    async fn fetch_all(&mut self) -> Result<()> {
        self.backups.past.sync_with_majority().await.map_err(failed)?;
        let mut needs = Needs::all(self.backups);
        let mut without_manifest = Vec::new();
        while let Some(batch) = needs.next().await? {
            self.fetch_leaves(&batch).await?;
            for need in batch.iter().filter(|need| need.is_lost_manifest) {
                without_manifest.push(Version::clone(&need.version));
            }
            if without_manifest.len() * IDS_PER_VERSION >= self.most_remembered {
                self.rebuild_manifests(std::mem::take(&mut without_manifest)).await?;
            }
        }
        self.rebuild_manifests(without_manifest).await
    }

    async fn fetch_leaves(&mut self, batch: &[Need]) -> Result<()> {
        let leaves: Vec<&Need> = batch.iter().filter(|need| need.id.codec() == Codec::Raw).collect();
        let ids: Vec<ChunkId> = leaves.iter().map(|need| need.id).collect();
        let holders = self.backups.chunks.pieces(&ids, HOLDERS_WITHIN).await.map_err(failed)?;
        for (need, holders) in leaves.into_iter().zip(holders) {
            let is_suspect = self.reported.contains(&need.id) || !retrieval::is_readable(&holders);
            if !is_suspect || self.is_readable(need.id).await {
                continue;
            }
            self.check_still_wanted().await?;
            match self.contents.leaf(need.id).await {
                Ok(Some(leaf)) => self.store(&need.version, leaf).await?,
                Ok(None) => self.lacking += 1,
                Err(error) => self.skip_damage(error)?,
            }
        }
        Ok(())
    }

    /// Looks for files with the roots of these versions, under any name. Then it fetches the leaves that they lack.
    async fn rebuild_manifests(&mut self, versions: Vec<Version>) -> Result<()> {
        if versions.is_empty() {
            return Ok(());
        }
        self.check_still_wanted().await?;
        let mut sizes = BTreeSet::new();
        let mut by_root = BTreeMap::new();
        for version in versions {
            let Some(content) = &version.content else { continue };
            sizes.insert(content.size);
            by_root.insert(content.root, version);
        }
        let mut files = self.contents.search_files().await?;
        while !by_root.is_empty() {
            match self.contents.next_file(&mut files, &sizes).await {
                Ok(Some(leaves)) => {
                    if let Some((root, nodes)) = build_manifest(leaves)
                        && let Some(version) = by_root.remove(&root)
                    {
                        self.put_back(version, nodes).await?;
                    }
                }
                Ok(None) => break,
                Err(error) => self.skip_damage(error)?,
            }
        }
        self.lacking += by_root.len();
        Ok(())
    }

    async fn put_back(&mut self, version: Version, manifest: Vec<Chunk>) -> Result<()> {
        for node in manifest {
            if !self.is_readable(node.id()).await {
                self.store(&version, node).await?;
            }
        }
        let mut needs = Needs::of(self.backups, vec![version]);
        while let Some(batch) = needs.next().await? {
            self.fetch_leaves(&batch).await?;
        }
        Ok(())
    }

    async fn store(&mut self, version: &Version, chunk: Chunk) -> Result<()> {
        if self.earlier.is_none() {
            self.begin().await?;
        }
        let id = chunk.id();
        let bytes = chunk.bytes().len() as u64;
        self.returned.insert(id.digest());
        Box::pin(Repairer { backups: self.backups, dry_run: false }.place(version, chunk)).await?;
        // A write reuses the shards whose checksums are valid, and those can still be wrong.
        if self.is_readable(id).await {
            info!(backup = self.name, chunk = %id, name = %version.name, "fetched a lost chunk from a backup");
            self.result.chunks += 1;
            self.result.bytes += bytes;
        } else {
            self.result.error =
                Some(format!("chunk {id} of {} was stored again, but cannot be read", version.name));
        }
        Ok(())
    }

    async fn begin(&mut self) -> Result<()> {
        let records = &self.backups.records;
        let earlier = match records.get::<Repairs>(&self.name).await {
            // The record may be among the losses.
            Err(
                ReadError::Undecodable(_)
                | ReadError::ChunkUnavailable(_)
                | ReadError::FileUnavailable { .. },
            ) => {
                records.delete::<Repairs>(&self.name).await.map_err(failed)?;
                None
            }
            stored => stored.map_err(failed)?,
        };
        let earlier = earlier.map(|stored| stored.value).unwrap_or_default();
        self.record(Repairs { unfinished_on: Some(self.backups.handles.me), ..earlier }).await?;
        self.earlier = Some(earlier);
        Ok(())
    }

    /// Gives the chunks that came back the references of all their versions, and counts them in the record.
    async fn finish(&self) -> Result<()> {
        let Some(earlier) = self.earlier else { return Ok(()) };
        self.backups.past.sync_with_majority().await.map_err(failed)?;
        self.backups.visit_versions(&self.returned).await.map_err(failed)?;
        let at = if self.result.chunks > 0 { wall_clock() } else { earlier.at };
        self.record(Repairs { chunks: earlier.chunks + self.result.chunks, at, ..earlier }).await
    }

    async fn record(&self, repairs: Repairs) -> Result<()> {
        let update = self.backups.procedures.update(self.name.clone(), move |_| Ok(Some(repairs)));
        Box::pin(update).await.map_err(failed)
    }

    async fn is_readable(&mut self, id: ChunkId) -> bool {
        let is_readable = self.backups.chunks.fetch(id, None).await.is_ok();
        if is_readable && self.reported.remove(&id) {
            self.result.readable.insert(id);
        }
        is_readable
    }

    /// The chunks of a member that has just gone away look lost too.
    async fn check_still_wanted(&mut self) -> Result<()> {
        if self.checked_at.elapsed() < CHECK_EVERY {
            return Ok(());
        }
        if self.backups.records.get_local::<Backup>(&self.name).await.map_err(failed)?.is_none() {
            return Err(Error::Refused("the backup was removed".to_owned()));
        }
        if self.watch.losses().await.is_none() {
            return Err(Error::Refused(
                "repair was paused, or waits for a member or disk that went away".to_owned(),
            ));
        }
        self.checked_at = Instant::now();
        Ok(())
    }

    /// A damaged or archived pack does not end the search of the others.
    fn skip_damage(&mut self, error: Error) -> Result<()> {
        if !matches!(error, Error::Damaged(_) | Error::Archived(_)) {
            return Err(error);
        }
        self.result.error.get_or_insert_with(|| error.to_string());
        Ok(())
    }
}
