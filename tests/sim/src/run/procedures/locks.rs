//! Clients that lock and unlock the files of a folder through all nodes. Locks expire by the wall clock, so these runs
//! need clocks that agree.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_records::lock::update::{Edit, EditResult, edit};
use kepler_records::lock::{Lock, top_of};
use kepler_types::time::UnixMillis;

use super::Host;
use crate::invariants::Invariant;
use crate::process::Process;
use crate::run::Run;

const FILES: usize = 3;

/// How long a lock stands unless it is released.
const LIFETIME: Duration = Duration::from_secs(20);

/// The locks that clients were granted and have not begun to release, by token.
#[derive(Default)]
pub(super) struct Observed(BTreeMap<String, Lock>);

impl<P: Process> Run<P> {
    /// In a new top-level folder, two clients ask for one or two locks each at nearly the same time, and two do so later.
    pub(super) fn use_new_lock_table(&mut self) {
        let top = self.procedures.last;
        for within in [Duration::from_millis(5), Duration::from_millis(5), LIFETIME / 2, LIFETIME] {
            self.on_any_node(within, move |run, host| {
                let locks = (0..run.procedures.random.usize(1..=2))
                    .map(|_| Edit::Set(run.any_lock(host, top)))
                    .collect();
                run.update_locks(host, &top.to_string(), locks, Self::granted);
            });
        }
    }

    fn any_lock(&mut self, host: Host, top: u64) -> Lock {
        let ends = UnixMillis(self.world.wall(host.place).0 + LIFETIME.as_millis() as u64);
        let random = &mut self.procedures.random;
        let path =
            if random.u8(..20) == 0 { top.to_string() } else { format!("{top}/{}", random.usize(..FILES)) };
        let (token, shared, deep) = (random.u64(..).to_string(), random.u8(..4) == 0, random.bool());
        Lock { token, path, holder: String::new(), owner: None, ends, shared, deep }
    }

    /// Applies edits, and passes on the result of each if the update succeeds.
    fn update_locks(
        &mut self,
        host: Host,
        top: &str,
        edits: Vec<Edit>,
        then: impl Fn(&mut Self, EditResult) + 'static,
    ) {
        let update = edit(top.to_owned(), edits, self.world.wall(host.place));
        self.drive(host, update, move |run, results| {
            results.into_iter().flatten().for_each(|result| then(run, result));
        });
    }

    fn granted(&mut self, result: EditResult) {
        let Ok(Some(lock)) = result else { return };
        self.procedures.succeeded += 1;
        let is_rival =
            |other: &&Lock| self.stands(other) && self.stands(&lock) && other.conflicts_with(&lock);
        if let Some(other) = self.procedures.locks.0.values().find(is_rival) {
            self.violated(Invariant::LocksExclude, format!("{lock:?} was granted beside {other:?}"));
        }
        self.procedures.locks.0.insert(lock.token.clone(), lock.clone());
        self.on_any_node(LIFETIME, move |run, host| {
            run.procedures.locks.0.remove(&lock.token);
            let release = Edit::End { path: lock.path.clone(), token: lock.token.clone(), ends: None };
            let top = top_of(&lock.path).to_owned();
            run.update_locks(host, &top, vec![release], move |run, result| {
                if result == Ok(None) && run.stands(&lock) {
                    run.violated(Invariant::LocksLast, format!("{lock:?} was gone before it was released"));
                }
            });
        });
    }

    fn stands(&self, lock: &Lock) -> bool {
        lock.ends > self.world.wall(0)
    }
}
