//! Serves clients: accepts their connections, and hands each request to the HTTP API, S3 or WebDAV.
//!
//! | module | owns |
//! | --- | --- |
//! | `accept` | connections: deadlines, limits, eviction and shutdown |
//! | `applications` | which requests go to S3, how their responses are confined, and MinIO's probes |
//! | `requests` | the requests under way, and their metrics |

mod accept;
mod applications;
mod requests;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use hyper::body::{Body, Incoming};
use kepler_api::endpoint::CheckLiveness;
use kepler_api::fitness_header;
use kepler_base::telemetry::Metrics;
use kepler_dav as dav;
use kepler_http::body::Upload;
use kepler_http::error::Failure;
use kepler_http::guard::{self, Endpoints};
use kepler_http::routes::{self, Resource};
use kepler_http::{AuthenticatedRequest, Config, ListenerState, access, set};
use kepler_s3 as s3;
use kepler_service::{GuardedServices, Services};
use kepler_types::access::{CallerId, Right};
use kepler_types::fitness::Grade;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tracing::field::Empty;
use tracing::{Instrument as _, Span, field};
use warp::http::header::{self, HeaderName, HeaderValue};
use warp::http::request::Parts;
use warp::http::{Method, Request, StatusCode};
use warp::reply::Response;

use self::requests::{Connection, MeasuredRequest};

/// Present in every response of a node that is slow or unfit.
const KEPLER_FITNESS: HeaderName = HeaderName::from_static(fitness_header::NAME);

/// Serves `services` on `listener` until `stop`, then finishes what runs, within [`Limits::drain`](kepler_http::Limits::drain).
///
/// # Errors
/// The listener has no local address.
pub async fn serve(
    listener: TcpListener,
    config: Config,
    services: Arc<Services>,
    metrics: Arc<Metrics>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let addr = listener.local_addr()?;
    tracing::info!(%addr, "serving HTTP");
    let config = Config { bound: Some(addr), https: services.https.served.clone(), ..config };
    let hosts = s3::Hosts::new(&config.s3_domains, &config.public_urls, &config.hosts, config.https.clone());
    let s3 = s3::Door::new(Arc::clone(&services), config.access.clone(), hosts);
    let shared = Arc::new(ListenerState::new(config, services, metrics, stop));
    accept::run(listener, &Arc::new(Gateway { shared: Arc::clone(&shared), s3 })).await;
    if tokio::time::timeout(shared.config.limits.drain, shared.services.finish_writes()).await.is_err() {
        tracing::warn!("abandoning writes that did not finish before shutdown");
    }
    tracing::info!("stopped serving HTTP");
    Ok(())
}

/// One listener's interfaces.
struct Gateway {
    shared: Arc<ListenerState>,
    s3: s3::Door,
}

/// Answers one request of a connection.
async fn respond(
    gateway: Arc<Gateway>,
    ends: Endpoints,
    connection: Arc<Connection>,
    request: Request<Incoming>,
) -> Result<warp::http::Response<impl Body<Data = Bytes, Error = warp::Error> + Send + 'static>, Infallible> {
    let (mut head, body) = request.into_parts();
    applications::translate_probe(&mut head);
    let Some(measured) =
        MeasuredRequest::start(&gateway.shared.metrics.http, &connection, &head.method, head.uri.path())
    else {
        // The connection is being closed, and this dropped with it.
        return std::future::pending().await;
    };
    // Log lines of this request name its client and caller.
    let span = tracing::debug_span!("request", client = Empty, caller = Empty);
    let response = answer(&gateway, ends, head, body).instrument(span.clone()).await;
    Ok(span.in_scope(|| measured.answered(response)))
}

/// Checks, authenticates and routes a request, and adds the security headers to its response.
async fn answer(gateway: &Gateway, ends: Endpoints, mut head: Parts, body: Incoming) -> Response {
    let shared = &gateway.shared;
    let only_s3 = shared.config.only_s3;
    let resource = Resource::of(head.uri.path());
    // A refusal can leave such a body unsent or unread, which ends the connection. A proxy must not reuse it.
    let is_upload = matches!(head.method, Method::PUT | Method::PATCH) && !body.is_end_stream();
    let may_leave_body = is_upload || head.headers.contains_key(header::EXPECT);
    // Taken before authentication, so that any later change of the tokens is noticed.
    let granted = shared.config.access.granted();
    let cluster = shared.services.address.cluster_id();
    let checked = guard::check(&mut head, resource, ends, &shared.config, cluster).inspect(|arrival| {
        Span::current().record("client", field::display(arrival.client));
        head.extensions.insert(*arrival);
    });
    let is_exposed = checked.as_ref().is_ok_and(|arrival| arrival.is_exposed);
    let is_s3 = match &checked {
        Ok(arrival) => applications::is_for_s3(&gateway.s3, &head, resource, *arrival, only_s3).await,
        Err(_) => only_s3,
    };
    let is_drive = !is_s3 && routes::is_drive(head.uri.path());
    let checked = checked.and_then(|arrival| {
        if !is_s3 {
            guard::check_browser(&head.headers, resource, arrival)?;
        } else if !only_s3 {
            guard::refuse_programs(&head.headers)?;
        }
        Ok(arrival)
    });
    let checked = match checked {
        Ok(_) if shared.stop.is_cancelled() => Err(Failure::stopping()),
        Ok(arrival) if is_s3 => access::admit_s3(&head, arrival, &shared.config.access).map(|()| None),
        Ok(arrival) => access::identify(&head, resource, arrival, shared).await.map(Some),
        Err(failure) => Err(failure),
    };
    let mut response = match checked {
        Err(failure) if failure.status() == StatusCode::BAD_REQUEST && s3::is_signed(&head) => {
            s3::invalid_request(failure.detail()).await
        }
        Err(failure) => failure.into_response(),
        Ok(None) => {
            head.extensions.insert(Span::current());
            head.extensions.insert(granted);
            let mut response = answer_s3(gateway, head, body).await;
            response.extensions_mut().get_or_insert(s3::OperationName("s3"));
            response
        }
        Ok(Some(_)) if dav::is_discovery(&head) => dav::discovery(),
        Ok(Some(caller)) => {
            Span::current().record("caller", field::display(&caller.id));
            let mut services = GuardedServices::new(Arc::clone(&shared.services), caller.clone(), granted);
            if is_drive || is_from_mount(&head) {
                services.mark_drive();
            }
            let is_stranger = !resource.is_some_and(Resource::is_public)
                && caller.id == CallerId::Anyone
                && !caller.may_all(Right::Read, "");
            let gone = CancellationToken::new();
            let asked = AuthenticatedRequest {
                shared: Arc::clone(shared),
                caller,
                services: Arc::new(services),
                resource,
                gone: gone.clone(),
            };
            // Dropped with this future, which is when the answer is there or the connection is not.
            let _guard = gone.drop_guard();
            let response = if is_drive {
                dav::respond(asked, head, body).await
            } else {
                kepler_http::respond(asked, head, body).await
            };
            // 401 tells a client that it forgot its token, without revealing whether the file exists.
            if is_stranger && matches!(response.status(), StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) {
                access::unauthorized("this path requires a token").into_response()
            } else {
                response
            }
        }
    };
    if is_exposed && response.status() == StatusCode::UNAUTHORIZED {
        response = guard::plain_http::refuse_outsider().into_response();
    }
    // Another member's UI probes `/healthz` when its own node is down.
    let for_pages_of_others = resource.is_some_and(Resource::is::<CheckLiveness>) || is_s3;
    let resource_policy = if for_pages_of_others { "cross-origin" } else { "same-origin" };
    let refused = response.status().is_client_error() || response.status().is_server_error();
    if is_drive && response.status() == StatusCode::UNAUTHORIZED {
        // File managers ask for a name and a password then.
        set(&mut response, header::WWW_AUTHENTICATE, "Basic realm=\"kepler\", charset=\"UTF-8\"");
    }
    let headers = response.headers_mut();
    if may_leave_body && refused {
        headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    // Our clients then look for a better machine.
    match shared.services.cluster.fitness().grade() {
        Grade::Fit => {}
        Grade::Slow => drop(headers.insert(KEPLER_FITNESS, HeaderValue::from_static(fitness_header::SLOW))),
        Grade::Unfit => drop(headers.insert(KEPLER_FITNESS, HeaderValue::from_static(fitness_header::UNFIT))),
    }
    for (name, value) in [
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (HeaderName::from_static("cross-origin-resource-policy"), resource_policy),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Whether a request says that `kepler mount` has sent it. That gives it no further permission.
fn is_from_mount(head: &Parts) -> bool {
    head.headers.get("kepler-client").is_some_and(|client| client.as_bytes().starts_with(b"kepler-mount/"))
}

/// Answers a request of S3.
async fn answer_s3(Gateway { shared, s3 }: &Gateway, head: Parts, body: Incoming) -> Response {
    let reads = matches!(head.method, Method::GET | Method::HEAD | Method::DELETE | Method::OPTIONS);
    let slot = match (!reads).then(|| shared.upload_slot()).transpose() {
        Ok(slot) => slot,
        Err(_) => return s3::busy().await,
    };
    let gone = CancellationToken::new();
    let pieces = http_body_util::BodyDataStream::new(body);
    let body = Upload::new(Arc::clone(shared), pieces, &head.headers, gone.clone());
    let _guard = gone.drop_guard();
    if shared.config.only_s3 {
        return s3.answer(head, body, slot).await;
    }
    let could_run = applications::could_run(&head);
    let mut response = s3.answer(head, body, slot).await;
    applications::confine(&mut response, could_run);
    response
}
