//! Folders as ZIP archives, and addresses from which a browser can download them.
//!
//! A selection travels in the address, compressed, so that every node can serve it and none has to remember it. Only for one
//! that is too long does the address have a reference instead.

use std::io::{Read as _, Write as _};

use ::headers::HeaderMapExt as _;
use base64_simd::URL_SAFE_NO_PAD;
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use kepler_api as api;
use kepler_api::endpoint::{CreateArchiveLink, GetArchive};
use kepler_base::clock::wall_clock;
use kepler_catalog::command::Consistency;
use kepler_service::ArchiveError;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use warp::http::{StatusCode, header};
use warp::reply::{Reply as _, Response};

use crate::access::{resumed_etag, unauthorized};
use crate::conditions::{self, Verdict, etag};
use crate::error::Failure;
use crate::files::KEPLER_CONSISTENCY;
use crate::ticket::{self, Subject, TICKET_LIFETIME};
use crate::{Call, body, headers, set, url};

/// The most characters of a selection in an address. Proxies commonly refuse a request line over 8 KiB.
const MAX_SELECTION_CHARS: usize = 6_000;

const MAX_SELECTED: usize = 10_000;

/// The most bytes of a selection before it is compressed, and of its full names.
const MAX_SELECTION_BYTES: usize = 1 << 20;

pub(crate) async fn get(mut call: Call, params: GetArchive) -> Result<Response, Failure> {
    // An archive has no date: deleting a file changes it too.
    call.headers.remove(header::IF_MODIFIED_SINCE);
    let folder = url::prefix(params.folder)?;
    let mut selection = None;
    if let Some(text) = params.selection {
        let packed = call.services.resolve_selection(text).await.ok_or_else(selection_lost)?;
        selection = Some(resolve(&folder, &unpack(&packed)?)?);
    }
    let archive = call.services.archive(&folder, selection.as_deref()).await?;
    let length = archive.length;
    let consistency = archive.consistency;
    let etag = etag(&archive.fingerprint);
    if params.ticket.is_some_and(|ticket| ticket::has_expired(wall_clock(), &ticket))
        && resumed_etag(&call.headers).is_some_and(|known| *known != format!("\"{}\"", archive.fingerprint))
    {
        return Err(unauthorized(
            "this link has expired and the files have changed: start the download again",
        ));
    }
    let verdict = conditions::of_read(&call.headers, &etag, UnixMillis(0), None)?;
    let mut response = Response::default();
    match verdict {
        Verdict::Failed => return Err(Failure::precondition_failed(None)),
        Verdict::NotModified => *response.status_mut() = StatusCode::NOT_MODIFIED,
        Verdict::Serve { range } => {
            let has_body = !call.is_head;
            let part = if range && has_body { conditions::part(&call.headers, length)? } else { None };
            if has_body {
                let bytes = archive.into_stream(part.clone().unwrap_or(0..length));
                let bytes = call.services.guard_archive(bytes, &folder, selection.as_deref());
                response = warp::reply::stream(body::download(bytes)).into_response();
            }
            // A browser shows its user no header.
            let caveat = if consistency == Consistency::Local { " (may be incomplete)" } else { "" };
            let name = format!("{}{caveat}.zip", folder.strip_suffix('/').unwrap_or("files"));
            headers::describe_bytes(
                &mut response,
                part,
                length,
                "application/zip",
                &headers::disposition(&name, false),
            );
        }
    }
    response.headers_mut().typed_insert(etag);
    set(&mut response, header::CACHE_CONTROL, "no-store");
    set(&mut response, KEPLER_CONSISTENCY, consistency.as_str());
    Ok(response)
}

/// Plans the archive, so that a refusal comes before the download, and returns its address.
pub(crate) async fn link(
    call: Call,
    _: CreateArchiveLink,
    new: api::NewArchive,
) -> Result<api::ArchiveLink, Failure> {
    let api::NewArchive { folder, names } = new;
    let folder = url::folder(&folder)?;
    let selection = names.as_deref().map(|names| resolve(&folder, names)).transpose()?;
    let archive = call.services.archive(&folder, selection.as_deref()).await?;
    let packed = match names.map(pack).transpose()? {
        Some(long) if long.len() > MAX_SELECTION_CHARS => Some(call.services.keep_selection(long)),
        short => short,
    };
    let subject = Subject::Archive { folder: folder.clone(), selection: packed.clone() };
    let ticket = call.shared.config.access.tickets().issue(wall_clock(), &call.caller.id, &subject);
    let ticket =
        ticket.ok_or_else(|| Failure::internal(anyhow::anyhow!("cannot generate the ticket secret")))?;
    let selection = packed.map(|packed| format!("&selection={packed}")).unwrap_or_default();
    Ok(api::ArchiveLink {
        url: format!("/v1/archive/{}?ticket={ticket}{selection}", url::encode(&folder)),
        expires_in_secs: TICKET_LIFETIME.as_secs(),
        files: archive.files() as u64,
        bytes: archive.length,
    })
}

/// The full names of a selection in `folder`.
fn resolve(folder: &str, names: &[String]) -> Result<Vec<Name>, Failure> {
    if names.is_empty() {
        return Err(Failure::bad_parameter("names is empty: omit it to get the whole folder"));
    }
    let bytes: usize = names.iter().map(|name| folder.len() + name.len()).sum();
    if names.len() > MAX_SELECTED || bytes > MAX_SELECTION_BYTES {
        return Err(selection_too_large());
    }
    names.iter().map(|name| url::parse(&format!("{folder}{}", url::parse(name)?))).collect()
}

/// A selection as text for an address. Names contain no line breaks.
fn pack(mut names: Vec<String>) -> Result<String, Failure> {
    names.sort_unstable();
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
    let deflated = encoder.write_all(names.join("\n").as_bytes()).and_then(|()| encoder.finish());
    Ok(URL_SAFE_NO_PAD.encode_to_string(deflated.map_err(Failure::internal)?))
}

fn unpack(packed: &str) -> Result<Vec<String>, Failure> {
    let malformed = || Failure::bad_parameter("the selection is not one that POST /v1/archives returned");
    let deflated = URL_SAFE_NO_PAD.decode_to_vec(packed).map_err(|_| malformed())?;
    let mut inflated = DeflateDecoder::new(&deflated[..]).take(MAX_SELECTION_BYTES as u64);
    let mut text = String::new();
    inflated.read_to_string(&mut text).map_err(|_| malformed())?;
    if text.len() == MAX_SELECTION_BYTES {
        return Err(selection_too_large());
    }
    Ok(text.split('\n').take(MAX_SELECTED + 1).map(str::to_owned).collect())
}

fn selection_lost() -> Failure {
    let detail = "the node that kept this selection is down or has dropped it: start the download again";
    Failure::new(StatusCode::NOT_FOUND, "not-found", detail)
}

fn selection_too_large() -> Failure {
    let detail =
        "the selection is too large for one download: select fewer files, or download the whole folder";
    Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "too-large", detail)
}

impl From<ArchiveError> for Failure {
    fn from(error: ArchiveError) -> Self {
        match error {
            ArchiveError::TooLarge => {
                let detail = format!("{error}: download its subfolders, or use `kepler get -r`");
                Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too-large", detail)
            }
            ArchiveError::Busy => Self::too_many(format!("{error}: retry, or use another node")),
            ArchiveError::Read(error) => error.into(),
        }
    }
}
