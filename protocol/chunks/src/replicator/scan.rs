//! Anti-entropy: finds the work for repair and deletion. [`rounds`] decides when, and [`pass`] what each piece needs.

pub(super) mod pass;
pub(super) mod refill;
pub(super) mod rounds;
mod sampling;
mod settling;
