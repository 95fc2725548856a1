//! Quotas: how many bytes the files in a folder may have together.
//!
//! What is set is kept under `quotas/FOLDER/`, a name of the store's own, so every node knows it; each keeps the sums by itself
//! (`store/quotas.rs`) and admits writes by them. A write announces how large its file will be, as far as that is known, and is
//! refused before a byte of it is read; else it is once more has come than there is room for.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_protocol::api::Durability;
use kepler_protocol::attributes::Attributes;
use kepler_protocol::catalog::command::{Command, Precondition};
use kepler_protocol::name::Name;
use kepler_protocol::quota::Quota;
use tracing::debug;

use super::{FolderWork, Quotas, ReadError, Service, WriteError};

/// Where they are.
const QUOTAS: &str = "quotas/";

/// The attribute that says how many bytes.
const BYTES: &str = "bytes";

/// How long who sets a quota waits for what is in the folder to be counted.
const COUNTED_WITHIN: Duration = Duration::from_secs(5);

fn name_of(folder: &Name) -> Result<Name, WriteError> {
    Name::system(&format!("{QUOTAS}{folder}")).map_err(|error| WriteError::NoSuchPart(error.to_string()))
}

#[async_trait::async_trait]
impl Quotas for Service {
    async fn quotas(&self) -> Result<Vec<Quota>, ReadError> {
        self.catalog.command(Command::Sync).await?;
        self.follow_quotas_for_now().await;
        Ok(self.store.quotas().await?)
    }

    async fn set_quota(&self, folder: Name, bytes: Option<u64>) -> Result<(), WriteError> {
        let name = name_of(&folder)?;
        match bytes {
            None => self.delete_now(&name).await?,
            Some(bytes) => {
                let mut attributes = Attributes::default();
                attributes.insert(BYTES, bytes.to_string()).expect("a number is short enough");
                self.keep(name, None, attributes, Precondition::None, Durability::Quorum).await?;
            }
        }
        self.follow_quotas_for_now().await;
        Ok(())
    }
}

impl Service {
    /// The quotas that are set, as this node knows them.
    async fn known_quotas(&self) -> Result<BTreeMap<Name, u64>, ReadError> {
        let prefix = Name::system(QUOTAS).expect("it is a name").to_string();
        let (mut set, mut after) = (BTreeMap::new(), None);
        loop {
            let page = self.store.list(prefix.clone(), None, after, 1000).await?;
            set.extend(page.files.iter().filter_map(|listed| {
                let folder = listed.head.name.as_str().strip_prefix(&prefix)?.parse().ok()?;
                let bytes = listed.head.content.as_ref()?.attributes.get(BYTES)?;
                Some((folder, std::str::from_utf8(bytes).ok()?.parse().ok()?))
            }));
            after = page.next;
            if after.is_none() {
                return Ok(set);
            }
        }
    }

    /// Holds to what other nodes have set.
    pub(super) async fn tidy_quotas(&self) {
        if let Err(error) = self.follow_quotas().await {
            debug!(%error, "deferred the quota refresh");
        }
    }

    /// Holds to the quotas that this node has heard of, once it has counted what is in their folders.
    async fn follow_quotas(&self) -> Result<(), ReadError> {
        while self.store.set_quotas(self.known_quotas().await?).await? {}
        Ok(())
    }

    /// The same for who waits; what takes longer is gone on with by and by.
    async fn follow_quotas_for_now(&self) {
        if tokio::time::timeout(COUNTED_WITHIN, self.tidy_quotas()).await.is_err() {
            debug!("the usage of a folder with a quota is still being counted");
        }
    }

    /// Makes room for a file that has at least so many bytes. With `moved` ends what is under that name.
    ///
    /// # Errors
    /// [`WriteError::OverQuota`]
    pub(super) async fn admit(
        &self,
        name: &Name,
        moved: Option<&Name>,
        bytes: u64,
    ) -> Result<Admitted, WriteError> {
        let (service, name, moved) = (self.clone(), name.clone(), moved.cloned());
        let mut admitted =
            Admitted { service, name, moved, bytes: 0, room: u64::MAX, freed: None, number: None };
        if self.store.has_quotas() && !admitted.name.is_system() {
            admitted.announce(bytes).await?;
        }
        Ok(admitted)
    }

    /// Refuses to fill a folder with more than there is room for. What is written meanwhile is found name by name.
    ///
    /// # Errors
    /// [`WriteError::OverQuota`]
    pub(super) async fn admit_folder(&self, work: &FolderWork) -> Result<(), WriteError> {
        let Some(to) = work.to().filter(|_| self.store.has_quotas()) else { return Ok(()) };
        let mut quotas = self.store.quotas_of(to, None).await?;
        if matches!(work, FolderWork::Move { .. }) {
            quotas.retain(|(quota, _)| !work.from().as_str().starts_with(quota.folder.as_str()));
        }
        if quotas.is_empty() {
            return Ok(());
        }
        let more = self.store.size_below(work.from()).await?;
        match quotas.into_iter().find(|(quota, _)| !quota.admits(more, 0)) {
            Some((quota, _)) => Err(WriteError::OverQuota(Some(quota))),
            None => Ok(()),
        }
    }
}

/// The room that a write has in the quotas of its folders. It is given back once this is dropped: when the file counts, or will
/// never be.
pub(super) struct Admitted {
    service: Service,
    name: Name,
    /// What ends with the write.
    moved: Option<Name>,
    /// Bytes of the file so far.
    bytes: u64,
    /// Bytes for which there is room.
    room: u64,
    /// The most bytes that end with it in a folder, as it began.
    freed: Option<u64>,
    /// The number by which the write is announced.
    number: Option<u64>,
}

impl Admitted {
    /// The file has so many more bytes.
    ///
    /// # Errors
    /// [`WriteError::OverQuota`]
    pub(super) async fn add(&mut self, bytes: usize) -> Result<(), WriteError> {
        self.bytes = self.bytes.saturating_add(bytes as u64);
        if self.bytes > self.room { self.announce(self.bytes).await } else { Ok(()) }
    }

    /// Makes room for a file of so many bytes.
    async fn announce(&mut self, bytes: u64) -> Result<(), WriteError> {
        let number = self.service.under_way.lock().announce(self.name.clone(), bytes, self.number);
        self.number = Some(number);
        let quotas = self.service.store.quotas_of(&self.name, self.moved.as_ref()).await?;
        let mut under_way = self.service.under_way.lock();
        // What came under the name after this write began is not replaced by it.
        let most = if under_way.is_alone(number) { self.freed.unwrap_or(u64::MAX) } else { 0 };
        let quotas: Vec<_> = quotas.into_iter().map(|(quota, freed)| (quota, freed.min(most))).collect();
        self.freed = self.freed.or_else(|| quotas.iter().map(|(_, freed)| *freed).max());
        for (quota, freed) in &quotas {
            let more = bytes.saturating_sub(*freed);
            if !quota.admits(more, under_way.before(number, &quota.folder)) {
                return Err(WriteError::OverQuota(Some(quota.clone())));
            }
        }
        // No folder grows by more than the one where the least is freed.
        let least = quotas.iter().map(|(_, freed)| *freed).min();
        under_way.correct(number, least.map_or(0, |least| bytes.saturating_sub(least)));
        self.room = if least.is_some() { bytes } else { u64::MAX };
        Ok(())
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        if let Some(number) = self.number {
            self.service.under_way.lock().end(number);
        }
    }
}
