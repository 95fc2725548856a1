//! Gives a write its S3 [`Label`], whichever interface it came through.

use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_records::history::HistoryRefusal;
use kepler_records::history::object_version::{Label, Protection};
use kepler_types::name::Name;

use crate::WriteError;
use crate::storage::bucket_cache::LocalBuckets;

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
    /// The label of a write of `name`, with the default retention of its bucket, and the durability that it needs.
    pub(super) async fn label(
        self,
        name: &Name,
        durability: Durability,
        buckets: &LocalBuckets,
    ) -> Result<(Option<Label>, Durability), WriteError> {
        let asked = match self {
            Self::Reinstated(label) => return Ok((Some(label), durability)),
            Self::New(None) if name.is_folder() => return Ok((None, durability)),
            Self::New(asked) => asked,
        };
        let mut bucket = buckets.local(name).await?;
        let is_fast = durability == Durability::Fast;
        if asked.is_some() || bucket.lock.is_some() || bucket.versioning.is_some() && !is_fast {
            bucket = buckets.recent(name).await?;
        }
        let asked = asked.unwrap_or_default();
        if bucket.lock.is_none() && asked != Protection::default() {
            return Err(HistoryRefusal::NoObjectLock(name.clone()).into());
        }
        if let (Some(lock), Some(retention)) = (bucket.lock, asked.retention) {
            lock.check(retention, wall_clock())?;
        }
        let default = match bucket.lock.and_then(|lock| lock.default) {
            Some(default) if asked.retention.is_none() => {
                Some(default.from(buckets.start_of_retention().await?))
            }
            _ => None,
        };
        // A `fast` version that is replaced before it is published leaves no record, so no lock could hold it.
        let durability = if is_fast && bucket.lock.is_some() { Durability::Quorum } else { durability };
        Ok((bucket.versioning.map(|versioning| Label::new(&versioning, asked, default)), durability))
    }
}
