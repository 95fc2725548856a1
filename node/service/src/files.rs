//! Files and folders. [`Files`] writes, opens, deletes and moves a single file, and reports what is known about its name.
//!
//! | module | owns |
//! | --- | --- |
//! | `folders` | moving, copying and deleting whole folders |
//! | `multipart` | multipart uploads |
//! | `locks` | WebDAV locks |
//! | `quotas` | quota settings |
//! | `changes` | the change feed |

pub(crate) mod changes;
pub(crate) mod folders;
pub(crate) mod locks;
pub(crate) mod multipart;
pub(crate) mod quotas;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use kepler_api as api;
use kepler_api::Durability;
use kepler_catalog::command::{Consistency, Precondition};
use kepler_chunks::coding::inspection::owners;
use kepler_records::history::object_version::{Protection, without_label};
use kepler_records::rename::{Rename, rename};
use kepler_replication::chunks::Chunks;
use kepler_replication::{Handles, RosterStatus};
use kepler_store::Store;
use kepler_types::access::CallerId;
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::version::{Dot, Version, count_conflicts};
use tokio::sync::watch;

use self::changes::Feed;
use self::folders::Folders;
use self::locks::Locks;
use self::multipart::Multipart;
use self::quotas::Quotas;
use crate::people::keys::KeyLayers;
use crate::storage::inspection::{StorageLayout, find};
use crate::storage::names::{LiveVersions, Names};
use crate::storage::{Options, Past, Procedures, Reader, Role, Storage, Writer};
use crate::{ByteStream, ReadError, Receipt, WriteError, WriteRequest};

/// Chunks of one file that `stat` asks the members about in one request.
const STAT_BATCH: usize = 1024;

/// The most leaves of a file whose chunks `stat` lists, because the answer is built in memory.
const MAX_STAT_CHUNKS: u64 = 65_536;

/// How long members have to say which chunks they hold.
const LOOK_WITHIN: Duration = Duration::from_secs(3);

pub(crate) struct FileServices {
    pub files: Arc<Files>,
    pub folders: Arc<Folders>,
    pub multipart: Arc<Multipart>,
    pub locks: Arc<Locks>,
    pub quotas: Quotas,
    pub feed: Feed,
}

impl FileServices {
    pub fn new(storage: &Storage, keys: &KeyLayers) -> Self {
        let locks = Arc::new(Locks::new(storage, keys.authenticator.clone()));
        Self {
            files: Arc::new(Files::new(storage)),
            folders: Arc::new(Folders::new(storage, keys.shared_folders.clone(), locks.clone())),
            multipart: Arc::new(Multipart::new(storage)),
            locks,
            quotas: Quotas::new(storage),
            feed: Feed::new(storage),
        }
    }
}

/// A file opened for reading.
pub struct OpenFile {
    pub version: Version,
    /// See [`count_conflicts`].
    pub conflicts: usize,
    /// Whether the name is not known to have had any other version, earlier or concurrent.
    pub is_only_version: bool,
    /// Whether a majority was asked.
    pub consistency: Consistency,
    reader: Box<dyn Fn(Range<u64>) -> ByteStream + Send + Sync>,
}

impl OpenFile {
    /// The bytes of `range`, which must lie within the file. An error names the file.
    pub fn read(&self, range: Range<u64>) -> ByteStream {
        let name = self.version.name.clone();
        Box::pin((self.reader)(range).map(move |piece| piece.map_err(|error| error.of_file(&name))))
    }

    /// The same file, whose reads pass through `wrap`.
    pub(crate) fn map_bytes(self, wrap: impl Fn(ByteStream) -> ByteStream + Send + Sync + 'static) -> Self {
        let reader = self.reader;
        Self { reader: Box::new(move |range| wrap(reader(range))), ..self }
    }

    /// The same file, with another source for its bytes.
    #[must_use]
    pub fn read_by(&self, reader: impl Fn(Range<u64>) -> ByteStream + Send + Sync + 'static) -> Self {
        Self { version: self.version.clone(), reader: Box::new(reader), ..*self }
    }
}

/// Operations on single files. A change runs to its end even if the client disconnects.
pub struct Files {
    store: Store,
    chunks: Chunks,
    roster_status: watch::Receiver<RosterStatus>,
    names: Arc<Names>,
    reader: Arc<Reader>,
    writer: Arc<Writer>,
    past: Arc<Past>,
    procedures: Arc<Procedures>,
}

impl Files {
    fn new(storage: &Storage) -> Self {
        let Storage { handles, chunks, names, reader, writer, past, procedures, .. } = storage.clone();
        let Handles { store, roster_status, .. } = handles;
        Self { store, chunks, roster_status, names, reader, writer, past, procedures }
    }

    /// Writes a file. `protection` is the lock that an S3 client asks for in a versioned bucket.
    pub async fn write(
        &self,
        request: WriteRequest,
        protection: Option<Protection>,
        by: Option<CallerId>,
    ) -> Result<Receipt, WriteError> {
        let writer = self.writer.clone();
        let options = Options { by, role: Role::New(protection), ..Options::default() };
        self.writer.detached(async move { writer.write(request, options).await }).await
    }

    /// Deletes a name, or only its surviving version `version`.
    pub async fn delete(
        &self,
        name: &Name,
        version: Option<Dot>,
        precondition: Precondition,
        durability: Durability,
        by: Option<CallerId>,
    ) -> Result<(), WriteError> {
        let writer = self.writer.clone();
        let name = name.clone();
        let delete = async move { writer.delete(&name, version, precondition, durability, by).await };
        self.writer.detached(delete).await
    }

    pub async fn rename(&self, request: Rename, by: Option<CallerId>) -> Result<Receipt, WriteError> {
        let procedures = self.procedures.clone();
        let receipt = self.writer.detached(async move { procedures.run(rename(request), by).await }).await?;
        Receipt::try_from(receipt).map_err(|error| WriteError::Store(error.into()))
    }

    /// Opens the head of a name, one of its surviving or past versions, or a replaced version that members still remember.
    pub async fn open(&self, name: &Name, version: Option<Dot>) -> Result<OpenFile, ReadError> {
        let found = match version {
            Some(dot) => self.names.version(name, dot, Consistency::Local).await,
            None => self.names.survivor(name, None, Consistency::Local).await,
        };
        let (version, found) = match (found, version) {
            (Err(error @ (ReadError::NotFound(_) | ReadError::NoQuorum { .. })), Some(dot)) => {
                let replaced = self.past.replaced(name).await?.into_iter().find(|one| one.dot == dot);
                let version = replaced.ok_or(error)?.into_version(name);
                let survivors = vec![version.clone()];
                (version, LiveVersions { survivors, consistency: Consistency::Local, has_tombstone: false })
            }
            (found, _) => found?,
        };
        let content = version.content.clone().ok_or_else(|| ReadError::NotFound(name.into()))?;
        let reader = self.reader.clone();
        let dot = version.dot;
        Ok(OpenFile {
            is_only_version: version.depth() == 1 && found.survivors.len() == 1 && !found.has_tombstone,
            version,
            conflicts: count_conflicts(&found.survivors),
            consistency: found.consistency,
            reader: Box::new(move |range| reader.read_range(&content, dot, range)),
        })
    }

    /// The head and the conflicts of a name, and the owners and holders of its head's chunks.
    pub async fn stat(&self, name: &Name) -> Result<api::Stat, ReadError> {
        let (head, found) = self.names.survivor(name, None, Consistency::Local).await?;
        let dag = self.reader.chunks_of(&head, MAX_STAT_CHUNKS).await?;
        let view = self.chunks.view();
        let storing = StorageLayout::of(&self.roster_status.borrow());
        // All batches at once, so that a silent member costs one timeout.
        let looking = dag.chunks(STAT_BATCH).map(async |batch| {
            let ids: Vec<ChunkId> = batch.iter().map(|(id, _)| *id).collect();
            anyhow::Ok((
                batch,
                find(&self.chunks, &ids, LOOK_WITHIN).await?,
                self.store.chunks().held(ids).await?,
            ))
        });
        let looked = futures::future::try_join_all(looking).await.map_err(ReadError::Store)?;
        let mut chunks = Vec::with_capacity(dag.len());
        for (batch, pieces, here) in looked {
            for (((id, size), pieces), here) in batch.iter().zip(pieces).zip(here) {
                let goal = pieces.goal(*size, storing.redundancy, view.ring());
                chunks.push(api::ChunkInfo {
                    cid: *id,
                    size: Some(*size),
                    owners: owners(view.ring(), id, goal, storing.copies),
                    holders: pieces.holders(),
                    coding: pieces.coding(goal),
                    verified_at: here.and_then(|held| held.verified_at),
                });
            }
        }
        let mut versions: Vec<api::VersionInfo> =
            found.survivors.iter().filter_map(|v| version_info(v, v.dot == head.dot)).collect();
        versions.sort_by_key(|v| !v.head);
        versions.truncate(1 + count_conflicts(&found.survivors));
        let consistency = found.consistency.as_str().to_owned();
        Ok(api::Stat { name: name.clone(), versions, chunks, consistency })
    }

    /// Describes `replaced` versions of a name, and whether they are still readable.
    pub async fn earlier(
        &self,
        name: &Name,
        mut replaced: Vec<api::wire::Replaced>,
    ) -> Result<api::Earlier, ReadError> {
        let survivors = self.store.catalog().survivors(name).await?;
        // A member that is ahead of this node reports versions that still survive here.
        replaced.retain(|one| survivors.iter().all(|survivor| survivor.version.dot != one.dot));
        let roots: Vec<_> = replaced.iter().map(|one| one.content.root).collect();
        let found = find(&self.chunks, &roots, LOOK_WITHIN).await.map_err(|e| ReadError::Store(e.into()))?;
        let versions = replaced.into_iter().zip(found).map(|(one, found)| api::EarlierVersion {
            version: one.dot.to_string(),
            cid: one.content.root,
            size: one.content.size,
            chunks: one.content.chunks,
            content_type: one.content.content_type,
            created_at: one.created_at,
            gone_at: one.gone_at,
            held: found.margin() >= 0,
        });
        Ok(api::Earlier { name: name.clone(), versions: versions.collect() })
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
        attributes: without_label(content.attributes.clone()),
    })
}
