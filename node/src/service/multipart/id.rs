//! What an upload is called.

use std::fmt;
use std::str::FromStr;

use kepler_protocol::name::Name;

use crate::service::random::draw_id;

/// Where uploads are.
pub const FOLDER: &str = "uploads/";

/// Names an upload: 32 hex digits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UploadId(String);

/// A text that names no upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid upload id: expected the 32 hex digits that POST /v1/uploads returned")]
pub struct InvalidUploadId;

impl FromStr for UploadId {
    type Err = InvalidUploadId;

    fn from_str(text: &str) -> Result<Self, InvalidUploadId> {
        let digits = text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
        if text.len() == 32 && digits { Ok(Self(text.to_owned())) } else { Err(InvalidUploadId) }
    }
}

impl UploadId {
    /// # Errors
    /// The system gives no randomness.
    pub fn draw() -> anyhow::Result<Self> {
        draw_id().map(Self)
    }

    /// Its hex digits.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name under which it is kept.
    pub fn name(&self) -> Name {
        Name::system(&format!("{FOLDER}{}/", self.0)).expect("an id makes a name")
    }

    /// The name that is there as long as the upload can be completed.
    pub fn open(&self) -> Name {
        Name::system(&format!("{FOLDER}{}/open", self.0)).expect("an id makes a name")
    }

    /// The name of a part.
    pub fn part(&self, number: u32) -> Name {
        Name::system(&format!("{FOLDER}{}/{number:05}", self.0)).expect("an id makes a name")
    }
}

impl fmt::Display for UploadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
