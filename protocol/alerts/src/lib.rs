//! Alerts: when a problem is announced, by which node, and in which words.
//!
//! Each problem of health is announced once it has lasted, again if it gets worse, and when it has ended. Up to
//! [`WATCHERS`] members check health, which needs no majority. The first sends a message and records it. The others wait
//! longer, and send it only if they find no such record. When in doubt they repeat a message, and never drop it.
//! [`kepler_health::proves_end`] decides whether a problem has ended.
//!
//! | module | owns |
//! | --- | --- |
//! | `watcher` | one node's work for one alert: its turn, heartbeats, and the machine's interface |
//! | `announcer` | which starts, ends and reminders are due |
//! | `episode` | how long one problem has lasted, or has been gone |
//! | `joins` | which machines have joined since the last message |
//! | `deletions` | which mass deletions wait to be announced, and their words |
//! | `majority` | whether this node may be the one that is cut off |
//! | `ledger`, [`records`] | what has been announced, by any node; its stored form |
//! | `message`, `wording` | the text; plain words for a problem |
//! | `delivery` | the backoff after a receiver's failure |
//!
//! This crate is internal to KeplerFS: any release may change it.

mod announcer;
mod deletions;
mod delivery;
mod episode;
mod joins;
mod ledger;
mod majority;
mod message;
pub mod records;
#[cfg(test)]
mod tests;
mod watcher;
mod wording;

pub use self::message::{MAX_TEXT, Message, Occasion};
pub use self::watcher::{Check, WATCHERS, Watcher, announced_status, check_period};
