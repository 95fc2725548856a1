//! Reads the headers of packs that no index file lists, such as those of an interrupted run.

use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{AT_ONCE, Repository};
use crate::format::documents::IndexedPack;
use crate::format::{MAX_BYTES, pack};
use crate::io::{Error, Folder, ListedFile, Result};

/// The first request for a header. It is enough for a hundred blobs.
const TAIL: u64 = 4 << 10;

impl Repository<'_> {
    /// The blobs of each of these packs. A pack that is incomplete, unreadable or archived is left out.
    pub(crate) async fn headers(&self, packs: &[ListedFile]) -> Result<Vec<IndexedPack>> {
        let read = |file| async move {
            match self.header(file).await {
                Err(Error::Damaged(_) | Error::Archived(_)) => Ok(None),
                other => other,
            }
        };
        let headers: Vec<_> =
            stream::iter(packs.iter().copied()).map(read).buffered(AT_ONCE).try_collect().await?;
        Ok(headers.into_iter().flatten().collect())
    }

    async fn header(&self, ListedFile { id, size, .. }: ListedFile) -> Result<Option<IndexedPack>> {
        if size == 0 || size > MAX_BYTES as u64 {
            return Ok(None);
        }
        let path = Folder::Data.path(id);
        let last = |length: u64| self.get(&path, Some(size.saturating_sub(length)..size));
        let mut tail = last(TAIL).await?.unwrap_or_default();
        if let Some(length) = pack::trailer_length(&tail)
            && (TAIL + 1..=size).contains(&length)
        {
            tail = last(length).await?.unwrap_or_default();
        }
        Ok(pack::blobs_in(&self.key, &tail, size).map(|blobs| IndexedPack { id, blobs }))
    }
}
