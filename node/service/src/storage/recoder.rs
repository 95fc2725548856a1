//! Proposes a new redundancy to the members' vote, for an operator or for the restore of a backup.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kepler_api::wire::{Answer, Forms, Question};
use kepler_catalog::roster::council::RECODE_TRIES;
use kepler_catalog::roster::recoding::{self, Goal, Unfit};
use kepler_catalog::roster::{Change, Roster};
use kepler_members::replica::{Operator, OperatorRefused};
use kepler_replication::catalog::CatalogHandle;
use kepler_replication::{Handles, RosterStatus};
use kepler_types::node_id::NodeId;

use crate::OperatorError;
use crate::storage::members::Members;

/// How long the members' vote is awaited: the last attempt may end after the council has stopped proposing.
const VOTED_WITHIN: Duration = RECODE_TRIES.saturating_add(Duration::from_secs(4));

/// How long a change waits for this node, which is briefly not ready after each change of the roster.
const READY_WITHIN: Duration = Duration::from_secs(5);

pub struct Recoder {
    pub handles: Handles,
    pub catalog: CatalogHandle,
    pub members: Arc<Members>,
}

impl Recoder {
    pub fn roster(&self) -> Result<Arc<Roster>, OperatorError> {
        let status = self.handles.roster_status.borrow();
        status.roster().cloned().ok_or_else(|| OperatorError::NotReady(status.reason()))
    }

    /// What the members that answer store.
    pub async fn stored(&self, roster: &Roster) -> BTreeMap<NodeId, Forms> {
        let mut asked = self.members.reachable();
        asked.retain(|node| roster.members.contains_key(node));
        let answers = self.members.ask(asked, &Question::Forms).await;
        let stored = answers.into_iter().filter_map(|(node, answer)| match answer {
            Some(Answer::Forms(forms)) => Some((node, forms)),
            _ => None,
        });
        stored.collect()
    }

    /// The change that reaches `goal`; `None` if `roster` has it already.
    pub fn change(&self, roster: &Roster, goal: Goal) -> Result<Option<Change>, Unfit> {
        recoding::change(roster, &self.handles.view.borrow(), self.handles.me, goal)
    }

    /// Proposes a redundancy, and waits until this node's roster has it.
    pub async fn recode(&self, goal: Goal) -> Result<(), OperatorError> {
        // If it is still not ready then, the council says why.
        self.await_ready().await;
        let mut status = self.handles.roster_status.clone();
        self.catalog.operate(Operator::Recode(goal)).await.map_err(not_followed)?;
        let has_it = |status: &RosterStatus| {
            status.roster().is_some_and(|roster| self.change(roster, goal) == Ok(None))
        };
        let voted = tokio::time::timeout(VOTED_WITHIN, async { status.wait_for(has_it).await.is_ok() }).await;
        match voted {
            Ok(true) => Ok(()),
            Ok(false) => Err(OperatorError::Stopping),
            Err(_) => Err(OperatorError::NotReady(
                "the members have not agreed on the change yet, and may still do so: see `kepler health`, then try again".to_owned(),
            )),
        }
    }

    /// Waits for at most [`READY_WITHIN`] until this node may vote.
    pub async fn await_ready(&self) {
        let mut status = self.handles.roster_status.clone();
        let ready = async { status.wait_for(|status| status.standing().is_ok()).await.is_ok() };
        let _ = tokio::time::timeout(READY_WITHIN, ready).await;
    }
}

/// Runs a calculation that fits rings, away from the threads that serve requests. `None` if the node is stopping.
pub async fn calculate<T: Send + 'static>(calculation: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    match tokio::task::spawn_blocking(calculation).await {
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        result => result.ok(),
    }
}

/// Why the council refused an operator's command; `None` if the catalog has stopped.
pub fn not_followed(refused: Option<OperatorRefused>) -> OperatorError {
    match refused {
        None => OperatorError::Stopping,
        Some(OperatorRefused::NotYet(reason) | OperatorRefused::NotReady(reason)) => {
            OperatorError::NotReady(reason)
        }
        Some(OperatorRefused::NotAMember(node)) => OperatorError::NotAMember(node),
        Some(alive @ OperatorRefused::Alive(_)) => {
            OperatorError::Conflict(format!("{alive}; decommission a live member with: kepler cluster leave"))
        }
        Some(
            refused @ (OperatorRefused::MajorityLeft { .. }
            | OperatorRefused::OthersDown(_)
            | OperatorRefused::NoRemoval(_)
            | OperatorRefused::RemovalVoted(_)
            | OperatorRefused::Unfit(_)),
        ) => OperatorError::Conflict(refused.to_string()),
    }
}
