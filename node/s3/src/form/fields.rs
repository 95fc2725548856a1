//! Reads the fields of a form up to its file. The sender is not authenticated yet, so the limits are tight.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::{Stream, TryStreamExt as _, stream};
use kepler_http::body::in_pieces;
use kepler_service::{Body, BodyError, WriteError};
use s3s::{S3Error, S3Result, s3_error};

use crate::error::{body_error, write_error};

/// The most bytes of the names and values before the file. AWS allows 20 KB.
const MAX_HEAD: usize = 64 << 10;

/// The most fields before the file.
const MAX_FIELDS: usize = 100;

/// The parser gets the head in pieces of this size.
const STEP: usize = 512;

/// The most bytes that the parser gets before the file. It takes a piece whenever it is polled, so it reads ahead by up to
/// three for each field.
const MAX_FED: usize = MAX_HEAD + 4 * STEP * MAX_FIELDS;

/// The fields before the file, by their names in lower case.
#[derive(Debug, Default)]
pub struct Fields(BTreeMap<String, String>);

impl Fields {
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

fn too_large() -> S3Error {
    s3_error!(
        MaxPostPreDataLengthExceededError,
        "A form has at most {MAX_FIELDS} fields and {MAX_HEAD} bytes before its file."
    )
}

fn malformed(error: multer::Error) -> S3Error {
    match error {
        multer::Error::StreamReadFailed(cause) => match body_error(cause) {
            BodyError::TooLarge(_) => too_large(),
            error => write_error(WriteError::Body(error)),
        },
        error => s3_error!(MalformedPOSTRequest, "The form is malformed: {error}."),
    }
}

/// Returns the fields and the unread file. `${filename}` in the key is replaced. Fields after the file are ignored, as on AWS.
pub async fn read(content_type: &str, body: Body) -> S3Result<(Fields, Body)> {
    let boundary = multer::parse_boundary(content_type).map_err(malformed)?;
    let is_at_file = Arc::new(AtomicBool::new(false));
    let mut form = multer::Multipart::new(metered(body, Arc::clone(&is_at_file)), boundary);
    let mut fields = BTreeMap::<String, String>::new();
    let mut bytes = 0;
    while let Some(field) = form.next_field().await.map_err(malformed)? {
        let name = field.name().unwrap_or_default().to_ascii_lowercase();
        if name == "file" {
            is_at_file.store(true, Ordering::Relaxed);
            let file_name =
                field.file_name().unwrap_or_default().rsplit(['/', '\\']).next().unwrap_or_default();
            if let Some(key) = fields.get_mut("key") {
                // More would exceed the length of a key anyway.
                *key = key.replacen("${filename}", file_name, 16);
            }
            let file = field.map_err(|error| match error {
                multer::Error::StreamReadFailed(cause) => body_error(cause),
                error => BodyError::Broken(error.to_string()),
            });
            return Ok((Fields(fields), in_pieces(file)));
        }
        if fields.len() == MAX_FIELDS {
            return Err(too_large());
        }
        let value = String::from_utf8(field.bytes().await.map_err(malformed)?.into())
            .map_err(|_| s3_error!(MalformedPOSTRequest, "The field {name} is not UTF-8."))?;
        bytes += name.len() + value.len();
        if bytes > MAX_HEAD {
            return Err(too_large());
        }
        if fields.insert(name.clone(), value).is_some() {
            return Err(s3_error!(InvalidArgument, "The field {name} is given twice."));
        }
    }
    Err(s3_error!(InvalidArgument, "The form has no field named file."))
}

/// Feeds the parser. It reads ahead for as long as data is ready, so the stream yields before each piece.
fn metered(body: Body, is_at_file: Arc<AtomicBool>) -> impl Stream<Item = Result<Bytes, BodyError>> + Send {
    stream::try_unfold(
        (body, Bytes::new(), 0, is_at_file),
        |(mut body, mut rest, fed, is_at_file)| async move {
            tokio::task::yield_now().await;
            if rest.is_empty() {
                let Some(piece) = body.try_next().await? else { return Ok(None) };
                rest = piece;
            }
            let piece = match is_at_file.load(Ordering::Relaxed) {
                true => std::mem::take(&mut rest),
                false if fed > MAX_FED => return Err(BodyError::TooLarge(MAX_HEAD as u64)),
                false => rest.split_to(rest.len().min(STEP)),
            };
            let fed = fed.saturating_add(piece.len());
            Ok(Some((piece, (body, rest, fed, is_at_file))))
        },
    )
}
