//! Names as people type them.

use anyhow::Result;
use kepler_protocol::name::Name;

use crate::failure::Failure;

/// A name as a person typed it.
pub fn parse(text: &str) -> Result<Name> {
    text.parse().map_err(|e| Failure::Usage(format!("{text:?} is not a valid name: {e}")).into())
}

/// A folder's name, with its slash.
///
/// # Errors
/// It is no name, or that of the whole store.
pub fn as_folder(given: &str) -> Result<Name> {
    parse(&in_folder(given))
}

/// What the names of all that is in a folder begin with.
pub fn in_folder(folder: &str) -> String {
    match folder.trim_end_matches('/') {
        "" => String::new(),
        folder => format!("{folder}/"),
    }
}

/// The name after `kepler:`, if `text` has that prefix. The top of the store is empty.
pub fn in_store(text: &str) -> Option<&str> {
    text.strip_prefix("kepler:").map(|name| name.trim_start_matches('/'))
}

/// There is nothing of this name.
pub fn no_such(name: &str) -> anyhow::Error {
    Failure::NotFound(format!("no such file or folder: {name}; `kepler ls -r` lists the files")).into()
}
