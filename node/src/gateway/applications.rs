//! What S3 applications need from a port that is also the web UI's origin: which requests are theirs, and MinIO's probes.

use kepler_http::guard::Arrival;
use kepler_http::routes::{self, Resource};
use kepler_http::{headers, set};
use kepler_s3 as s3;
use warp::http::request::Parts;
use warp::http::{HeaderValue, Method, Uri, header};
use warp::reply::Response;

/// Marks a request that [`translate_probe`] has changed.
#[derive(Clone, Copy)]
struct MinioProbe;

/// Turns a request for one of MinIO's health paths into that for our own probe.
pub(super) fn translate_probe(head: &mut Parts) {
    let probe = match head.uri.path() {
        "/minio/health/live" => "/healthz",
        "/minio/health/ready" | "/minio/health/cluster/read" => "/readyz",
        "/minio/health/cluster" => "/readyz?writes=true",
        _ => return,
    };
    // That asks whether the node may be stopped, which no probe of ours answers.
    let is_maintenance = head.uri.query().is_some_and(|query| query.contains("maintenance=true"));
    if is_read(head) && !s3::is_signed(head) && !is_maintenance {
        head.uri = Uri::from_static(probe);
        head.extensions.insert(MinioProbe);
    }
}

/// Whether S3 answers a request. Without a signature it never takes a path from the API, the UI or WebDAV.
pub(super) async fn is_for_s3(
    door: &s3::Door,
    head: &Parts,
    resource: Option<Resource>,
    arrival: Arrival,
    only_s3: bool,
) -> bool {
    if only_s3 {
        return head.extensions.get::<MinioProbe>().is_none();
    }
    if s3::is_signed(head) || door.is_form_upload(head) {
        return true;
    }
    let path = head.uri.path();
    if path.starts_with("/v1/") || routes::is_drive(path) || head.headers.contains_key(header::AUTHORIZATION)
    {
        return false;
    }
    let is_preflight =
        head.method == Method::OPTIONS && head.headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
    match resource {
        Some(Resource::Api(_) | Resource::Asset) => false,
        // A bucket may have the name of a screen, such as `files`.
        Some(Resource::Page) => is_preflight,
        None => is_preflight || is_read(head) && arrival.is_known_host && door.is_public(head).await,
    }
}

/// Whether a page of the UI could load the response as a script. Over plain HTTP, browsers do not say what they load.
pub(super) fn could_run(head: &Parts) -> bool {
    let is_signed_by_header =
        head.headers.get(header::AUTHORIZATION).is_some_and(|value| value.as_bytes().starts_with(b"AWS"));
    !is_signed_by_header && !headers::is_excluded_by_policy(head.uri.path(), &head.headers)
}

/// Keeps a response of S3 from running on the UI's origin. `could_run` is that of its request.
pub(super) fn confine(response: &mut Response, could_run: bool) {
    set(response, header::CONTENT_SECURITY_POLICY, "sandbox; default-src 'none'");
    // A cached copy must not serve a request that the node would refuse.
    response.headers_mut().append(header::VARY, HeaderValue::from_static("Sec-Fetch-Dest"));
    if could_run && let Some(stored) = response.headers().get(header::CONTENT_TYPE).cloned() {
        set(response, header::CONTENT_TYPE, headers::inert(stored.to_str().unwrap_or("text/plain")));
    }
}

fn is_read(head: &Parts) -> bool {
    head.method == Method::GET || head.method == Method::HEAD
}
