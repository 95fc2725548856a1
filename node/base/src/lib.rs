//! What every other crate of the node may use.
//!
//! | module | owns |
//! | --- | --- |
//! | [`config`] | settings, from flags and the environment, checked at once |
//! | [`clock`] | running time, which goes on while the machine sleeps, and the wall clock |
//! | [`tasks`] | named tasks, the runner of background work, and the wait for both at shutdown |
//! | [`telemetry`] | logs and metrics |
//! | [`throttle`] | makes background traffic wait for its share of the bandwidth |
//! | [`listen`], [`interfaces`], [`machine`] | listening sockets, and this machine's addresses, identity and limits |
//! | [`installation`] | where the settings come from, so that advice fits |
//! | [`entry`] | a chunk on its way between the store and the swarm |
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod clock;
pub mod config;
pub mod entry;
pub mod installation;
pub mod interfaces;
pub mod listen;
pub mod machine;
pub mod tasks;
pub mod telemetry;
pub mod throttle;
