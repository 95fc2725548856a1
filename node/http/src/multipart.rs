//! `POST /v1/files`: a form upload from a browser; every part is a file.
//!
//! Parts are stored one after another while they arrive, under `prefix` and the file name that the
//! part gives. The parser reads ahead as long as there is something to read, so the stream it gets
//! pauses before each piece: no more than [`MAX_UNPARSED`] bytes wait in it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use kepler_api::endpoint::UploadForm;
use kepler_api::{Durability, Receipt, Uploaded};
use kepler_catalog::command::Precondition;
use kepler_service::{Body, BodyError, ContentPiece, Description, GuardedServices, WriteRequest};
use multer::{Field, Multipart};
use warp::http::{StatusCode, header};

use crate::body::{PIECE, in_pieces};
use crate::error::Failure;
use crate::{Call, headers, url};

const MAX_PARTS: usize = 1000;
/// The most bytes that the parser holds before it has found a part in them.
const MAX_UNPARSED: usize = 4 * PIECE;

pub(crate) async fn post(call: Call, params: UploadForm) -> Result<Uploaded, Failure> {
    let prefix = params.prefix.unwrap_or_default();
    let content_type =
        call.headers.get(header::CONTENT_TYPE).and_then(|v| v.to_str().ok()).unwrap_or_default();
    let boundary = multer::parse_boundary(content_type).map_err(|_| {
        Failure::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "unsupported-media-type",
            "send a form of type multipart/form-data with a boundary, or PUT a single file by its name",
        )
    })?;
    if call.body.has_checksum() {
        return Err(Failure::bad_parameter(
            "a form's files are stored before its checksum could be checked: send each file with PUT",
        ));
    }
    let _slot = call.shared.upload_slot()?;
    let unparsed = Arc::new(AtomicUsize::new(0));
    let mut form = Multipart::new(held_back(call.body.into_body(None), Arc::clone(&unparsed)), boundary);
    let mut stored = Vec::new();
    loop {
        let part = form.next_field().await.map_err(|e| broken(e, stored.len()))?;
        unparsed.store(0, Ordering::Relaxed);
        let Some(part) = part else { break };
        if stored.len() == MAX_PARTS {
            return Err(Failure::bad_parameter(format!(
                "the form has more than {MAX_PARTS} parts; the first {MAX_PARTS} are stored"
            )));
        }
        let number = stored.len() + 1;
        let receipt = store(&call.services, part, &prefix, params.durability, &unparsed)
            .await
            .map_err(|f| f.explain(&format!("part {number} (the {} before it are stored)", number - 1)))?;
        stored.push(receipt);
    }
    if stored.is_empty() {
        return Err(Failure::bad_parameter("the form has no parts: send each file as one part"));
    }
    Ok(Uploaded { files: stored })
}

async fn store(
    services: &GuardedServices,
    part: Field<'static>,
    prefix: &str,
    durability: Durability,
    unparsed: &Arc<AtomicUsize>,
) -> Result<Receipt, Failure> {
    let given = part.file_name().or(part.name()).unwrap_or_default();
    let name = url::parse(&format!("{prefix}{given}"))?;
    let content_type = part.content_type().map(ToString::to_string).filter(|t| headers::is_media_type(t));
    let unparsed = Arc::clone(unparsed);
    let body = in_pieces(part.map_err(body_error).inspect(move |_| unparsed.store(0, Ordering::Relaxed)));
    let request = WriteRequest {
        name,
        pieces: vec![ContentPiece::Bytes(body)],
        sums: None,
        description: Some(Description { content_type, ..Description::default() }),
        precondition: Precondition::None,
        durability,
    };
    Ok(services.write(request).await?.into())
}

/// What a form that cannot be read to its end is answered.
fn broken(error: multer::Error, stored: usize) -> Failure {
    let told = Failure::from(body_error(error));
    if stored == 0 { told } else { told.explain(&format!("the first {stored} parts are stored")) }
}

/// Finds our own error where the parser only passed it on.
fn body_error(error: multer::Error) -> BodyError {
    match error {
        multer::Error::StreamReadFailed(inner) => match inner.downcast::<BodyError>() {
            Ok(ours) => *ours,
            Err(other) => BodyError::Broken(other.to_string()),
        },
        other => BodyError::Broken(other.to_string()),
    }
}

/// An upload that ends where the parser finds nothing in too many pieces. It pauses before each and before its end: the
/// parser, which asks twice at the beginning, must not come upon the end before it has looked at the last piece.
fn held_back(
    upload: Body,
    unparsed: Arc<AtomicUsize>,
) -> impl Stream<Item = Result<Bytes, BodyError>> + Send {
    stream::try_unfold((upload, unparsed), |(mut upload, unparsed)| async move {
        tokio::task::yield_now().await;
        let Some(piece) = upload.try_next().await? else { return Ok(None) };
        let held = unparsed.fetch_add(piece.len(), Ordering::Relaxed) + piece.len();
        if held > MAX_UNPARSED {
            return Err(BodyError::Broken("a part's headers are too large".to_owned()));
        }
        Ok(Some((piece, (upload, unparsed))))
    })
}
