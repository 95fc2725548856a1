//! Enforces quotas on writes.
//!
//! Each node counts the usage of folders itself (in `kepler_store`). A write of known size is refused before its body is
//! read; any other is refused once it has outgrown the room. History is counted in the background, so a write that
//! the last count would refuse first asks for a new one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kepler_records::history::busy_files::BusyFiles;
use kepler_store::Store;
use kepler_types::name::Name;
use kepler_types::quota::{Quota, UnderWay};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::WriteError;

/// The most writes that wait for a count of history, and for how long. Beyond either, the last count decides.
const MAX_RECOUNTS: usize = 1_024;
const RECOUNT_WITHIN: Duration = Duration::from_secs(5);

/// How often a refused write reads the usage again because other writes ended during the read.
const MAX_REREADS: usize = 8;

/// How long a refused write waits for one of the earlier reservations to end, and how often it looks.
const EARLIER_END_WITHIN: Duration = Duration::from_secs(2);
const EARLIER_POLL: Duration = Duration::from_millis(100);

/// The quota that this node's writes in progress have reserved.
pub struct Admission {
    store: Store,
    under_way: Mutex<UnderWay>,
    /// The bytes of all reservations that have ended. It wraps around.
    ended_bytes: AtomicU64,
    /// By the folders of the quotas, as last counted.
    busy_files: Mutex<BTreeMap<Name, BusyFiles>>,
    ask: mpsc::Sender<Recount>,
    asked: tokio::sync::Mutex<mpsc::Receiver<Recount>>,
}

/// A request to count history. The write that made it goes on when it is dropped.
pub struct Recount {
    _waiting: oneshot::Sender<()>,
}

impl Admission {
    pub fn new(store: Store) -> Self {
        let (ask, asked) = mpsc::channel(MAX_RECOUNTS);
        Self {
            store,
            under_way: Mutex::default(),
            ended_bytes: AtomicU64::new(0),
            busy_files: Mutex::default(),
            ask,
            asked: asked.into(),
        }
    }

    pub fn set_busy_files(&self, by_folder: BTreeMap<Name, BusyFiles>) {
        *self.busy_files.lock() = by_folder;
    }

    /// Waits for a request to count history, and takes all that there are.
    pub async fn recounts(&self) -> Vec<Recount> {
        let mut requests = Vec::new();
        self.asked.lock().await.recv_many(&mut requests, MAX_RECOUNTS).await;
        requests
    }

    /// The same without waiting.
    pub async fn more_recounts(&self) -> Vec<Recount> {
        let mut asked = self.asked.lock().await;
        std::iter::from_fn(|| asked.try_recv().ok()).take(MAX_RECOUNTS).collect()
    }

    /// Has the history counted again if one of the `quotas` could refuse a write because of it. Returns whether it did.
    pub async fn recount(&self, mut quotas: Vec<Quota>) -> bool {
        quotas.retain(|quota| quota.is_full_of_history() || self.store.quotas().can_pin(&quota.folder));
        !quotas.is_empty() && self.count_history().await
    }

    /// Has the history under quotas counted now, and returns whether it was. Otherwise the periodic count follows.
    pub async fn count_history(&self) -> bool {
        let (waiting, counted) = oneshot::channel();
        let is_asked = self.store.quotas().any() && self.ask.try_send(Recount { _waiting: waiting }).is_ok();
        is_asked && tokio::time::timeout(RECOUNT_WITHIN, counted).await.is_ok()
    }

    /// Reserves `bytes` in the folder of a quota for writes that are then [exempt](Admission::exempt); `None` if they do not
    /// fit. The folder's history does not matter.
    pub async fn reserve(
        self: &Arc<Self>,
        folder: &Name,
        bytes: u64,
    ) -> Result<Option<QuotaReservation>, WriteError> {
        let mut admitted = self.exempt(folder);
        let number = self.under_way.lock().announce(folder.clone(), bytes, None);
        admitted.number = Some(number);
        let quota =
            self.store.quotas().of(folder, None).await?.pop().filter(|(quota, _)| quota.folder == *folder);
        let fits =
            quota.is_none_or(|(quota, _)| quota.admits(bytes, self.under_way.lock().before(number, folder)));
        Ok(fits.then_some(admitted))
    }

    /// Reserves room for a file of at least `bytes`. The file under `moved` ends with the write, and frees its bytes.
    ///
    /// # Errors
    /// [`WriteError::OverQuota`], [`WriteError::FullOfHistory`]
    pub async fn admit(
        self: &Arc<Self>,
        name: &Name,
        moved: Option<&Name>,
        bytes: u64,
    ) -> Result<QuotaReservation, WriteError> {
        let mut admitted = self.exempt(name);
        admitted.moved = moved.cloned();
        if self.store.quotas().any() && !admitted.name.is_system() {
            admitted.announce(bytes).await?;
        }
        Ok(admitted)
    }

    /// Waits briefly until the writes before `number` reserve less of a folder. Returns whether they do.
    async fn outwait_earlier(&self, number: u64, folder: &Name) -> bool {
        let reserved = || self.under_way.lock().before(number, folder);
        let at_first = reserved();
        let shrinking = async {
            while reserved() == at_first {
                tokio::time::sleep(EARLIER_POLL).await;
            }
        };
        at_first > 0 && tokio::time::timeout(EARLIER_END_WITHIN, shrinking).await.is_ok()
    }

    /// Admits a write whose bytes the quotas already count.
    pub fn exempt(self: &Arc<Self>, name: &Name) -> QuotaReservation {
        let admission = self.clone();
        let name = name.clone();
        QuotaReservation { admission, name, moved: None, bytes: 0, room: u64::MAX, freed: None, number: None }
    }

    /// Refuses to copy or move a folder that does not fit. Each of its files is still admitted on its own.
    ///
    /// # Errors
    /// [`WriteError::OverQuota`]
    pub async fn admit_folder(&self, from: &Name, to: &Name, is_move: bool) -> Result<(), WriteError> {
        if !self.store.quotas().any() {
            return Ok(());
        }
        let mut quotas = self.store.quotas().of(to, None).await?;
        if is_move {
            quotas.retain(|(quota, _)| !from.as_str().starts_with(quota.folder.as_str()));
        }
        if quotas.is_empty() {
            return Ok(());
        }
        let more = self.store.quotas().size_below(from).await?;
        match quotas.into_iter().find(|(quota, _)| !quota.admits(more, 0)) {
            Some((quota, _)) => Err(WriteError::OverQuota(Some(quota))),
            None => Ok(()),
        }
    }
}

/// A write's reservation in the quotas of its folders. It is dropped once the file is counted or the write has failed.
pub struct QuotaReservation {
    admission: Arc<Admission>,
    name: Name,
    /// The name that ends with the write.
    moved: Option<Name>,
    /// Bytes of the file so far.
    bytes: u64,
    /// Bytes for which there is room.
    room: u64,
    /// The most bytes that the write frees in one folder, as of its start.
    freed: Option<u64>,
    /// The write's number in [`UnderWay`].
    number: Option<u64>,
}

impl QuotaReservation {
    /// Counts further bytes of the file, and extends the reservation if necessary.
    ///
    /// # Errors
    /// [`WriteError::OverQuota`], [`WriteError::FullOfHistory`]
    pub async fn add(&mut self, bytes: usize) -> Result<(), WriteError> {
        self.bytes = self.bytes.saturating_add(bytes as u64);
        if self.bytes > self.room { self.announce(self.bytes).await } else { Ok(()) }
    }

    /// Reserves room for a file of `bytes`.
    async fn announce(&mut self, bytes: u64) -> Result<(), WriteError> {
        let number = self.admission.under_way.lock().announce(self.name.clone(), bytes, self.number);
        self.number = Some(number);
        let mut rereads = 0;
        let mut is_recounted = false;
        loop {
            let ended_before = self.admission.ended_bytes.load(Ordering::SeqCst);
            let quotas = self.admission.store.quotas().of(&self.name, self.moved.as_ref()).await?;
            let Err(refusal) = self.decide(number, bytes, &quotas, ended_before) else { return Ok(()) };
            if rereads < MAX_REREADS && self.admission.ended_bytes.load(Ordering::SeqCst) != ended_before {
                rereads += 1;
                continue;
            }
            // A write that is stored here but not yet acknowledged counts twice, so this one may fit after all.
            if let WriteError::OverQuota(Some(full)) = &refusal
                && quotas.iter().all(|(quota, freed)| quota.admits(bytes.saturating_sub(*freed), 0))
                && self.admission.outwait_earlier(number, &full.folder).await
            {
                rereads = 0;
                continue;
            }
            let quotas = quotas.into_iter().map(|(quota, _)| quota).collect();
            if is_recounted || !self.admission.recount(quotas).await {
                return Err(refusal);
            }
            is_recounted = true;
        }
    }

    fn decide(
        &mut self,
        number: u64,
        bytes: u64,
        quotas: &[(Quota, u64)],
        ended_before: u64,
    ) -> Result<(), WriteError> {
        let mut under_way = self.admission.under_way.lock();
        // A write that ended during the read of `quotas` may be missing both there and in `under_way`.
        let missed = self.admission.ended_bytes.load(Ordering::SeqCst).wrapping_sub(ended_before);
        // A file that was written under the name after this write began is not replaced by it.
        let most = if under_way.is_alone(number) { self.freed.unwrap_or(u64::MAX) } else { 0 };
        let quotas: Vec<_> = quotas.iter().map(|(quota, freed)| (quota, most.min(*freed))).collect();
        self.freed = self.freed.or_else(|| quotas.iter().map(|(_, freed)| *freed).max());
        for &(quota, freed) in &quotas {
            let more = bytes.saturating_sub(freed);
            if !quota.admits(more, under_way.before(number, &quota.folder).saturating_add(missed)) {
                return Err(WriteError::OverQuota(Some(quota.clone())));
            }
            if quota.is_full_of_history() && bytes > 0 {
                self.check_history(quota, bytes, freed)?;
            }
        }
        // No folder grows by more than the one where the least is freed.
        let least = quotas.iter().map(|(_, freed)| *freed).min();
        under_way.correct(number, least.map_or(0, |least| bytes.saturating_sub(least)));
        self.room = if least.is_some() { bytes } else { u64::MAX };
        Ok(())
    }

    /// Decides on a write to a folder whose protected history exceeds its quota.
    fn check_history(&self, quota: &Quota, bytes: u64, freed: u64) -> Result<(), WriteError> {
        let busy = self.admission.busy_files.lock().get(&quota.folder).cloned().unwrap_or_default();
        let is_moved_within =
            self.moved.as_ref().is_some_and(|from| from.as_str().starts_with(quota.folder.as_str()));
        let is_refused = if is_moved_within {
            // Many programs save by moving a temporary file over the old one.
            let replaces_file = freed > bytes;
            replaces_file && busy.refuses(quota, &self.name)
        } else {
            busy.refuses_all(quota) || busy.refuses(quota, &self.name)
        };
        if is_refused {
            return Err(WriteError::FullOfHistory(Some(quota.clone()), busy.busiest(quota).cloned()));
        }
        Ok(())
    }
}

impl Drop for QuotaReservation {
    fn drop(&mut self) {
        if let Some(number) = self.number {
            if self.room != u64::MAX {
                self.admission.ended_bytes.fetch_add(self.room, Ordering::SeqCst);
            }
            self.admission.under_way.lock().end(number);
        }
    }
}
