//! Operations that read, list, store and delete files.

use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;

use super::operation::{
    ATTRIBUTES, CONSISTENCY, CONTENT_DIGEST, CONTENT_MD5, CONTENT_TYPE, DISPOSITION, ETAG, FILE_HEADERS,
    IF_ABSENT, IF_CHANGED, IF_MATCH, KEEP_TAIL, RANGE, RECEIPT_HEADERS, SCOPE, SYNC_REPORT,
};
use super::{Form, Json, Nothing, Raw, endpoint};
use crate::{self as api, Durability};

pub(super) const BAD_LIMIT: &str = "the parameter limit is not a number from 1 to 1000";

/// The most bytes that the parameter `zeros` adds to one request. They cost its sender nothing.
pub const MAX_ZERO_BYTES: u64 = 256 << 20;

endpoint! {
    /// Lists files.
    ///
    /// Names come in byte order, and include every write that any node has acknowledged. If the node cannot confirm that,
    /// the response has `Kepler-Consistency: local`.
    #[derive(Default)]
    pub struct ListFiles {
        /// Includes only the names that start with this.
        pub prefix: Option<String>,
        /// Groups names into `prefixes`, up to the first occurrence of this text after `prefix`.
        pub delimiter: Option<String>,
        /// Continues after the previous page: its `next`.
        pub after: Option<String>,
        /// The most entries of the page, from 1 to 1000. The default is 1000.
        #[error = BAD_LIMIT]
        pub limit: Option<usize>,
        /// Lists the files as they were at a snapshot's name, or a time such as `2026-03-01T12:00:00Z` or `2h ago`.
        pub as_of: Option<String>,
    }
    Get "/v1/files": Nothing => Json<api::Listing>,
    response_headers: &[CONSISTENCY, SCOPE],
    success: "One page of names.",
}

endpoint! {
    /// Downloads a file.
    ///
    /// The response has the version in `ETag`, and the headers `Kepler-Cid`, `Kepler-Attributes` and
    /// `Kepler-Consistency`.
    pub struct GetFile {
        /// The file's name.
        pub name: Name,
        /// Reads this version, given as its ETag without the quotes. The default is the head.
        pub version: Option<String>,
        /// Reads the file as it was at a snapshot's name, or a time such as `2026-03-01T12:00:00Z` or `2h ago`.
        pub as_of: Option<String>,
        /// Sends the file as an attachment.
        pub download: bool,
        /// The ticket of a link, in place of a token.
        pub ticket: Option<String>,
    }
    Get "/v1/files/{name}": Nothing => Raw,
    headers: &[RANGE, IF_MATCH, IF_CHANGED],
    serves_content: true,
    response_headers: FILE_HEADERS,
    media_type: Some("*/*"),
    success: "The file's content.",
}

impl GetFile {
    /// A request for the current content of a file.
    pub fn new(name: Name) -> Self {
        Self { name, version: None, as_of: None, download: false, ticket: None }
    }
}

endpoint! {
    /// Stores a file.
    ///
    /// An interrupted upload stores nothing. Of two writes with the same `If-Match`, at most one succeeds.
    pub struct PutFile {
        /// The file's name.
        pub name: Name,
        /// The durability level of the write. The default is `quorum`.
        pub durability: Durability,
        /// Runs of zeros that the body leaves out, as up to 1,000 ascending `OFFSET:LENGTH` separated by commas.
        pub zeros: Option<String>,
    }
    Put "/v1/files/{name}": Raw => Json<api::Receipt>,
    headers: &[CONTENT_TYPE, ATTRIBUTES, IF_MATCH, IF_ABSENT, CONTENT_MD5, CONTENT_DIGEST],
    response_headers: RECEIPT_HEADERS,
    success: "The file is stored at the requested durability.",
}

endpoint! {
    /// Appends to a file, or overwrites ranges of it.
    ///
    /// Only the affected chunks are rewritten. The response is 412 if the file changed concurrently.
    pub struct PatchFile {
        /// The file's name.
        pub name: Name,
        /// Where the body goes: `OFFSET`, or up to 1,000 ascending ranges `OFFSET:LENGTH` separated by commas. It needs a
        /// `Content-Length`. The default is to append.
        pub at: Option<String>,
        /// The length of the file afterwards, in bytes.
        #[error = "the parameter size is not a number of bytes"]
        pub size: Option<u64>,
        /// The durability level of the write. The default is `quorum`.
        pub durability: Durability,
        /// Runs of zeros that the body leaves out, as up to 1,000 ascending `OFFSET:LENGTH` separated by commas.
        pub zeros: Option<String>,
    }
    Patch "/v1/files/{name}": Raw => Json<api::Receipt>,
    headers: &[CONTENT_TYPE, ATTRIBUTES, KEEP_TAIL, IF_MATCH, IF_ABSENT, CONTENT_MD5, CONTENT_DIGEST],
    response_headers: RECEIPT_HEADERS,
    success: "The new version is stored at the requested durability.",
}

endpoint! {
    /// Deletes a file.
    pub struct DeleteFile {
        /// The file's name.
        pub name: Name,
        /// Deletes only this version, given as its ETag without the quotes.
        pub version: Option<String>,
        /// The durability level of the write. The default is `quorum`.
        pub durability: Durability,
    }
    Delete "/v1/files/{name}": Nothing => Nothing,
    headers: &[IF_MATCH],
    status: 204,
    success: "The file or version is deleted.",
}

endpoint! {
    /// Stores each part of a form as a file.
    ///
    /// A form has up to 1,000 parts. The first part that fails stops the request, and earlier parts stay stored.
    #[derive(Default)]
    pub struct UploadForm {
        /// The durability level of the write. The default is `quorum`.
        pub durability: Durability,
        /// The text to put before each part's file name.
        pub prefix: Option<String>,
    }
    Post "/v1/files": Form => Json<api::Uploaded>,
    success: "All parts are stored.",
}

endpoint! {
    /// Shows a file's versions and chunks.
    pub struct StatFile {
        /// The file's name.
        pub name: Name,
    }
    Get "/v1/stat/{name}": Nothing => Json<api::Stat>,
    success: "The surviving versions, and the chunks of the head with their holders.",
}

endpoint! {
    /// Lists the recently replaced or deleted versions of a file.
    ///
    /// This works without a history policy. A version can be read until its chunks are garbage collected.
    pub struct ListEarlierVersions {
        /// The file's name.
        pub name: Name,
    }
    Get "/v1/earlier/{name}": Nothing => Json<api::Earlier>,
    success: "The versions that the cluster still remembers.",
}

endpoint! {
    /// Lists the names that changed after a cursor.
    ///
    /// To follow a folder, get a cursor, list the folder, and apply the changes after that cursor. A cursor that has
    /// expired, or whose node is down, gets 410.
    #[derive(Default)]
    pub struct GetChanges {
        /// Includes only the names that start with this.
        pub prefix: Option<String>,
        /// The `cursor` of the previous response.
        pub cursor: Option<String>,
        /// Waits this many seconds for a change, and at most 55.
        #[error = "the parameter wait is not a number of seconds"]
        pub wait: Option<u64>,
        /// The most entries of the page, from 1 to 1000. The default is 1000.
        #[error = BAD_LIMIT]
        pub limit: Option<usize>,
    }
    Get "/v1/changes": Nothing => Json<api::Changes>,
    headers: &[SYNC_REPORT],
    response_headers: &[CONSISTENCY, SCOPE],
    success: "The current state of the changed names, and the next cursor.",
}

endpoint! {
    /// Lists the files that were added or edited in the last 30 days.
    ///
    /// A page examines at most 10,000 changes, so it can be empty and still have a `next`. Share links and anonymous
    /// clients are refused.
    #[derive(Default)]
    pub struct ListRecentFiles {
        /// Continues after the previous page: its `next`.
        pub after: Option<String>,
        /// The most files of the page, from 1 to 1000. The default is 100.
        #[error = BAD_LIMIT]
        pub limit: Option<usize>,
    }
    Get "/v1/recent-files": Nothing => Json<api::RecentFiles>,
    response_headers: &[CONSISTENCY],
    success: "One page of the files that the caller may list, with their authors.",
}

endpoint! {
    /// Sums the sizes of files by folder.
    ///
    /// Each entry covers consecutive names, so a folder can have several. Add them up over all pages.
    #[derive(Default)]
    pub struct ListFolderSizes {
        /// The folder, with its final slash. The default is the whole store.
        pub folder: Option<String>,
        /// Subfolders down to this depth get entries of their own. The default is 0.
        #[error = "the parameter depth is not a number of levels"]
        pub depth: Option<usize>,
        /// Continues after the previous page: its `next`.
        pub after: Option<String>,
    }
    Get "/v1/sizes": Nothing => Json<api::FolderSizes>,
    success: "One page of sums.",
}

endpoint! {
    /// Finds files and folders by words in their names.
    ///
    /// Case, accents and Unicode form are ignored.
    #[derive(Default)]
    pub struct SearchFiles {
        /// 1 to 16 words, separated by spaces or slashes.
        #[error = "the parameter q needs 1 to 16 words and at most 1,024 bytes"]
        pub q: String,
        /// The folder to search, with its subfolders. The default is the whole store.
        pub prefix: Option<String>,
        /// Continues after the previous page: its `next`.
        pub after: Option<String>,
        /// The most entries of the page, from 1 to 1000. The default is 200.
        #[error = BAD_LIMIT]
        pub limit: Option<usize>,
    }
    Get "/v1/search": Nothing => Json<api::Listing>,
    response_headers: &[CONSISTENCY],
    success: "One page of matches, with folders in `prefixes`.",
}

endpoint! {
    /// Makes a small JPEG of a photo, video or PDF.
    ///
    /// Other formats and damaged files get 422.
    pub struct GetThumbnail {
        /// The file's name.
        pub name: Name,
        /// The size of the thumbnail. The default is `small`.
        pub size: ThumbnailSize,
        /// The CID that the file is expected to have. If it does, the response may be cached for a year.
        #[error = "the parameter cid is not a CID"]
        pub cid: Option<ChunkId>,
        /// Shows this version, given as its ETag without the quotes. The default is the head.
        pub version: Option<String>,
        /// The ticket of a link, in place of a token.
        pub ticket: Option<String>,
    }
    Get "/v1/thumbnails/{name}": Nothing => Raw,
    headers: &[IF_CHANGED],
    media_type: Some("image/jpeg"),
    response_headers: &[ETAG],
    success: "An upright JPEG without EXIF data.",
}

/// The size of a thumbnail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ThumbnailSize {
    /// The longer side has 360 to 512 pixels.
    #[default]
    Small,
    /// The longer side has 1,440 to 2,048 pixels.
    Large,
}

endpoint! {
    /// Downloads a folder as a ZIP file.
    #[derive(Default)]
    pub struct GetArchive {
        /// The folder. Without one, the archive has the whole store.
        pub folder: Option<Name>,
        /// The names to include, as `POST /v1/archives` encodes them.
        pub selection: Option<String>,
        /// The ticket of a link, in place of a token.
        pub ticket: Option<String>,
    }
    Get "/v1/archive/{folder}": Nothing => Raw,
    headers: &[RANGE, IF_CHANGED],
    serves_content: true,
    media_type: Some("application/zip"),
    response_headers: &[ETAG, CONSISTENCY, DISPOSITION],
    success: "An uncompressed archive of the files that the caller may list.",
}

endpoint! {
    /// Creates a link that downloads a folder or a selection without a token.
    pub struct CreateArchiveLink;
    Post "/v1/archives": Json<api::NewArchive> => Json<api::ArchiveLink>,
    max_json_bytes: 1 << 20,
    example: r#"{"folder": "photos/", "names": ["a.jpg", "may/"]}"#,
    success: "A URL that works on every node for ten minutes.",
}

endpoint! {
    /// Creates a link that opens one file without a token.
    pub struct CreateLink;
    Post "/v1/links": Json<api::NewLink> => Json<api::Link>,
    max_json_bytes: 16 << 10,
    example: r#"{"name": "a", "download": true}"#,
    success: "A URL that works on every node for ten minutes.",
}

endpoint! {
    /// Downloads a chunk by its CID.
    ///
    /// A chunk never changes, so the response may be cached for ever.
    pub struct GetChunk {
        /// The chunk's CID.
        pub cid: ChunkId,
        /// A file whose manifest has this node. Then the permission to read that file is enough.
        pub file: Option<Name>,
        /// The version of `file`, given as its ETag without the quotes. The default is the head.
        pub version: Option<String>,
        /// A byte of `file` that this manifest node covers. The default is 0.
        #[error = "the parameter offset is not a number of bytes"]
        pub offset: Option<u64>,
    }
    Get "/v1/chunks/{cid}": Nothing => Raw,
    headers: &[RANGE, IF_CHANGED],
    serves_content: true,
    response_headers: &[ETAG, DISPOSITION],
    success: "The chunk's bytes.",
}

impl GetChunk {
    /// A request for a chunk by its CID alone.
    pub fn new(cid: ChunkId) -> Self {
        Self { cid, file: None, version: None, offset: None }
    }
}

endpoint! {
    /// Finds a current or past version of a file by its CID.
    ///
    /// A CID that the caller may not read gets 404, like an unknown one. Share links and public folders get 403.
    pub struct FindFileByCid {
        /// The file's root CID.
        pub cid: ChunkId,
        /// Finds only the versions of this name.
        pub name: Option<Name>,
    }
    Get "/v1/cids/{cid}": Nothing => Json<api::FileEntry>,
    success: "One version that the caller may read. A current one comes first.",
}

endpoint! {
    /// Downloads a file by its CID, or a raw block by the rules of an IPFS trustless gateway.
    ///
    /// For a file, the response is 307 with the `Location` of the version that `GET /v1/cids/{cid}` finds.
    #[derive(Default)]
    pub struct GetIpfsBlock {
        /// The CID of the file or block.
        pub cid: String,
        /// `raw` asks for the block, as does `Accept: application/vnd.ipld.raw`.
        pub format: Option<String>,
    }
    Get "/ipfs/{cid}": Nothing => Raw,
    headers: &[RANGE, IF_CHANGED],
    serves_content: true,
    media_type: Some("application/vnd.ipld.raw"),
    response_headers: &[ETAG, DISPOSITION],
    success: "The block's bytes.",
}
