//! Writes blobs. An index file lists only packs that are durable, so an interruption at any point leaves a valid repository.

use futures::future::LocalBoxFuture;
use kepler_types::planted::Bug;
use kepler_types::time::UnixMillis;

use super::lock::HeldLock;
use super::{Repository, places, random};
use crate::format::Id;
use crate::format::body::BlobBody;
use crate::format::documents::{IndexFile, IndexedPack};
use crate::format::pack::{Kind, Packer};
use crate::io::{BlobMap, Folder, Result};

/// Trees fill a pack slowly, so a large one would take its memory for most of a run.
const TREE_PACK_BYTES: usize = 4 << 20;

/// Fills packs, and sends one while it fills the next.
pub struct Writer<'a> {
    lock: &'a HeldLock<'a>,
    /// One for each [`Kind`].
    packers: [Packer; 2],
    /// The size at which the next pack is sent.
    pack_bytes: usize,
    upload: Option<LocalBoxFuture<'static, Result<()>>>,
    unindexed: IndexFile,
    added: Box<dyn BlobMap>,
    /// The packs that it has written.
    pub packs: Vec<Id>,
    /// Their size.
    pub bytes: u64,
}

impl<'a> Writer<'a> {
    pub fn new(lock: &'a HeldLock<'a>) -> Result<Self> {
        Ok(Self {
            lock,
            packers: Default::default(),
            pack_bytes: lock.repository.client.limits.pack_bytes,
            upload: None,
            unindexed: IndexFile::default(),
            added: lock.repository.io.blob_map()?,
            packs: Vec::new(),
            bytes: 0,
        })
    }

    /// Begins with a small pack and doubles the size from there, for a line that may not last for a whole pack.
    pub fn start_small(&mut self) {
        self.pack_bytes /= 16;
    }

    pub fn has(&self, kind: Kind, id: Id) -> Result<bool> {
        Ok(self.added.load(&places::key(kind, id))?.is_some())
    }

    /// Adds a blob unless it has done so before. `id` must be the SHA-256 of its plaintext.
    pub async fn add(&mut self, kind: Kind, id: Id, body: BlobBody) -> Result<()> {
        if self.has(kind, id)? {
            return Ok(());
        }
        self.added.store(&places::key(kind, id), &[])?;
        let Repository { io, key, client, .. } = self.lock.repository;
        let packer = &mut self.packers[kind as usize];
        packer.add(key, random(*io), kind, id, body);
        let full = match kind {
            Kind::Data => self.pack_bytes,
            Kind::Tree => self.pack_bytes.min(TREE_PACK_BYTES),
        };
        if packer.bytes.len() >= full || packer.blobs.len() >= client.limits.blobs {
            self.pack_bytes = client.limits.pack_bytes.min(self.pack_bytes * 2);
            self.send(kind).await?;
        } else if packer.bytes.len() >= full / 4 {
            // This leaves room for the last blob and the header. A buffer that doubles would copy a pack when it is full.
            packer.bytes.reserve_exact(full + full / 3 - packer.bytes.len());
        }
        Ok(())
    }

    /// Lists a pack in the next index file.
    pub async fn list(&mut self, pack: IndexedPack) -> Result<()> {
        let limits = self.lock.repository.client.limits;
        let packs = &mut self.unindexed.packs;
        packs.push(pack);
        let blobs: usize = packs.iter().map(|pack| pack.blobs.len()).sum();
        if packs.len() >= limits.index_packs || blobs >= limits.blobs {
            self.write_index().await?;
        }
        Ok(())
    }

    /// Records in the next index file when a pack has left the index.
    /// The time then changes with the index, and survives the cluster.
    pub async fn retire(&mut self, pack: Id, time: UnixMillis) -> Result<()> {
        self.unindexed.retired.insert(pack, time);
        if self.unindexed.retired.len() >= self.lock.repository.client.limits.blobs {
            self.write_index().await?;
        }
        Ok(())
    }

    /// Makes all that was added durable, and indexes it.
    pub async fn flush(&mut self) -> Result<()> {
        self.send(Kind::Data).await?;
        self.send(Kind::Tree).await?;
        self.write_index().await?;
        self.await_upload().await
    }

    async fn send(&mut self, kind: Kind) -> Result<()> {
        let Repository { io, key, .. } = self.lock.repository;
        let packer = std::mem::take(&mut self.packers[kind as usize]);
        if packer.blobs.is_empty() {
            return Ok(());
        }
        let (bytes, blobs) = packer.finish(key, random(*io));
        let id = Id::of(&bytes);
        self.await_upload().await?;
        self.lock.renew().await?;
        self.packs.push(id);
        self.bytes += bytes.len() as u64;
        self.upload = Some(io.put(Folder::Data.path(id), bytes.into()));
        self.list(IndexedPack { id, blobs }).await
    }

    async fn write_index(&mut self) -> Result<()> {
        if self.unindexed.packs.is_empty() && self.unindexed.retired.is_empty() {
            return Ok(());
        }
        if !Bug::IndexBeforePack.is_planted() {
            self.await_upload().await?;
        }
        self.lock.confirm().await?;
        self.lock
            .repository
            .save_verified(Folder::Index, &std::mem::take(&mut self.unindexed))
            .await
            .map(drop)
    }

    async fn await_upload(&mut self) -> Result<()> {
        if let Some(upload) = self.upload.take() {
            upload.await?;
            self.lock.repository.has_grown.set(true);
        }
        Ok(())
    }
}
