//! PostObject: a browser form whose fields carry a signed policy and whose last field is the file.
//!
//! `s3s` would hold the whole file in memory. Here only the fields before it are held, and the file is streamed.

mod fields;
mod policy;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{TryStreamExt as _, stream};
use kepler_service::{Body, BodyError};
use s3s::dto::{Metadata, Tagging};
use s3s::xml::{Deserialize as _, Deserializer, Serializer};
use s3s::{HttpResponse, S3Error, S3Result, s3_error};
use warp::http::request::Parts;
use warp::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};

use self::fields::Fields;
pub use self::fields::read;
use crate::access::{Doorkeeper, Payload};
use crate::hosts::Target;
use crate::operations::{POST_OBJECT, TAGGING_XML};
use crate::query::Query;
use crate::tags::TagSet;
use crate::versioning::VERSION_ID;
use crate::{document, names, writing};

/// Stores the file of a form.
pub async fn post(
    doorkeeper: &Arc<Doorkeeper>,
    target: &Target,
    mut head: Parts,
    query: &Query,
    payload: Payload,
) -> S3Result<HttpResponse> {
    let bucket =
        target.bucket_alone().ok_or_else(|| s3_error!(MethodNotAllowed, "A form is posted to a bucket."))?;
    POST_OBJECT.check_query(query)?;
    if head.headers.keys().any(|name| name.as_str().starts_with("x-amz-")) {
        return Err(s3_error!(InvalidArgument, "A form takes x-amz- values as fields, not as headers."));
    }
    let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let (fields, file) = read(content_type.unwrap_or_default(), payload.body).await?;
    let signer = policy::authenticate(doorkeeper, &fields).await?;
    let (min, max) = policy::check(bucket, &fields)?;
    let key =
        fields.get("key").ok_or_else(|| s3_error!(InvalidArgument, "The form has no field named key."))?;
    head.headers = headers(&fields)?;
    POST_OBJECT.check_headers(&head.headers)?;
    let tags = match fields.get("tagging") {
        Some(xml) => tags(xml)?,
        None => TagSet::from_header(fields.get("x-amz-tagging"))?,
    };
    let metadata: Metadata = fields
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix("x-amz-meta-")?.to_owned(), value.to_owned())))
        .collect();
    let asker = doorkeeper.admit(Some(signer), true, head, target, Query::default()).await?;
    let is_short = Arc::new(AtomicBool::new(false));
    let payload =
        Payload { body: sized(file, min, max, Arc::clone(&is_short)), length: None, trailers: None };
    match writing::store(&asker, bucket, key, Some(metadata), &tags, payload).await {
        Ok(writing::WrittenObject { sums, version_id, expiration }) => {
            let mut answer = answer(&fields, bucket, key, &names::url(&asker.bucket_url, key), &sums.etag)?;
            for (header, value) in [(VERSION_ID, version_id), ("x-amz-expiration", expiration)] {
                if let Some(value) = value {
                    names::set_header(answer.headers_mut(), header, value);
                }
            }
            Ok(answer)
        }
        Err(_) if is_short.load(Ordering::Relaxed) => {
            Err(s3_error!(EntityTooSmall, "The form's policy requires at least {min} bytes."))
        }
        Err(error) => Err(error),
    }
}

/// The fields as the headers of a PUT.
fn headers(fields: &Fields) -> S3Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, value) in fields.iter() {
        let name = match name {
            "acl" => "x-amz-acl",
            "x-amz-algorithm" | "x-amz-credential" | "x-amz-signature" => continue,
            name => name,
        };
        match (HeaderName::try_from(name), HeaderValue::try_from(value)) {
            (Ok(name), Ok(value)) => drop(headers.append(name, value)),
            _ if ["x-amz-", "content-", "cache-", "expires"].iter().any(|known| name.starts_with(known)) => {
                return Err(s3_error!(InvalidArgument, "The field {name} cannot be stored as a header."));
            }
            _ => {}
        }
    }
    Ok(headers)
}

fn tags(xml: &str) -> S3Result<TagSet> {
    let xml = document::normalize(xml.as_bytes(), TAGGING_XML)?;
    let tagging = Tagging::deserialize(&mut Deserializer::new(xml.as_bytes()));
    TagSet::of_object(
        tagging.map_err(|error| s3_error!(MalformedXML, "The tags are malformed: {error}."))?.tag_set,
    )
}

/// A body that fails once it exceeds `max` bytes, or if it ends before `min`.
fn sized(body: Body, min: u64, max: u64, is_short: Arc<AtomicBool>) -> Body {
    Box::pin(stream::try_unfold((body, 0, is_short), move |(mut body, received, is_short)| async move {
        match body.try_next().await? {
            Some(piece) if received + piece.len() as u64 > max => Err(BodyError::TooLarge(max)),
            Some(piece) => Ok(Some((piece.clone(), (body, received + piece.len() as u64, is_short)))),
            None if received < min => {
                is_short.store(true, Ordering::Relaxed);
                Err(BodyError::Broken("the file is too short".to_owned()))
            }
            None => Ok(None),
        }
    }))
}

/// The answer that the form asks for: a redirect, 201 with XML, 200, or by default 204.
fn answer(fields: &Fields, bucket: &str, key: &str, url: &str, etag: &str) -> S3Result<HttpResponse> {
    let etag = format!("\"{etag}\"");
    let redirect = fields.get("success_action_redirect").or_else(|| fields.get("redirect"));
    let redirect = redirect.filter(|to| to.starts_with("http")).and_then(|to| {
        let mut query = form_urlencoded::Serializer::new(String::new());
        let query = query.extend_pairs([("bucket", bucket), ("key", key), ("etag", &etag)]).finish();
        let (to, fragment) = to.split_at(to.find('#').unwrap_or(to.len()));
        HeaderValue::try_from(format!("{to}{}{query}{fragment}", if to.contains('?') { '&' } else { '?' }))
            .ok()
    });
    let answer = warp::http::Response::builder().header(header::ETAG, &etag);
    let answer = match (redirect, fields.get("success_action_status")) {
        (Some(to), _) => {
            answer.status(StatusCode::SEE_OTHER).header(header::LOCATION, to).body(s3s::Body::empty())
        }
        (None, Some("201")) => {
            let mut xml = Vec::new();
            let mut writer = Serializer::new(&mut xml);
            let members = [("Location", url), ("Bucket", bucket), ("Key", key), ("ETag", &etag)];
            writer.decl().map_err(S3Error::internal_error)?;
            writer
                .element("PostResponse", |writer| {
                    members.iter().try_for_each(|(name, text)| writer.content(name, text))
                })
                .map_err(S3Error::internal_error)?;
            let answer = answer.header(header::LOCATION, url).header(header::CONTENT_TYPE, "application/xml");
            answer.status(StatusCode::CREATED).body(xml.into())
        }
        (None, status) => {
            let status = if status == Some("200") { StatusCode::OK } else { StatusCode::NO_CONTENT };
            answer.status(status).header(header::LOCATION, url).body(s3s::Body::empty())
        }
    };
    answer.map_err(S3Error::internal_error)
}
