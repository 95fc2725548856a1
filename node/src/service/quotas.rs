//! Quotas: how many bytes the files in a folder may have together.
//!
//! A quota is stored under the system name `quotas/FOLDER/`, so every node knows it. `admission` enforces it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kepler_protocol::access::CallerId;
use kepler_protocol::api::Durability;
use kepler_protocol::attributes::Attributes;
use kepler_protocol::catalog::command::Precondition;
use kepler_protocol::name::Name;
use kepler_protocol::quota::Quota;
use tracing::debug;

use super::names::Names;
use super::writer::Writer;
use super::{ReadError, WriteError};
use crate::store::Store;

/// Where they are.
const QUOTAS: &str = "quotas/";

/// The attribute that says how many bytes.
const BYTES: &str = "bytes";

/// How long who sets a quota waits for what is in the folder to be counted.
const COUNTED_WITHIN: Duration = Duration::from_secs(5);

fn name_of(folder: &Name) -> Result<Name, WriteError> {
    Ok(Name::system(&format!("{QUOTAS}{folder}"))?)
}

/// The quota settings.
pub struct Quotas {
    store: Store,
    names: Arc<Names>,
    writer: Arc<Writer>,
}

impl Quotas {
    pub const fn new(store: Store, names: Arc<Names>, writer: Arc<Writer>) -> Self {
        Self { store, names, writer }
    }

    pub async fn quotas(&self) -> Result<Vec<Quota>, ReadError> {
        self.names.sync().await?;
        self.follow_quotas_for_now().await;
        Ok(self.store.quotas().all().await?)
    }

    pub async fn set_quota(
        &self,
        folder: Name,
        bytes: Option<u64>,
        by: Option<CallerId>,
    ) -> Result<(), WriteError> {
        let name = name_of(&folder)?;
        match bytes {
            None => self.writer.delete_if_present(&name, by).await?,
            Some(bytes) => {
                let mut attributes = Attributes::default();
                attributes.insert(BYTES, bytes.to_string()).expect("a number is short enough");
                self.writer
                    .write_attributes(name, None, attributes, Precondition::None, Durability::Quorum, by)
                    .await?;
            }
        }
        self.follow_quotas_for_now().await;
        Ok(())
    }

    /// The quotas that are set, as this node knows them.
    async fn known_quotas(&self) -> Result<BTreeMap<Name, u64>, ReadError> {
        let prefix = Name::system(QUOTAS).expect("it is a name").to_string();
        let (mut set, mut after) = (BTreeMap::new(), None);
        loop {
            let page = self.store.catalog().list(prefix.clone(), None, after, 1000).await?;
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
    pub async fn tidy(&self) {
        if let Err(error) = self.follow_quotas().await {
            debug!(%error, "deferred the quota refresh");
        }
    }

    /// Holds to the quotas that this node has heard of, once it has counted what is in their folders.
    async fn follow_quotas(&self) -> Result<(), ReadError> {
        while self.store.quotas().set(self.known_quotas().await?).await? {}
        Ok(())
    }

    /// The same for who waits; what takes longer is gone on with by and by.
    async fn follow_quotas_for_now(&self) {
        if tokio::time::timeout(COUNTED_WITHIN, self.tidy()).await.is_err() {
            debug!("the usage of a folder with a quota is still being counted");
        }
    }
}
