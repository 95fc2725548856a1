//! One version of a stored file, as a lookup or a listing describes it.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use kepler_protocol::api::FileEntry;
use kepler_protocol::api::endpoint::{FindFileByCid, GetFile};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::file_meta::FileMeta;
use kepler_protocol::name::Name;
use kepler_requests::{Client, ErrorExt as _, Failure};
use percent_encoding::percent_decode_str;
use reqwest::header::HeaderMap;

/// A version of a stored file. A download trusts only its `root`.
#[derive(Clone, Debug)]
pub struct Remote {
    pub name: Name,
    /// The version, without the quotes of its ETag. `None` stands for the head.
    pub version: Option<String>,
    /// The root CID.
    pub root: ChunkId,
    /// The length in bytes.
    pub size: u64,
    /// The media type. A lookup reports `application/octet-stream` for a file that has none.
    pub content_type: Option<String>,
    /// What is stored beside the bytes.
    pub attributes: Attributes,
    /// How many concurrent versions the name has beside this one.
    pub conflicts: usize,
    /// When it was written by the node's clock. A lookup knows only the second.
    pub written: Option<SystemTime>,
    /// How long ago it was written by the node's clock, in whole seconds. Only a lookup knows it.
    pub age: Option<Duration>,
    /// Whether a majority answered the lookup.
    pub is_confirmed: bool,
}

impl Remote {
    /// A file of which only the content is known.
    pub fn new(name: Name, version: Option<String>, root: ChunkId, size: u64) -> Self {
        Self {
            name,
            version,
            root,
            size,
            content_type: None,
            attributes: Attributes::default(),
            conflicts: 0,
            written: None,
            age: None,
            is_confirmed: false,
        }
    }

    /// A file of a listing.
    pub fn listed(entry: &FileEntry) -> Self {
        let version = entry.etag.trim_matches('"').to_owned();
        Self {
            content_type: entry.content_type.clone(),
            attributes: entry.attributes.clone(),
            conflicts: entry.conflicts,
            written: Some(entry.created_at.into()),
            ..Self::new(entry.name.clone(), Some(version), entry.cid, entry.size)
        }
    }

    /// Its kind, mode and modification time.
    pub fn meta(&self) -> FileMeta {
        FileMeta::of(&self.attributes)
    }

    fn from_headers(name: &Name, headers: &HeaderMap) -> Result<Self> {
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let invalid = |what: &str| Failure::Untrusted(format!("its response has no valid {what}"));
        let date = |name: &str| httpdate::parse_http_date(header(name)?).ok();
        let root = header("kepler-cid").and_then(|cid| cid.parse().ok());
        let size = header("content-length").and_then(|length| length.parse().ok());
        let dates = date("date").zip(date("last-modified"));
        Ok(Self {
            name: name.clone(),
            version: header("etag").map(version_of),
            root: root.ok_or_else(|| invalid("Kepler-Cid"))?,
            size: size.ok_or_else(|| invalid("Content-Length"))?,
            content_type: header("content-type").map(str::to_owned),
            attributes: parse_attributes(header("kepler-attributes").unwrap_or_default())
                .ok_or_else(|| invalid("Kepler-Attributes"))?,
            conflicts: header("kepler-conflicts").and_then(|count| count.parse().ok()).unwrap_or(0),
            // A node leaves the header out during the second of the write.
            written: date("last-modified").or_else(|| date("date")),
            age: dates.map(|(now, written)| now.duration_since(written).unwrap_or_default()),
            is_confirmed: header("kepler-consistency") == Some("majority"),
        })
    }
}

/// Looks up the head of a name, or one version of it.
///
/// # Errors
/// The request fails, or its response is invalid.
pub async fn look_up(client: &Client, name: &Name, version: Option<&str>) -> Result<Remote> {
    let mut request = GetFile::new(name.clone());
    match version {
        Some(version) => request.version = Some(version.to_owned()),
        None => request.as_of = client.as_of.as_ref().map(|past| past.token.clone()),
    }
    let headers = match client.head(request.clone()).await {
        // A response to HEAD has no body that could say what is wrong.
        Err(error) if error.problem().is_some() => {
            client.call(request).response().await.map_err(suggest_listing)?.headers().clone()
        }
        headers => headers?,
    };
    if let Some(problem) = headers.get("kepler-inexact").and_then(|value| value.to_str().ok()) {
        client.warn_inexact(name, problem);
    }
    // A version never changes.
    if version.is_none() {
        client.warn_if_outdated(&headers);
    }
    Remote::from_headers(name, &headers)
}

/// Finds a current or past version that has this CID. With `name`, it must be a version of that name.
///
/// # Errors
/// The request fails, or the node offers other content.
pub async fn find_by_cid(client: &Client, cid: ChunkId, name: Option<Name>) -> Result<Remote> {
    let entry = client.call(FindFileByCid { cid, name }).send().await?;
    ensure!(entry.cid == cid, Failure::Untrusted(format!("it offers {} for {cid}", entry.cid)));
    Ok(Remote::listed(&entry))
}

/// Looks up the head of a name, which may not exist.
pub async fn head_of(client: &Client, name: &Name) -> Result<Option<Remote>> {
    let found = match client.head(GetFile::new(name.clone())).await {
        Ok(headers) => Remote::from_headers(name, &headers),
        Err(error) if error.status().is_some_and(|status| status != 404) => look_up(client, name, None).await,
        Err(error) => Err(error),
    };
    match found {
        Err(error) if error.status() == Some(404) => Ok(None),
        found => found.map(Some),
    }
}

/// The version that an ETag names. A proxy that compresses responses marks the tag as weak, or adds the encoding to it.
fn version_of(etag: &str) -> String {
    let tag = etag.strip_prefix("W/").unwrap_or(etag).trim_matches('"');
    let plain = ["-gzip", "-br", "-zstd"].iter().find_map(|encoding| tag.strip_suffix(encoding));
    plain.unwrap_or(tag).to_owned()
}

/// Parses the header `Kepler-Attributes`, which is encoded like a query string.
fn parse_attributes(header: &str) -> Option<Attributes> {
    let mut attributes = Attributes::default();
    for pair in header.split('&').filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        let key = percent_decode_str(key).decode_utf8().ok()?;
        attributes.insert(&key, percent_decode_str(value).collect::<Vec<u8>>()).ok()?;
    }
    Some(attributes)
}

fn suggest_listing(mut error: anyhow::Error) -> anyhow::Error {
    if let Some(problem) = error.problem_mut()
        && problem.status == 404
    {
        problem.detail.push_str(": `kepler ls` lists the files");
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_read_from_the_etag_of_a_compressing_proxy() {
        for etag in [r#""pi.1.7""#, r#"W/"pi.1.7""#, r#""pi.1.7-gzip""#, r#"W/"pi.1.7-zstd""#] {
            assert_eq!(version_of(etag), "pi.1.7");
        }
    }
}
