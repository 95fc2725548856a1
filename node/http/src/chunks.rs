//! Chunks and files by CID: `/v1/chunks/{cid}`, `/v1/cids/{cid}` and `/ipfs/{cid}`.
//!
//! A chunk never changes, so it is cached for ever. `/ipfs/` serves raw blocks by the IPFS trustless gateway rules. For a file
//! it redirects to a name and version, so that the ranges of a download need no further scan.

use ::headers::HeaderMapExt as _;
use kepler_api as api;
use kepler_api::endpoint::{Endpoint as _, FindFileByCid, GetChunk, GetFile, GetIpfsBlock};
use kepler_service::{GuardedServices, MissingResource, OpenChunk, ReadError};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::time::UnixMillis;
use warp::http::StatusCode;
use warp::http::header::{self, HeaderName};
use warp::reply::{Reply as _, Response};

use crate::conditions::{Verdict, etag};
use crate::error::Failure;
use crate::files::file_entry;
use crate::{Call, body, conditions, headers, set, url};

const RAW: &str = "application/vnd.ipld.raw";
const DAG_PB: &str = "application/vnd.ipld.dag-pb";
/// The empty block inlined into its CID, by which clients ask whether a gateway is one.
const PROBE: &str = "bafkqaaa";

pub(crate) async fn get(call: Call, params: GetChunk) -> Result<Response, Failure> {
    let GetChunk { cid: id, file, version, offset } = params;
    let version = url::version_parameter(version)?;
    let chunk = match file {
        Some(name) => call.services.manifest_node(&name, version, id, offset.unwrap_or(0)).await?,
        None if version.is_some() || offset.is_some() => {
            return Err(Failure::bad_parameter("the parameters version and offset need the parameter file"));
        }
        None => call.services.chunk(id).await?,
    };
    let content_type = match id.codec() {
        Codec::Raw => RAW,
        Codec::DagPb => DAG_PB,
    };
    block(&call, &id.to_string(), &id.to_string(), content_type, chunk)
}

pub(crate) async fn find_file(call: Call, params: FindFileByCid) -> Result<api::FileEntry, Failure> {
    let file = call.services.open_by_cid(params.cid, params.name.as_ref()).await?;
    let entry = file_entry(file.version, file.conflicts);
    Ok(entry.ok_or(ReadError::NotFound(MissingResource::Content(params.cid)))?)
}

pub(crate) async fn ipfs(call: Call, params: GetIpfsBlock) -> Result<Response, Failure> {
    let accept = call.headers.get_all(header::ACCEPT).iter().filter_map(|v| v.to_str().ok());
    match (params.format.as_deref(), accepted(accept)) {
        (Some("raw"), _) | (None, AcceptedFormat::Raw) => {}
        (Some(_), _) | (None, AcceptedFormat::Other) => {
            return Err(Failure::new(
                StatusCode::NOT_ACCEPTABLE,
                "not-acceptable",
                format!(
                    "this gateway serves only files and raw blocks: for a block, add ?format=raw or Accept: {RAW}"
                ),
            ));
        }
        (None, AcceptedFormat::Anything) => {
            return redirect_to_file(&call.services, parse(&params.cid)?).await;
        }
    }
    let (cid, chunk) = if params.cid == PROBE {
        (PROBE.to_owned(), OpenChunk { size: 0, reader: Box::new(|_| Box::pin(futures::stream::empty())) })
    } else {
        let id = parse(&params.cid)?;
        (id.to_string(), call.services.chunk(id).await?)
    };
    let mut response = block(&call, &cid, &format!("{cid}.raw"), RAW, chunk)?;
    set(&mut response, HeaderName::from_static("x-ipfs-path"), &format!("/ipfs/{cid}"));
    set(&mut response, HeaderName::from_static("x-ipfs-roots"), &cid);
    set(&mut response, header::VARY, "accept");
    Ok(response)
}

async fn redirect_to_file(services: &GuardedServices, cid: ChunkId) -> Result<Response, Failure> {
    let version = services.open_by_cid(cid, None).await?.version;
    let target = GetFile { version: Some(version.dot.to_string()), ..GetFile::new(version.name) }.target();
    let mut response = StatusCode::TEMPORARY_REDIRECT.into_response();
    set(&mut response, header::LOCATION, &target);
    set(&mut response, header::CACHE_CONTROL, "no-store");
    Ok(response)
}

fn parse(text: &str) -> Result<ChunkId, Failure> {
    if text.contains('/') {
        return Err(Failure::bad_parameter(
            "paths below a block are not supported: end the path with its CID",
        ));
    }
    text.parse()
        .map_err(|error: kepler_types::chunk::InvalidChunkId| Failure::bad_parameter(error.to_string()))
}

/// What an `Accept` header asks for, of what this gateway knows.
#[derive(Debug, PartialEq, Eq)]
enum AcceptedFormat {
    Raw,
    /// Nothing in particular.
    Anything,
    /// Something that is not served.
    Other,
}

fn accepted<'a>(values: impl Iterator<Item = &'a str>) -> AcceptedFormat {
    let mut other = false;
    for value in values.flat_map(|v| v.split(',')) {
        let mut parts = value.split(';').map(str::trim);
        let kind = parts.next().unwrap_or_default();
        if parts.any(|p| p.strip_prefix("q=").is_some_and(|q| q.parse::<f32>().is_ok_and(|q| q <= 0.0))) {
            continue;
        }
        if kind.eq_ignore_ascii_case(RAW) {
            return AcceptedFormat::Raw;
        }
        other |= kind.to_ascii_lowercase().starts_with("application/vnd.ip");
    }
    if other { AcceptedFormat::Other } else { AcceptedFormat::Anything }
}

/// An immutable answer with one block, or the part of it that is asked for.
fn block(
    call: &Call,
    cid: &str,
    tag: &str,
    content_type: &str,
    chunk: OpenChunk,
) -> Result<Response, Failure> {
    let size = chunk.size;
    // A block has no date of its own; the epoch keeps every date condition true.
    let verdict = conditions::of_read(&call.headers, &etag(tag), UnixMillis(0), None)?;
    let mut response = Response::default();
    match verdict {
        Verdict::Failed => return Err(Failure::precondition_failed(None)),
        Verdict::NotModified => *response.status_mut() = StatusCode::NOT_MODIFIED,
        Verdict::Serve { range } => {
            let reads = !call.is_head;
            let part = if range && reads { conditions::part(&call.headers, size)? } else { None };
            if reads {
                let bytes = (chunk.reader)(part.clone().unwrap_or(0..size));
                response = warp::reply::stream(body::download(bytes)).into_response();
            }
            let disposition = headers::disposition(&format!("{cid}.bin"), false);
            headers::describe_bytes(&mut response, part, size, content_type, &disposition);
        }
    }
    response.headers_mut().typed_insert(etag(tag));
    let open = !call.shared.config.access.has_tokens();
    let scope = if open { "public" } else { "private" };
    set(&mut response, header::CACHE_CONTROL, &format!("{scope}, max-age=29030400, immutable"));
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accept_headers_are_read_for_what_this_gateway_serves() {
        let cases = [
            ("", AcceptedFormat::Anything),
            ("*/*", AcceptedFormat::Anything),
            ("text/html,*/*;q=0.8", AcceptedFormat::Anything),
            (RAW, AcceptedFormat::Raw),
            ("text/html, application/vnd.IPLD.raw;q=0.5", AcceptedFormat::Raw),
            ("application/vnd.ipld.raw;q=0", AcceptedFormat::Anything),
            ("application/vnd.ipld.car; version=1", AcceptedFormat::Other),
            ("application/vnd.ipld.car, application/vnd.ipld.raw", AcceptedFormat::Raw),
        ];
        for (text, expected) in cases {
            assert_eq!(accepted([text].into_iter()), expected, "{text}");
        }
    }
}
