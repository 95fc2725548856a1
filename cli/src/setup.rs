//! The node on this machine: what `kepler init`, `join`, `start` and `stop` are made of.
//!
//! | module | owns |
//! | --- | --- |
//! | [`settings`] | the environment file |
//! | [`service`] | where the node's files are, and starting and stopping it, with systemd or without |
//! | [`draft`] | new settings, checked before anything is written or an invitation is spent |
//! | [`redeem`] | trading an invitation for the cluster's secrets |
//!
//! Invariant: saved secrets and stored data are never replaced or deleted, so any of these commands can be repeated.

pub mod draft;
pub mod redeem;
pub mod service;
pub mod settings;
