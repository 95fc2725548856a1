//! The state machines of a cluster member: gossip, its fitness, and its replica of the file metadata.
//!
//! | module | owns |
//! | --- | --- |
//! | [`swim`] | failure detection: probes, suspicion, and the spreading of membership updates |
//! | [`wire`] | gossip messages, their encryption, and a node's signed statement about itself |
//! | [`replica`] | the council (roster consensus) and the catalog (quorum reads and writes) on one storage |
//! | [`fitness`] | a node's verdict on itself, and the pings that it rests on |
//! | [`local_names`] | the `.local` names of the cluster and its members |
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod fitness;
pub mod local_names;
pub mod replica;
pub mod swim;
pub mod wire;
