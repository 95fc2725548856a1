//! Gives a write its S3 [`Label`], whichever interface it came through.

use kepler_protocol::history::Refused;
use kepler_protocol::name::Name;
use kepler_protocol::object_version::{Label, Protection};

use crate::clock::wall_clock;
use crate::service::WriteError;
use crate::service::local_buckets::LocalBuckets;

/// What a write is to S3.
#[derive(Clone, Copy, Debug)]
pub enum Role {
    /// A new version. S3 clients ask for a lock, which may be empty; other interfaces have `None`.
    New(Option<Protection>),
    /// An older version that becomes current again.
    Reinstated(Label),
}

impl Default for Role {
    fn default() -> Self {
        Self::New(None)
    }
}

impl Role {
    /// The label of a write of `name`, with the default retention of its bucket.
    pub(super) async fn label(
        self,
        name: &Name,
        buckets: &LocalBuckets,
    ) -> Result<Option<Label>, WriteError> {
        let asked = match self {
            Self::Reinstated(label) => return Ok(Some(label)),
            Self::New(None) if name.is_folder() => return Ok(None),
            Self::New(asked) => asked,
        };
        let bucket = buckets.of(name).await?;
        if bucket.lock.is_none() && asked.is_some_and(|asked| asked != Protection::default()) {
            return Err(Refused::NoObjectLock(name.clone()).into());
        }
        let default = bucket.lock.and_then(|lock| lock.default).map(|default| default.from(wall_clock()));
        Ok(bucket.versioning.and_then(|versioning| Label::new(&versioning, asked, default)))
    }
}
