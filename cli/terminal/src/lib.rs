//! What `kepler` prints and asks.
//!
//! | module | owns |
//! | --- | --- |
//! | [`output`] | tables, JSON and progress bars |
//! | `bar_line` | the one line of the screen that bars may draw on |
//! | [`report`] | the lines and totals of a command that handles many files |
//! | [`warnings`] | conflicts, and metadata that was not copied |
//! | [`confirm`] | questions before something is replaced or deleted |
//! | [`exit`] | errors as exit codes and as JSON |
//! | [`flags`] | flags that several commands share |
//!
//! This crate is internal to KeplerFS: any release may change it.

mod bar_line;
pub mod confirm;
pub mod exit;
pub mod flags;
pub mod output;
pub mod report;
pub mod warnings;
