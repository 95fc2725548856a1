//! Path locks, which keep a path from changing during a request to the store.
//!
//! Creating, moving or deleting locks a path and its subtree exclusively. Other operations share the lock. Locks are granted
//! in FIFO order and no operation takes two, so there is no deadlock. The kernel's open requests bound their number.

use std::collections::BTreeMap;

use fuser::Errno;
use kepler_local::paths::is_within;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::interrupt::interruptible;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Shared,
    Exclusive,
}

struct PathLockRequest {
    access: Access,
    paths: Vec<String>,
}

impl PathLockRequest {
    fn excludes(&self, other: &Self) -> bool {
        self.access == Access::Exclusive
            && other.paths.iter().any(|theirs| self.paths.iter().any(|ours| is_within(theirs, ours)))
    }
}

/// All locks of a mount, held or waited for.
#[derive(Default)]
pub struct PathLocks {
    by_ticket: Mutex<BTreeMap<u64, PathLockRequest>>,
    released: Notify,
}

pub struct PathGuard<'a> {
    locks: &'a PathLocks,
    ticket: u64,
}

impl PathLocks {
    /// Locks the paths that `resolve` returns. If they moved during the wait, locks their new paths instead.
    pub async fn lock<const N: usize>(
        &self,
        access: Access,
        resolve: impl Fn() -> Result<[String; N], Errno>,
    ) -> Result<([String; N], PathGuard<'_>), Errno> {
        loop {
            let paths = resolve()?;
            let guard = self.queue(PathLockRequest { access, paths: paths.to_vec() });
            loop {
                let released = self.released.notified();
                if self.is_granted(guard.ticket) {
                    break;
                }
                interruptible(released).await?;
            }
            if resolve()? == paths {
                return Ok((paths, guard));
            }
        }
    }

    fn queue(&self, wanted: PathLockRequest) -> PathGuard<'_> {
        let mut all = self.by_ticket.lock();
        let ticket = all.last_key_value().map_or(0, |(last, _)| last + 1);
        all.insert(ticket, wanted);
        PathGuard { locks: self, ticket }
    }

    fn is_granted(&self, ticket: u64) -> bool {
        let all = self.by_ticket.lock();
        let ours = &all[&ticket];
        all.range(..ticket).all(|(_, earlier)| !earlier.excludes(ours) && !ours.excludes(earlier))
    }
}

impl Drop for PathGuard<'_> {
    fn drop(&mut self) {
        self.locks.by_ticket.lock().remove(&self.ticket);
        self.locks.released.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_move_waits_for_what_is_in_it_and_holds_up_nothing_else() {
        let (locks, file) = (PathLocks::default(), Mutex::new("a/file"));
        let lock = |access, path: &'static str| Box::pin(locks.lock(access, move || Ok([path.to_owned()])));
        let writing = lock(Access::Shared, "a/file").now_or_never().expect("nobody else is here");
        let mut moving = lock(Access::Exclusive, "a");
        assert!((&mut moving).now_or_never().is_none());
        let mut later = Box::pin(locks.lock(Access::Shared, || Ok([file.lock().to_owned()])));
        assert!((&mut later).now_or_never().is_none(), "it would keep the move waiting for ever");
        assert!(lock(Access::Exclusive, "ab").now_or_never().is_some());
        drop(writing);
        let moving = moving.now_or_never().expect("it is next");
        *file.lock() = "b/file";
        drop(moving);
        assert_eq!(later.now_or_never().expect("its turn").expect("it is there").0, ["b/file"]);
    }
}
