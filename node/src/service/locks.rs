//! Locks that hold on every node: those of all that is in one folder at the top are kept together, under a name of the store's
//! own that is changed by conditional writes. A lock ends at its time, or with the key that set it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use kepler_protocol::access::{Caller, CallerId, Right};
use kepler_protocol::api::Durability;
use kepler_protocol::attributes::Attributes;
use kepler_protocol::catalog::command::{Consistency, Precondition};
use kepler_protocol::lock::{self, Lock, is_within};
use kepler_protocol::name::Name;
use kepler_protocol::time::UnixMillis;
use tokio::time::Instant;

use super::keys::Keys;
use super::names::Names;
use super::reader::Reader;
use super::writer::{Options, Writer};
use super::{Description, Piece, ReadError, WriteError, WriteRequest};
use crate::clock::wall_clock;

/// The attribute that has them while they fit; more are the bytes under that name.
const LOCKS: &str = "locks";

/// The most bytes of the locks in one folder at the top: about 1,500 as file managers set them.
const MOST_BYTES: usize = 256 << 10;

/// How long a change is retried while other nodes change the same locks.
const TRIED_FOR: Duration = Duration::from_secs(5);

/// Where the locks for a path are kept.
fn name_for(path: &str) -> Result<Name, WriteError> {
    let top = path.split('/').next().unwrap_or_default();
    if top.is_empty() {
        return Err(WriteError::Denied("the root folder cannot be locked".to_owned()));
    }
    Ok(Name::system(&format!("locks/{top}"))?)
}

/// WebDAV locks.
pub struct Locks {
    names: Arc<Names>,
    reader: Arc<Reader>,
    writer: Arc<Writer>,
    keys: Arc<Keys>,
}

impl Locks {
    pub const fn new(names: Arc<Names>, reader: Arc<Reader>, writer: Arc<Writer>, keys: Arc<Keys>) -> Self {
        Self { names, reader, writer, keys }
    }

    pub async fn locks(&self, path: &str) -> Result<Vec<Lock>, ReadError> {
        let Ok(name) = name_for(path) else { return Ok(Vec::new()) };
        let (mut locks, _) = self.standing(&name).await?;
        locks.retain(|lock| is_within(&lock.path, path) || is_within(path, &lock.path));
        Ok(locks)
    }

    pub async fn lock(&self, lock: Lock) -> Result<Result<(), Lock>, WriteError> {
        let name = name_for(&lock.path)?;
        self.change_locks(&name, |locks| lock::set(locks, lock.clone())).await
    }

    pub async fn end_lock(
        &self,
        path: &str,
        token: &str,
        ends: Option<UnixMillis>,
    ) -> Result<Option<Lock>, WriteError> {
        self.change_locks(&name_for(path)?, |locks| lock::end(locks, path, token, ends)).await
    }

    pub async fn drop_locks(&self, path: &str) -> Result<(), WriteError> {
        let Ok(name) = name_for(path) else { return Ok(()) };
        self.change_locks(&name, |locks| locks.retain(|lock| !is_within(&lock.path, path))).await
    }

    /// The locks under a name that have not ended, and the precondition for changing them.
    async fn standing(&self, name: &Name) -> Result<(Vec<Lock>, Precondition), ReadError> {
        let version = match self.names.survivor(name, None, Consistency::Majority).await {
            Err(ReadError::NotFound(_)) => return Ok((Vec::new(), Precondition::Absent)),
            found => found?.0,
        };
        let kept = match &version.content {
            Some(content) if content.size > 0 => self
                .reader
                .read_range(content, version.dot, 0..content.size)
                .try_collect::<Vec<_>>()
                .await?
                .concat(),
            content => content
                .iter()
                .filter_map(|content| content.attributes.get(LOCKS))
                .flatten()
                .copied()
                .collect(),
        };
        let mut locks: Vec<Lock> = minicbor::decode(&kept).unwrap_or_default();
        let now = wall_clock();
        locks.retain(|lock| lock.ends > now);
        self.drop_orphans(&mut locks).await?;
        Ok((locks, Precondition::Head(version.dot)))
    }

    /// Removes the locks of keys that were revoked or have expired: only an admin could unlock them.
    async fn drop_orphans(&self, locks: &mut Vec<Lock>) -> Result<(), ReadError> {
        let holders: BTreeSet<String> = locks.iter().map(|lock| lock.holder.clone()).collect();
        for holder in holders {
            match holder.parse() {
                Ok(CallerId::Key(id)) if self.keys.key(&id).await?.is_none() => {
                    locks.retain(|lock| lock.holder != holder)
                }
                Ok(id @ CallerId::Anyone) => {
                    let anyone = Caller { id, grants: self.keys.public().await?, knows_cluster: false };
                    let may_write = |path: &str| {
                        anyone.may_all(Right::Write, &format!("{path}/"))
                            || path.parse().is_ok_and(|name| anyone.may(Right::Write, &name))
                    };
                    locks.retain(|lock| lock.holder != holder || may_write(&lock.path));
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn keep_locks(
        &self,
        name: Name,
        locks: &[Lock],
        precondition: Precondition,
    ) -> Result<(), WriteError> {
        let bytes = minicbor::to_vec(locks).expect("writing to memory cannot fail");
        if bytes.len() > MOST_BYTES {
            return Err(WriteError::TooManyLocks);
        }
        let mut attributes = Attributes::default();
        let pieces = match attributes.insert(LOCKS, bytes.clone()) {
            Ok(()) => vec![],
            Err(_) => vec![Piece::Bytes(Box::pin(stream::iter([Ok(Bytes::from(bytes))])))],
        };
        let (description, durability) =
            (Some(Description { content_type: None, attributes }), Durability::Quorum);
        let request = WriteRequest { name, pieces, description, precondition, durability, sums: None };
        self.writer.write(request, Options::default()).await.map(drop)
    }

    async fn change_locks<T>(
        &self,
        name: &Name,
        change: impl Fn(&mut Vec<Lock>) -> T,
    ) -> Result<T, WriteError> {
        let begun = Instant::now();
        loop {
            let (mut locks, precondition) = self.standing(name).await?;
            let before = locks.clone();
            let changed = change(&mut locks);
            if locks == before {
                return Ok(changed);
            }
            let written = if locks.is_empty() {
                self.writer.delete(name, None, precondition, Durability::Quorum, None).await
            } else {
                self.keep_locks(name.clone(), &locks, precondition).await
            };
            match written {
                // Somebody else was first.
                Err(WriteError::PreconditionFailed { .. } | WriteError::NotFound(_))
                    if begun.elapsed() < TRIED_FOR => {}
                written => return written.map(|()| changed),
            }
        }
    }
}
