//! The optional `kepler:` before a name in the store, as in rclone.
//!
//! It is removed once, so a name that really starts with `kepler:` is written `kepler:kepler:…`. A local file of such a name
//! is written `./kepler:…`.

use kepler_protocol::name::{InvalidName, Name};
use kepler_requests::given::in_store;

/// Parses an argument that names a file or folder of the store.
///
/// # Errors
/// None; clap needs a `Result`.
pub fn path(text: &str) -> Result<String, InvalidName> {
    Ok(in_store(text).unwrap_or(text).to_owned())
}

/// Parses an argument that names a file of the store.
///
/// # Errors
/// It is not a valid name.
pub fn name(text: &str) -> Result<Name, InvalidName> {
    in_store(text).unwrap_or(text).parse()
}

/// Parses the target of a write. `kepler:` alone becomes `/`: into the top folder.
///
/// # Errors
/// None; clap needs a `Result`.
pub fn target(text: &str) -> Result<String, InvalidName> {
    if in_store(text) == Some("") { Ok("/".to_owned()) } else { path(text) }
}
