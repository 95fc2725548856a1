//! The places of all blobs of a repository, in a [`BlobMap`].

use minicbor::{Decode, Encode};

use crate::format::Id;
use crate::format::pack::Kind;
use crate::io::{BlobKey, BlobMap, Error, Result};

/// One copy of a blob.
#[derive(Clone, Copy, Encode, Decode)]
pub struct Place {
    /// Its position in the index's list of packs.
    #[n(0)]
    pub pack: u32,
    #[n(1)]
    pub offset: u32,
    #[n(2)]
    pub length: u32,
    #[n(3)]
    pub plain_length: u32,
    #[n(4)]
    pub is_compressed: bool,
    /// Whether its pack is there, and not known to be damaged.
    #[n(5)]
    pub is_sound: bool,
    #[n(6)]
    pub is_used: bool,
}

pub fn key(kind: Kind, id: Id) -> BlobKey {
    let mut key = [kind as u8; 33];
    key[..32].copy_from_slice(&id.0);
    key
}

/// The copies of each blob, in the order in which they are tried.
pub struct Places(pub Box<dyn BlobMap>);

impl Places {
    pub fn all(&self, kind: Kind, id: Id) -> Result<Vec<Place>> {
        let Some(value) = self.0.load(&key(kind, id))? else { return Ok(Vec::new()) };
        minicbor::decode(&value).map_err(|error| Error::Io(format!("read the temporary index: {error}")))
    }

    pub fn first(&self, kind: Kind, id: Id) -> Result<Option<Place>> {
        Ok(self.all(kind, id)?.first().copied())
    }

    /// Adds a copy. It becomes the first unless that one is sound.
    pub fn add(&mut self, kind: Kind, id: Id, place: Place) -> Result<()> {
        let mut places = self.all(kind, id)?;
        let last = places.len();
        places.push(place);
        if !places[0].is_sound {
            places.swap(0, last);
        }
        self.store(kind, id, &places)
    }

    /// Marks a blob as used. Returns whether it was so before, or `None` if it has no place.
    pub fn mark_used(&mut self, kind: Kind, id: Id) -> Result<Option<bool>> {
        let mut places = self.all(kind, id)?;
        let Some(first) = places.first_mut() else { return Ok(None) };
        let was_used = std::mem::replace(&mut first.is_used, true);
        if !was_used {
            self.store(kind, id, &places)?;
        }
        Ok(Some(was_used))
    }

    fn store(&mut self, kind: Kind, id: Id, places: &[Place]) -> Result<()> {
        self.0.store(&key(kind, id), &minicbor::to_vec(places).expect("writing to memory cannot fail"))
    }
}
