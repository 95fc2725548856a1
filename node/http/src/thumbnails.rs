//! `GET /v1/thumbnails/{name}`

use ::headers::{ContentLength, HeaderMapExt as _};
use kepler_api::endpoint::{self, GetThumbnail};
use kepler_service::{NoThumbnail, ThumbnailError, ThumbnailSize};
use warp::http::{StatusCode, header};
use warp::reply::Response;

use crate::conditions::{Verdict, etag};
use crate::error::Failure;
use crate::{Call, conditions, set, url};

pub(crate) async fn get(call: Call, params: GetThumbnail) -> Result<Response, Failure> {
    let GetThumbnail { name, size, cid, version, .. } = params;
    let size = match size {
        endpoint::ThumbnailSize::Small => ThumbnailSize::Small,
        endpoint::ThumbnailSize::Large => ThumbnailSize::Large,
    };
    let file = call.services.open(&name, url::version_parameter(version)?).await?;
    let dot = file.version.dot;
    let mut response = Response::default();
    match conditions::of_read(&call.headers, &etag(dot), file.version.created_at, None)? {
        Verdict::Failed => return Err(Failure::precondition_failed(Some(dot))),
        Verdict::NotModified => *response.status_mut() = StatusCode::NOT_MODIFIED,
        Verdict::Serve { .. } => {
            let jpeg = call.services.thumbnail(&file, size).await?;
            response.headers_mut().typed_insert(ContentLength(jpeg.len() as u64));
            set(&mut response, header::CONTENT_TYPE, "image/jpeg");
            set(&mut response, header::CONTENT_SECURITY_POLICY, "sandbox; default-src 'none'");
            *response.body_mut() = jpeg.into();
        }
    }
    // An address with the right CID always has the same thumbnail.
    let is_immutable = cid.is_some() && cid == file.version.content.as_ref().map(|content| content.root);
    let caching = if is_immutable { "private, max-age=31536000, immutable" } else { "private, no-cache" };
    set(&mut response, header::CACHE_CONTROL, caching);
    // The next user of the browser may have fewer permissions.
    set(&mut response, header::VARY, "Authorization");
    response.headers_mut().typed_insert(etag(dot));
    Ok(response)
}

impl From<ThumbnailError> for Failure {
    fn from(error: ThumbnailError) -> Self {
        match error {
            ThumbnailError::None(cause) => {
                let reason = match cause {
                    NoThumbnail::Unsupported => "unsupported",
                    NoThumbnail::Damaged | NoThumbnail::DecoderFailed => "damaged",
                    NoThumbnail::TooManyPixels | NoThumbnail::TooManyBytes => "too-large",
                    NoThumbnail::NeedsProgram { .. } | NoThumbnail::NeedsSandbox => "node-lacks-decoder",
                };
                Self::new(StatusCode::UNPROCESSABLE_ENTITY, "no-thumbnail", error.to_string()).because(reason)
            }
            ThumbnailError::Busy => Self::too_many(format!("{error}: retry, or use another node")),
            ThumbnailError::Read(error) => error.into(),
        }
    }
}
