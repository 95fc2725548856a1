//! [`Client`]: its addresses, credentials and connections.
//!
//! | module | owns |
//! | --- | --- |
//! | [`call`] | typed calls of the API's operations |
//! | [`sending`], [`failover`], [`nodes`] | sending a request, and repeating it on another node |
//! | [`answers`], [`lines`], [`json`] | reading a response |
//! | [`listings`], [`changes`], [`past`] | pages, the change feed, and reads of history |
//! | [`members`] | clients of the cluster's other members |
//! | [`watchdog`], [`fitness`] | leaving a node that has stopped responding; finding one that works better |
//! | [`roaming`], [`local_name`] | following a pinned cluster to other addresses |
//! | [`spelling`] | the local name as people type it |
//! | [`renewal`] | taking up a new login; telling the cluster from another server that refuses the old one |
//! | [`connections`], [`tls`], [`pin`] | connection pools, and which certificates they trust |
//! | [`encryption`] | TLS for an http address without a pinned certificate |

mod answers;
mod call;
mod changes;
mod connections;
mod encryption;
mod failover;
mod fitness;
mod json;
mod lines;
mod listings;
mod local_name;
mod members;
mod nodes;
mod past;
mod pin;
mod renewal;
mod roaming;
mod sending;
mod spelling;
mod tls;
mod watchdog;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use anyhow::Result;
use kepler_protocol::api::endpoint::GetMe;
use parking_lot::Mutex;

pub use self::call::Call;
pub use self::changes::ScopedPage;
use self::connections::Connections;
use self::encryption::Channels;
pub use self::encryption::EncryptionOffer;
pub use self::failover::Failover;
use self::json::read_json;
pub use self::lines::LineReader;
pub use self::listings::{Page, files, paged};
pub use self::local_name::resolve_local_name;
pub use self::members::has_open_gateway;
use self::nodes::Nodes;
use self::past::Past;
pub use self::renewal::{Account, LoginWatch, knows_cluster_id};
use self::roaming::RoamingState;
pub use self::tls::peer_certificate;
use crate::address;
use crate::bandwidth::{Limiter, Rate};
use crate::body_limit::BodyLimit;
use crate::failure::Failure;
use crate::login::{Login, LoginOptions};
use crate::notice::{Listener, Notice};

/// How long a node may send nothing of a response, or accept nothing of an upload, unless it is exchanging data with other
/// nodes.
pub const SILENCE: Duration = Duration::from_secs(60);

/// A client of one cluster's HTTP API.
#[derive(Clone)]
pub struct Client {
    /// For https, for the pinned certificate, and for addresses that stay plain.
    connections: Connections,
    channels: Arc<Channels>,
    /// The addresses that requests go to.
    pub nodes: Nodes,
    login: Login,
    /// `None` if requests keep to the given addresses.
    roaming: Option<Arc<RoamingState>>,
    /// An address that has answered without the pinned certificate since the last response.
    stranger: Arc<Mutex<Option<String>>>,
    /// The addresses of a saved login that is not used, because others were given.
    unused_login: Option<String>,
    /// The saved login as it was read, if both the addresses and the key come from it.
    saved_login: Option<Arc<Login>>,
    /// See [`Client::with_watchdog`].
    has_watchdog: bool,
    /// When the last search for a better node ended. It is held during a search, so that concurrent requests share one.
    searched: Arc<tokio::sync::Mutex<Option<Instant>>>,
    /// When a node last answered without a majority.
    last_local_answer: Arc<Mutex<Option<Instant>>>,
    /// See [`Client::limited`].
    pub limiter: Option<Arc<Limiter>>,
    /// Whether an upload was refused for room, and no large one has succeeded since.
    pub lacked_room: Arc<AtomicBool>,
    /// What passes a proxy in time.
    pub body_limit: Arc<BodyLimit>,
    /// See [`Client::reading_as_of`].
    pub as_of: Option<Arc<Past>>,
    /// See [`Client::warning_on`].
    pub listener: Listener,
    /// Done once the listener has got [`Notice::Outdated`].
    outdated_notice: Arc<Once>,
}

impl Client {
    /// A client of nodes of one cluster.
    ///
    /// # Errors
    /// An address or the token is malformed, or the CA file cannot be used.
    pub fn new(login: &Login) -> Result<Self> {
        let mut nodes = Nodes::parse(&login.url)?;
        nodes.is_pinned = login.cluster.is_some();
        nodes.starts_at_own_node = login.is_for_own_node();
        let followed = login.cluster.clone().filter(|cluster| !cluster.keeps_to_url);
        let roaming = followed.map(|cluster| Arc::new(RoamingState::new(cluster, &nodes)));
        if login.token.as_ref().is_some_and(|token| !token.bytes().all(|byte| byte.is_ascii_graphic())) {
            let why = "KEPLER_TOKEN or --token contains a space, a control character or a non-ASCII character: copy it again";
            return Err(Failure::Usage(why.to_owned()).into());
        }
        let trust = tls::Trust::new(&nodes, login)?;
        Ok(Self {
            connections: Connections::new(&trust, nodes.is_pinned && !nodes.starts_at_own_node)?,
            channels: Arc::default(),
            nodes,
            login: login.clone(),
            roaming,
            stranger: Arc::default(),
            unused_login: None,
            saved_login: None,
            has_watchdog: false,
            searched: Arc::default(),
            last_local_answer: Arc::default(),
            limiter: None,
            lacked_room: Arc::default(),
            body_limit: Arc::default(),
            as_of: None,
            listener: Arc::new(|_| {}),
            outdated_notice: Arc::new(Once::new()),
        })
    }

    /// A client for addresses that may have been copied from a page of the web UI. A path such as `/files` can also be the
    /// prefix of a reverse proxy, so it is dropped only if the API does not answer below it.
    pub async fn locate(mut given: LoginOptions, kept: Option<Login>) -> Result<Self> {
        if let Some(url) = &mut given.url {
            *url = Self::complete_local_name(url, kept.as_ref()).await;
        }
        let client = Self::choose(given.clone(), kept.clone())?;
        match given.url.as_deref().and_then(address::without_pages) {
            Some(root) if client.call(GetMe).send().await.is_err() => {
                Self::choose(LoginOptions { url: Some(root), ..given }, kept)
            }
            _ => Ok(client),
        }
    }

    /// A client with the given settings, completed by the saved login.
    fn choose(given: LoginOptions, kept: Option<Login>) -> Result<Self> {
        let uses_saved_login = given.url.is_none() && given.token.is_none();
        let login = Login::choose(given, kept.clone());
        let unused_login =
            kept.filter(|kept| kept.token.is_some() && login.token.is_none()).map(|kept| kept.url);
        let saved_login = uses_saved_login.then(|| Arc::new(login.clone()));
        Ok(Self { unused_login, saved_login, ..Self::new(&login)? })
    }

    /// The addresses and credentials in use.
    pub const fn login(&self) -> &Login {
        &self.login
    }

    /// The same client, whose listings and lookups show the store at this time or snapshot, and warn where that is not exact.
    pub fn reading_as_of(&self, token: String) -> Self {
        Self { as_of: Some(Arc::new(Past::new(token))), ..self.clone() }
    }

    /// The same client, which passes its notices to `listener`.
    pub fn warning_on(self, listener: Listener) -> Self {
        Self { listener, ..self }
    }

    /// Warns once, if a response says that no majority has confirmed it.
    pub fn warn_if_outdated(&self, headers: &reqwest::header::HeaderMap) {
        self.note_consistency(headers);
        if is_local_answer(headers) {
            self.outdated_notice.call_once(|| (self.listener)(&Notice::Outdated));
        }
    }

    /// Records an answer for [`Client::lacks_majority`].
    pub fn note_consistency(&self, headers: &reqwest::header::HeaderMap) {
        if is_local_answer(headers) {
            *self.last_local_answer.lock() = Some(Instant::now());
        }
    }

    /// Whether a node has recently answered without a majority. It then waits for one in each read of a name.
    pub fn lacks_majority(&self) -> bool {
        const RECENT: Duration = Duration::from_secs(60);
        self.last_local_answer.lock().is_some_and(|answered| answered.elapsed() < RECENT)
    }

    /// The same client, with all its uploads and downloads together limited to `rate`.
    pub fn limited(&self, rate: Option<Rate>) -> Self {
        Self { limiter: rate.and_then(Limiter::new).map(Arc::new), ..self.clone() }
    }

    /// Waits until the limit lets a transfer of `bytes` start. Hold the result until it ends.
    pub async fn admit(&self, bytes: Option<u64>) -> Option<tokio::sync::SemaphorePermit<'_>> {
        Some(self.limiter.as_ref()?.admit(bytes).await)
    }
}

fn is_local_answer(headers: &reqwest::header::HeaderMap) -> bool {
    headers.get("kepler-consistency").is_some_and(|word| word == "local")
}
