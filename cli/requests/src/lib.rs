//! Requests to a cluster's HTTP API: failover, paging, and one error type.
//!
//! | module | owns |
//! | --- | --- |
//! | `client` | [`Client`]: requests to a node, and to the next one if it fails |
//! | `condition` | [`Condition`]: the precondition of a write |
//! | `failure` | [`Failure`]: what went wrong, and what became of the request |
//! | `notice` | [`Notice`]: the warnings of a read that succeeded |
//! | [`login`] | which cluster is asked, and with which credentials |
//! | [`address`], [`given`] | addresses and names as people type them |
//! | [`bandwidth`] | the limit for file data |
//! | [`body_limit`] | the size of a request behind a proxy that limits its time |
//!
//! Nothing here prints.
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod address;
pub mod bandwidth;
pub mod body_limit;
mod client;
mod condition;
mod failure;
pub mod given;
pub mod login;
mod notice;
pub mod step;

pub use self::client::{
    Account, Call, Client, EncryptionOffer, Failover, LineReader, LoginWatch, Page, SILENCE, ScopedPage,
    files, has_open_gateway, knows_cluster_id, paged, peer_certificate, resolve_local_name,
};
pub use self::condition::Condition;
pub use self::failure::{Cause, Effect, ErrorExt, Failure};
pub use self::notice::{Listener, Notice};
