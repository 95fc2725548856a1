//! The HTTP API and the web UI, and what S3 and WebDAV share with them: authentication, bodies and errors.
//!
//! It turns requests into validated types and outcomes into responses. It calls the services through [`GuardedServices`], and
//! nothing below them. `kepler-node` accepts the connections and passes each request to [`respond`].
//! The operations are declared in [`kepler_api::endpoint`].
//!
//! | module | owns |
//! | --- | --- |
//! | `settings`, [`tls`], `https` | a listener's settings, deadlines and caps; its certificates |
//! | [`guard`], `forwarded` | checks before authentication: hosts, origins, proxy headers |
//! | [`access`], `ticket`, `handover` | authentication: tokens, keys and tickets |
//! | [`routes`], `router` | the operation of a request; the handler of each operation |
//! | `filter`, `answer`, [`url`] | an operation's warp filter; the results of handlers; names and versions as text |
//! | [`files`], `pages`, `recipes`, `folders`, `uploads`, `multipart`, `history`, `chunks` | the handlers for files |
//! | `changes`, `pollers`, `sync` | the change feed; the slots of its waiting requests; the handlers for two-way sync |
//! | `cluster`, `keys`, `users`, `second_factors`, `sharing`, `invitations`, `quotas`, `offsite`, `records` | the handlers for operators |
//! | `archives`, `search`, `recent_files`, `sizes`, `thumbnails`, `shares`, `signins`, `oidc` | the handlers for people in a browser |
//! | `openapi`, `assets` | the OpenAPI document; the web UI, or a plain page where it was not built |
//! | [`body`], [`digests`], `json_body`, [`headers`], `conditions`, [`places`] | bodies, their checksums, headers, preconditions and ranges |
//! | [`error`] | errors as RFC 9457 problems |
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod access;
mod answer;
mod archives;
mod assets;
pub mod body;
mod changes;
mod chunks;
mod cluster;
mod code_refusals;
mod conditions;
pub mod digests;
pub mod error;
pub mod files;
mod filter;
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
mod oidc;
mod openapi;
mod pages;
pub mod places;
mod pollers;
mod quotas;
mod recent_files;
mod recipes;
mod records;
mod router;
pub mod routes;
mod search;
mod second_factors;
mod settings;
mod shares;
mod sharing;
mod signins;
mod sizes;
mod sync;
mod thumbnails;
pub mod ticket;
pub mod tls;
mod uploads;
pub mod url;
mod users;
mod zeros;

use std::sync::Arc;

use kepler_base::telemetry::Metrics;
use kepler_service::{GuardedServices, Services};
use kepler_types::access::Caller;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use warp::http::header::{self, HeaderMap, HeaderName, HeaderValue};
use warp::path::FullPath;
use warp::reply::Response;

pub use self::access::{Access, AccessControl};
use self::body::Upload;
use self::error::Failure;
use self::guard::Arrival;
use self::pages::PageSlots;
use self::pollers::Pollers;
pub use self::router::respond;
use self::routes::Resource;
pub use self::settings::{Config, Limits};
pub use self::tls::Tls;

/// What all requests to one listener share.
pub struct ListenerState {
    pub config: Config,
    /// The services, without a caller's permissions.
    pub services: Arc<Services>,
    pub metrics: Arc<Metrics>,
    /// Cancelled when the node shuts down.
    pub stop: CancellationToken,
    uploads: Arc<Semaphore>,
    pages: PageSlots,
    pollers: Pollers,
    followers: Arc<Semaphore>,
    /// The followers without a token, on a node that has tokens.
    anonymous_followers: Arc<Semaphore>,
}

impl ListenerState {
    /// The state of a listener that has served nothing yet.
    pub fn new(
        config: Config,
        services: Arc<Services>,
        metrics: Arc<Metrics>,
        stop: CancellationToken,
    ) -> Self {
        Self {
            uploads: Arc::new(Semaphore::new(config.limits.max_uploads)),
            pages: PageSlots::new(),
            pollers: Pollers::new(&config.limits),
            followers: Arc::new(Semaphore::new(config.limits.max_followers)),
            anonymous_followers: Arc::new(Semaphore::new(config.limits.max_followers.div_ceil(2))),
            config,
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
pub struct AuthenticatedRequest {
    /// The listener that it came to.
    pub shared: Arc<ListenerState>,
    pub caller: Caller,
    /// The services behind the caller's permissions.
    pub services: Arc<GuardedServices>,
    /// What its path refers to, if anything.
    pub resource: Option<Resource>,
    /// Cancelled when the request's handler is gone.
    pub gone: CancellationToken,
}

/// A request on its way to its handler.
struct Call {
    shared: Arc<ListenerState>,
    caller: Caller,
    arrival: Arrival,
    /// The services behind the caller's permissions.
    services: Arc<GuardedServices>,
    /// Whether the method is `HEAD`, so that no content needs to be read.
    is_head: bool,
    /// The path, raw.
    path: FullPath,
    /// The query, raw; empty where there is none.
    query: String,
    headers: HeaderMap,
    body: Upload,
}

/// Takes one of `slots`; 429 with `why` if none is free.
fn slot(slots: &Arc<Semaphore>, why: &str) -> Result<OwnedSemaphorePermit, Failure> {
    Arc::clone(slots).try_acquire_owned().map_err(|_| Failure::too_many(why))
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
