//! Finds and reads blobs. Only the lists of packs and index files are in memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;

use bytes::Bytes;
use futures::StreamExt as _;
use kepler_types::time::UnixMillis;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::Repository;
use super::lock::HeldLock;
use super::places::{Place, Places};
use crate::format::Id;
use crate::format::body::BlobBody;
use crate::format::documents::{IndexFile, IndexedPack};
use crate::format::pack::{self, Kind};
use crate::format::tree::Tree;
use crate::io::{Error, Folder, ListedFile, Result};

/// Small blobs are read in blocks of this size, because their neighbours are usually wanted next.
const BLOCK: u64 = 1 << 20;

/// The most blocks that are cached.
const BLOCKS: usize = 16;

#[derive(Clone, Copy, Debug)]
pub struct Location {
    pub pack: Id,
    pub offset: u32,
    pub length: u32,
    pub is_compressed: bool,
}

/// The blobs that the index files list.
pub struct Index<'a> {
    repository: &'a Repository<'a>,
    /// The index files that were read.
    pub files: Vec<Id>,
    /// Those that cannot be read.
    pub damaged_files: Vec<Id>,
    /// The packs that a prune has taken out of the index, and when. One that is in `packs` too is still in use.
    pub retired: BTreeMap<Id, UnixMillis>,
    /// The packs that the files list. One may come twice.
    pub packs: Vec<Id>,
    /// Those of them that are missing, too short or known to be damaged.
    pub unsound: BTreeSet<Id>,
    /// The packs that the target has.
    pub stored: BTreeMap<Id, ListedFile>,
    places: Places,
    blocks: VecDeque<((Id, u64), Bytes)>,
}

impl<'a> Index<'a> {
    pub async fn load(repository: &'a Repository<'a>, damaged: &BTreeSet<Id>) -> Result<Self> {
        // In this order, because another runner writes a pack before its index.
        let files = repository.io.list(Folder::Index).await?;
        let stored = repository.io.list(Folder::Data).await?;
        let mut index = Self {
            repository,
            files: Vec::new(),
            damaged_files: Vec::new(),
            retired: BTreeMap::new(),
            packs: Vec::new(),
            unsound: BTreeSet::new(),
            stored: stored.into_iter().map(|file| (file.id, file)).collect(),
            places: Places(repository.io.blob_map()?),
            blocks: VecDeque::new(),
        };
        let mut loading = pin!(repository.load_each::<IndexFile>(Folder::Index, files));
        while let Some((id, loaded)) = loading.next().await {
            match loaded {
                Err(Error::Damaged(_)) => index.damaged_files.push(id),
                file => index.add_file(id, file?, damaged)?,
            }
        }
        Ok(index)
    }

    fn add_file(&mut self, id: Id, file: IndexFile, damaged: &BTreeSet<Id>) -> Result<()> {
        self.files.push(id);
        for pack in file.packs {
            self.add(&pack, damaged.contains(&pack.id))?;
        }
        for (pack, time) in file.retired {
            let latest = self.retired.entry(pack).or_default();
            *latest = time.max(*latest);
        }
        Ok(())
    }

    /// The stored packs that are not in the index.
    pub fn unindexed(&self) -> Vec<ListedFile> {
        let indexed: BTreeSet<&Id> = self.packs.iter().collect();
        self.stored.values().filter(|file| !indexed.contains(&file.id)).copied().collect()
    }

    /// Makes the blobs of all unindexed packs readable. It writes nothing.
    pub async fn adopt_unindexed(&mut self) -> Result<()> {
        let repository = self.repository;
        for batch in self.unindexed().chunks(repository.client.limits.headers_at_once()) {
            for pack in repository.headers(batch).await? {
                self.add(&pack, false)?;
            }
        }
        Ok(())
    }

    pub fn add(&mut self, IndexedPack { id, blobs }: &IndexedPack, is_damaged: bool) -> Result<()> {
        let bytes: u64 = blobs.iter().map(|blob| u64::from(blob.length)).sum();
        let is_sound = !is_damaged && self.stored.get(id).is_some_and(|file| file.size > bytes);
        let pack = self.packs.len() as u32;
        self.packs.push(*id);
        self.unsound.extend((!is_sound).then_some(*id));
        for blob in blobs {
            let place = Place {
                pack,
                offset: blob.offset,
                length: blob.length,
                plain_length: blob.plain_length(),
                is_compressed: blob.uncompressed_length.is_some(),
                is_sound,
                is_used: false,
            };
            self.places.add(blob.kind, blob.id, place)?;
        }
        Ok(())
    }

    /// Whether a new snapshot may rely on this blob.
    pub fn has(&self, kind: Kind, id: Id) -> Result<bool> {
        Ok(self.places.first(kind, id)?.is_some_and(|place| place.is_sound))
    }

    /// The copy of a blob that is read first.
    pub fn locate(&self, kind: Kind, id: Id) -> Result<Option<Location>> {
        let Some(place) = self.places.first(kind, id)? else { return Ok(None) };
        let Place { pack, offset, length, is_compressed, .. } = place;
        Ok(Some(Location { pack: self.packs[pack as usize], offset, length, is_compressed }))
    }

    /// The length of a blob's plaintext.
    pub fn length(&self, kind: Kind, id: Id) -> Result<Option<u64>> {
        Ok(self.places.first(kind, id)?.map(|place| place.plain_length.into()))
    }

    /// Whether [`Index::mark_tree`] has reached it.
    pub fn is_used(&self, kind: Kind, id: Id) -> Result<bool> {
        Ok(self.places.first(kind, id)?.is_some_and(|place| place.is_used))
    }

    /// Marks a leaf as used, if the index has it.
    pub fn mark_leaf(&mut self, id: Id) -> Result<()> {
        self.places.mark_used(Kind::Data, id).map(drop)
    }

    /// Marks every blob below a tree as used. Fails if one is not in the index.
    pub async fn mark_tree(&mut self, lock: &HeldLock<'_>, root: Id) -> Result<()> {
        #[derive(Deserialize)]
        struct Links {
            content: Option<Box<[Id]>>,
            subtree: Option<Id>,
        }
        let mut open = vec![root];
        while let Some(tree) = open.pop() {
            if self.places.mark_used(Kind::Tree, tree)?.ok_or_else(|| unlisted(tree))? {
                continue;
            }
            lock.renew().await?;
            for Links { content, subtree } in self.tree(tree).await? {
                open.extend(subtree);
                for id in content.into_iter().flatten() {
                    self.places.mark_used(Kind::Data, id)?.ok_or_else(|| unlisted(id))?;
                }
            }
        }
        Ok(())
    }

    pub async fn tree<N: DeserializeOwned>(&mut self, id: Id) -> Result<Vec<N>> {
        let malformed = || Error::Damaged(format!("the tree {} is malformed", id.short()));
        let tree: Tree<N> = self.read(Kind::Tree, id).await?.parse().ok_or_else(malformed)?;
        Ok(tree.nodes.unwrap_or_default())
    }

    /// The verified content of a blob, from any place that has it.
    pub async fn read(&mut self, kind: Kind, id: Id) -> Result<BlobBody> {
        let mut places = self.places.all(kind, id)?.into_iter();
        let first = places.next().ok_or_else(|| unlisted(id))?;
        let mut result = self.read_at(first, id).await;
        for spare in places {
            if matches!(result, Err(Error::Damaged(_) | Error::Archived(_))) {
                result = self.read_at(spare, id).await;
            }
        }
        result
    }

    /// The verified content of the copy that [`Index::locate`] names.
    pub async fn read_first(&mut self, kind: Kind, id: Id) -> Result<BlobBody> {
        let first = self.places.first(kind, id)?.ok_or_else(|| unlisted(id))?;
        self.read_at(first, id).await
    }

    async fn read_at(&mut self, place: Place, id: Id) -> Result<BlobBody> {
        let sealed = self.fetch(place).await?;
        pack::verify(&self.repository.key, id, place.is_compressed, &sealed).ok_or_else(|| {
            let pack = self.packs[place.pack as usize].short();
            Error::Damaged(format!("the pack {pack} is unreadable, corrupt or missing"))
        })
    }

    /// As many of a blob's bytes as its pack has.
    async fn fetch(&mut self, place: Place) -> Result<Bytes> {
        let repository = self.repository;
        let pack = self.packs[place.pack as usize];
        let get = async |range| {
            Ok(repository.get(&Folder::Data.path(pack), Some(range)).await?.unwrap_or_default())
        };
        let offset = u64::from(place.offset);
        let length = u64::from(place.length);
        let start = offset - offset % BLOCK;
        if offset + length > start + BLOCK || length > BLOCK / 8 {
            return get(offset..offset + length).await;
        }
        let cached = self.blocks.iter().position(|(key, _)| *key == (pack, start));
        let block = match cached.and_then(|at| self.blocks.remove(at)) {
            Some((_, block)) => block,
            None => get(start..start + BLOCK).await?,
        };
        self.blocks.truncate(BLOCKS - 1);
        self.blocks.push_front(((pack, start), block.clone()));
        let within = |at: u64| ((at - start) as usize).min(block.len());
        Ok(block.slice(within(offset)..within(offset + length)))
    }
}

fn unlisted(blob: Id) -> Error {
    Error::Damaged(format!("no index has the blob {}", blob.short()))
}
