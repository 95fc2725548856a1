//! Reads and writes typed records ([`kepler_protocol::record`]). This is the only storage code that a record type needs.

use std::sync::Arc;

use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use kepler_protocol::api::Durability;
use kepler_protocol::catalog::command::Precondition;
use kepler_protocol::name::Name;
use kepler_protocol::record::{self, Encoded, MAX_BODY_BYTES, Record, Scan, Stored, Undecodable};
use kepler_protocol::version::{Dot, Version};

use super::names::Names;
use super::reader::Reader;
use super::writer::{Options, Writer};
use super::{Description, Piece, ReadError, WriteError, WriteRequest};
use crate::store::Store;

/// Names read from the database at a time.
const PAGE: usize = 1_000;

/// The cluster's records; cheap to clone.
#[derive(Clone)]
pub struct Records {
    store: Store,
    names: Arc<Names>,
    reader: Arc<Reader>,
    writer: Arc<Writer>,
}

impl Records {
    pub(super) const fn new(
        store: Store,
        names: Arc<Names>,
        reader: Arc<Reader>,
        writer: Arc<Writer>,
    ) -> Self {
        Self { store, names, reader, writer }
    }

    /// Reads a record from a majority.
    ///
    /// # Errors
    /// Too few replicas answer, or the record cannot be decoded.
    pub async fn get<R: Record>(&self, key: &R::Key) -> Result<Option<Stored<R>>, ReadError> {
        let Ok(name) = record::name_of::<R>(key) else { return Ok(None) };
        match self.names.head(&name).await {
            Ok(head) => Ok(Some(self.decode(&head).await?)),
            Err(ReadError::NotFound(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads a record from this node's catalog, which may be behind.
    ///
    /// # Errors
    /// The database failed, or the record cannot be decoded.
    pub async fn get_local<R: Record>(&self, key: &R::Key) -> Result<Option<Stored<R>>, ReadError> {
        let Ok(name) = record::name_of::<R>(key) else { return Ok(None) };
        let Some(head) = self.names.local_head(&name).await? else { return Ok(None) };
        Ok(Some(self.decode(&head).await?))
    }

    /// Writes a record unless one with this key exists.
    ///
    /// # Errors
    /// [`WriteError::PreconditionFailed`] if one exists; otherwise as any write.
    pub async fn create<R: Record>(&self, key: &R::Key, value: &R) -> Result<Dot, WriteError> {
        self.write(writable_name::<R>(key)?, encode(value)?, Precondition::Absent, Durability::Quorum).await
    }

    /// Writes a record, replacing any with this key.
    ///
    /// # Errors
    /// As any write.
    pub async fn put<R: Record>(
        &self,
        key: &R::Key,
        value: &R,
        durability: Durability,
    ) -> Result<Dot, WriteError> {
        self.write(writable_name::<R>(key)?, encode(value)?, Precondition::None, durability).await
    }

    /// Replaces the `expected` version of a record. Of several callers that expect the same version, at most one succeeds.
    ///
    /// # Errors
    /// [`WriteError::PreconditionFailed`] if the record was changed or deleted; otherwise as any write.
    pub async fn compare_and_swap<R: Record>(
        &self,
        key: &R::Key,
        expected: Dot,
        value: &R,
    ) -> Result<Dot, WriteError> {
        self.write(writable_name::<R>(key)?, encode(value)?, Precondition::Head(expected), Durability::Quorum)
            .await
    }

    /// Deletes the `expected` version of a record.
    ///
    /// # Errors
    /// As [`Records::compare_and_swap`].
    pub async fn compare_and_delete<R: Record>(&self, key: &R::Key, expected: Dot) -> Result<(), WriteError> {
        let name = writable_name::<R>(key)?;
        match self.writer.delete(&name, None, Precondition::Head(expected), Durability::Quorum, None).await {
            Err(WriteError::NotFound(_)) => Err(WriteError::PreconditionFailed { head: None }),
            result => result,
        }
    }

    /// Deletes a record if it exists, without decoding it.
    ///
    /// # Errors
    /// As any write.
    pub async fn delete<R: Record>(&self, key: &R::Key) -> Result<(), WriteError> {
        self.writer.delete_if_present(&writable_name::<R>(key)?, None).await
    }

    /// All records of a type in this node's catalog. An undecodable record is reported and does not end the scan.
    ///
    /// # Errors
    /// The database failed.
    pub async fn scan<R: Record>(&self) -> Result<Scan<R>, ReadError> {
        let (mut scan, mut after) = (Scan::default(), None);
        loop {
            after = self.scan_page(&mut scan, "", after).await?;
            if after.is_none() {
                return Ok(scan);
            }
        }
    }

    /// Adds to `scan` a page of the records whose keys begin with `key_prefix` and whose names follow `after`. Returns the
    /// `after` of the next page.
    ///
    /// # Errors
    /// The database failed.
    pub async fn scan_page<R: Record>(
        &self,
        scan: &mut Scan<R>,
        key_prefix: &str,
        after: Option<String>,
    ) -> Result<Option<String>, ReadError> {
        // Where types share a prefix, each key is a folder, and the other names in it are skipped.
        let in_folder = R::SUFFIX.strip_prefix('/');
        let prefix = record::prefix_of::<R>() + key_prefix;
        let page = self.store.catalog().list(prefix, in_folder.map(|_| "/".to_owned()), after, PAGE).await?;
        let mut heads: Vec<Version> = page.files.into_iter().map(|listed| listed.head).collect();
        for folder in page.prefixes {
            if let Ok(name) = Name::stored(&(folder + in_folder.unwrap_or_default())) {
                heads.extend(self.names.local_head(&name).await?);
            }
        }
        for head in heads {
            scan.push(match self.body(&head).await {
                Ok(body) => Stored::decode(&head, body),
                Err(error) => Err(Undecodable::new(&head, error.to_string())),
            });
        }
        Ok(page.next)
    }

    async fn decode<R: Record>(&self, head: &Version) -> Result<Stored<R>, ReadError> {
        Stored::decode(head, self.body(head).await?).map_err(|error| ReadError::Store(error.into()))
    }

    async fn body(&self, version: &Version) -> Result<Vec<u8>, ReadError> {
        let Some(content) = version.content.as_ref().filter(|content| content.size > 0) else {
            return Ok(Vec::new());
        };
        let bytes = self.reader.read_range(content, version.dot, 0..content.size.min(MAX_BODY_BYTES as u64));
        Ok(bytes.try_collect::<Vec<Bytes>>().await?.concat())
    }

    async fn write(
        &self,
        name: Name,
        encoded: Encoded,
        precondition: Precondition,
        durability: Durability,
    ) -> Result<Dot, WriteError> {
        let Encoded { content_type, attributes, body } = encoded;
        let body = (!body.is_empty()).then(|| Piece::Bytes(Box::pin(stream::iter([Ok(Bytes::from(body))]))));
        let (pieces, description) =
            (body.into_iter().collect(), Some(Description { content_type, attributes }));
        let request = WriteRequest { name, pieces, description, precondition, durability, sums: None };
        let writer = self.writer.clone();
        let write = async move { writer.write(request, Options::default()).await };
        Ok(self.writer.detached(write).await?.version)
    }
}

fn writable_name<R: Record>(key: &R::Key) -> Result<Name, WriteError> {
    Ok(record::name_of::<R>(key)?)
}

fn encode<R: Record>(value: &R) -> Result<Encoded, WriteError> {
    Ok(value.encode()?)
}
