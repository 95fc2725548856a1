//! Records which secrets forgotten machines know, so that health can report a reset that has not locked them out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use kepler_api::HealthProblem;
use kepler_health::NodeReport;
use kepler_records::keys::ForgottenMachine;
use kepler_types::node_id::NodeId;
use parking_lot::Mutex;

use crate::people::keys::Secrets;
use crate::storage::{Names, Procedures, Records, Responder, Storage};
use crate::{ReadError, WriteError};

/// How long the answer to `forget` waits for the records.
const STORED_WITHIN: Duration = Duration::from_secs(3);

pub(crate) struct ForgottenMachines {
    names: Arc<Names>,
    records: Records,
    procedures: Arc<Procedures>,
    responder: Arc<Responder>,
    secrets: Arc<Secrets>,
    /// The fingerprints for each accepted removal, until it is done and the cluster can write.
    pending: Mutex<BTreeMap<NodeId, BTreeSet<u32>>>,
}

impl ForgottenMachines {
    pub(super) fn new(storage: &Storage, secrets: Arc<Secrets>) -> Self {
        let Storage { names, records, procedures, responder, .. } = storage.clone();
        Self { names, records, procedures, responder, secrets, pending: Mutex::default() }
    }

    /// Notes that these machines are being forgotten, and know this node's secrets.
    pub(crate) async fn note(&self, nodes: BTreeSet<NodeId>) {
        let mut known = BTreeSet::from_iter(self.responder.token_fingerprints());
        // After an overwrite, they have the key that is gone.
        if !matches!(self.secrets.undecryptable().await, Ok(Some(_))) {
            known.extend(self.responder.key_fingerprints());
        }
        if known.is_empty() {
            return;
        }
        self.pending.lock().extend(nodes.into_iter().map(|node| (node, known.clone())));
        // A chore tries again, and reports its failures.
        let _ = tokio::time::timeout(STORED_WITHIN, self.store_pending().boxed()).await;
    }

    pub(crate) fn cancel(&self, nodes: &BTreeSet<NodeId>) {
        self.pending.lock().retain(|node, _| !nodes.contains(node));
    }

    pub(crate) async fn store_pending(&self) -> Result<(), WriteError> {
        let pending = self.pending.lock().clone();
        for (node, secrets) in pending {
            if self.names.voters().contains(&node) {
                continue;
            }
            let store = move |stored: Option<ForgottenMachine>| {
                Ok(Some(ForgottenMachine { secrets: secrets.clone(), ..stored.unwrap_or_default() }))
            };
            self.procedures.update(node, store).await?;
            self.pending.lock().remove(&node);
        }
        Ok(())
    }

    /// Drops the machines that a reset locks out now, and opens a problem for each of the others.
    pub(crate) async fn note_reset(&self, members: Vec<NodeReport>) -> Result<(), WriteError> {
        self.store_pending().boxed().await?;
        let mut in_use = self.responder.key_fingerprints();
        in_use.extend(self.responder.token_fingerprints());
        for member in members {
            in_use.extend(member.condition.cluster_keys.unwrap_or_default());
            in_use.extend(member.health.host.unwrap_or_default().tokens);
        }
        for stored in self.records.scan::<ForgottenMachine>().await?.records {
            if stored.value.is_locked_out_with(&in_use) {
                self.procedures.delete_if_unchanged(&stored).await?;
            } else {
                let update = |machine: Option<ForgottenMachine>| {
                    Some(ForgottenMachine { has_outlasted_reset: true, ..machine? })
                };
                self.procedures.change(stored.key, update).await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn problems(&self) -> Result<Vec<HealthProblem>, ReadError> {
        let machines = self.records.scan::<ForgottenMachine>().await?.records;
        let unlocked = machines.iter().filter(|stored| stored.value.has_outlasted_reset);
        Ok(unlocked.map(|stored| kepler_health::records::not_locked_out(stored.key)).collect())
    }
}
