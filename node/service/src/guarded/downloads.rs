//! Stops a download when its caller may no longer read it. One that began before an expiry may finish, as on AWS.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{FutureExt as _, TryStreamExt as _};
use kepler_base::clock::wall_clock;
use kepler_records::rights::Rights;
use kepler_types::access::{Caller, CallerId, Grant, Right};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::Version;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::GuardedServices;
use crate::browsing::scope::Scope;
use crate::people::keys::BEFORE_EXPIRY;
use crate::{ByteStream, MissingResource, OpenFile, ReadError, Services};

const CHECKED_EVERY: Duration = Duration::from_secs(1);

impl GuardedServices {
    /// The bytes of an archive, which fail once the caller may no longer list one of its `scopes`.
    pub(super) fn archive_while_permitted(&self, bytes: ByteStream, scopes: Vec<Scope>) -> ByteStream {
        let needed = scopes.into_iter().map(|scope| match scope {
            Scope::Prefix(prefix) => Grant { right: Right::Read, on: prefix },
            Scope::File(name) => Grant { right: Right::Get, on: name.to_string() },
        });
        match self.watch_download(needed.collect(), None) {
            Some(watch) => watch.guard(bytes),
            None => bytes,
        }
    }

    /// The same for a file. All reads share one watch, because WebDAV sends a file in many short ones.
    pub(super) fn file_while_permitted(&self, file: OpenFile) -> OpenFile {
        let needed = Grant { right: Right::Get, on: file.version.name.to_string() };
        let Some(watch) = self.watch_download(vec![needed], Some(&file.version)) else { return file };
        file.map_bytes(move |bytes| watch.clone().guard(bytes))
    }

    /// `None` for a caller that has its permissions from the node's settings.
    fn watch_download(&self, needed: Vec<Grant>, file: Option<&Version>) -> Option<Arc<DownloadWatch>> {
        let Caller { id, knows_cluster, .. } = &self.caller;
        if id.key().is_none() && *knows_cluster {
            return None;
        }
        let began_at = wall_clock();
        Some(Arc::new(DownloadWatch {
            services: self.services.clone(),
            caller: id.clone(),
            needed,
            guests_file: file.filter(|_| !knows_cluster).map(|file| file.name.clone()),
            written_at: file.map_or(began_at, |file| file.created_at),
            began_at,
            checked_at: Mutex::new(Instant::now()),
        }))
    }
}

struct DownloadWatch {
    services: Arc<Services>,
    caller: CallerId,
    needed: Vec<Grant>,
    /// The file that a guest reads. A guest has no trash, so it must still exist.
    guests_file: Option<Name>,
    /// The data had its names from this time until the download began, at the latest.
    written_at: UnixMillis,
    began_at: UnixMillis,
    checked_at: Mutex<Instant>,
}

impl DownloadWatch {
    fn guard(self: Arc<Self>, bytes: ByteStream) -> ByteStream {
        Box::pin(bytes.and_then(move |piece| {
            let is_due = self.checked_at.lock().elapsed() >= CHECKED_EVERY;
            // A response body must be `Sync`, which a shared future is.
            let check = is_due.then(|| self.clone().check().boxed().shared());
            async move {
                if let Some(check) = check
                    && !check.await
                {
                    return Err(ReadError::NotFound(MissingResource::Permission));
                }
                Ok(piece)
            }
        }))
    }

    /// Whether the download may go on. A key that cannot be looked up now was valid at the start.
    async fn check(self: Arc<Self>) -> bool {
        match self.is_permitted().await {
            Ok(false) => return false,
            Ok(true) => {}
            Err(error) => warn!(key = %self.caller, %error, "cannot check the key of a running download"),
        }
        *self.checked_at.lock() = Instant::now();
        true
    }

    async fn is_permitted(&self) -> Result<bool, ReadError> {
        let Services { keys, names, .. } = &*self.services;
        if let Some(name) = &self.guests_file
            && names.local_head(name).await?.is_none()
        {
            return Ok(false);
        }
        let caller = match self.caller.key() {
            Some(id) => match keys.rights.ignoring_expiry(id).await? {
                Some(rights) => rights.caller(),
                None => return Ok(false),
            },
            None => {
                let public = keys.rights.public(BEFORE_EXPIRY).await?;
                let grants = public.iter().flat_map(Rights::grants).cloned().collect();
                Caller { id: CallerId::Anyone, grants, knows_cluster: false }
            }
        };
        let lost: Vec<&Grant> = self.needed.iter().filter(|grant| !caller.holds(grant)).collect();
        if lost.is_empty() {
            return Ok(true);
        }
        // A member keeps what was in a folder that is renamed or deleted.
        let access = GuardedServices::new(self.services.clone(), caller, CancellationToken::new())
            .history_access()
            .await?;
        let had = |grant: &&Grant| {
            grant.on.parse().is_ok_and(|name| access.had(&name, self.written_at, self.began_at))
        };
        Ok(lost.iter().all(had))
    }
}
