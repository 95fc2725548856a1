//! A page of small files that one request stores.

use kepler_types::attributes::Attributes;
use kepler_types::name::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Problem, Receipt};

/// The most files of a page.
pub const MAX_PAGE_FILES: usize = 256;

/// The most bytes of a page, including its index.
pub const MAX_PAGE_BYTES: usize = 1 << 20;

/// One file in the index of a page, which is a JSON array on the first line of the body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct PagedFile {
    /// The name to write.
    pub name: Name,
    /// The length of its content in bytes.
    pub size: usize,
    /// Its media type.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub content_type: Option<String>,
    /// Its attributes.
    #[serde(skip_serializing_if = "Attributes::is_empty", default)]
    pub attributes: Attributes,
    /// The version that the file must have, given as its ETag without the quotes.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub if_match: Option<String>,
    /// Whether the file must not exist.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub if_absent: bool,
    /// Whether it keeps the content of the version `if_match`, and only gets this type and these attributes. Its `size` is then 0.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub keeps_content: bool,
}

impl PagedFile {
    /// A file of `size` bytes, written without a condition.
    pub fn new(name: Name, size: usize) -> Self {
        Self {
            name,
            size,
            content_type: None,
            attributes: Attributes::default(),
            if_match: None,
            if_absent: false,
            keeps_content: false,
        }
    }
}

/// The response to `POST /v1/pages`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct PageOutcomes {
    /// The outcome of each file, in the order of the index.
    pub files: Vec<FileOutcome>,
}

/// What a PUT of one file of a page would have answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum FileOutcome {
    /// The file is stored at the requested durability.
    Stored(Box<Receipt>),
    /// The write was refused, or its outcome is unknown.
    Failed(Box<Problem>),
}

impl FileOutcome {
    /// The receipt of a stored file.
    ///
    /// # Errors
    /// The file's write was refused, or its outcome is unknown.
    pub fn into_result(self) -> Result<Receipt, Box<Problem>> {
        match self {
            Self::Stored(receipt) => Ok(*receipt),
            Self::Failed(problem) => Err(problem),
        }
    }
}
