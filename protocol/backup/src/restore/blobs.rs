//! Reads verified blobs. The first blob that the index lacks has the headers of unindexed packs read.

use std::collections::BTreeSet;

use super::read_ahead::{FetchedBlob, ReadAhead};
use crate::format::Id;
use crate::format::pack::{self, Kind};
use crate::format::tree::{Node, Tree};
use crate::io::{Error, Result};
use crate::repository::Repository;
use crate::repository::index::Index;

pub struct Blobs<'a> {
    repository: &'a Repository<'a>,
    pub index: Index<'a>,
    has_adopted: bool,
}

impl<'a> Blobs<'a> {
    pub async fn load(repository: &'a Repository<'a>) -> Result<Self> {
        Ok(Self { repository, index: Index::load(repository, &BTreeSet::new()).await?, has_adopted: false })
    }

    /// Makes the index list these blobs, if any pack has them.
    pub async fn find(&mut self, kind: Kind, ids: &[Id]) -> Result<()> {
        for id in ids {
            if !self.has_adopted && !self.index.has(kind, *id)? {
                self.adopt().await?;
            }
        }
        Ok(())
    }

    pub async fn read(&mut self, kind: Kind, id: Id) -> Result<Vec<u8>> {
        let body = match self.index.read(kind, id).await {
            Err(Error::Damaged(_)) if !self.has_adopted => {
                self.adopt().await?;
                self.index.read(kind, id).await
            }
            read => read,
        };
        Ok(body?.into_plain())
    }

    /// The plaintext of a blob that was read ahead. If that failed, a direct read tries every copy and names the cause.
    pub async fn open(&mut self, kind: Kind, fetched: FetchedBlob) -> Result<Vec<u8>> {
        match pack::open(&self.repository.key, fetched.id, fetched.is_compressed, &fetched.sealed) {
            Some(plain) => Ok(plain),
            None => self.read(kind, fetched.id).await,
        }
    }

    pub async fn tree(&mut self, id: Id) -> Result<Vec<Node>> {
        self.trees(&[id]).await?.remove(0)
    }

    /// Reads trees together. An inner error is damage that concerns only its tree.
    pub async fn trees(&mut self, ids: &[Id]) -> Result<Vec<Result<Vec<Node>>>> {
        self.find(Kind::Tree, ids).await?;
        let mut ahead = ReadAhead::new(self.repository.io);
        for id in ids {
            ahead.push(*id, self.index.locate(Kind::Tree, *id)?);
        }
        let mut trees = Vec::with_capacity(ids.len());
        for id in ids {
            trees.push(match self.open(Kind::Tree, ahead.pop().await).await {
                Err(error @ Error::Damaged(_)) => Err(error),
                json => parse(*id, &json?),
            });
        }
        Ok(trees)
    }

    async fn adopt(&mut self) -> Result<()> {
        self.index.adopt_unindexed().await?;
        self.has_adopted = true;
        Ok(())
    }
}

fn parse(id: Id, json: &[u8]) -> Result<Vec<Node>> {
    let malformed = |_| Error::Damaged(format!("the tree {} is malformed", id.short()));
    Ok(serde_json::from_slice::<Tree<Node>>(json).map_err(malformed)?.nodes.unwrap_or_default())
}
