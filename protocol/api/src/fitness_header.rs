//! The header in every response of a node that is slow or unfit.

/// The header's name.
pub const NAME: &str = "kepler-fitness";

/// The node works, but others work better.
pub const SLOW: &str = "slow";

/// The node cannot serve a write.
pub const UNFIT: &str = "unfit";
