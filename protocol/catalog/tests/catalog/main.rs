//! Tests of the catalog: merging by itself, exchange, and small clusters in an event loop.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod abandoned;
mod ageing;
mod audit;
mod cluster;
mod collection;
mod duplicates;
mod exchange;
mod history;
mod merging;
mod moves;
mod net;
mod planted;
mod quorums;
mod reservations;
mod wire;
