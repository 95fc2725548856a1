//! The caps of the services that no setting changes. They are parameters so that tests can exceed them.

/// Caps on the memory and time that one request takes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The most folders in one answer about the space that history takes.
    pub usage_folders: usize,
    /// A page of S3 versions ends early after this many names, so that ordinary history cannot keep a client waiting.
    pub names_examined: usize,
    /// A page of the past ends early at this many names whose state is not known exactly.
    pub inexact_names: usize,
    /// Past versions of an S3 object that are read from the database at a time.
    pub versions_at_once: usize,
    /// The most chunks that a verification remembers as missing or suspect. Beyond it, a missing chunk may be counted
    /// twice and a suspect one counts as needed.
    pub chunks_remembered: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            usage_folders: 100_000,
            names_examined: 20_000,
            inexact_names: 1_000,
            versions_at_once: 256,
            chunks_remembered: 100_000,
        }
    }
}
