//! Real processes that tests try to break.
//!
//! | module | owns |
//! | --- | --- |
//! | [`cluster`] | nodes in temporary directories, driven over HTTP and by signals |
//! | [`situations`] | a member's key, unequal machines, interruptions, and a store that grows |
//! | [`terminal`] | the screen that a command leaves in a terminal of 80 columns |
//! | [`network`] | namespaces for them, whose links can be cut |
//! | [`homes`] | namespaces behind NATs and firewalls, whose addresses change |
//! | [`mount`], [`programs`] | a `kepler mount` with a home of its own; other projects' programs |
//! | [`relay`] | a proxy in front of the gateways that loses requests or answers |
//! | [`signed`] | requests with an S3 signature |
//! | [`observer`] | what clients ask real nodes and are answered, for the checker of `kepler-sim` |

pub mod cluster;
pub mod homes;
pub mod mount;
pub mod network;
pub mod observer;
pub mod programs;
pub mod relay;
pub mod signed;
pub mod situations;
pub mod terminal;

/// Marks the test as skipped because it needs `what`, and returns the text of the error that ends it.
pub fn not_here(what: &str) -> String {
    kepler_skip::skip(what);
    format!("this test needs {what}")
}
