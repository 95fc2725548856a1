//! Keys and users.

pub(crate) mod approvals;
pub(crate) mod keys;
pub(crate) mod syncs;
