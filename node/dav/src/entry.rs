//! What is said of files and folders.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dav_server::fs::{DavDirEntry, DavMetaData, DavProp, FsError, FsFuture, FsResult};
use futures::FutureExt as _;
use kepler_service::Description;
use kepler_types::attributes::Attributes;
use kepler_types::file_meta::{self, FileMeta, Time};
use kepler_types::version::Version;
use serde::{Deserialize, Serialize};

use crate::mtime;

/// The attribute that has what clients note of a file, which means nothing to the store.
pub(crate) const PROPERTIES: &str = "dav.properties";

/// The attribute with the ETag that a file had before its properties were changed, and the CID for which that holds.
pub(crate) const ETAG: &str = "dav.etag";

/// What a client notes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Property {
    pub name: String,
    pub namespace: Option<String>,
    pub prefix: Option<String>,
    pub xml: Option<Vec<u8>>,
}

impl Property {
    pub fn is(&self, prop: &DavProp) -> bool {
        self.name == prop.name && self.namespace == prop.namespace
    }
}

fn attribute<'a>(version: &'a Version, key: &str) -> Option<&'a [u8]> {
    version.content.as_ref()?.attributes.get(key)
}

pub(crate) fn properties(version: &Version) -> Vec<Property> {
    attribute(version, PROPERTIES).and_then(|json| serde_json::from_slice(json).ok()).unwrap_or_default()
}

/// The attributes of a version that outlast its bytes when a client saves the file.
pub(crate) fn kept_on_save(version: &Version) -> FsResult<Attributes> {
    let mut kept = Attributes::default();
    if let Some(properties) = attribute(version, PROPERTIES) {
        set(&mut kept, PROPERTIES, properties)?;
    }
    // WebDAV can neither show nor set a mode.
    set_meta(&mut kept, &FileMeta { mode: FileMeta::of_version(version).mode, ..FileMeta::default() })?;
    Ok(kept)
}

/// The ETag of a file: its version, or the one before its properties were changed, as long as its bytes are the same.
pub(crate) fn etag(version: &Version) -> String {
    let pinned =
        attribute(version, ETAG).and_then(|pinned| std::str::from_utf8(pinned).ok()?.split_once(' '));
    let is_current =
        |root: &str| version.content.as_ref().is_some_and(|content| content.root.to_string() == root);
    let pinned = pinned.filter(|(_, root)| is_current(root)).and_then(|(dot, _)| dot.parse().ok());
    pinned.unwrap_or(version.dot).to_string()
}

/// The description for a new version with the same bytes, ETag and modification time as `version`.
///
/// # Errors
/// The attributes have no room for that.
pub(crate) fn unchanged(version: &Version) -> FsResult<Description> {
    let Some(content) = &version.content else { return Err(FsError::NotFound) };
    let mut attributes = content.attributes.clone();
    if !version.name.is_folder() {
        set(&mut attributes, ETAG, format!("{} {}", etag(version), content.root))?;
    }
    if FileMeta::of_version(version).mtime.is_none() {
        set_mtime(&mut attributes, version.created_at.into())?;
    }
    Ok(Description { content_type: content.content_type.clone(), attributes })
}

/// Adds or replaces an attribute.
///
/// # Errors
/// There is no room for it.
pub(crate) fn set(attributes: &mut Attributes, key: &str, value: impl Into<Vec<u8>>) -> FsResult<()> {
    attributes.remove(key);
    attributes.insert(key, value).map_err(|_| FsError::InsufficientStorage)
}

/// Adds or replaces the values that `meta` has.
///
/// # Errors
/// There is no room for them.
pub(crate) fn set_meta(attributes: &mut Attributes, meta: &FileMeta) -> FsResult<()> {
    meta.write(attributes).map_err(|_| FsError::InsufficientStorage)
}

/// Adds or replaces the modification time.
///
/// # Errors
/// There is no room for it.
pub(crate) fn set_mtime(attributes: &mut Attributes, mtime: Time) -> FsResult<()> {
    set_meta(attributes, &FileMeta { mtime: Some(mtime), ..FileMeta::default() })
}

/// What is reported of a file or a folder.
#[derive(Clone, Debug)]
pub(crate) struct Metadata {
    pub size: u64,
    /// `None` of a folder without a marker.
    pub modified: Option<Time>,
    pub etag: Option<String>,
    pub is_folder: bool,
}

impl Metadata {
    pub fn of(version: &Version) -> Self {
        Self {
            size: version.content.as_ref().map_or(0, |content| content.size),
            modified: Some(file_meta::modified(version)),
            etag: Some(etag(version)),
            is_folder: false,
        }
    }

    pub fn folder(marker: Option<&Version>) -> Self {
        Self { size: 0, modified: marker.map(file_meta::modified), etag: None, is_folder: true }
    }
}

impl DavMetaData for Metadata {
    fn len(&self) -> u64 {
        self.size
    }

    fn modified(&self) -> FsResult<SystemTime> {
        let modified = self.modified.ok_or(FsError::NotImplemented)?;
        Ok(UNIX_EPOCH + Duration::from_secs(mtime::http_seconds(modified)))
    }

    fn created(&self) -> FsResult<SystemTime> {
        self.modified()
    }

    fn is_dir(&self) -> bool {
        self.is_folder
    }

    fn etag(&self) -> Option<String> {
        self.etag.clone()
    }
}

/// What a folder lists.
pub(crate) struct Entry {
    pub name: String,
    pub metadata: Metadata,
    /// The properties that clients have set.
    pub custom: Vec<Property>,
}

impl DavDirEntry for Entry {
    fn name(&self) -> Vec<u8> {
        self.name.clone().into_bytes()
    }

    fn metadata(&self) -> FsFuture<'_, Box<dyn DavMetaData>> {
        std::future::ready(Ok(Box::new(self.metadata.clone()) as Box<dyn DavMetaData>)).boxed()
    }
}
