//! Locks as the library asks for them.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use dav_server::davpath::DavPath;
use dav_server::fs::FsError;
use dav_server::ls::{DavLock, DavLockSystem, LsFuture};
use futures::FutureExt as _;
use kepler_protocol::lock::{self, Lock};
use kepler_protocol::time::UnixMillis;
use parking_lot::Mutex;
use warp::http::StatusCode;
use xmltree::{Element, Namespace};

use super::Trouble;
use super::tree::text;
use crate::clock::wall_clock;
use crate::gateway::routes::DRIVE;
use crate::service::{Guarded, WriteError};

/// The longest that a lock stands before it is asked for again.
const LONGEST: Duration = Duration::from_secs(3600);

/// The most bytes that are kept of what a client says of itself: all locks in a folder share their room.
const LONGEST_OWNER: usize = 512;

/// A folder at the top, and the locks in it.
type Below = (String, Vec<Lock>);

/// The locks as one caller may use them.
#[derive(Clone)]
pub(super) struct LockedPaths {
    services: Arc<Guarded>,
    trouble: Trouble,
    /// What is replaced without being deleted first: it stays locked as it was.
    replaced: Option<String>,
    /// The locks below a folder at the top, once they were asked for by who lists what is in it.
    seen: Arc<Mutex<Option<Below>>>,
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
    let mut path = DavPath::new(&url(&path)).ok()?;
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

/// A path as the library parses it.
fn url(path: &str) -> String {
    format!("{DRIVE}/{}", percent_encoding::utf8_percent_encode(path, percent_encoding::NON_ALPHANUMERIC))
        .replace("%2F", "/")
}

impl LockedPaths {
    pub fn new(services: Arc<Guarded>, trouble: Trouble, replaced: Option<String>) -> Self {
        Self { services, trouble, replaced, seen: Arc::default() }
    }

    fn failed(&self, error: WriteError) {
        self.trouble.unwritten(error);
    }

    /// All locks beside a path, as they were when the request first asked.
    async fn beside(&self, path: &str) -> Vec<Lock> {
        let top = path.split('/').next().unwrap_or_default();
        if let Some((of, locks)) = &*self.seen.lock()
            && of == top
        {
            return locks.clone();
        }
        let locks = self.services.locks(top).await.map_err(|error| self.trouble.unread(error));
        let locks = locks.unwrap_or_default();
        *self.seen.lock() = Some((top.to_owned(), locks.clone()));
        locks
    }

    /// What stands in for a lock that cannot be told: the answer is that it is locked.
    fn unknown(path: DavPath) -> DavLock {
        let (principal, owner, timeout_at, timeout) = (None, None, None, None);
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
        let (path, holder) = (path.clone(), principal.unwrap_or_default().to_owned());
        async move {
            let refused = || Self::unknown(path.clone());
            let mut random = [0; 16];
            let text = text(&path).map_err(|_| refused())?;
            getrandom::fill(&mut random).map_err(|_| refused())?;
            let token = format!("opaquelocktoken:{}", hex::encode(random));
            let lock = Lock { token, path: text, holder, owner, ends: ends(timeout), shared, deep };
            match self.services.lock(lock.clone()).await {
                Ok(Ok(())) => shown(lock).ok_or_else(refused),
                Ok(Err(other)) => Err(shown(other).unwrap_or_else(refused)),
                Err(error) => {
                    if self.trouble.unwritten(error) == FsError::InsufficientStorage {
                        self.trouble.note(StatusCode::INSUFFICIENT_STORAGE);
                    }
                    Err(refused())
                }
            }
        }
        .boxed()
    }

    fn unlock(&self, path: &DavPath, token: &str) -> LsFuture<'_, Result<(), ()>> {
        let (path, token) = (text(path), token.to_owned());
        async move {
            let path = path.map_err(drop)?;
            let ended =
                self.services.end_lock(&path, &token, None).await.map_err(|error| self.failed(error))?;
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
        let (path, token) = (text(path), token.to_owned());
        async move {
            let path = path.map_err(drop)?;
            let lock = self.services.end_lock(&path, &token, Some(ends(timeout))).await;
            let lock = lock.map_err(|error| self.failed(error))?;
            lock.and_then(shown).ok_or(())
        }
        .boxed()
    }

    fn check(
        &self,
        path: &DavPath,
        principal: Option<&str>,
        ignore_principal: bool,
        deep: bool,
        submitted_tokens: &[String],
    ) -> LsFuture<'_, Result<(), DavLock>> {
        let (path, tokens) = (path.clone(), submitted_tokens.to_vec());
        let holder = principal.unwrap_or_default().to_owned();
        async move {
            let refused = || Self::unknown(path.clone());
            let text = text(&path).map_err(|_| refused())?;
            let locks = self.services.locks(&text).await.map_err(|error| {
                self.trouble.unread(error);
                refused()
            })?;
            // So the library asks whether a client has the lock that it believes to have: it may have ended.
            let stands = |lock: &Lock| tokens.contains(&lock.token) && lock.holds_for(&text);
            if ignore_principal && !locks.iter().any(stands) {
                return Err(refused());
            }
            let has =
                |lock: &Lock| tokens.contains(&lock.token) && (ignore_principal || lock.holder == holder);
            let checked = lock::check(&locks, &text, deep, has);
            checked.map_err(|lock| shown(lock).unwrap_or_else(refused))
        }
        .boxed()
    }

    fn discover(&self, path: &DavPath) -> LsFuture<'_, Vec<DavLock>> {
        let path = text(path);
        async move {
            let Ok(path) = path else { return Vec::new() };
            let locks = self.beside(&path).await;
            locks.into_iter().filter(|lock| lock.holds_for(&path)).filter_map(shown).collect()
        }
        .boxed()
    }

    fn delete(&self, path: &DavPath) -> LsFuture<'_, Result<(), ()>> {
        let path = text(path);
        async move {
            let path = path.map_err(drop)?;
            if self.replaced.as_ref() == Some(&path) {
                return Ok(());
            }
            self.services.drop_locks(&path).await.map_err(|error| self.failed(error))
        }
        .boxed()
    }
}
