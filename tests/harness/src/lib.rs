//! Real processes that tests try to break.
//!
//! | module | owns |
//! | --- | --- |
//! | [`cluster`] | nodes in temporary directories, driven over HTTP and by signals |
//! | [`waits`] | `eventually`, on which every wait is built |
//! | [`settings`], [`command`] | short periods for those nodes; `kepler` against one of them |
//! | [`files`], [`load`] | files to store and read back; clients that do so during a fault |
//! | [`placement`], [`disk`] | where chunks belong and are; disks that fill up or are replaced |
//! | [`witness`] | what the nodes report of each other's states |
//! | [`machine`] | a host on which a person types `kepler init` or `join` |
//! | [`repository`] | the manual's pages, and the programs of earlier commits |
//! | [`situations`] | a member's key, unequal machines, interruptions, and a store that grows |
//! | [`terminal`] | the screen that a command leaves in a terminal of 80 columns |
//! | [`network`] | namespaces for them, whose links can be cut |
//! | [`homes`] | namespaces behind NATs and firewalls, whose addresses change |
//! | [`mount`], [`programs`] | a `kepler mount` with a home of its own; other projects' programs |
//! | [`relay`] | a proxy in front of the gateways that loses requests or answers |
//! | [`signed`] | requests with an S3 signature |
//! | [`observer`] | what clients ask real nodes and are answered, for the checker of `kepler-sim` |

pub mod cluster;
pub mod command;
pub mod disk;
pub mod files;
pub mod homes;
pub mod load;
pub mod machine;
pub mod mount;
pub mod network;
pub mod observer;
pub mod placement;
pub mod programs;
pub mod relay;
pub mod repository;
pub mod settings;
pub mod signed;
pub mod situations;
pub mod terminal;
pub mod waits;
pub mod witness;

/// Marks the test as skipped because it needs `what`, and returns the text of the error that ends it.
pub fn not_here(what: &str) -> String {
    kepler_skip::skip(what);
    format!("this test needs {what}")
}
