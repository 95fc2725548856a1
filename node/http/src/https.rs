//! The handler for automatic https.

use kepler_types::access::Right;
use warp::http::{Method, StatusCode};
use warp::reply::Response;

use crate::error::Failure;
use crate::{Call, json};

const MAX_JSON: usize = 16 << 10;

/// `GET`, `PUT`, `POST` and `DELETE /v1/https`
pub(crate) async fn answer(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let is_closed = call.shared.config.bound.is_some_and(|bound| bound.ip().is_loopback());
    match call.method {
        Method::PUT if is_closed && call.caller.may_all(Right::Admin, "") => Err(Failure::new(
            StatusCode::CONFLICT,
            "conflict",
            "this node listens on its own machine only, so no CA can reach it: first run \
             `kepler init --set HTTP_BIND_ADDR=::` there, or with `0.0.0.0` on a machine without IPv6",
        )),
        Method::PUT => {
            let request = call.json(MAX_JSON, r#"{"name": "home.example.org"}"#).await?;
            json(&call.services.enable_https(request).await?)
        }
        Method::POST => json(&call.services.renew_https().await?),
        Method::DELETE => json(&call.services.disable_https().await?),
        _ => json(&call.services.https().await?),
    }
}
