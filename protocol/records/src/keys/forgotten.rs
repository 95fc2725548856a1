//! The secrets that forgotten machines have taken with them.

use std::collections::BTreeSet;

use kepler_types::node_id::NodeId;
use kepler_types::record::{Cbor, Record};
use minicbor::{Decode, Encode};

/// A machine that an operator has forgotten. Most have only broken down, so it takes a reset to suggest a theft.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct ForgottenMachine {
    /// The fingerprints of the cluster keys and API tokens that it may know.
    #[n(0)]
    pub secrets: BTreeSet<u32>,
    /// Whether the keys were reset while one of those was in use.
    #[n(1)]
    pub has_outlasted_reset: bool,
}

impl Record for ForgottenMachine {
    const PREFIX: &'static str = "access/forgotten/";
    type Key = NodeId;
}

impl Cbor for ForgottenMachine {}

impl ForgottenMachine {
    /// Whether a reset locks it out while the members accept the secrets with these fingerprints.
    pub fn is_locked_out_with(&self, in_use: &BTreeSet<u32>) -> bool {
        self.secrets.is_disjoint(in_use)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_is_locked_out_once_all_its_secrets_are_gone() {
        let machine = ForgottenMachine { secrets: [1, 2].into(), has_outlasted_reset: false };
        assert!(!machine.is_locked_out_with(&[1, 4].into()));
        assert!(!machine.is_locked_out_with(&[2, 3, 4].into()));
        assert!(machine.is_locked_out_with(&[3, 4].into()));
    }

    #[test]
    fn the_record_keeps_its_encoding() {
        let machine = ForgottenMachine { secrets: [7].into(), has_outlasted_reset: true };
        assert_eq!(hex::encode(minicbor::to_vec(machine).unwrap()), "a200810701f5");
    }
}
