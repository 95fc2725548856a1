//! The handler for automatic https, and what becomes of plain requests where https is on.

use kepler_base::config::Authority;
use kepler_types::access::Right;
use warp::http::request::Parts;
use warp::http::{Method, StatusCode, header};
use warp::reply::Response;

use crate::error::Failure;
use crate::guard::{Arrival, Endpoints};
use crate::routes::Route;
use crate::{Call, Config, json};

const MAX_JSON: usize = 16 << 10;

/// `GET`, `PUT` and `DELETE /v1/https`
pub(crate) async fn answer(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let is_closed = call.shared.config.bound.is_some_and(|bound| bound.ip().is_loopback());
    match call.method {
        Method::PUT if is_closed && call.caller.may_all(Right::Admin, "") => Err(Failure::new(
            StatusCode::CONFLICT,
            "conflict",
            "this node listens on its own machine only, so no CA can reach it: first run \
             `kepler init --set HTTP_BIND_ADDR=0.0.0.0` there",
        )),
        Method::PUT => {
            let request = call.json(MAX_JSON, r#"{"name": "home.example.org"}"#).await?;
            json(&call.services.enable_https(request).await?)
        }
        Method::DELETE => json(&call.services.disable_https().await?),
        _ => json(&call.services.https().await?),
    }
}

/// Redirects a browser's plain request to https. A program is refused instead, or it would go on sending its key in the clear.
///
/// With automatic https, the home network keeps plain HTTP: the name may not resolve there, or the internet may be down.
pub(crate) fn check_plain(
    head: &Parts,
    route: Option<Route>,
    host: Option<&Authority>,
    (ends, arrival): (Endpoints, Arrival),
    config: &Config,
) -> Result<(), Failure> {
    let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
    let is_browser = matches!(head.method, Method::GET | Method::HEAD)
        && !head.headers.contains_key(header::AUTHORIZATION)
        && !config.only_s3
        && (route == Some(Route::Page)
            || header(header::ACCEPT).is_some_and(|types| types.contains("text/html")));
    let (origin, detail) = match config.https.url() {
        _ if ends.is_tls => return Ok(()),
        _ if config.tls.is_some() => (
            header(header::HOST).map(|host| format!("https://{host}")),
            "this node speaks https: write https:// in its address".to_owned(),
        ),
        Some(url) if !arrival.is_https => {
            let is_old_bookmark = is_browser
                && config.https.certificate().is_some()
                && host.is_some_and(|host| host.host == url.host);
            if arrival.is_at_home && !is_old_bookmark {
                return Ok(());
            }
            (Some(url.to_string()), format!("plain HTTP works only in the home network: use {url}"))
        }
        _ => return Ok(()),
    };
    Err(match origin.zip(head.uri.path_and_query()).filter(|_| is_browser) {
        // Browsers would remember a permanent redirect after https is turned off.
        Some((origin, path)) => Failure::new(StatusCode::TEMPORARY_REDIRECT, "use-https", detail)
            .with_header(header::LOCATION, &format!("{origin}{path}")),
        None => Failure::bad_parameter(detail).with_header(header::CONNECTION, "close"),
    })
}
