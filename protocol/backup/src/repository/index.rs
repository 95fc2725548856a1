//! Finds and reads blobs. It takes about 90 bytes of memory for each blob of the repository.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::Repository;
use super::lock::Held;
use crate::format::Id;
use crate::format::documents::{IndexFile, IndexedPack, Tree};
use crate::format::pack::{self, Kind};
use crate::io::{CONFIG, Error, Folder, Listed, Result};

/// Small blobs are read in blocks of this size, because their neighbours are usually wanted next.
const BLOCK: u64 = 1 << 20;

/// The most blocks that are cached.
const BLOCKS: usize = 16;

#[derive(Clone, Copy)]
struct Place {
    /// Its position in [`Index::packs`].
    pack: u32,
    offset: u32,
    length: u32,
    plain_length: u32,
    is_compressed: bool,
    /// Whether its pack is there, and not known to be damaged.
    is_sound: bool,
    is_used: bool,
}

/// The blobs that the index files list.
pub struct Index<'a> {
    repository: &'a Repository<'a>,
    /// The index files.
    pub files: Vec<Id>,
    /// The packs that they list. One may come twice.
    pub packs: Vec<Id>,
    /// Those of them that are missing, too short or known to be damaged.
    pub unsound: BTreeSet<Id>,
    /// The packs that the target has.
    pub stored: BTreeMap<Id, Listed>,
    places: BTreeMap<(Kind, Id), Place>,
    /// The further places of blobs that are stored more than once.
    spares: BTreeMap<(Kind, Id), Vec<Place>>,
    blocks: VecDeque<((Id, u64), Bytes)>,
}

impl<'a> Index<'a> {
    pub async fn load(repository: &'a Repository<'a>, damaged: &BTreeSet<Id>) -> Result<Self> {
        // In this order, because another runner writes a pack before its index.
        let files: Vec<Id> = repository.io.list(Folder::Index).await?.iter().map(|file| file.id).collect();
        let stored =
            repository.io.list(Folder::Data).await?.into_iter().map(|file| (file.id, file)).collect();
        let (packs, unsound, places, spares, blocks) = Default::default();
        let mut index =
            Self { repository, files: files.clone(), stored, packs, unsound, places, spares, blocks };
        for file in files {
            for pack in repository.load::<IndexFile>(Folder::Index, file).await?.packs {
                index.add(&pack, damaged.contains(&pack.id));
            }
        }
        Ok(index)
    }

    fn add(&mut self, IndexedPack { id, blobs }: &IndexedPack, is_damaged: bool) {
        let bytes: u64 = blobs.iter().map(|blob| u64::from(blob.length)).sum();
        let is_sound = !is_damaged && self.stored.get(id).is_some_and(|file| file.size > bytes);
        let pack = self.packs.len() as u32;
        self.packs.push(*id);
        self.unsound.extend((!is_sound).then_some(*id));
        for blob in blobs {
            let (key, is_compressed) = ((blob.kind, blob.id), blob.uncompressed_length.is_some());
            let place = Place {
                pack,
                offset: blob.offset,
                length: blob.length,
                plain_length: blob.plain_length(),
                is_compressed,
                is_sound,
                is_used: false,
            };
            let spare =
                if self.has(blob.kind, blob.id) { Some(place) } else { self.places.insert(key, place) };
            if let Some(spare) = spare {
                self.spares.entry(key).or_default().push(spare);
            }
        }
    }

    /// Whether a new snapshot may rely on this blob.
    pub fn has(&self, kind: Kind, id: Id) -> bool {
        self.places.get(&(kind, id)).is_some_and(|place| place.is_sound)
    }

    /// The length of a blob's plaintext.
    pub fn length(&self, kind: Kind, id: Id) -> Option<u64> {
        self.places.get(&(kind, id)).map(|place| place.plain_length.into())
    }

    /// Whether [`Index::mark`] has reached it.
    pub fn is_used(&self, kind: Kind, id: Id) -> bool {
        self.places.get(&(kind, id)).is_some_and(|place| place.is_used)
    }

    /// Marks every blob below a tree as used. Fails if one is not in the index.
    pub async fn mark(&mut self, lock: &Held<'_>, root: Id) -> Result<()> {
        #[derive(Deserialize)]
        struct Links {
            content: Option<Vec<Id>>,
            subtree: Option<Id>,
        }
        let mut open = vec![root];
        while let Some(tree) = open.pop() {
            if std::mem::replace(&mut self.place(Kind::Tree, tree)?.is_used, true) {
                continue;
            }
            lock.renew().await?;
            for Links { content, subtree } in self.tree(tree).await? {
                open.extend(subtree);
                for id in content.into_iter().flatten() {
                    self.place(Kind::Data, id)?.is_used = true;
                }
            }
        }
        Ok(())
    }

    pub async fn tree<N: DeserializeOwned>(&mut self, id: Id) -> Result<Vec<N>> {
        let tree = serde_json::from_slice::<Tree<N>>(&self.read(Kind::Tree, id).await?);
        Ok(tree
            .map_err(|_| Error::Damaged(format!("the tree {} is malformed", id.short())))?
            .nodes
            .unwrap_or_default())
    }

    /// The verified plaintext of a blob, from any place that has it.
    pub async fn read(&mut self, kind: Kind, id: Id) -> Result<Vec<u8>> {
        let first = *self.place(kind, id)?;
        for place in [first].into_iter().chain(self.spares.get(&(kind, id)).cloned().unwrap_or_default()) {
            let sealed = match self.fetch(place).await {
                // The target still answers, so the fault is this file's, such as a bad sector.
                Err(_) if matches!(self.repository.io.get(CONFIG, None).await, Ok(Some(_))) => continue,
                sealed => sealed?,
            };
            if let Some(plain) = pack::open(&self.repository.key, id, place.is_compressed, &sealed) {
                return Ok(plain);
            }
        }
        Err(Error::Damaged(format!(
            "the pack {} is unreadable, corrupt or missing",
            self.packs[first.pack as usize].short()
        )))
    }

    fn place(&mut self, kind: Kind, id: Id) -> Result<&mut Place> {
        self.places
            .get_mut(&(kind, id))
            .ok_or_else(|| Error::Damaged(format!("no index has the blob {}", id.short())))
    }

    /// As many of a blob's bytes as its pack has.
    async fn fetch(&mut self, place: Place) -> Result<Bytes> {
        let (io, pack) = (self.repository.io, self.packs[place.pack as usize]);
        let get = async |range| Ok(io.get(&Folder::Data.path(pack), Some(range)).await?.unwrap_or_default());
        let (offset, length) = (u64::from(place.offset), u64::from(place.length));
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
