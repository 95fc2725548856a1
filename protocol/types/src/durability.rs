//! The durability level that a client chooses for each write.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The durability level of a write: where it must be stored before it is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum Durability {
    /// Durable on the receiving node; replication continues in the background.
    Fast,
    /// Durable on a majority of the owners, and on every owner that answers in time.
    #[default]
    Quorum,
    /// Durable on every owner.
    All,
}

impl Durability {
    /// Its name in JSON and in a query.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Fast => "fast",
            Self::Quorum => "quorum",
            Self::All => "all",
        }
    }

    /// How many of a name's `replicas` must store a version. A `majority` is enough for reads to find it.
    pub const fn needs(self, replicas: usize, majority: usize) -> usize {
        match self {
            Self::All => replicas,
            Self::Quorum | Self::Fast => majority,
        }
    }
}
