//! The connections between members. Nothing here touches the disk.
//!
//! | module | owns |
//! | --- | --- |
//! | [`gossip`] | runs SWIM on a UDP socket and a thread of its own |
//! | [`mdns`] | answers and asks for `.local` names in the home network |
//! | [`swarm`] | libp2p: TCP, TLS, Yamux, relays, and the requests and transfers on them |
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod gossip;
pub mod mdns;
pub mod swarm;
