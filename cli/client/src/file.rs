//! What the library tells about a stored file.

use std::time::SystemTime;

use kepler_protocol::api::Receipt;
use kepler_transfer::Remote;

/// The media type of a file that was stored without one.
const UNKNOWN_TYPE: &str = "application/octet-stream";

/// One version of a stored file. Two values are equal if they describe the same version.
#[derive(Clone, Debug, Eq)]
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
    /// Its stored modification time. Without one, the time of its write, which may be rounded to the second.
    pub modified: SystemTime,
    /// Its media type, or `application/octet-stream` if it has none.
    pub content_type: String,
}

impl FileInfo {
    pub(crate) fn of(file: &Remote) -> Self {
        Self {
            name: file.name.to_string(),
            version: file.version.clone().unwrap_or_default(),
            cid: file.root.to_string(),
            size: file.size,
            modified: file
                .meta()
                .mtime
                .map(SystemTime::from)
                .or(file.written)
                .unwrap_or(SystemTime::UNIX_EPOCH),
            content_type: file.content_type.as_deref().unwrap_or(UNKNOWN_TYPE).to_owned(),
        }
    }

    pub(crate) fn stored(receipt: Receipt, content_type: Option<String>) -> Self {
        let Receipt { name, version, cid, size, created_at, .. } = receipt;
        let written = Some(created_at.into());
        Self::of(&Remote { content_type, written, ..Remote::new(name, Some(version), cid, size) })
    }
}

/// The precision of `modified` depends on the call that returned it.
impl PartialEq for FileInfo {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
            && self.version == other.version
            && self.cid == other.cid
            && self.size == other.size
    }
}
