//! The vocabulary that all subjects share. It has no state.
//!
//! | module | owns |
//! | --- | --- |
//! | `requests`, `error` | what gateways pass in and get back |
//! | `config` | the settings, and the caps that no setting changes |
//! | `random` | ids that cannot be guessed |
//! | `steps` | which errors count as failures of a background worker |

pub(crate) mod config;
pub(crate) mod error;
pub(crate) mod random;
pub(crate) mod requests;
pub(crate) mod steps;
