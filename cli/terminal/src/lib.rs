//! What `kepler` prints and asks.
//!
//! | module | owns |
//! | --- | --- |
//! | [`output`] | results, errors, notes and progress bars |
//! | [`screen`], `layout`, `local_time` | text on a terminal: wrapped, and with local times |
//! | `table`, `sizes` | tables that fit a terminal; sizes in the unit that they were typed in |
//! | `escaping` | control characters in untrusted text |
//! | `bar_line` | the one line of the screen that bars may draw on |
//! | [`report`] | the lines and totals of a command that handles many files |
//! | [`causes`] | failures of many files, grouped by their cause |
//! | [`warnings`] | conflicts, and metadata that was not copied |
//! | [`confirm`] | questions before something is replaced or deleted |
//! | [`exit`] | errors as exit codes and as JSON |
//! | [`flags`] | flags that several commands share |
//!
//! This crate is internal to KeplerFS: any release may change it.

mod bar_line;
pub mod causes;
pub mod confirm;
mod escaping;
pub mod exit;
pub mod flags;
mod layout;
mod local_time;
pub mod output;
pub mod report;
pub mod screen;
mod sizes;
mod table;
pub mod warnings;
