//! A repository whose key is known, and its documents.

mod headers;
pub(crate) mod index;
pub(crate) mod lock;
mod places;
pub(crate) mod snapshots;
pub(crate) mod writer;

use std::cell::Cell;
use std::ops::Range;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::format::cipher::{Key, KeyFile};
use crate::format::documents::{self, Config};
use crate::format::{Id, to_json};
use crate::io::{CONFIG, Error, Folder, Io, ListedFile, Result};

/// An irreducible polynomial of degree 53. restic requires one, although KeplerFS's chunks are not cut by it.
const POLYNOMIAL: &str = "25b468838dcb75";

/// The most documents, or headers of packs, that are read at once.
const AT_ONCE: usize = 8;

/// The sizes at which work is divided. Tests lower them.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// A pack is written once it has this many bytes.
    pub pack_bytes: usize,
    /// A pack or an index file is written once it has this many blobs.
    pub blobs: usize,
    /// An index file is written once it has this many packs. A resumed run reads the headers of at most those.
    /// Writing an index on failure instead would need the link that has failed.
    pub index_packs: usize,
    /// The most JSON of the folders that are open at once. Further files in them go to `/extra`.
    pub tree_bytes: usize,
    /// scrypt's N for a new repository.
    pub key_cost: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self { pack_bytes: 16 << 20, blobs: 20_000, index_packs: 32, tree_bytes: 64 << 20, key_cost: 1 << 15 }
    }
}

impl Limits {
    /// The most packs whose headers are in memory together. That of a pack of small files takes a megabyte.
    pub(crate) fn headers_at_once(&self) -> usize {
        self.index_packs.min(AT_ONCE)
    }
}

/// The user of a repository.
#[derive(Clone, Debug)]
pub struct Client {
    /// The cluster, which is the host in its snapshots and locks.
    pub cluster: String,
    /// The backup and the node. No two procedures with the same runner run at once.
    pub runner: String,
    pub limits: Limits,
}

/// An open repository.
pub struct Repository<'a> {
    pub(crate) io: &'a dyn Io,
    pub(crate) client: Client,
    pub(crate) key: Key,
    /// Tells it from another one at the same place.
    pub id: Id,
    /// Whether a pack was stored since it was opened.
    pub(crate) has_grown: Cell<bool>,
}

impl<'a> Repository<'a> {
    /// Opens a repository, which must be the `expected` one if that is given.
    ///
    /// # Errors
    /// There is none, it is another one, or the password is wrong.
    pub async fn open(io: &'a dyn Io, client: Client, password: &str, expected: Option<Id>) -> Result<Self> {
        let refused = |why: &str| Error::Refused(why.to_owned());
        let config = io.get(CONFIG, None).await?.ok_or_else(|| {
            refused("the target has no repository: check its path, and for a disk that it is plugged in and mounted")
        })?;
        let key = find_key(io, password).await?.ok_or_else(|| Error::Damaged("it has no key".to_owned()))?;
        let config = key.open(&config).and_then(|plain| documents::decode::<Config>(&plain));
        match config.ok_or_else(|| Error::Damaged("its config cannot be decrypted".to_owned()))? {
            Config { id, .. } if expected.is_some_and(|expected| expected != id) => Err(refused(
                "the target has another repository than before: mount the right disk, or add the backup again",
            )),
            Config { version: 2, id, .. } => Ok(Self { io, client, key, id, has_grown: Cell::new(false) }),
            _ => Err(refused("the repository is not of version 2: run `restic migrate upgrade_repo_v2`")),
        }
    }

    /// Opens a repository, and creates it first if the target is empty.
    ///
    /// # Errors
    /// As [`Repository::open`]; or the target has the remains of one.
    pub async fn open_or_create(io: &'a dyn Io, client: Client, password: &str) -> Result<Self> {
        if io.get(CONFIG, None).await?.is_some() {
            return Self::open(io, client, password, None).await;
        }
        for folder in [Folder::Snapshots, Folder::Index, Folder::Data] {
            if !io.list(folder).await?.is_empty() {
                return Err(Error::Damaged("it has data but no config".to_owned()));
            }
        }
        // An interrupted attempt may have left its key.
        let key = match find_key(io, password).await? {
            Some(key) => key,
            None => {
                let key = Key(random(io));
                let file = to_json(&KeyFile::new(
                    &key,
                    password,
                    client.limits.key_cost,
                    random(io),
                    random(io),
                    io.now(),
                ));
                io.put(Folder::Keys.path(Id::of(&file)), file.into()).await?;
                key
            }
        };
        let config = Config { version: 2, id: Id(random(io)), chunker_polynomial: POLYNOMIAL.to_owned() };
        io.put(CONFIG.to_owned(), key.seal(random(io), &to_json(&config)).into()).await?;
        Ok(Self { io, client, key, id: config.id, has_grown: Cell::new(false) })
    }

    /// A file or a range of it; `None` if it is missing.
    ///
    /// A file that fails twice, while the target answers other requests, is [`Error::Damaged`]. It may have a bad sector.
    pub(crate) async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        let mut has_failed = false;
        loop {
            let why = match self.io.get(path, range.clone()).await {
                Err(Error::Io(why)) => why,
                other => return other,
            };
            if !matches!(self.io.get(CONFIG, None).await, Ok(Some(_))) {
                return Err(Error::Io(why));
            }
            if has_failed {
                return Err(Error::Damaged(format!("{path} cannot be read: {why}")));
            }
            has_failed = true;
        }
    }

    /// The documents of a listing, in its order.
    pub(crate) fn load_each<T: DeserializeOwned>(
        &self,
        folder: Folder,
        files: Vec<ListedFile>,
    ) -> impl Stream<Item = (Id, Result<T>)> {
        let load = move |file: ListedFile| async move { (file.id, self.load(folder, file.id).await) };
        stream::iter(files).map(load).buffered(AT_ONCE)
    }

    /// A document that was just listed.
    pub(crate) async fn load<T: DeserializeOwned>(&self, folder: Folder, id: Id) -> Result<T> {
        let gone = || Error::Io(format!("{} was deleted meanwhile: try again", folder.path(id)));
        self.try_load(folder, id).await?.ok_or_else(gone)
    }

    pub(crate) async fn try_load<T: DeserializeOwned>(&self, folder: Folder, id: Id) -> Result<Option<T>> {
        let Some(sealed) = self.get(&folder.path(id), None).await? else { return Ok(None) };
        let document = self.key.open(&sealed).and_then(|plain| documents::decode(&plain));
        document.map(Some).ok_or_else(|| Error::Damaged(format!("{} cannot be decoded", folder.path(id))))
    }

    /// Stores a document and reads it back. A bad one is deleted, because it would stop restic and every prune.
    pub(crate) async fn save_verified(&self, folder: Folder, document: &impl Serialize) -> Result<Id> {
        let id = self.save(folder, document).await?;
        let path = folder.path(id);
        if self.io.get(&path, None).await?.is_some_and(|stored| Id::of(&stored) == id) {
            return Ok(id);
        }
        self.io.delete(&path).await?;
        Err(Error::Refused(format!("the target did not store {path} correctly: check its disk")))
    }

    pub(crate) async fn save(&self, folder: Folder, document: &impl Serialize) -> Result<Id> {
        let sealed = self.key.seal(random(self.io), &documents::encode(document));
        let id = Id::of(&sealed);
        self.io.put(folder.path(id), sealed.into()).await.map(|()| id)
    }
}

/// `None` if there is no key file.
async fn find_key(io: &dyn Io, password: &str) -> Result<Option<Key>> {
    let files = io.list(Folder::Keys).await?;
    for file in &files {
        let json = io.get(&Folder::Keys.path(file.id), None).await?.unwrap_or_default();
        if let Some(key) = serde_json::from_slice::<KeyFile>(&json).ok().and_then(|file| file.open(password))
        {
            return Ok(Some(key));
        }
    }
    let wrong = "wrong password for the repository at this target: give its own with --password-file";
    if files.is_empty() { Ok(None) } else { Err(Error::Refused(wrong.to_owned())) }
}

fn random<const N: usize>(io: &dyn Io) -> [u8; N] {
    let mut bytes = [0; N];
    io.fill_random(&mut bytes);
    bytes
}
