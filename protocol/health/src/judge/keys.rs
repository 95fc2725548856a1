//! The problems of the master secret.

use std::collections::BTreeSet;

use kepler_api::HealthProblem;

use super::NodeReport;
use crate::problem::Problem;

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
        match self {
            Self::EarlierClusterKey => {
                Problem::KeysAtRisk.report("the master secret of the access keys is still encrypted with an earlier CLUSTER_KEY")
                    .remedy("keep that key configured until this message disappears, or all access keys stop working")
            }
            Self::Undecryptable => Problem::UndecryptableMasterSecret.report(
                "the master secret of the access keys is encrypted with a CLUSTER_KEY that this node does not have, so \
                 it accepts only the API token",
            )
            .remedy(
                "put the old key back on all machines as CLUSTER_KEY=NEW,OLD, or run `kepler key reset` with the API token",
            ),
            Self::UnfinishedReset => {
                Problem::KeysAtRisk.report("a reset of the keys has not finished, so some old credentials may still work")
                    .remedy("unless it is running, repeat `kepler key reset` with the API token")
            }
        }
    }
}

/// Why a reset must not give up a master secret that the cluster keys with the fingerprints `tried` do not decrypt.
pub fn why_keep_master_secret(tried: &BTreeSet<u32>, member: &NodeReport) -> Option<String> {
    let cause = match &member.condition.cluster_keys {
        Some(keys) if keys.is_subset(tried) => return None,
        Some(_) => "it has another CLUSTER_KEY. Add that key on all machines, as CLUSTER_KEY=NEW,OLD",
        None => {
            "it does not answer. If it has the old key, set CLUSTER_KEY=NEW,OLD on all machines. Otherwise start it, or \
             remove it with `kepler cluster forget`"
        }
    };
    Some(format!("this node cannot decrypt the master secret, but {} may: {cause}", member.health.node))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_master_secret_is_given_up_only_if_a_member_proves_that_it_has_no_other_key() {
        let tried = BTreeSet::from([1]);
        let mut member = NodeReport::silent("a".parse().unwrap());
        assert!(why_keep_master_secret(&tried, &member).unwrap().contains("does not answer"));
        member.condition.cluster_keys = Some([1, 2].into());
        assert!(why_keep_master_secret(&tried, &member).unwrap().contains("another CLUSTER_KEY"));
        member.condition.cluster_keys = Some([1].into());
        assert_eq!(why_keep_master_secret(&tried, &member), None);
    }
}
