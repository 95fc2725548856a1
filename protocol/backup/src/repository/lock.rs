//! restic's locks. A backup or a check takes a shared one, and a prune an exclusive one.
//!
//! A client gets past a lock only by deleting its file, once it is stale. So a holder that finds its file still there, and
//! fresh, has the lock for a good while longer. It [confirms](HeldLock::confirm) that before each write that others rely on.

use std::cell::Cell;
use std::time::Duration;

use kepler_types::planted::Bug;
use kepler_types::time::UnixMillis;

use super::Repository;
use crate::age;
use crate::format::Id;
use crate::format::documents::Lock;
use crate::io::{Error, Folder, Result};

const RENEW_AFTER: Duration = Duration::from_secs(5 * 60);

/// restic's limit too.
const STALE_AFTER: Duration = Duration::from_secs(30 * 60);

/// The wait between writing a lock and looking for others, for targets whose listings lag.
const SETTLE: Duration = Duration::from_millis(200);

/// How often the locks are listed if they keep changing.
const ATTEMPTS: usize = 5;

/// A lock that this client has taken.
pub struct HeldLock<'a> {
    pub repository: &'a Repository<'a>,
    is_exclusive: bool,
    file: Cell<(Id, UnixMillis)>,
}

/// Does `work` under a lock.
pub async fn with_lock<T>(
    repository: &Repository<'_>,
    is_exclusive: bool,
    work: impl AsyncFnOnce(&HeldLock<'_>) -> Result<T>,
) -> Result<T> {
    remove_abandoned(repository).await?;
    let file = write(repository, is_exclusive).await.map_err(|error| match error {
        Error::Io(why) if is_exclusive => {
            Error::Io(format!("{why} (even a prune needs a few MB free at the target)"))
        }
        other => other,
    })?;
    let held = HeldLock { repository, is_exclusive, file: Cell::new(file) };
    repository.io.sleep(SETTLE).await;
    let result = match held.check_alone().await {
        Ok(()) => work(&held).await,
        Err(error) => Err(error),
    };
    let released = repository.io.delete(&Folder::Locks.path(held.file.get().0)).await;
    result.and_then(|value| released.map(|()| value))
}

impl HeldLock<'_> {
    /// Renews the lock if that is due.
    pub async fn renew(&self) -> Result<()> {
        let io = self.repository.io;
        let (old, time) = self.file.get();
        if Duration::from_millis(time.0.abs_diff(io.now().0)) < RENEW_AFTER {
            return Ok(());
        }
        self.file.set(write(self.repository, self.is_exclusive).await?);
        self.check_exists(old).await?;
        io.delete(&Folder::Locks.path(old)).await
    }

    /// Fails if the lock was ever lost.
    pub async fn confirm(&self) -> Result<()> {
        self.renew().await?;
        self.check_exists(self.file.get().0).await
    }

    async fn check_exists(&self, id: Id) -> Result<()> {
        let lost = || {
            Error::Refused("its lock on the repository was removed, or the target was unplugged".to_owned())
        };
        self.repository.io.get(&Folder::Locks.path(id), None).await?.map(drop).ok_or_else(lost)
    }

    async fn check_alone(&self) -> Result<()> {
        let (own, _) = self.file.get();
        let conflicts =
            |other: &Lock| (self.is_exclusive || other.exclusive) && !Bug::BackupIgnoresLocks.is_planted();
        match list(self.repository).await?.into_iter().find(|(id, other)| *id != own && conflicts(other)) {
            None => Ok(()),
            Some((_, Lock { time, hostname, username, .. })) => Err(Error::Refused(format!(
                "the repository was locked at {} by {username:.80} on {hostname:.80}: wait, or run `restic unlock` if that \
                 program has died",
                time.to_seconds_string()
            ))),
        }
    }
}

async fn write(repository: &Repository<'_>, exclusive: bool) -> Result<(Id, UnixMillis)> {
    let client = &repository.client;
    let time = repository.io.now();
    let lock = Lock {
        time,
        exclusive,
        hostname: client.cluster.clone(),
        username: client.runner.clone(),
        keplerfs: true,
    };
    Ok((repository.save(Folder::Locks, &lock).await?, time))
}

/// Deletes this runner's earlier locks, and any cluster's stale ones. Those of other programs are left to `restic unlock`.
async fn remove_abandoned(repository: &Repository<'_>) -> Result<()> {
    let Repository { io, client, .. } = repository;
    for (id, lock) in list(repository).await? {
        let is_own = lock.hostname == client.cluster && lock.username == client.runner;
        if is_own || lock.keplerfs && age(lock.time, io.now()) > STALE_AFTER {
            io.delete(&Folder::Locks.path(id)).await?;
        }
    }
    Ok(())
}

async fn list(repository: &Repository<'_>) -> Result<Vec<(Id, Lock)>> {
    for _ in 0..ATTEMPTS {
        let mut locks = Vec::new();
        // An interrupted upload can leave an empty file, which restic ignores too.
        for file in repository.io.list(Folder::Locks).await?.iter().filter(|file| file.size > 0) {
            let is_stale = file.written_at.is_some_and(|time| age(time, repository.io.now()) > STALE_AFTER);
            match repository.try_load(Folder::Locks, file.id).await {
                // A holder that is alive has written another one since.
                Err(Error::Damaged(_)) if is_stale => {}
                Err(Error::Damaged(why)) => {
                    return Err(Error::Refused(format!("{why}: it is ignored once it is 30 minutes old")));
                }
                lock => locks.push(lock?.map(|lock| (file.id, lock))),
            }
        }
        // A lock that has gone since the listing may have been renewed under another name.
        if let Some(locks) = locks.into_iter().collect() {
            return Ok(locks);
        }
    }
    Err(Error::Io("the locks of the repository keep changing".to_owned()))
}
