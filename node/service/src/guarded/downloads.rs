//! Stops a download when its key or link is revoked. One that began before an expiry may finish, as on AWS.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{FutureExt as _, TryStreamExt as _};
use kepler_types::access::KeyId;
use parking_lot::Mutex;
use tracing::warn;

use super::GuardedServices;
use crate::people::keys::RightsReader;
use crate::{ByteStream, MissingResource, OpenFile, ReadError};

const CHECKED_EVERY: Duration = Duration::from_secs(1);

impl GuardedServices {
    /// The same bytes, which fail once the caller is revoked.
    pub fn until_revoked(&self, bytes: ByteStream) -> ByteStream {
        let Some(watch) = self.revocation_watch() else { return bytes };
        watch.guard(bytes)
    }

    /// All reads share one watch, because WebDAV sends a file in many short ones.
    pub(super) fn file_until_revoked(&self, file: OpenFile) -> OpenFile {
        let Some(watch) = self.revocation_watch() else { return file };
        file.map_bytes(move |bytes| watch.clone().guard(bytes))
    }

    fn revocation_watch(&self) -> Option<Arc<RevocationWatch>> {
        let id = self.caller.id.key()?.clone();
        let rights = self.services.keys.rights.clone();
        Some(Arc::new(RevocationWatch { rights, id, valid_at: Mutex::new(Instant::now()) }))
    }
}

struct RevocationWatch {
    rights: Arc<RightsReader>,
    id: KeyId,
    valid_at: Mutex<Instant>,
}

impl RevocationWatch {
    fn guard(self: Arc<Self>, bytes: ByteStream) -> ByteStream {
        Box::pin(bytes.and_then(move |piece| {
            let is_due = self.valid_at.lock().elapsed() >= CHECKED_EVERY;
            // A response body must be `Sync`, which a shared future is.
            let check = is_due.then(|| self.clone().check().boxed().shared());
            async move {
                if let Some(check) = check
                    && let Err(id) = check.await
                {
                    return Err(ReadError::NotFound(MissingResource::Key(id)));
                }
                Ok(piece)
            }
        }))
    }

    /// Fails with the id of a revoked key. One that cannot be looked up now was valid at the start.
    async fn check(self: Arc<Self>) -> Result<(), KeyId> {
        match self.rights.ignoring_expiry(&self.id).await {
            Ok(None) => return Err(self.id.clone()),
            Ok(Some(_)) => {}
            Err(error) => warn!(key = %self.id, %error, "cannot check the key of a running download"),
        }
        *self.valid_at.lock() = Instant::now();
        Ok(())
    }
}
