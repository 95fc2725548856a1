//! The record that a restore leaves.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use kepler_types::access::CallerId;
use kepler_types::record::{EncodedRecord, Encoding, MalformedRecord, Record, TooLarge};
use kepler_types::time::UnixMillis;

use super::DAY;

/// An extra restore point, which makes a restore undoable. Thinning needs only its key.
///
/// The fields tell the restore's writes from a mass deletion. Older stored records lack them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestorePoint {
    /// The caller that restores.
    pub by: Option<CallerId>,
    /// The restore ends only versions that were written after this time. `None` if it ends none.
    pub back_to: Option<UnixMillis>,
    /// What it has taken back, once it has finished without a failure.
    pub undone: Option<UndoneChanges>,
}

/// Whose changes a restore has taken back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UndoneChanges {
    All,
    Of(Vec<CallerId>),
}

impl UndoneChanges {
    pub fn includes(&self, caller: &CallerId) -> bool {
        match self {
            Self::All => true,
            Self::Of(callers) => callers.contains(caller),
        }
    }

    fn encode(&self) -> Vec<u8> {
        match self {
            Self::All => b"*".to_vec(),
            Self::Of(callers) => callers.iter().map(CallerId::as_str).collect::<Vec<_>>().join(",").into(),
        }
    }

    fn decode(bytes: &[u8]) -> Self {
        match &*String::from_utf8_lossy(bytes) {
            "*" => Self::All,
            callers => Self::Of(callers.split(',').filter_map(|caller| caller.parse().ok()).collect()),
        }
    }
}

impl Record for RestorePoint {
    const PREFIX: &'static str = "history/restore-points/";
    type Key = RestorePointKey;
}

impl Encoding for RestorePoint {
    fn encode(&self) -> Result<EncodedRecord, TooLarge> {
        let mut encoded = EncodedRecord::default();
        if let Some(by) = &self.by {
            encoded.set("by", by.as_str())?;
        }
        if let Some(back_to) = self.back_to {
            encoded.set("back-to", back_to.0.to_string())?;
        }
        if let Some(undone) = &self.undone {
            encoded.set_or_spill("undone", undone.encode())?;
        }
        Ok(encoded)
    }

    fn decode(encoded: &EncodedRecord) -> Result<Self, MalformedRecord> {
        Ok(Self {
            by: encoded.parse_optional("by")?,
            back_to: encoded.parse_optional("back-to")?.map(UnixMillis),
            undone: encoded.get_or_spilled("undone").ok().map(UndoneChanges::decode),
        })
    }
}

/// Where and when a [`RestorePoint`] is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestorePointKey {
    /// A name, a folder with its slash, or nothing for the whole store.
    pub target: String,
    /// The versions that were current at this time are kept.
    pub at: UnixMillis,
}

impl fmt::Display for RestorePointKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.target, self.at.0)
    }
}

impl FromStr for RestorePointKey {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (target, at) = text.rsplit_once('@').ok_or(())?;
        Ok(Self { target: target.to_owned(), at: UnixMillis(at.parse().map_err(drop)?) })
    }
}

/// How long a restore point holds under a policy.
pub fn restore_point_lifetime(keep: Duration) -> Duration {
    keep.max(DAY)
}
