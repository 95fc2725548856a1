//! Files as gateways ask for them: each call from its first step to its last.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures::StreamExt as _;
use kepler_protocol::api;
use kepler_protocol::catalog::command::{self, Command, Consistency, Outcome, Precondition};
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::level::{self, Level};
use kepler_protocol::name::{self, Name};
use kepler_protocol::relocation::{Refusal, Relocation};
use kepler_protocol::version::{Dot, Moved, Version, head};
use kepler_protocol::wire::operations::{Answer, MAX_REPLACED, Question, Replaced};

use super::error::refused;
use super::{
    ByteStream, Files, ListQuery, OpenChunk, Page, Piece, ReadError, Service, Source, WriteError,
    WriteRequest,
};
use crate::clock::wall_clock;

/// Chunks of one file that `stat` asks the members about at a time.
const STAT_BATCH: usize = 1024;

/// The most leaves of a file whose chunks `stat` lists: the answer is built in memory.
const MAX_STAT_CHUNKS: u64 = 65_536;

/// What a chunk counts for that is not fetched yet.
const UNKNOWN_BYTES: usize = 4 << 20;

/// How long people wait for members to say what they hold.
const LOOK_WITHIN: Duration = Duration::from_secs(3);

/// A file opened for reading.
pub struct OpenFile {
    /// The version that is read.
    pub version: Version,
    /// Surviving versions beside it that are not tombstones.
    pub conflicts: usize,
    /// Whether the name is not known to have had any other version, earlier or concurrent.
    pub is_only_version: bool,
    /// Whether a majority was asked.
    pub consistency: Consistency,
    /// Gives the bytes of a range that lies within the file.
    pub reader: Box<dyn Fn(Range<u64>) -> ByteStream + Send + Sync>,
}

impl OpenFile {
    /// The bytes of `range`, which lies within the file. An error names the file.
    pub fn read(&self, range: Range<u64>) -> ByteStream {
        let name = self.version.name.clone();
        Box::pin((self.reader)(range).map(move |piece| piece.map_err(|error| error.of_file(&name))))
    }
}

/// The survivors of a name that are files, and how far they can be relied on.
pub(super) struct Found {
    pub(super) survivors: Vec<Version>,
    pub(super) consistency: Consistency,
    /// Whether another version of the name was deleted.
    has_tombstone: bool,
}

#[async_trait::async_trait]
impl Files for Service {
    /// Each chunk that is stored already has its new reference, where it is durable, before the version is published:
    /// whatever ends of its file meanwhile, nothing of the new one is collected.
    async fn write(&self, request: WriteRequest) -> Result<api::Receipt, WriteError> {
        let (service, chunk_size) = (self.clone(), self.chunk_size);
        self.to_its_end(async move { service.write_cut(request, chunk_size, None).await }).await
    }

    async fn open(&self, name: &Name, version: Option<Dot>) -> Result<OpenFile, ReadError> {
        let (version, found) = match (self.survivor(name, version, Consistency::Local).await, version) {
            (Err(ReadError::NotFound(what)), Some(dot)) => {
                let version = self.remembered(name, dot).await.ok_or_else(|| ReadError::NotFound(what))?;
                let found = Found {
                    survivors: vec![version.clone()],
                    consistency: Consistency::Local,
                    has_tombstone: false,
                };
                (version, found)
            }
            (found, _) => found?,
        };
        let content = version.content.clone().ok_or_else(|| ReadError::NotFound(name.to_string()))?;
        let (service, dot) = (self.clone(), version.dot);
        let reader = move |range: Range<u64>| service.read_range(&content, dot, range);
        Ok(OpenFile {
            is_only_version: version.count == 1 && found.survivors.len() == 1 && !found.has_tombstone,
            version,
            conflicts: found.survivors.len() - 1,
            consistency: found.consistency,
            reader: Box::new(reader),
        })
    }

    async fn head(&self, name: &Name) -> Result<Version, ReadError> {
        let (head, _) = self.survivor(name, None, Consistency::Majority).await?;
        Ok(head)
    }

    async fn delete(
        &self,
        name: &Name,
        version: Option<Dot>,
        precondition: Precondition,
        durability: api::Durability,
    ) -> Result<(), WriteError> {
        let (service, name) = (self.clone(), name.clone());
        let delete = async move { service.delete_name(&name, version, precondition, durability).await };
        self.to_its_end(delete).await
    }

    async fn rename(
        &self,
        from: Name,
        version: Option<Dot>,
        to: Name,
        precondition: Precondition,
        durability: api::Durability,
    ) -> Result<api::Receipt, WriteError> {
        let service = self.clone();
        self.to_its_end(async move { service.relocate(from, version, to, precondition, durability).await })
            .await
    }

    async fn stat(&self, name: &Name) -> Result<api::Stat, ReadError> {
        let (head, found) = self.survivor(name, None, Consistency::Local).await?;
        let dag = self.chunks_of(&head, MAX_STAT_CHUNKS).await?;
        let view = self.chunks.view();
        let wanted = self.roster_status.borrow().replicas().map_or(1, |(wanted, _)| wanted);
        // All at once: who is silent is waited for once.
        let looking = dag.chunks(STAT_BATCH).map(async |batch| {
            let ids: Vec<ChunkId> = batch.iter().map(|(id, _)| *id).collect();
            anyhow::Ok((batch, self.chunks.holders(&ids, LOOK_WITHIN).await?, self.store.held(ids).await?))
        });
        let looked = futures::future::try_join_all(looking).await.map_err(ReadError::Store)?;
        let mut chunks = Vec::with_capacity(dag.len());
        for (batch, holders, here) in looked {
            for (((id, size), holders), here) in batch.iter().zip(holders).zip(here) {
                chunks.push(api::ChunkInfo {
                    cid: *id,
                    size: Some(*size),
                    owners: view.ring().owners(id.key(), wanted),
                    holders,
                    verified_at: here.and_then(|held| held.verified_at),
                });
            }
        }
        let mut versions: Vec<api::VersionInfo> =
            found.survivors.iter().filter_map(|v| version_info(v, v.dot == head.dot)).collect();
        versions.sort_by_key(|v| !v.head);
        let consistency = found.consistency.as_str().to_owned();
        Ok(api::Stat { name: name.clone(), versions, chunks, consistency })
    }

    async fn earlier(&self, name: &Name) -> Result<api::Earlier, ReadError> {
        let survivors = self.store.survivors(name).await?;
        let mut replaced = self.replaced(name).await;
        // A member whose view of the name is ahead remembers what still survives here.
        replaced.retain(|one| survivors.iter().all(|survivor| survivor.version.dot != one.dot));
        let roots: Vec<_> = replaced.iter().map(|one| one.content.root).collect();
        let holders =
            self.chunks.holders(&roots, LOOK_WITHIN).await.map_err(|e| ReadError::Store(e.into()))?;
        let versions = replaced.into_iter().zip(holders).map(|(one, holders)| api::EarlierVersion {
            version: one.dot.to_string(),
            cid: one.content.root,
            size: one.content.size,
            chunks: one.content.chunks,
            content_type: one.content.content_type,
            created_at: one.created_at,
            gone_at: one.gone_at,
            held: !holders.is_empty(),
        });
        Ok(api::Earlier { name: name.clone(), versions: versions.collect() })
    }

    async fn list(&self, query: ListQuery) -> Result<(Page, Consistency), ReadError> {
        if query.prefix.starts_with(char::is_control) {
            return Ok((Page::default(), Consistency::Majority));
        }
        {
            // A newcomer would show a cluster with fewer files than there are. Whoever knew them once lists what it
            // knows, whoever is away. Reads of names need no more than a majority that is ready.
            let roster_status = self.roster_status.borrow();
            if !roster_status.was_caught_up() {
                return Err(ReadError::NotReady(roster_status.reason()));
            }
        }
        let consistency = match self.catalog.command(Command::Sync).await? {
            Outcome::Synced(consistency) => consistency,
            _ => Consistency::Local,
        };
        let ListQuery { prefix, delimiter, after, limit } = query;
        Ok((self.store.list(prefix, delimiter, after, limit).await?, consistency))
    }

    async fn chunk(&self, id: ChunkId) -> Result<OpenChunk, ReadError> {
        let most = self.chunk_size.max(UNKNOWN_BYTES) as u64;
        let (chunk, share) = self.hold_chunk(id, most).await?;
        let (service, size) = (self.clone(), chunk.bytes().len() as u64);
        let reader = move |range| service.read_chunk(chunk, share, range);
        Ok(OpenChunk { size, reader: Box::new(reader) })
    }
}

impl Service {
    /// Writes a file; what is new of it is cut into chunks of this size. With it ends what is `moved`.
    pub(super) async fn write_cut(
        &self,
        request: WriteRequest,
        chunk_size: usize,
        moved: Option<Moved>,
    ) -> Result<api::Receipt, WriteError> {
        let WriteRequest { name, pieces, description, precondition, durability, sums } = request;
        let due = self.answer_due();
        let is_changed = pieces.iter().any(
            |piece| matches!(piece, Piece::Part { from: Source::Name(from, None), .. } if *from == name),
        );
        let pieces = self.find_pieces(pieces, chunk_size).await?;
        let description = description.unwrap_or_else(|| pieces.description());
        if name.is_folder() || name.is_system() || !description.attributes.is_empty() || moved.is_some() {
            self.requires(level::FOLDERS).await?;
        }
        // Whoever changes part of a file replaces what it read, and nothing newer.
        let precondition = match pieces.version_read(&name) {
            Some(dot) if is_changed && precondition == Precondition::None => Precondition::Head(dot),
            _ => precondition,
        };
        let ends = moved.as_ref().map(|moved| &moved.name);
        let mut admitted = self.admit(&name, ends, pieces.size()).await?;
        // While bytes still come nobody knows when the answer is due.
        let due = if pieces.are_stored() { due } else { None };
        let mut write = self.begin(&name, precondition, durability, due, moved).await?;
        let stored = self.store_pieces(&mut write, pieces, description, &mut admitted).await;
        let stored = match (stored, sums) {
            (Ok(stored), Some(sums)) => stored.with_sums(sums).await,
            (stored, _) => stored,
        };
        self.finish(write, stored).await
    }

    pub(super) async fn delete_name(
        &self,
        name: &Name,
        version: Option<Dot>,
        precondition: Precondition,
        durability: api::Durability,
    ) -> Result<(), WriteError> {
        let command = Command::Delete {
            name: name.clone(),
            version,
            precondition,
            durability,
            created_at: wall_clock(),
            by: self.by.clone(),
        };
        match self.catalog.command(command).await? {
            Outcome::Published { .. } => Ok(()),
            other => Err(refused(other, name)),
        }
    }

    /// See [`Relocation`].
    async fn relocate(
        &self,
        from: Name,
        version: Option<Dot>,
        to: Name,
        precondition: Precondition,
        durability: api::Durability,
    ) -> Result<api::Receipt, WriteError> {
        let (_, found) = self.survivor(&from, version, Consistency::Majority).await?;
        self.relocate_found(&found.survivors, &from, to, precondition, durability).await
    }

    /// Moves what was found under a name, and not what is there by now: that may be another file.
    pub(super) async fn relocate_found(
        &self,
        survivors: &[Version],
        from: &Name,
        to: Name,
        precondition: Precondition,
        durability: api::Durability,
    ) -> Result<api::Receipt, WriteError> {
        let not_found = || WriteError::NotFound(from.to_string());
        let Relocation { version, durability, moved } = Relocation::new(survivors, *from == to, durability)
            .map_err(|why| match why {
            Refusal::NotFound => not_found(),
            Refusal::Conflicted => WriteError::Conflicted(from.to_string()),
        })?;
        let pieces = vec![Piece::Whole(Source::Version(Box::new(version)))];
        let request =
            WriteRequest { name: to, pieces, description: None, precondition, durability, sums: None };
        let written = match (moved, self.requires(level::FOLDERS).await) {
            // A member whose level is unknown, as while it is replaced, counts as too old but is no reason to give up atomicity.
            (Some(moved), Err(WriteError::MemberTooOld(member)))
                if self
                    .chunks
                    .view()
                    .member(&member)
                    .is_some_and(|old| old.metadata.level < level::FOLDERS) =>
            {
                self.copy_then_delete(request, moved).await
            }
            (moved, _) => self.write_cut(request, self.chunk_size, moved).await,
        };
        written.map_err(|error| match error {
            WriteError::NotFound(_) => not_found(),
            error => error,
        })
    }

    /// Moves a file in two steps, for a cluster with a member that predates atomic moves. The old name is deleted only once
    /// a majority has the new one, so a failure in between leaves the file under both names, never under none.
    async fn copy_then_delete(&self, copy: WriteRequest, moved: Moved) -> Result<api::Receipt, WriteError> {
        let durability = copy.durability;
        let receipt = self.write_cut(copy, self.chunk_size, None).await?;
        match self.delete_name(&moved.name, Some(moved.dot), Precondition::None, durability).await {
            Ok(()) | Err(WriteError::NotFound(_)) => Ok(receipt),
            // "No quorum" would tell the client that nothing has changed.
            // The copy exists, so no error may say that nothing was changed.
            Err(error) => {
                let (answered, needed) = match error {
                    WriteError::NoQuorum { answered, needed }
                    | WriteError::Unknown { answered, needed, .. } => (answered, needed),
                    _ => (0, 1),
                };
                let version = receipt.version.parse().expect("a receipt names a version");
                Err(WriteError::Unknown { version, answered, needed })
            }
        }
    }

    /// The survivors of a name. Whoever writes what it reads takes nothing less than a majority's word.
    pub(super) async fn find(&self, name: &Name, least: Consistency) -> Result<Found, ReadError> {
        match self.catalog.command(Command::Read { name: name.clone(), least }).await? {
            Outcome::Read { mut survivors, consistency } => {
                let has_tombstone = survivors.iter().any(Version::is_tombstone);
                survivors.retain(|v| !v.is_tombstone());
                if survivors.is_empty() {
                    return Err(ReadError::NotFound(name.to_string()));
                }
                Ok(Found { survivors, consistency, has_tombstone })
            }
            Outcome::Refused(command::Refusal::NotReady(reason)) => Err(ReadError::NotReady(reason)),
            Outcome::Refused(command::Refusal::NoQuorum { answered, needed }) => {
                Err(ReadError::NoQuorum { answered, needed })
            }
            other => Err(ReadError::Store(anyhow::anyhow!("the catalog answered a read with {other:?}"))),
        }
    }

    /// The head of a name, or one of its survivors.
    pub(super) async fn survivor(
        &self,
        name: &Name,
        version: Option<Dot>,
        least: Consistency,
    ) -> Result<(Version, Found), ReadError> {
        let found = self.find(name, least).await?;
        let wanted = match version {
            None => head(&found.survivors),
            Some(dot) => found.survivors.iter().find(|v| v.dot == dot),
        };
        match wanted {
            Some(version) => Ok((version.clone(), found)),
            None => Err(ReadError::NotFound(match version {
                None => name.to_string(),
                Some(dot) => format!("{name} in version {dot}, which is neither current nor retained"),
            })),
        }
    }

    /// Whether every member understands what came with this level. Once they did they always do ([`level`]): a member whose
    /// disk was lost is not known to, until it is admitted again, but nobody joins with an older program.
    async fn requires(&self, needed: Level) -> Result<(), WriteError> {
        let oldest = {
            let roster_status = self.roster_status.borrow();
            let roster =
                roster_status.roster().ok_or_else(|| WriteError::NotReady(roster_status.reason()))?;
            roster.oldest(&self.chunks.view())
        };
        match oldest {
            Some((level, member)) if level < needed && !self.has_system_names().await => {
                Err(WriteError::MemberTooOld(member))
            }
            _ => Ok(()),
        }
    }

    /// Whether the store has written anything under names of its own, which it does from [`level::FOLDERS`] on.
    async fn has_system_names(&self) -> bool {
        let first = self.store.list(name::OWN.to_owned(), None, None, 1).await;
        first.is_ok_and(|page| !page.files.is_empty())
    }

    /// What members remember of a name, each version once, the last to go first; at most [`MAX_REPLACED`].
    pub(super) async fn replaced(&self, name: &Name) -> Vec<Replaced> {
        let answers = self.ask(self.some().0, &Question::Replaced(name.clone())).await;
        let mut found: BTreeMap<Dot, Replaced> = BTreeMap::new();
        for answer in answers.into_values() {
            let Some(Answer::Replaced(replaced)) = answer else { continue };
            for one in replaced.into_iter().take(MAX_REPLACED) {
                let known = found.entry(one.dot).or_insert_with(|| one.clone());
                known.gone_at = known.gone_at.min(one.gone_at);
            }
        }
        let mut found: Vec<Replaced> = found.into_values().collect();
        found.sort_by_key(|one| std::cmp::Reverse((one.gone_at, one.created_at, one.dot)));
        found.truncate(MAX_REPLACED);
        found
    }

    /// A version that does not survive, by what members remember of it.
    async fn remembered(&self, name: &Name, dot: Dot) -> Option<Version> {
        let found = self.replaced(name).await.into_iter().find(|one| one.dot == dot)?;
        Some(found.into_version(name))
    }
}

fn version_info(version: &Version, head: bool) -> Option<api::VersionInfo> {
    let content = version.content.as_ref()?;
    Some(api::VersionInfo {
        version: version.dot.to_string(),
        head,
        cid: content.root,
        size: content.size,
        chunks: content.chunks,
        content_type: content.content_type.clone(),
        created_at: version.created_at,
        supersedes: version.context.iter().map(Dot::to_string).collect(),
        attributes: content.attributes.clone(),
    })
}
