//! Streams the data of an `aws-chunked` body. `s3s` would hold each chunk in memory, and a chunk can be the whole object.
//!
//! Invariant: the stream ends without an error only if the whole framing was valid. Data is passed on before its signature
//! is verified, so a consumer must publish nothing before that end.

mod decoder;

use std::sync::{Arc, OnceLock};

use futures::{TryStreamExt as _, stream};
use kepler_http::body::in_pieces;
use kepler_service::{Body, BodyError};

pub use self::decoder::{Decoder, Framing};
use self::decoder::{FramingError, Trailers};
use crate::error::{CHUNK_SIGNATURE, TRAILER_SIGNATURE};

/// The trailers of a body, which are set once all of it is read and verified.
pub type PendingTrailers = Arc<OnceLock<Trailers>>;

/// The data of a body, and its trailers.
pub fn decode(body: Body, decoder: Decoder) -> (Body, PendingTrailers) {
    let trailers = PendingTrailers::default();
    let data =
        stream::try_unfold((body, decoder, Arc::clone(&trailers)), async |(mut body, decoder, trailers)| {
            let Some(piece) = body.try_next().await? else {
                let verified = decoder.finish().map_err(to_body_error)?;
                trailers.get_or_init(|| verified);
                return Ok(None);
            };
            let (decoder, data) = decoder.feed(piece).map_err(to_body_error)?;
            Ok(Some((data, (body, decoder, trailers))))
        });
    (in_pieces(data), trailers)
}

fn to_body_error(error: FramingError) -> BodyError {
    match error {
        FramingError::WrongChunkSignature => BodyError::Mismatch(CHUNK_SIGNATURE),
        FramingError::WrongTrailerSignature => BodyError::Mismatch(TRAILER_SIGNATURE),
        error => BodyError::Broken(format!("invalid aws-chunked body: {error}")),
    }
}
