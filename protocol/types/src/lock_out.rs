//! The rounds by which the remaining members replace the cluster key and the API token after a theft.
//!
//! A coordinator begins a round only after all members of the plan have saved the one before. Members in adjacent rounds
//! accept each other's key, so a lock-out can stop anywhere, and is resumed by sending all rounds again.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use minicbor::{Decode, Encode};
use sha2::{Digest as _, Sha256};

use crate::node_id::NodeId;

/// The file in the data directory that holds a [`LockOutState`].
pub const FILE: &str = "lock-out";

/// The variable in which `kepler` names the settings file of a node that it starts itself.
pub const SETTINGS_FILE_VARIABLE: &str = "KEPLER_SETTINGS_FILE";

/// What `kepler service save-secrets` prints once the settings file has the new secrets.
pub const SAVED: &str = "saved";

/// How far a member has come. From the first round on, it accepts only the new API token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum Round {
    /// It also accepts the new cluster key.
    #[n(1)]
    Accept,
    /// It sends with the new key.
    #[n(2)]
    Send,
    /// It no longer accepts the old keys.
    #[n(3)]
    Retire,
    /// The access keys were reset, so it serves admins and invitations again.
    #[n(4)]
    Finish,
}

/// What all rounds of one lock-out share.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct RotationPlan {
    /// The machines that are locked out.
    #[n(0)]
    pub stolen: BTreeSet<NodeId>,
    /// The members that get the secrets, with their identity keys.
    #[n(1)]
    pub staying: BTreeMap<NodeId, [u8; 32]>,
    /// In lower-case hexadecimal, like all cluster keys here.
    #[n(2)]
    pub cluster_key: String,
    /// The new token.
    #[n(3)]
    pub api_token: String,
}

impl fmt::Debug for RotationPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RotationPlan").field("stolen", &self.stolen).finish_non_exhaustive()
    }
}

/// Why a member does not enter a round.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum RoundRefusal {
    /// The sender's identity key is not pinned.
    #[error("the sender is not among the machines that stay")]
    #[n(0)]
    Stranger,
    /// The round does not follow the saved one.
    #[error("it has missed a round, or has begun another lock-out")]
    #[n(1)]
    OutOfOrder,
    /// A later plan has replaced this one, which can never finish.
    #[error("another lock-out was begun meanwhile")]
    #[n(2)]
    Superseded,
    /// The member could not be reached, or could not save or use the secrets.
    #[error("{0}")]
    #[n(3)]
    Failed(#[n(0)] String),
}

/// What a member has saved of its latest lock-out.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct LockOutState {
    /// The new secrets, and the members that get them.
    #[n(0)]
    pub plan: RotationPlan,
    /// The last round that the member has entered.
    #[n(1)]
    pub round: Round,
    /// The cluster keys from before, until they are retired.
    #[n(2)]
    old_keys: Vec<String>,
    /// The SHA-256 of each secret that this lock-out or an earlier one has replaced.
    #[n(3)]
    replaced: BTreeSet<[u8; 32]>,
}

impl fmt::Debug for LockOutState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LockOutState").field("round", &self.round).finish_non_exhaustive()
    }
}

impl LockOutState {
    /// Reads the content of [`FILE`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        minicbor::decode(bytes).ok()
    }

    /// Whether a lock-out has replaced this key or token.
    pub fn replaces(&self, secret: &str) -> bool {
        self.replaced.contains(&digest(secret))
    }

    /// The cluster keys to use in place of the configured ones. The first sends.
    pub fn cluster_keys(&self, configured: &[String]) -> Vec<String> {
        let mut keys = self.old_keys.clone();
        let position = if self.round == Round::Accept { keys.len() } else { 0 };
        keys.insert(position, self.plan.cluster_key.clone());
        self.substitute(configured, &keys)
    }

    /// The API tokens to use in place of the configured ones.
    pub fn api_tokens(&self, configured: &[String]) -> Vec<String> {
        self.substitute(configured, std::slice::from_ref(&self.plan.api_token))
    }

    /// A secret that was configured later stays, so rotations by hand and invitations keep working.
    fn substitute(&self, configured: &[String], successors: &[String]) -> Vec<String> {
        let mut secrets = Vec::new();
        for secret in configured {
            if self.replaces(secret) {
                secrets.extend_from_slice(successors);
            } else {
                secrets.push(secret.clone());
            }
        }
        let mut seen = BTreeSet::new();
        secrets.retain(|secret| seen.insert(secret.clone()));
        secrets
    }
}

/// The secrets that a member uses: its settings, as its latest lock-out overrides them.
#[derive(Clone, Default)]
pub struct MemberSecrets {
    /// The first sends.
    pub cluster_keys: Vec<String>,
    /// All are accepted.
    pub api_tokens: Vec<String>,
    /// The latest lock-out.
    pub saved: Option<LockOutState>,
    /// Whether that is unfinished. A member that was given another key since has no part in it any more.
    pub is_locking_out: bool,
}

impl fmt::Debug for MemberSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberSecrets").field("saved", &self.saved).finish_non_exhaustive()
    }
}

impl MemberSecrets {
    /// Applies what was saved to the configured keys and tokens.
    pub fn new(cluster_keys: Vec<String>, api_tokens: Vec<String>, saved: Option<LockOutState>) -> Self {
        let Some(state) = saved else { return Self { cluster_keys, api_tokens, ..Self::default() } };
        Self {
            is_locking_out: state.round < Round::Finish && cluster_keys.iter().any(|key| state.replaces(key)),
            cluster_keys: state.cluster_keys(&cluster_keys),
            api_tokens: state.api_tokens(&api_tokens),
            saved: Some(state),
        }
    }

    /// The plan of the unfinished lock-out.
    pub fn unfinished_plan(&self) -> Option<&RotationPlan> {
        if self.is_locking_out { self.saved.as_ref().map(|state| &state.plan) } else { None }
    }

    /// The state to save for a request from the identity key `sender`. A repeated round changes nothing, and the first round
    /// of a new plan supersedes an unfinished one.
    pub fn handle_round(
        &self,
        sender: &[u8; 32],
        plan: RotationPlan,
        round: Round,
    ) -> Result<LockOutState, RoundRefusal> {
        let pins_sender = |plan: &RotationPlan| plan.staying.values().any(|key| key == sender);
        if !pins_sender(&plan) || !self.unfinished_plan().is_none_or(pins_sender) {
            return Err(RoundRefusal::Stranger);
        }
        match self.saved.clone() {
            Some(mut state) if state.plan == plan => {
                if round as u8 > state.round as u8 + 1 {
                    return Err(RoundRefusal::OutOfOrder);
                }
                state.round = state.round.max(round);
                if state.round >= Round::Retire {
                    state.old_keys.clear();
                }
                Ok(state)
            }
            Some(state) if state.replaces(&plan.cluster_key) => Err(RoundRefusal::Superseded),
            earlier if round == Round::Accept => {
                let mut replaced = earlier.map(|state| state.replaced).unwrap_or_default();
                replaced
                    .extend(self.cluster_keys.iter().chain(&self.api_tokens).map(|secret| digest(secret)));
                Ok(LockOutState { plan, round, old_keys: self.cluster_keys.clone(), replaced })
            }
            _ => Err(RoundRefusal::OutOfOrder),
        }
    }
}

fn digest(secret: &str) -> [u8; 32] {
    Sha256::digest(secret.as_bytes()).into()
}
