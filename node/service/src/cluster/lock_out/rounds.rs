//! This node's part in a lock-out: it saves each round, and answers once it uses that round's secrets.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use kepler_base::config::SecurityConfig;
use kepler_members::wire::seal::MAX_KEYS;
use kepler_store::replace_file;
use kepler_types::lock_out::{LockOutState, MemberSecrets, RotationPlan, Round, RoundRefusal};
use tokio::sync::{Mutex, Notify, watch};
use tracing::warn;

use crate::people::keys::Secrets;
use crate::storage::Past;

/// How long the node may take to read its settings again.
const RELOADED_WITHIN: Duration = Duration::from_secs(10);

/// The secrets in use, and the file that overrides them.
#[derive(Clone, Default)]
struct LoadedSecrets {
    secrets: MemberSecrets,
    file: PathBuf,
}

pub struct LockOutRounds {
    past: Arc<Past>,
    master: Arc<Secrets>,
    loaded: watch::Sender<LoadedSecrets>,
    round_saved: Notify,
    /// Held while a round is entered.
    turn: Mutex<()>,
}

impl LockOutRounds {
    pub(crate) fn new(past: Arc<Past>, master: Arc<Secrets>) -> Self {
        let loaded = watch::Sender::new(LoadedSecrets::default());
        Self { past, master, loaded, round_saved: Notify::new(), turn: Mutex::new(()) }
    }

    /// Waits until the node must read its settings again.
    pub async fn round_saved(&self) {
        self.round_saved.notified().await;
    }

    /// Notes that all parts of the node use these secrets.
    pub fn set_secrets(&self, security: &SecurityConfig) {
        let secrets = security.lock_out.clone();
        self.loaded.send_replace(LoadedSecrets { secrets, file: security.lock_out_file.clone() });
    }

    pub(crate) fn secrets(&self) -> MemberSecrets {
        self.loaded.borrow().secrets.clone()
    }

    /// Whether this node has entered a lock-out, and has not finished it.
    pub fn is_locking_out(&self) -> bool {
        self.loaded.borrow().secrets.is_locking_out
    }

    /// Answers the coordinator with the identity key `sender`.
    pub(crate) fn answer(
        &self,
        sender: [u8; 32],
        plan: RotationPlan,
        round: Round,
    ) -> BoxFuture<'_, Result<(), RoundRefusal>> {
        Box::pin(async move {
            let _turn = self.turn.lock().await;
            let loaded = self.loaded.borrow().clone();
            let state = loaded.secrets.handle_round(&sender, plan, round)?;
            self.enter(loaded, state).await.map_err(|error| RoundRefusal::Failed(format!("{error:#}")))
        })
    }

    async fn enter(&self, LoadedSecrets { secrets, file }: LoadedSecrets, state: LockOutState) -> Result<()> {
        let round = state.round;
        if secrets.saved.as_ref() == Some(&state) {
            return Ok(());
        }
        match round {
            Round::Accept => {
                ensure!(secrets.cluster_keys.len() < MAX_KEYS, "CLUSTER_KEY has no room for another key");
            }
            Round::Send => {}
            Round::Retire => {
                self.past.sync_with_majority().boxed().await?;
                self.master.reseal_here().boxed().await?;
                ensure!(!self.master.needs_earlier_key().await?, "the master secret still needs the old key");
            }
            Round::Finish => {
                // An admin's old key must have ended here before admins are served again.
                self.past.sync_with_majority().boxed().await?;
                self.master.generation().await?;
            }
        }
        self.save_and_reload(file, &state).await?;
        warn!(?round, stolen = ?state.plan.stolen, "entered a round of a lock-out");
        Ok(())
    }

    async fn save_and_reload(&self, file: PathBuf, state: &LockOutState) -> Result<()> {
        let bytes = minicbor::to_vec(state).expect("a state of ours encodes");
        let saving = tokio::task::spawn_blocking(move || replace_file(&file, 0o600, &bytes));
        saving.await?.context("save the new secrets in DATA_DIR")?;
        self.round_saved.notify_one();
        let mut loaded = self.loaded.subscribe();
        let reloaded = loaded.wait_for(|loaded| loaded.secrets.saved.as_ref() == Some(state)).map(drop);
        let reloaded = tokio::time::timeout(RELOADED_WITHIN, reloaded).await;
        reloaded.context("it cannot read its settings again; its log says why")
    }
}
