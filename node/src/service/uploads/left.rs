//! Uploads that nobody goes on with, and parts that are of no use any more.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use kepler_protocol::name::Name;
use tracing::warn;

use super::id::{FOLDER, UploadId};
use super::{KEPT_FOR, Upload};
use crate::clock::wall_clock;
use crate::service::Service;

/// Names deleted at a time.
const DELETED_AT_ONCE: usize = 8;

impl Service {
    /// The uploads that this node knows, also those that were complete within the last week.
    pub(super) async fn known_uploads(&self) -> anyhow::Result<Vec<(UploadId, Upload)>> {
        let folder = Name::system(FOLDER)?.to_string();
        let (mut known, mut after) = (Vec::new(), None);
        loop {
            let page = self.store.list(folder.clone(), Some("/".to_owned()), after, 1000).await?;
            for prefix in page.prefixes {
                let Ok(id) = prefix[folder.len()..].trim_end_matches('/').parse::<UploadId>() else {
                    continue;
                };
                let survivors = self.store.survivors(&id.name()).await?;
                let head = kepler_protocol::version::head(survivors.iter().map(|s| &s.version));
                known.extend(head.cloned().and_then(Upload::read).map(|upload| (id, upload)));
            }
            after = page.next;
            if after.is_none() {
                return Ok(known);
            }
        }
    }

    /// Deletes the parts of an upload, as far as this node knows them.
    pub(super) async fn drop_parts(&self, id: &UploadId) {
        let prefix = id.name().as_str().to_owned();
        loop {
            let page = self.store.list(prefix.clone(), None, Some(prefix.clone()), 1000).await;
            let names: Vec<Name> =
                page.map(|page| page.files.into_iter().map(|l| l.head.name).collect()).unwrap_or_default();
            if names.is_empty() {
                return;
            }
            let deleting = names.into_iter().map(|name| {
                let service = self.clone();
                async move { service.delete_now(&name).await }
            });
            let deleted: Vec<_> = stream::iter(deleting).buffer_unordered(DELETED_AT_ONCE).collect().await;
            if let Some(Err(error)) = deleted.into_iter().find(Result::is_err) {
                warn!(%error, upload = %id, "deferred the cleanup of an upload's parts");
                return;
            }
        }
    }

    /// Gives up what nobody has completed for a week, and forgets what was completed: whoever is the first of an upload's
    /// home replicas does it.
    pub(in super::super) async fn sweep_uploads(&self) {
        let Ok(known) = self.known_uploads().await else { return };
        for (id, upload) in known {
            let age = Duration::from_millis(wall_clock().0.saturating_sub(upload.version.created_at.0));
            if !self.looks_after(&id.name()) {
                continue;
            }
            if age > KEPT_FOR || upload.receipt.is_some() {
                self.drop_parts(&id).await;
            }
            if age > KEPT_FOR
                && let Err(error) = self.delete_now(&id.name()).await
            {
                warn!(%error, upload = %id, "deferred the cleanup of an expired upload");
            }
        }
    }
}
