//! The problems of the master secret.

use kepler_api::HealthStatus::Degraded;
use kepler_api::{HealthProblem, ProblemKind};

/// The subject of [`KeyRisk::Undecryptable`].
const MASTER_SECRET: &str = "master-secret";

/// A threat to the access keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRisk {
    /// A master secret is not encrypted with the first cluster key yet.
    EarlierClusterKey,
    /// None of this node's cluster keys decrypts the master secret.
    Undecryptable,
    UnfinishedReset,
}

impl KeyRisk {
    pub fn problem(self) -> HealthProblem {
        let problem = |text: &str| HealthProblem::new(ProblemKind::KEYS_AT_RISK, Degraded, text);
        match self {
            Self::EarlierClusterKey => {
                problem("the master secret of the access keys is still encrypted with an earlier CLUSTER_KEY")
                    .remedy("keep that key configured until this message disappears, or all access keys stop working")
            }
            Self::Undecryptable => problem(
                "the master secret of the access keys is encrypted with a CLUSTER_KEY that this node does not have, so \
                 it accepts only the API token",
            )
            .about(MASTER_SECRET)
            .remedy(
                "put the old key back on all machines as CLUSTER_KEY=NEW,OLD, or run `kepler key reset` with the API token",
            ),
            Self::UnfinishedReset => {
                problem("a reset of the keys has not finished, so some old credentials may still work")
                    .remedy("unless it is running, repeat `kepler key reset` with the API token")
            }
        }
    }
}

pub(super) fn prevents_sign_in(problem: &HealthProblem) -> bool {
    problem.kind == ProblemKind::KEYS_AT_RISK && problem.subject == MASTER_SECRET
}
