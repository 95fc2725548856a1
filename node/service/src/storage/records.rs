//! Reads and writes typed records ([`kepler_types::record`]). This is the only storage code that a record type needs.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream;
use kepler_api::Durability;
use kepler_catalog::command::Precondition;
use kepler_store::Store;
use kepler_types::name::Name;
use kepler_types::record;
use kepler_types::record::{Body, EncodedRecord, Record, Scan, StoredRecord, Undecodable};
use kepler_types::version::{Dot, Version};
use parking_lot::Mutex;
use tracing::warn;

use crate::storage::names::{Freshness, Names};
use crate::storage::reader::Reader;
use crate::storage::writer::{Options, Writer};
use crate::{ContentPiece, Description, ReadError, WriteError, WriteRequest};

/// Names read from the database at a time.
const PAGE: usize = 1_000;

/// The most undecodable records that are remembered. Further ones are found again once these are gone.
const MAX_UNDECODABLE: usize = 20;

/// The cluster's records; cheap to clone.
#[derive(Clone)]
pub struct Records {
    store: Store,
    names: Arc<Names>,
    reader: Arc<Reader>,
    writer: Arc<Writer>,
    /// The undecodable records that this node has come across, for health.
    undecodable: Arc<Mutex<BTreeMap<Dot, Undecodable>>>,
}

impl Records {
    pub(crate) fn new(store: Store, names: Arc<Names>, reader: Arc<Reader>, writer: Arc<Writer>) -> Self {
        Self { store, names, reader, writer, undecodable: Arc::default() }
    }

    /// Whether this node does the background work for a record.
    pub(crate) fn looks_after<R: Record>(&self, key: &R::Key) -> bool {
        record::name_of::<R>(key).is_ok_and(|name| self.names.looks_after(&name))
    }

    /// Reads a record from a majority. One that cannot be decoded is an error.
    pub async fn get<R: Record>(&self, key: &R::Key) -> Result<Option<StoredRecord<R>>, ReadError> {
        Ok(self.get_all(key).await?.pop())
    }

    /// Reads all live versions of a record from a majority; see [`StoredRecord::decode_all`].
    pub async fn get_all<R: Record>(&self, key: &R::Key) -> Result<Vec<StoredRecord<R>>, ReadError> {
        self.versions(key, Freshness::Majority).await
    }

    /// Reads a record for display, with [every acknowledged change](Freshness::Acknowledged).
    pub(crate) async fn get_acknowledged<R: Record>(
        &self,
        key: &R::Key,
    ) -> Result<Option<StoredRecord<R>>, ReadError> {
        Ok(self.versions(key, Freshness::Acknowledged).await?.pop())
    }

    /// Reads all live versions of a record.
    pub(crate) async fn versions<R: Record>(
        &self,
        key: &R::Key,
        freshness: Freshness,
    ) -> Result<Vec<StoredRecord<R>>, ReadError> {
        let Ok(name) = record::name_of::<R>(key) else { return Ok(Vec::new()) };
        Ok(StoredRecord::decode_all(self.bodies(&name, freshness).await?)
            .inspect_err(|error| self.note(error))?)
    }

    /// Reads a record from this node's catalog, which may be behind.
    pub async fn get_local<R: Record>(&self, key: &R::Key) -> Result<Option<StoredRecord<R>>, ReadError> {
        let Ok(name) = record::name_of::<R>(key) else { return Ok(None) };
        let Some(head) = self.names.local_head(&name).await? else { return Ok(None) };
        Ok(Some(StoredRecord::decode(&head, self.body(&head).await?).inspect_err(|error| self.note(error))?))
    }

    /// Reads a record from this node's catalog, or from a majority if it is not there.
    pub async fn get_local_first<R: Record>(
        &self,
        key: &R::Key,
    ) -> Result<Option<StoredRecord<R>>, ReadError> {
        match self.get_local(key).await? {
            None => self.get(key).await,
            found => Ok(found),
        }
    }

    /// Writes a record whose key is new, or whose value never changes. Any other needs [`kepler_records::records::update`].
    pub async fn put<R: Record>(
        &self,
        key: &R::Key,
        value: &R,
        durability: Durability,
    ) -> Result<Dot, WriteError> {
        let name = record::name_of::<R>(key)?;
        let encoded = value.encode()?;
        self.write(name, encoded, Precondition::None, durability).await
    }

    /// Deletes a record if it exists, without decoding it.
    pub async fn delete<R: Record>(&self, key: &R::Key) -> Result<(), WriteError> {
        let name = record::name_of::<R>(key)?;
        self.writer.delete_if_present(&name, None).await
    }

    /// All records of a type in this node's catalog. An undecodable record is reported and does not end the scan.
    pub async fn scan<R: Record>(&self) -> Result<Scan<R>, ReadError> {
        self.scan_prefix("").await
    }

    /// The same for the keys that begin with `key_prefix`.
    pub async fn scan_prefix<R: Record>(&self, key_prefix: &str) -> Result<Scan<R>, ReadError> {
        let mut scan = Scan::default();
        let mut after = None;
        loop {
            after = self.extend(&mut scan, key_prefix, after).await?;
            if after.is_none() {
                return Ok(scan);
            }
        }
    }

    /// How many records in this node's catalog have a key that begins with `key_prefix`. The type must have no suffix.
    pub(crate) async fn count<R: Record>(&self, key_prefix: &str) -> Result<usize, ReadError> {
        debug_assert!(R::SUFFIX.is_empty());
        let count = self.store.catalog().count(&(record::prefix_of::<R>() + key_prefix)).await?;
        Ok(usize::try_from(count).unwrap_or(usize::MAX))
    }

    /// A page of the records whose keys follow `after`, and the `after` of the next page.
    pub async fn scan_page<R: Record>(
        &self,
        after: Option<&R::Key>,
    ) -> Result<(Scan<R>, Option<R::Key>), ReadError> {
        let after = after.and_then(|key| record::name_of::<R>(key).ok()).map(|name| name.to_string());
        let mut scan = Scan::default();
        let next = self.extend(&mut scan, "", after).await?;
        Ok((scan, next.and_then(|name| record::key_of::<R>(&Name::stored(&name).ok()?))))
    }

    /// The undecodable records that this node has come across and that still exist.
    pub async fn undecodable(&self) -> Vec<Undecodable> {
        let noted: Vec<Undecodable> = self.undecodable.lock().values().cloned().collect();
        for record in noted {
            let survivors = self.store.catalog().survivors(&record.name).await;
            if survivors.is_ok_and(|all| all.iter().all(|survivor| survivor.version.dot != record.version)) {
                self.undecodable.lock().remove(&record.version);
            }
        }
        self.undecodable.lock().values().cloned().collect()
    }

    /// Deletes one of [`Records::undecodable`], and returns whether there was one. No other record can be deleted this way.
    pub async fn discard(&self, version: Dot) -> Result<bool, WriteError> {
        let Some(record) = self.undecodable().await.into_iter().find(|record| record.version == version)
        else {
            return Ok(false);
        };
        self.writer.delete(&record.name, Some(version), Precondition::None, Durability::Quorum, None).await?;
        warn!(record = record.path(), %version, "an admin deleted an undecodable record");
        Ok(true)
    }

    /// The live versions under a system name with their bodies, read from a majority.
    pub(crate) async fn read(&self, name: &Name) -> Result<Vec<(Version, Vec<u8>)>, ReadError> {
        self.bodies(name, Freshness::Majority).await
    }

    async fn bodies(&self, name: &Name, freshness: Freshness) -> Result<Vec<(Version, Vec<u8>)>, ReadError> {
        let (survivors, _) = self.names.read(name, freshness).await?;
        let mut live = Vec::new();
        for version in survivors {
            if !version.is_tombstone() {
                let body = self.body(&version).await?;
                live.push((version, body));
            }
        }
        Ok(live)
    }

    pub(crate) async fn write(
        &self,
        name: Name,
        encoded: EncodedRecord,
        precondition: Precondition,
        durability: Durability,
    ) -> Result<Dot, WriteError> {
        let EncodedRecord { content_type, attributes, body } = encoded;
        let body =
            (!body.is_empty()).then(|| ContentPiece::Bytes(Box::pin(stream::iter([Ok(Bytes::from(body))]))));
        let pieces = body.into_iter().collect();
        let description = Some(Description { content_type, attributes });
        let request = WriteRequest { name, pieces, description, precondition, durability, sums: None };
        Ok(self.writer.write(request, Options::default()).await?.version)
    }

    /// A page of the heads of the system names with a prefix and a suffix, with their bodies, and the `after` of the next page.
    pub(crate) async fn page(
        &self,
        prefix: String,
        suffix: &str,
        after: Option<String>,
        limit: usize,
    ) -> Result<(Vec<(Version, Body)>, Option<String>), ReadError> {
        let page = self.store.catalog().list(prefix, None, after, limit).await?;
        let mut heads = Vec::with_capacity(page.files.len());
        for listed in page.files.into_iter().filter(|listed| listed.head.name.as_str().ends_with(suffix)) {
            let body = self.scanned_body(&listed.head).await;
            heads.push((listed.head, body));
        }
        Ok((heads, page.next))
    }

    /// Remembers an undecodable record for health.
    pub(crate) fn note(&self, record: &Undecodable) {
        let mut noted = self.undecodable.lock();
        if noted.len() < MAX_UNDECODABLE && noted.insert(record.version, record.clone()).is_none() {
            warn!(record = record.path(), version = %record.version, error = &*record.reason, "a record cannot be decoded");
        }
    }

    /// Adds a page to `scan`, and returns the name after which the next one begins.
    async fn extend<R: Record>(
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
            let body = self.scanned_body(&head).await;
            scan.push(StoredRecord::decode_scanned(&head, body).inspect_err(|error| self.note(error)));
        }
        Ok(page.next)
    }

    /// Reads a body for a scan. One that was unavailable and is back is no longer reported, nor can it be discarded.
    async fn scanned_body(&self, version: &Version) -> Body {
        let body = self.body(version).await.map_err(|error| error.to_string())?;
        self.undecodable.lock().retain(|dot, noted| !(noted.is_unavailable && *dot == version.dot));
        Ok(body)
    }

    async fn body(&self, version: &Version) -> Result<Vec<u8>, ReadError> {
        let Some(content) = version.content.as_ref().filter(|content| content.size > 0) else {
            return Ok(Vec::new());
        };
        self.reader.read_record(content, version.dot).await
    }
}
