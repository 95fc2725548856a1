//! The version and commit that the programs were built from.

/// The release and its commit as a semantic version, such as `0.6.0+5212b04`.
///
/// A debug build has `dev` in place of the commit. A build from sources without Git history has the release alone.
pub const VERSION: &str = env!("KEPLER_VERSION");

// Members gossip their version, and reject a longer one.
const _: () = assert!(VERSION.len() <= 31);
