//! Locks as the library asks for them.

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use dav_server::davpath::DavPath;
use dav_server::fs::{FsError, FsResult};
use dav_server::ls::{DavLock, DavLockSystem, LsFuture};
use futures::FutureExt as _;
use kepler_base::clock::wall_clock;
use kepler_http::routes::DRIVE;
use kepler_records::lock;
use kepler_records::lock::{Lock, Scope};
use kepler_service::WriteError;
use kepler_types::time::UnixMillis;
use warp::http::StatusCode;
use xmltree::{Element, Namespace};

use crate::asked::href;
use crate::tree::{StoreItem, Tree, text};

/// The longest that a lock stands before it is asked for again.
const LONGEST: Duration = Duration::from_secs(3600);

/// The most bytes that are kept of what a client says of itself: all locks in a folder share their room.
const LONGEST_OWNER: usize = 512;

/// The locks as one caller may use them.
#[derive(Clone)]
pub(crate) struct LockedPaths {
    tree: Tree,
}

impl fmt::Debug for LockedPaths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("locks")
    }
}

fn ends(timeout: Option<Duration>) -> UnixMillis {
    let stands = timeout.unwrap_or(LONGEST).min(LONGEST);
    UnixMillis(wall_clock().0 + stands.as_millis() as u64)
}

/// A lock as the library has them.
fn shown(lock: Lock) -> Option<DavLock> {
    let Lock { token, path, holder, owner, ends, shared, deep } = lock;
    let mut path = DavPath::new(&href(&path, false)).ok()?;
    path.set_prefix(DRIVE).ok()?;
    let timeout_at = UNIX_EPOCH + Duration::from_millis(ends.0);
    Some(DavLock {
        token,
        path: Box::new(path),
        principal: Some(holder),
        owner: owner.and_then(|xml| Element::parse(xml.as_bytes()).ok()).map(Box::new),
        timeout_at: Some(timeout_at),
        timeout: Some(Duration::from_millis(ends.0.saturating_sub(wall_clock().0))),
        shared,
        deep,
    })
}

/// What clients say of themselves, as text, unless it is too much to keep.
fn written(owner: &Element) -> Option<String> {
    let mut owner = owner.clone();
    // The library names it so, and leaves it to others to say what that means.
    owner.namespaces.get_or_insert_with(Namespace::empty).put("D", "DAV:");
    let mut xml = Vec::new();
    owner.write(&mut xml).ok()?;
    String::from_utf8(xml).ok().filter(|xml| xml.len() <= LONGEST_OWNER)
}

impl LockedPaths {
    pub fn new(tree: Tree) -> Self {
        Self { tree }
    }

    /// The lock that forbids writing a path, or with `removes` deleting or replacing it.
    async fn blocking(&self, path: &DavPath, removes: bool) -> FsResult<Option<Lock>> {
        let text = text(path)?;
        let locks = self.tree.locks(&text).await?;
        let blocking =
            |scope| lock::check(&locks, &text, scope, |lock| self.tree.submitted.has(lock)).err().cloned();
        // Usually no lock is near, and it does not matter what is at the path.
        if blocking(Scope::Tree).is_none() {
            return Ok(None);
        }
        Ok(blocking(match (self.tree.find(&text, path.is_collection()).await, removes) {
            (Ok(_), false) => Scope::Content,
            (Ok(StoreItem::File(_)), true) | (Err(FsError::NotFound), false) => Scope::Entry,
            (Ok(StoreItem::Folder(_)) | Err(FsError::NotFound), true) => Scope::Tree,
            (Err(error), _) => return Err(error),
        }))
    }

    /// Locking an unmapped path creates a file there, which a lock on its folder may forbid.
    async fn demand_creatable(&self, path: &DavPath) -> FsResult<()> {
        let text = text(path)?;
        match (text.rsplit_once('/'), self.tree.find(&text, path.is_collection()).await) {
            (Some((parent, _)), Err(FsError::NotFound)) => {
                self.tree.demand_unlocked(parent, Scope::Content).await
            }
            _ => Ok(()),
        }
    }

    fn failed(&self, error: WriteError) {
        self.tree.trouble.unwritten(error);
    }

    /// What stands in for a lock that cannot be told: the answer is that it is locked.
    fn unknown(path: DavPath) -> DavLock {
        let principal = None;
        let owner = None;
        let timeout_at = None;
        let timeout = None;
        let path = Box::new(path);
        DavLock {
            token: String::new(),
            path,
            principal,
            owner,
            timeout_at,
            timeout,
            shared: false,
            deep: false,
        }
    }
}

impl DavLockSystem for LockedPaths {
    fn lock(
        &self,
        path: &DavPath,
        principal: Option<&str>,
        owner: Option<&Element>,
        timeout: Option<Duration>,
        shared: bool,
        deep: bool,
    ) -> LsFuture<'_, Result<DavLock, DavLock>> {
        let owner = owner.and_then(written);
        let path = path.clone();
        let holder = principal.unwrap_or_default().to_owned();
        async move {
            let refused = || Self::unknown(path.clone());
            let mut random = [0; 16];
            let text = text(&path).map_err(|_| refused())?;
            self.demand_creatable(&path).await.map_err(|_| refused())?;
            getrandom::fill(&mut random).map_err(|_| refused())?;
            let token = format!("opaquelocktoken:{}", hex::encode(random));
            let lock = Lock { token, path: text, holder, owner, ends: ends(timeout), shared, deep };
            match self.tree.services.lock(lock.clone()).await {
                Ok(Ok(())) => shown(lock).ok_or_else(refused),
                Ok(Err(other)) => Err(shown(other).unwrap_or_else(refused)),
                Err(error) => {
                    if self.tree.trouble.unwritten(error) == FsError::InsufficientStorage {
                        self.tree.trouble.note(StatusCode::INSUFFICIENT_STORAGE);
                    }
                    Err(refused())
                }
            }
        }
        .boxed()
    }

    fn unlock(&self, path: &DavPath, token: &str) -> LsFuture<'_, Result<(), ()>> {
        let path = text(path);
        let token = token.to_owned();
        async move {
            let path = path.map_err(drop)?;
            let ended =
                self.tree.services.end_lock(&path, &token, None).await.map_err(|error| self.failed(error))?;
            ended.map(drop).ok_or(())
        }
        .boxed()
    }

    fn refresh(
        &self,
        path: &DavPath,
        token: &str,
        timeout: Option<Duration>,
    ) -> LsFuture<'_, Result<DavLock, ()>> {
        let path = text(path);
        let token = token.to_owned();
        async move {
            let path = path.map_err(drop)?;
            let lock = self.tree.services.end_lock(&path, &token, Some(ends(timeout))).await;
            let lock = lock.map_err(|error| self.failed(error))?;
            lock.and_then(shown).ok_or(())
        }
        .boxed()
    }

    fn check(
        &self,
        path: &DavPath,
        _: Option<&str>,
        evaluates_condition: bool,
        deep: bool,
        submitted_tokens: &[String],
    ) -> LsFuture<'_, Result<(), DavLock>> {
        let path = path.clone();
        let tokens = submitted_tokens.to_vec();
        async move {
            let refused = || Self::unknown(path.clone());
            // For a condition of an `If` header, the library asks whether a token names a lock on the path.
            if evaluates_condition {
                let text = text(&path).map_err(|_| refused())?;
                let locks = self.tree.locks(&text).await;
                let stands = |lock: &Lock| tokens.contains(&lock.token) && lock.holds_for(&text);
                return if locks.is_ok_and(|locks| locks.iter().any(stands)) {
                    Ok(())
                } else {
                    Err(refused())
                };
            }
            let blocking = self.blocking(&path, deep).await.map_err(|_| refused())?;
            blocking.map_or(Ok(()), |lock| Err(shown(lock).unwrap_or_else(refused)))
        }
        .boxed()
    }

    /// Only the library's `PROPFIND` calls this, and `propfind` answers in its place.
    fn discover(&self, _: &DavPath) -> LsFuture<'_, Vec<DavLock>> {
        std::future::ready(Vec::new()).boxed()
    }

    fn delete(&self, path: &DavPath) -> LsFuture<'_, Result<(), ()>> {
        let path = text(path);
        async move {
            let path = path.map_err(drop)?;
            if self.tree.replaced.as_ref() == Some(&path) {
                return Ok(());
            }
            self.tree.services.drop_locks(&path).await.map_err(|error| self.failed(error))
        }
        .boxed()
    }
}
