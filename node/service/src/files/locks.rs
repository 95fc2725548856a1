//! WebDAV locks, which hold on every node. A lock ends when it expires, or with the key that set it.
//!
//! Locks expire by the [members' time](MemberClocks::time). A node whose own clock is wrong sets and refreshes none.
//!
//! Edits to the locks of one top-level folder wait for the update that is running, and then share the next one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kepler_base::tasks::Tasks;
use kepler_records::lock;
use kepler_records::lock::update::{Edit, EditResult, LockRefusal};
use kepler_records::lock::{Lock, LockTable, Scope, is_within, top_of};
use kepler_types::access::{Caller, CallerId, Right};
use kepler_types::name::Name;
use kepler_types::record;
use kepler_types::time::UnixMillis;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::people::keys::Authenticator;
use crate::storage::{Freshness, MemberClocks, Names, Procedures, Records, Storage};
use crate::{ReadError, WriteError};

/// The locks that a request may use: those of its caller whose tokens it submits.
#[derive(Clone, Debug, Default)]
pub struct SubmittedLocks {
    /// The caller's id.
    pub holder: String,
    /// The request's `If` header.
    pub tokens: String,
}

impl SubmittedLocks {
    /// Whether a lock is one of them.
    pub fn has(&self, lock: &Lock) -> bool {
        let mut words = self.tokens.split(['<', '>', '(', ')', '[', ']', ' ', '\t']);
        lock.holder == self.holder && words.any(|word| word == lock.token)
    }
}

/// An edit and the request that waits for it. Requests are limited by the gateway's connection limit.
type Waiter = (Edit, oneshot::Sender<Result<EditResult, WriteError>>);

/// WebDAV locks.
pub struct Locks {
    tasks: Tasks,
    names: Arc<Names>,
    records: Records,
    clocks: Arc<MemberClocks>,
    procedures: Arc<Procedures>,
    authenticator: Arc<Authenticator>,
    /// The edits for the next update, by top-level folder. A folder has an entry while an update of it is running.
    waiting: Mutex<BTreeMap<String, Vec<Waiter>>>,
}

impl Locks {
    pub fn new(storage: &Storage, authenticator: Arc<Authenticator>) -> Self {
        let Storage { handles, names, records, procedures, member_clocks: clocks, .. } = storage.clone();
        Self {
            tasks: handles.tasks,
            names,
            records,
            clocks,
            procedures,
            authenticator,
            waiting: Mutex::default(),
        }
    }

    /// The locks on a path, above it and below it.
    pub async fn locks(&self, path: &str) -> Result<Vec<Lock>, ReadError> {
        if path.is_empty() {
            return Ok(Vec::new());
        }
        let tables = self.records.versions(&top_of(path).to_owned(), Freshness::Acknowledged).await?;
        if tables.is_empty() {
            return Ok(Vec::new());
        }
        let LockTable(mut locks) = LockTable::merge(tables, self.clocks.time().await);
        locks.retain(|lock| is_within(&lock.path, path) || is_within(path, &lock.path));
        let orphans = self.orphans(&locks).await?;
        locks.retain(|lock| !orphans.contains(lock));
        Ok(locks)
    }

    /// Fails if a lock forbids creating or removing a name.
    pub async fn check_entry(&self, name: &Name, submitted: &SubmittedLocks) -> Result<(), WriteError> {
        let path = name.as_str().trim_end_matches('/');
        let locks = self.locks(path).await?;
        lock::check(&locks, path, Scope::Entry, |lock| submitted.has(lock))
            .map_err(|_| WriteError::Locked(name.clone()))
    }

    /// Sets a lock, or returns one that conflicts with it.
    pub async fn lock(self: &Arc<Self>, lock: Lock) -> Result<Result<(), Lock>, WriteError> {
        self.check_own_clock().await?;
        match self.edit(top_of(&lock.path).to_owned(), Edit::Set(lock)).await? {
            Ok(_) => Ok(Ok(())),
            Err(LockRefusal::Conflict(other)) => Ok(Err(other)),
            Err(LockRefusal::Full) => Err(WriteError::TooManyLocks),
        }
    }

    /// Refreshes or releases a lock, and returns it if it exists.
    pub async fn end_lock(
        self: &Arc<Self>,
        path: &str,
        token: &str,
        ends: Option<UnixMillis>,
    ) -> Result<Option<Lock>, WriteError> {
        if ends.is_some() {
            self.check_own_clock().await?;
        }
        let edit = Edit::End { path: path.to_owned(), token: token.to_owned(), ends };
        Ok(self.edit(top_of(path).to_owned(), edit).await?.ok().flatten())
    }

    /// Releases the locks on a path and below it.
    pub async fn drop_locks(self: &Arc<Self>, path: &str) -> Result<(), WriteError> {
        self.edit(top_of(path).to_owned(), Edit::ReleaseBelow(path.to_owned())).await.map(drop)
    }

    /// Deletes the tables whose locks have all expired.
    pub async fn sweep(&self) -> Result<(), WriteError> {
        let mut result = Ok(());
        let now = self.clocks.time().await;
        for table in self.records.scan::<LockTable>().await?.records {
            if table.value.0.iter().all(|lock| lock.ends <= now)
                && record::name_of::<LockTable>(&table.key).is_ok_and(|name| self.names.looks_after(&name))
            {
                result = result.and(self.procedures.delete_if_unchanged(&table).await.map(drop));
            }
        }
        result
    }

    /// The end of a lock is dated by this node's clock.
    async fn check_own_clock(&self) -> Result<(), WriteError> {
        // This notices a jump.
        self.clocks.time().await;
        if self.clocks.is_own_wrong() {
            return Err(WriteError::NotReady("its clock is wrong, so it grants no locks".to_owned()));
        }
        Ok(())
    }

    async fn edit(self: &Arc<Self>, top: String, edit: Edit) -> Result<EditResult, WriteError> {
        if top.is_empty() {
            return Err(WriteError::Denied("the root folder cannot be locked".to_owned()));
        }
        let (sender, receiver) = oneshot::channel();
        {
            let mut waiting = self.waiting.lock();
            if !waiting.contains_key(&top) {
                self.tasks.spawn(self.clone().run_updates(top.clone()));
            }
            waiting.entry(top.clone()).or_default().push((edit.clone(), sender));
        }
        match receiver.await {
            Ok(result) => result,
            // The shared update failed and another request got its error. This one tries alone, to get an answer of its own.
            Err(_) => Ok(self.update(top, vec![edit]).await?.remove(0)),
        }
    }

    /// Updates a table until no edit is waiting.
    async fn run_updates(self: Arc<Self>, top: String) {
        while let Some(waiters) = self.take_waiters(&top) {
            let (edits, mut senders): (Vec<_>, Vec<_>) = waiters.into_iter().unzip();
            match self.update(top.clone(), edits).await {
                Ok(results) => {
                    senders.into_iter().zip(results).for_each(|(to, result)| drop(to.send(Ok(result))))
                }
                Err(error) => drop(senders.swap_remove(0).send(Err(error))),
            }
        }
    }

    fn take_waiters(&self, top: &str) -> Option<Vec<Waiter>> {
        let mut waiting = self.waiting.lock();
        let waiters = std::mem::take(waiting.get_mut(top)?);
        if waiters.is_empty() {
            waiting.remove(top);
            return None;
        }
        Some(waiters)
    }

    /// Applies edits after releasing the orphaned locks that this node knows of.
    async fn update(&self, top: String, edits: Vec<Edit>) -> Result<Vec<EditResult>, WriteError> {
        let known =
            self.records.get_local::<LockTable>(&top).await?.map(|table| table.value).unwrap_or_default();
        let orphans = self.orphans(&known.0).await?;
        let count = orphans.len();
        let releases =
            orphans.into_iter().map(|Lock { path, token, .. }| Edit::End { path, token, ends: None });
        let update = lock::update::edit(top, releases.chain(edits).collect(), self.clocks.time().await);
        Ok(self.procedures.run(update, None).await?.split_off(count))
    }

    /// The locks whose holders have lost their access. Only an admin could release them.
    async fn orphans(&self, locks: &[Lock]) -> Result<Vec<Lock>, ReadError> {
        let holders: BTreeSet<&str> = locks.iter().map(|lock| lock.holder.as_str()).collect();
        let mut orphans = Vec::new();
        for holder in holders {
            let caller = match holder.parse() {
                Ok(CallerId::Key(id)) => match self.authenticator.rights(&id).await {
                    Err(ReadError::Undecodable(_)) => continue,
                    rights => rights?.map(|rights| rights.caller()),
                },
                Ok(CallerId::Anyone) => Some(self.authenticator.anonymous().await?),
                _ => continue,
            };
            let is_orphan = |lock: &&Lock| {
                lock.holder == holder && !caller.as_ref().is_some_and(|caller| may_write(caller, &lock.path))
            };
            orphans.extend(locks.iter().filter(is_orphan).cloned());
        }
        Ok(orphans)
    }
}

fn may_write(caller: &Caller, path: &str) -> bool {
    caller.may_all(Right::Write, &format!("{path}/"))
        || path.parse().is_ok_and(|name| caller.may(Right::Write, &name))
}
