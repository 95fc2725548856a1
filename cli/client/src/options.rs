//! The options of a write.

use kepler_protocol::api;
use kepler_requests::Condition;
use kepler_transfer::upload::Upload;

/// How a file is stored. By default it replaces any file of its name, at [`Durability::Quorum`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct PutOptions {
    condition: Condition,
    durability: Durability,
    content_type: Option<String>,
}

/// Where a write must be durable before it is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Durability {
    /// On the receiving node. It is replicated in the background.
    Fast,
    /// On a majority of the owners.
    #[default]
    Quorum,
    /// On every owner.
    All,
}

impl PutOptions {
    /// The defaults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Stores the file only if there is none of its name.
    ///
    /// After a lost answer, the client recognizes its own write by its bytes. So give a lock file unique content.
    pub fn if_absent(self) -> Self {
        Self { condition: Condition::Absent, ..self }
    }

    /// Replaces the file only if it still has this [`version`](crate::FileInfo::version).
    pub fn if_version(self, version: impl Into<String>) -> Self {
        Self { condition: Condition::Is(version.into()), ..self }
    }

    /// Sets the durability level.
    pub fn durability(self, durability: Durability) -> Self {
        Self { durability, ..self }
    }

    /// Sets the media type. By default it is guessed from the name.
    pub fn content_type(self, content_type: impl Into<String>) -> Self {
        Self { content_type: Some(content_type.into()), ..self }
    }

    pub(crate) fn apply(self, upload: Upload) -> Upload {
        let durability = match self.durability {
            Durability::Fast => api::Durability::Fast,
            Durability::Quorum => api::Durability::Quorum,
            Durability::All => api::Durability::All,
        };
        Upload { condition: self.condition, durability, content_type: self.content_type, ..upload }
    }
}
