//! The HTTP API and the web UI, and what S3 and WebDAV share with them: authentication, bodies and errors.
//!
//! It turns requests into validated types and outcomes into responses. It calls the services through [`Guarded`], and
//! nothing below them. `kepler-node` accepts the connections and passes each request to [`respond`].
//!
//! | module | owns |
//! | --- | --- |
//! | `settings`, [`tls`], `https` | a listener's settings, deadlines and caps; its certificates |
//! | [`guard`], `forwarded` | checks before authentication: hosts, origins, proxy headers |
//! | [`access`], `ticket`, `handover` | authentication: tokens, keys and tickets |
//! | [`routes`], [`url`] | the table of routes; names and parameters |
//! | [`files`], `recipes`, `folders`, `multipart`, `history`, `changes`, `chunks` | the handlers for files |
//! | `cluster`, `keys`, `users`, `invitations`, `quotas`, `offsite`, `records` | the handlers for operators |
//! | `archives`, `search`, `thumbnails`, `signins` | the handlers for people in a browser |
//! | `openapi`, `assets` | the OpenAPI document; the web UI, or a plain page where it was not built |
//! | [`body`], `json_body`, [`headers`], `conditions`, [`places`] | bodies, headers, preconditions and ranges |
//! | [`error`] | errors as RFC 9457 problems |
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod access;
mod archives;
mod assets;
pub mod body;
mod changes;
mod chunks;
mod cluster;
mod conditions;
pub mod error;
pub mod files;
mod folders;
mod forwarded;
pub mod guard;
mod handover;
pub mod headers;
mod history;
mod https;
mod invitations;
mod json_body;
mod keys;
mod multipart;
mod offsite;
mod openapi;
pub mod places;
mod quotas;
mod recipes;
mod records;
pub mod routes;
mod search;
mod settings;
mod signins;
mod thumbnails;
pub mod ticket;
pub mod tls;
pub mod url;
mod users;

use std::convert::Infallible;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt as _, Stream, StreamExt as _};
use hyper::body::Incoming;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use kepler_base::telemetry::Metrics;
use kepler_service::{Guarded, Services};
use kepler_types::access::Caller;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use warp::Filter as _;
use warp::http::header::{self, HeaderMap, HeaderName, HeaderValue};
use warp::http::request::Parts;
use warp::http::{Method, Request, StatusCode};
use warp::reply::{Reply as _, Response};

pub use self::access::{Access, AccessControl};
use self::body::Upload;
use self::error::Failure;
use self::guard::Arrival;
use self::routes::Route;
pub use self::settings::{Config, Limits};
pub use self::tls::Tls;

/// What all requests to one listener share.
pub struct Shared {
    /// The listener's settings.
    pub config: Config,
    /// The services, without a caller's permissions.
    pub services: Arc<Services>,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
    /// Cancelled when the node shuts down.
    pub stop: CancellationToken,
    calls: Calls,
    uploads: Arc<Semaphore>,
    pollers: Arc<Semaphore>,
    followers: Arc<Semaphore>,
    /// The followers without a token, on a node that has tokens.
    anonymous_followers: Arc<Semaphore>,
}

impl Shared {
    /// The state of a listener that has served nothing yet.
    pub fn new(
        config: Config,
        services: Arc<Services>,
        metrics: Arc<Metrics>,
        stop: CancellationToken,
    ) -> Self {
        Self {
            uploads: Arc::new(Semaphore::new(config.limits.max_uploads)),
            pollers: Arc::new(Semaphore::new(config.limits.max_pollers)),
            followers: Arc::new(Semaphore::new(config.limits.max_followers)),
            anonymous_followers: Arc::new(Semaphore::new(config.limits.max_followers.div_ceil(2))),
            config,
            calls: calls(),
            services,
            metrics,
            stop,
        }
    }

    /// Takes one of the slots for uploads; 429 if none is free.
    pub fn upload_slot(&self) -> Result<OwnedSemaphorePermit, Failure> {
        slot(
            &self.uploads,
            "this node has reached its limit of concurrent uploads: retry, or use another node",
        )
    }
}

/// An authenticated request, before its query and body are parsed.
#[derive(Clone)]
pub struct Asked {
    /// The listener that it came to.
    pub shared: Arc<Shared>,
    /// The client that sent it.
    pub caller: Caller,
    /// The services behind the caller's permissions.
    pub services: Arc<Guarded>,
    /// The route of its path, if there is one.
    pub route: Option<Route>,
    /// What follows the route's prefix, raw.
    pub rest: String,
    /// Cancelled when the request's handler is gone.
    pub gone: CancellationToken,
}

/// Answers a request to the HTTP API or the web UI.
pub fn respond(asked: Asked, mut head: Parts, body: Incoming) -> BoxFuture<'static, Response> {
    let shared = Arc::clone(&asked.shared);
    head.extensions.insert(asked);
    (shared.calls)(Request::from_parts(head, body))
}

/// Takes a request apart and answers it.
type Calls = Box<dyn Fn(Request<Incoming>) -> BoxFuture<'static, Response> + Send + Sync>;

/// One warp filter for all routes; docs/internals/DECISIONS.md says why [`Route`] does the routing.
fn calls() -> Calls {
    let query = warp::query::raw().or(warp::any().map(String::new)).unify();
    let parts = warp::method().and(query).and(warp::header::headers_cloned()).and(warp::body::stream());
    let parts = parts.and(warp::ext::get::<Asked>()).and(warp::ext::get::<Arrival>());
    let answered = parts.then(async |method, query, headers, body, asked, arrival| {
        let Asked { shared, caller, services, route, rest, gone } = asked;
        let body = Upload::new(Arc::clone(&shared), body, &headers, gone);
        let call = Call { shared, caller, arrival, services, method, rest, query, headers, body };
        handle(route, call).await.unwrap_or_else(Failure::into_response)
    });
    let service = TowerToHyperService::new(warp::service(answered.boxed()));
    Box::new(move |request| {
        let answer = service.call(request);
        async move { answer.await.unwrap_or_else(|never| match never {}) }.boxed()
    })
}

/// A request on its way to its handler.
struct Call {
    shared: Arc<Shared>,
    caller: Caller,
    arrival: Arrival,
    /// The services behind the caller's permissions.
    services: Arc<Guarded>,
    method: Method,
    /// What follows the route's prefix, raw.
    rest: String,
    /// The query, raw; empty where there is none.
    query: String,
    headers: HeaderMap,
    body: Upload,
}

impl Call {
    fn query(&self, known: &[&str]) -> Result<url::Query, Failure> {
        url::Query::parse(&self.query, known)
    }

    /// The body as JSON of at most `most` bytes; `example` tells people what it looks like.
    async fn json<T: DeserializeOwned>(&mut self, most: usize, example: &str) -> Result<T, Failure> {
        let bytes = self.body.collect(most).await?;
        json_body::parse(&bytes, example)
    }
}

/// Hands a call to the handler of its route, if it takes the method.
async fn handle(route: Option<Route>, call: Call) -> Result<Response, Failure> {
    let route = route.ok_or_else(|| Failure::not_found("no such path: GET / lists the routes"))?;
    if !route.allow().split(", ").any(|method| method == call.method.as_str()) {
        return Err(Failure::method_not_allowed(route.allow()));
    }
    let answer = match route {
        Route::File if call.method == Method::PUT => files::put(call).boxed(),
        Route::File if call.method == Method::PATCH => files::patch(call).boxed(),
        Route::File if call.method == Method::DELETE => files::delete(call).boxed(),
        Route::File => files::get(call).boxed(),
        Route::Files if call.method == Method::POST => multipart::post(call).boxed(),
        Route::Files => files::list(call).boxed(),
        Route::Changes => changes::get(call).boxed(),
        Route::Copy => recipes::copy(call).boxed(),
        Route::Compose => recipes::compose(call).boxed(),
        Route::Folders => folders::make(call).boxed(),
        Route::MoveFolder => folders::relocate(call, false).boxed(),
        Route::CopyFolder => folders::relocate(call, true).boxed(),
        Route::Folder => folders::delete(call).boxed(),
        Route::Uploads => folders::uploads(call).boxed(),
        Route::Upload => folders::upload(call).boxed(),
        Route::Move => recipes::rename(call).boxed(),
        Route::Handover => handover::answer(call).boxed(),
        Route::Links => files::link(call).boxed(),
        Route::Archive => archives::get(call).boxed(),
        Route::Archives => archives::link(call).boxed(),
        Route::Thumbnail => thumbnails::get(call).boxed(),
        Route::Search => search::get(call).boxed(),
        Route::SignIns => signins::create(call).boxed(),
        Route::RedeemSignIn => signins::redeem(call).boxed(),
        Route::SignIn => signins::cancel(call).boxed(),
        Route::Unlock => signins::unlock(call).boxed(),
        Route::Stat => files::stat(call).boxed(),
        Route::Earlier => files::earlier(call).boxed(),
        Route::Versions => history::versions(call).boxed(),
        Route::Trash => history::trash(call).boxed(),
        Route::Restore => history::restore(call).boxed(),
        Route::History => history::policy(call).boxed(),
        Route::HistoryUsage => history::usage(call).boxed(),
        Route::Snapshots => history::snapshots(call).boxed(),
        Route::Purge => history::purge(call).boxed(),
        Route::Chunk => chunks::get(call).boxed(),
        Route::Ipfs => chunks::ipfs(call).boxed(),
        Route::Cluster => cluster::cluster(call).boxed(),
        Route::Ring => cluster::ring(call).boxed(),
        Route::Status => cluster::status(call).boxed(),
        Route::Recent => cluster::recent(call).boxed(),
        Route::Events => cluster::events(call).boxed(),
        Route::Health => cluster::health(call).boxed(),
        Route::Tasks => cluster::tasks(call).boxed(),
        Route::Locate => cluster::locate(call).boxed(),
        Route::Verify => cluster::verify(call).boxed(),
        Route::Scrub => cluster::scrub(call).boxed(),
        Route::Repair => cluster::repair(call).boxed(),
        Route::Disks => cluster::disks(call).boxed(),
        Route::Leave => cluster::leave(call).boxed(),
        Route::Forget => cluster::forget(call).boxed(),
        Route::Release => cluster::release(call).boxed(),
        Route::Redundancy => cluster::redundancy(call).boxed(),
        Route::Invitations => invitations::answer(call).boxed(),
        Route::Me => keys::me(call).boxed(),
        Route::Keys => keys::keys(call).boxed(),
        Route::Key => keys::revoke(call).boxed(),
        Route::Users => users::users(call).boxed(),
        Route::User => users::user(call).boxed(),
        Route::Welcomes => users::welcome(call).boxed(),
        Route::Sessions => users::sign_in(call).boxed(),
        Route::Password => users::password(call).boxed(),
        Route::Authors => users::authors(call).boxed(),
        Route::Https => https::answer(call).boxed(),
        Route::Quotas => quotas::list(call).boxed(),
        Route::Quota => quotas::set(call).boxed(),
        Route::Backups => offsite::backups(call).boxed(),
        Route::Backup => offsite::backup(call).boxed(),
        Route::BackupRestore => offsite::restore(call).boxed(),
        Route::Alerts => offsite::alerts(call).boxed(),
        Route::Alert => offsite::alert(call).boxed(),
        Route::Record => records::discard(call).boxed(),
        Route::Metrics => cluster::metrics(call).boxed(),
        Route::Healthz => cluster::healthz(call).boxed(),
        Route::Readyz => cluster::readyz(call).boxed(),
        Route::OpenApi => openapi::get(call).boxed(),
        Route::Page => assets::index(call).boxed(),
        Route::Asset => assets::asset(call).boxed(),
    };
    answer.await
}

/// Takes one of `slots`; 429 with `why` if none is free.
fn slot(slots: &Arc<Semaphore>, why: &str) -> Result<OwnedSemaphorePermit, Failure> {
    Arc::clone(slots).try_acquire_owned().map_err(|_| Failure::too_many(why))
}

/// An uncacheable JSON response.
fn json(value: &impl Serialize) -> Result<Response, Failure> {
    let body = serde_json::to_vec(value).map_err(Failure::internal)?;
    Ok(fresh("application/json", Response::new(body.into())))
}

/// An uncacheable response with one JSON document on each line.
fn json_lines<T: Serialize>(lines: impl Stream<Item = T> + Send + Sync + 'static) -> Response {
    let lines = lines.map(|line| {
        let mut text = serde_json::to_string(&line).expect("a line is text and numbers");
        text.push('\n');
        Ok::<_, Infallible>(text)
    });
    fresh("application/jsonl", warp::reply::stream(lines).into_response())
}

/// 204.
fn no_content() -> Response {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

/// An uncacheable text response.
fn text(content_type: &str, body: impl Into<String>) -> Response {
    fresh(content_type, Response::new(body.into().into()))
}

/// Marks a response as uncacheable.
fn fresh(content_type: &str, mut response: Response) -> Response {
    set(&mut response, header::CONTENT_TYPE, content_type);
    set(&mut response, header::CACHE_CONTROL, "no-store");
    response
}

/// Sets a header whose value is visible ASCII by construction; anything else is left out.
pub fn set(response: &mut Response, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}
