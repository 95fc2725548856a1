//! The part of KeplerFS that touches the world: sockets, files, SQLite, clocks, HTTP.
//!
//! It decides as little as it can; decisions are made by the machines of `kepler-protocol`.
//!
//! ```text
//!   gateway ─► service ─► replication ─► store, swarm, gossip
//! ```
//!
//! | module | owns |
//! | --- | --- |
//! | [`config`] | settings, from flags and environment, checked at once |
//! | [`store`] | the data directory: chunk files, SQLite, the catalog's transactions |
//! | [`gossip`] | the SWIM machine on a UDP socket and a thread of its own |
//! | [`swarm`] | libp2p: TCP, TLS, Yamux, request-response between members |
//! | [`replication`] | chunks to their owners, owed copies, the replica's talk with others |
//! | [`service`] | put, get, list, delete …: all that gateways use |
//! | [`gateway`] | HTTP |
//! | [`node`] | the composition root |
//! | [`throttle`] | the bound on background traffic |
//! | [`tasks`], [`telemetry`] | tasks, logs and metrics |
//! | `clock` | running time, which goes on while the machine sleeps |
//! | `machine` | the identity of the machine, and its limit on open files |
//! | `listen` | listening sockets, with IPv4 and IPv6 on `::` |

mod clock;
pub mod config;
pub mod gateway;
pub mod gossip;
mod interfaces;
mod listen;
mod machine;
pub mod node;
pub mod replication;
pub mod service;
pub mod store;
pub mod swarm;
pub mod tasks;
pub mod telemetry;
pub mod throttle;
