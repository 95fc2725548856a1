//! Operations that copy, move and compose files, change folders, and upload in parts or pages.

use kepler_types::name::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::operation::{CONTENT_DIGEST, CONTENT_MD5, IF_ABSENT, IF_MATCH, RECEIPT_HEADERS};
use super::{Json, Lines, Nothing, Raw, endpoint};
use crate::{self as api, Durability};

/// What to copy, and where to.
// Clients that are generated from the OpenAPI document know the body of a copy by this name.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CopyBody {
    /// The whole body.
    #[serde(flatten)]
    pub request: api::CopyRequest,
}

impl From<api::CopyRequest> for CopyBody {
    fn from(request: api::CopyRequest) -> Self {
        Self { request }
    }
}

endpoint! {
    /// Copies a file without transferring data.
    ///
    /// Conditions apply to the new name.
    #[derive(Default)]
    pub struct CopyFile {
        /// The durability level of the write. If the body gives one too, they must be equal.
        pub durability: Option<Durability>,
    }
    Post "/v1/copy": Json<CopyBody> => Json<api::Receipt>,
    headers: &[IF_MATCH, IF_ABSENT],
    example: r#"{"from": "a", "to": "b", "durability": "quorum"}"#,
    response_headers: RECEIPT_HEADERS,
    success: "The copy is stored at the requested durability.",
}

endpoint! {
    /// Renames a file without transferring data.
    ///
    /// Conditions apply to the new name. A name with conflicts is not moved (409).
    #[derive(Default)]
    pub struct MoveFile {
        /// The durability level of the write. If the body gives one too, they must be equal.
        pub durability: Option<Durability>,
    }
    Post "/v1/move": Json<api::CopyRequest> => Json<api::Receipt>,
    headers: &[IF_MATCH, IF_ABSENT],
    example: r#"{"from": "a", "to": "b", "durability": "quorum"}"#,
    response_headers: RECEIPT_HEADERS,
    success: "The file has its new name, and the old name is deleted.",
}

endpoint! {
    /// Creates a file from ranges of stored files and short texts.
    pub struct ComposeFile;
    Post "/v1/compose": Json<api::ComposeRequest> => Json<api::Receipt>,
    headers: &[IF_MATCH, IF_ABSENT],
    max_json_bytes: 1 << 20,
    example: r#"{"to": "b", "pieces": [{"from": "a", "offset": 0, "length": 10}, {"text": "end"}]}"#,
    response_headers: RECEIPT_HEADERS,
    success: "The file is stored at the requested durability.",
}

endpoint! {
    /// Stores a page of small files.
    ///
    /// The first line of the body is a JSON array with each file's `name` and `size`, and optionally its `content_type`,
    /// `attributes`, and `if_match` or `if_absent`. The contents follow in the same order. A page has at most 256 files and
    /// 1 MiB.
    #[derive(Default)]
    pub struct PutPage {
        /// The durability level of the writes. The default is `quorum`.
        pub durability: Durability,
    }
    Post "/v1/pages": Raw => Json<api::PageOutcomes>,
    headers: &[CONTENT_MD5, CONTENT_DIGEST],
    success: "The receipt or the problem of each file. Files succeed and fail independently.",
}

endpoint! {
    /// Creates a folder.
    ///
    /// The folder gets a marker, so that it exists even while it is empty.
    pub struct CreateFolder;
    Post "/v1/folders": Json<api::NewFolder> => Json<api::Receipt>,
    headers: &[IF_MATCH, IF_ABSENT],
    example: r#"{"name": "photos/"}"#,
    response_headers: RECEIPT_HEADERS,
    success: "The folder's marker is stored.",
}

endpoint! {
    /// Renames a folder.
    ///
    /// The work goes name by name, and continues if the client disconnects. If the `total` line is missing, repeat the
    /// request.
    pub struct MoveFolder;
    Post "/v1/folders/move": Json<api::FolderRequest> => Lines<api::FolderLine>,
    example: r#"{"from": "a/", "to": "b/"}"#,
    success: "Progress and failures, one on each line, and then the `total`.",
}

endpoint! {
    /// Copies a folder.
    ///
    /// The work goes name by name, and continues if the client disconnects. If the `total` line is missing, repeat the
    /// request.
    pub struct CopyFolder;
    Post "/v1/folders/copy": Json<api::FolderRequest> => Lines<api::FolderLine>,
    example: r#"{"from": "a/", "to": "b/"}"#,
    success: "Progress and failures, one on each line, and then the `total`.",
}

endpoint! {
    /// Deletes a folder and its contents.
    ///
    /// The work goes name by name, and continues if the client disconnects. If the `total` line is missing, repeat the
    /// request.
    pub struct DeleteFolder {
        /// The folder's name, which ends in a slash.
        pub name: Name,
        /// A `cursor` of `GET /v1/changes` from before the preview. Files that have changed since stay.
        pub unchanged_since: Option<String>,
    }
    Delete "/v1/folders/{name}": Nothing => Lines<api::FolderLine>,
    success: "Progress and failures, one on each line, and then the `total`.",
}

endpoint! {
    /// Lists the unfinished multipart uploads.
    pub struct ListUploads;
    Get "/v1/uploads": Nothing => Json<api::Uploads>,
    success: "The uploads that the caller may see.",
}

endpoint! {
    /// Starts a multipart upload.
    ///
    /// Any node accepts its parts. An upload that is not completed within a week is aborted.
    pub struct CreateUpload;
    Post "/v1/uploads": Json<api::NewUpload> => Json<api::Upload>,
    example: r#"{"name": "a", "content_type": "text/plain"}"#,
    success: "The new upload, with its `id` and the size for its parts.",
}

endpoint! {
    /// Shows a multipart upload.
    #[derive(Default)]
    pub struct GetUpload {
        /// The upload's `id`.
        pub id: String,
    }
    Get "/v1/uploads/{id}": Nothing => Json<api::Upload>,
    success: "The upload, with the parts that have arrived.",
}

endpoint! {
    /// Stores one part of a multipart upload.
    pub struct UploadPart {
        /// The upload's `id`.
        pub id: String,
        /// The part's number, from 1 to 10000.
        #[error = "a part number must be from 1 to 10000"]
        pub part: u32,
        /// Runs of zeros that the body leaves out, as up to 1,000 ascending `OFFSET:LENGTH` separated by commas.
        pub zeros: Option<String>,
    }
    Put "/v1/uploads/{id}/{part}": Raw => Json<api::UploadPart>,
    headers: &[CONTENT_MD5, CONTENT_DIGEST],
    success: "The part is stored.",
}

endpoint! {
    /// Joins the parts of a multipart upload into its file.
    #[derive(Default)]
    pub struct CompleteUpload {
        /// The upload's `id`.
        pub id: String,
        /// The durability level of the write. The default is `quorum`.
        pub durability: Durability,
    }
    Post "/v1/uploads/{id}/complete": Json<api::CompleteRequest> => Json<api::Receipt>,
    headers: &[IF_MATCH, IF_ABSENT],
    example: r#"{"parts": 3}"#,
    response_headers: RECEIPT_HEADERS,
    success: "The file is stored at the requested durability.",
}

endpoint! {
    /// Aborts a multipart upload.
    ///
    /// An abort never removes a file.
    #[derive(Default)]
    pub struct AbortUpload {
        /// The upload's `id`.
        pub id: String,
    }
    Delete "/v1/uploads/{id}": Nothing => Nothing,
    status: 204,
    success: "The upload and its parts are removed.",
}
