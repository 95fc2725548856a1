//! What the library tells about a stored file.

use kepler_protocol::api::Receipt;
use kepler_transfer::Remote;

/// One version of a stored file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileInfo {
    /// Its path in the store.
    pub name: String,
    /// The version, for [`PutOptions::if_version`](crate::PutOptions::if_version). Each write makes a new one.
    pub version: String,
    /// The root CID of its content.
    pub cid: String,
    /// Its length in bytes.
    pub size: u64,
}

impl FileInfo {
    pub(crate) fn of(file: &Remote) -> Self {
        Self {
            name: file.name.to_string(),
            version: file.version.clone().unwrap_or_default(),
            cid: file.root.to_string(),
            size: file.size,
        }
    }

    pub(crate) fn stored(Receipt { name, version, cid, size, .. }: Receipt) -> Self {
        Self { name: name.to_string(), version, cid: cid.to_string(), size }
    }
}
