//! Access to the few private parts that the tests in `tests/catalog` need. Only `kepler-testkit` enables this feature.
//!
//! Those tests cannot be unit tests: their storage comes from the kit, which implements [`Storage`] of the ordinary
//! build of this crate, and a unit test is compiled with a copy of its own.

use std::sync::Arc;

use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::version::Version;

use crate::Catalog;
pub use crate::abandoned::MAX_ABANDONED;
pub use crate::census::{Bucket, Census, SPLIT};
pub use crate::merge::{Knowledge, LearnOutcome};
use crate::seen::Seen;
use crate::storage::{Result, Storage};

/// Merges a published version, as if a peer had sent it.
pub fn learn(catalog: &mut Catalog, storage: &mut dyn Storage, version: &Version) -> Result<LearnOutcome> {
    catalog.learn(storage, version)
}

/// How many passes over all names the audit has completed.
pub const fn audit_passes(catalog: &Catalog) -> u64 {
    catalog.audit.passes
}

/// Tells garbage collection what a member has seen, without an exchange with that member.
pub fn assume_seen(catalog: &mut Catalog, node: NodeId, database: DatabaseId, seen: Seen) {
    catalog.collect.announced(node, database, Arc::new(seen));
}
