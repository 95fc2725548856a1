//! Deletion: after a [grace] period, the [release] of surplus copies and the [collection] of garbage.

pub(super) mod collection;
mod grace;
pub(super) mod release;
