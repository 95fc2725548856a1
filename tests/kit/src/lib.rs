//! What the tests of several crates share. No released program contains any of it.
//!
//! | module | offers |
//! | --- | --- |
//! | [`clock_heap`] | a virtual clock with the events to come |
//! | [`network`] | latency, loss, duplicates, cuts and partitions: when a message arrives, if at all |
//! | [`chance`] | probabilities, and crashes before or after a commit |
//! | [`memory`], [`conformance`] | a catalog's storage in memory, and the check that another storage behaves like it |
//! | [`effort`] | the seeds and situations that a test runs, and the search for a seed that finds a planted bug |
//! | [`fuzz`] | noise and damaged messages that every parser must bear |
//! | [`samples`] | members for tests that do not care about the details |
//! | [`vectors`] | the files of `tests/vectors`, and the check that messages still have those bytes |

pub mod chance;
pub mod clock_heap;
pub mod conformance;
pub mod effort;
#[cfg(unix)]
pub mod fuzz;
pub mod memory;
pub mod network;
pub mod samples;
pub mod vectors;
