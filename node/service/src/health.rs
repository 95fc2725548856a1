//! Gathers the facts about the cluster's health, and tells its owner. [`kepler_health`] judges them.
//!
//! | module | owns |
//! | --- | --- |
//! | `alerts`, `health_watch` | messages and events about health |
//! | `summary`, `after_reset` | the facts behind the owner's summary |
//! | `metrics` | health and quotas for Prometheus |
//! | `checks` | the facts behind the list of problems |
//! | `failed_reads` | the reads that failed while health was gathered |

pub(crate) mod after_reset;
pub(crate) mod alerts;
mod checks;
mod failed_reads;
pub(crate) mod health_watch;
pub(crate) mod metrics;
mod summary;
