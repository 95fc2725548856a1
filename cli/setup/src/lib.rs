//! The node on this machine: what `kepler init`, `join`, `start` and `stop` are made of.
//!
//! | module | owns |
//! | --- | --- |
//! | [`flags`] | the flags that describe a new node; only these exist on systems other than Linux |
//! | [`settings`] | the environment file |
//! | [`service`] | where the node's files are, and starting and stopping it, with systemd or without |
//! | [`draft`] | new settings, checked before anything is written or an invitation is spent |
//! | [`volume`] | the files and variables of a node that `kepler run` starts |
//! | [`lock_out`] | the secrets that a lock-out has saved |
//! | [`redeem`] | trading an invitation for the cluster's secrets |
//!
//! Invariant: valid secrets and stored data are never replaced or deleted, so any of these commands can be repeated.
//!
//! This crate is internal to KeplerFS: any release may change it.

#[cfg(target_os = "linux")]
pub mod draft;
pub mod flags;
#[cfg(target_os = "linux")]
pub mod lock_out;
#[cfg(target_os = "linux")]
pub mod redeem;
#[cfg(target_os = "linux")]
pub mod service;
#[cfg(target_os = "linux")]
pub mod settings;
#[cfg(target_os = "linux")]
pub mod volume;
