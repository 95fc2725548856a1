//! Requests to a node, and to the next one where it fails.

mod answers;
mod call;
mod changes;
mod failover;
mod json;
mod nodes;
mod past;
mod tls;
mod watchdog;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use kepler_protocol::api::{self, Problem};
use kepler_protocol::chunk::{Chunk, ChunkId};
use kepler_protocol::invitation::is_private_host;
use kepler_protocol::name::Name;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use reqwest::header::{CONTENT_TYPE, HeaderMap};
use reqwest::{Method, Request, RequestBuilder, Response, StatusCode};
use serde::de::DeserializeOwned;

pub use self::call::Call;
pub use self::failover::Failover;
pub use self::json::read_json;
use self::nodes::{ANY_NODE, Nodes};
use self::past::Past;
use self::watchdog::AnsweredBy;
use crate::address;
use crate::bandwidth::{Limiter, Rate};
use crate::failure::{Cause, Effect, Failure};
use crate::login::{Given, Login};
use crate::notice::Listener;

/// What must not stand in a path segment as it is.
const SEGMENT: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'%')
    .add(b'/')
    .add(b'<')
    .add(b'>')
    .add(b'?')
    .add(b'[')
    .add(b'\\')
    .add(b']')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// How long a node may be silent, in the middle of an answer or while it should take an upload, unless it is moving data to or
/// from other nodes.
pub const SILENCE: Duration = Duration::from_secs(60);

/// How long it may be silent in an answer even then: the data that it moves may be another client's.
const LONGEST_SILENCE: Duration = Duration::from_secs(1_800);

/// How long an unused connection is kept: a node closes it after 20 s, and who sends on it at that moment fails.
const IDLE: Duration = Duration::from_secs(10);

/// The largest chunk there can be, in bytes; whoever sends more is not believed.
const MAX_CHUNK: usize = 64 << 20;

/// The longest error document that is read, in bytes.
const MAX_PROBLEM: usize = 64 << 10;

/// The largest JSON answer that is read, in bytes: the stat of a file of a million chunks fits.
const MAX_JSON: usize = 1 << 30;

/// A node's HTTP API.
#[derive(Clone)]
pub struct Client {
    http: reqwest::Client,
    upload: reqwest::Client,
    /// Whom to ask.
    pub nodes: Nodes,
    login: Login,
    /// The addresses of a saved login that is not used, because others were given.
    unused_login: Option<String>,
    /// See [`Client::watchful`].
    is_watchful: bool,
    /// See [`Client::limited`].
    pub limiter: Option<Arc<Limiter>>,
    /// See [`Client::reading_as_of`].
    pub as_of: Option<Arc<Past>>,
    /// See [`Client::warning_on`].
    pub listener: Listener,
}

impl Client {
    /// A client of nodes of one cluster.
    ///
    /// # Errors
    /// When an address is none, or the file of authorities cannot be used.
    pub fn new(login: &Login) -> Result<Self> {
        let nodes = Nodes::parse(&login.url)?;
        if login.token.as_ref().is_some_and(|token| !token.bytes().all(|byte| byte.is_ascii_graphic())) {
            let why = "KEPLER_TOKEN or --token contains a space, a control character or a non-ASCII character: copy it again";
            return Err(Failure::Usage(why.to_owned()).into());
        }
        let trust = tls::Trust::new(&nodes, login.ca_file.as_deref())?;
        let builder = || {
            trust
                .builder()
                .connect_timeout(Duration::from_secs(5))
                .pool_idle_timeout(IDLE)
                .redirect(reqwest::redirect::Policy::none())
                .no_proxy()
        };
        let http = builder().read_timeout(LONGEST_SILENCE).build().context(trust.advice())?;
        // A read timeout runs while a body is sent, and would end every upload that takes longer.
        let upload = builder();
        // By default the kernel ends a connection whose peer takes nothing for 30 s, as a node behind a slow link does.
        #[cfg(target_os = "linux")]
        let upload = upload.tcp_user_timeout(None);
        let upload = upload.build().context(trust.advice())?;
        Ok(Self {
            http,
            upload,
            nodes,
            login: login.clone(),
            unused_login: None,
            is_watchful: false,
            limiter: None,
            as_of: None,
            listener: Arc::new(|_| {}),
        })
    }

    /// A client for addresses that may have been copied from a page of the web UI. A path such as `/files` can also be the
    /// prefix of a reverse proxy, so it is dropped only if the API does not answer below it.
    ///
    /// # Errors
    /// As [`Client::new`].
    pub async fn locate(given: Given, kept: Option<Login>) -> Result<Self> {
        let client = Self::choose(given.clone(), kept.clone())?;
        match given.url.as_deref().and_then(address::without_pages) {
            Some(root) if client.json::<api::Me>("/v1/me").await.is_err() => {
                Self::choose(Given { url: Some(root), ..given }, kept)
            }
            _ => Ok(client),
        }
    }

    /// A client with what is given, and for the rest with the saved login.
    fn choose(given: Given, kept: Option<Login>) -> Result<Self> {
        let login = Login::choose(given, kept.clone());
        let unused_login =
            kept.filter(|kept| kept.token.is_some() && login.token.is_none()).map(|kept| kept.url);
        Ok(Self { unused_login, ..Self::new(&login)? })
    }

    /// The addresses and credentials in use.
    pub const fn login(&self) -> &Login {
        &self.login
    }

    /// A client of another node of the same cluster.
    ///
    /// # Errors
    /// When HTTP cannot be set up.
    pub fn at(&self, addr: &str, http_port: u16) -> Result<Self> {
        let host = if addr.contains(':') { format!("[{addr}]") } else { addr.to_owned() };
        let scheme = self.nodes.scheme();
        Self::new(&Login { url: format!("{scheme}://{host}:{http_port}"), ..self.login.clone() })
    }

    /// The same client, which goes on at the other members when this node fails. Where several addresses are given, or https is
    /// spoken, those are all.
    pub async fn with_members(self) -> Self {
        if self.nodes.count() > 1 || self.nodes.any_https() {
            return self;
        }
        let cluster = self.json::<api::Cluster>("/v1/cluster").await;
        let members = cluster.map(|cluster| cluster.members).unwrap_or_default();
        let url = |member: &api::MemberInfo| match member.addr.contains(':') {
            true => format!("http://[{}]:{}", member.addr, member.http_port),
            false => format!("http://{}:{}", member.addr, member.http_port),
        };
        let own = self.nodes.address().to_owned();
        let stays_at_home = address::is_private(&own) && self.may_have_automatic_https().await;
        let is_usable = |member: &&api::MemberInfo| {
            has_open_gateway(member) && (!stays_at_home || is_private_host(&member.addr))
        };
        let others = members.iter().filter(is_usable).map(url).filter(|url| *url != own);
        let urls: Vec<String> = std::iter::once(own.clone()).chain(others).collect();
        match Self::new(&Login { url: urls.join(","), ..self.login.clone() }) {
            Ok(client) => {
                Self { as_of: self.as_of, listener: self.listener, unused_login: self.unused_login, ..client }
            }
            Err(_) => self,
        }
    }

    /// Whether members may refuse plain HTTP from outside. The token must then not travel that way. Only a node that says no,
    /// or is too old for the question, rules it out.
    pub async fn may_have_automatic_https(&self) -> bool {
        match self.json::<api::Me>("/v1/me").await {
            Ok(me) => me.automatic_https,
            Err(error) => Cause::of(&error) != Cause::NotFound,
        }
    }

    /// The same client, whose listings and lookups show the store at this time or snapshot, and warn where that is not exact.
    pub fn reading_as_of(&self, token: String) -> Self {
        Self { as_of: Some(Arc::new(Past::new(token))), ..self.clone() }
    }

    /// The same client, which passes its notices to `listener`.
    pub fn warning_on(self, listener: Listener) -> Self {
        Self { listener, ..self }
    }

    /// The same client, with all its uploads and downloads together limited to `rate`.
    pub fn limited(&self, rate: Option<Rate>) -> Self {
        Self { limiter: rate.and_then(Limiter::new).map(Arc::new), ..self.clone() }
    }

    /// Waits until the limit lets a transfer of `bytes` start. Hold the result until it ends.
    pub async fn admit(&self, bytes: Option<u64>) -> Option<tokio::sync::SemaphorePermit<'_>> {
        Some(self.limiter.as_ref()?.admit(bytes).await)
    }

    /// The path of a file.
    pub fn file_path(name: &Name) -> String {
        let segments: Vec<String> =
            name.as_str().split('/').map(|s| utf8_percent_encode(s, SEGMENT).to_string()).collect();
        format!("/v1/files/{}", segments.join("/"))
    }

    /// A request, with what every request carries.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.with(&self.http, method, path)
    }

    /// A request with a body of any length; the caller watches over its progress.
    pub fn upload(&self, method: Method, path: &str) -> RequestBuilder {
        self.with(&self.upload, method, path)
    }

    fn with(&self, http: &reqwest::Client, method: Method, path: &str) -> RequestBuilder {
        let request = http
            .request(method, format!("{ANY_NODE}{path}"))
            .header("Kepler-Client", concat!("kepler/", env!("CARGO_PKG_VERSION")));
        match &self.login.token {
            Some(token) => request.bearer_auth(token),
            None => request,
        }
    }

    /// Sends a request and refuses every answer but a success.
    ///
    /// Where a node fails, the next one is asked, if there are several, the request can be sent twice, and either changes
    /// nothing or was certainly not done.
    ///
    /// # Errors
    /// [`Failure::Problem`] with what the node said, [`Failure::Unreachable`] if it said nothing.
    pub async fn send(&self, request: RequestBuilder) -> Result<Response> {
        let (http, request) = request.build_split();
        let request = request.map_err(|error| self.unreachable(&error))?;
        let mut failover = self.failover();
        let mut no_quorum = None;
        loop {
            let Some(copy) = request.try_clone() else { return Ok(self.attempt(&http, request).await?) };
            let failure = match self.attempt(&http, copy).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            let goes_on = failure.can_repeat(request.method().is_safe()) && failover.next(&failure).await;
            match (failure, no_quorum.take()) {
                (Failure::Problem(problem), _) if goes_on && problem.kind == "no-quorum" => {
                    no_quorum = Some(problem)
                }
                (_, earlier) if goes_on => no_quorum = earlier,
                // The answer of a node that is up says more than the silence of one that is down.
                (Failure::Unreachable { effect: Effect::NotApplied, .. }, Some(problem)) => {
                    return Err(Failure::Problem(problem).into());
                }
                (failure, _) => return Err(failure.into()),
            }
        }
    }

    /// The retries that one request has.
    pub fn failover(&self) -> Failover {
        Failover::new(self.nodes.count())
    }

    /// Sends a request to one node, which is not asked again if it is down.
    async fn attempt(&self, http: &reqwest::Client, mut request: Request) -> Result<Response, Failure> {
        let node = self.nodes.current();
        self.nodes.direct(&mut request, node);
        let changes = !request.method().is_safe();
        let is_upload = request.body().is_some_and(|body| body.as_bytes().is_none());
        let answer = self.while_alive(node, http.execute(request));
        let answer = if is_upload { answer.await } else { self.unless_silent(node, answer).await };
        let noting_doubt = |failure| if changes { with_doubt(failure) } else { failure };
        let failure = match answer.map_err(noting_doubt)? {
            Ok(mut response) if response.status().is_success() => {
                response.extensions_mut().insert(AnsweredBy(node));
                return Ok(response);
            }
            Ok(response) => noting_doubt(self.problem(response).await),
            Err(error) => noting_doubt(self.unreachable(&error)),
        };
        if failure.can_repeat(true) {
            self.nodes.pass_over(node);
        }
        Err(failure)
    }

    /// What an answer that is no success says.
    async fn problem(&self, response: Response) -> Failure {
        let status = response.status();
        let may_be_proxy = may_be_proxy_outage(&response);
        let text = self.body(response, MAX_PROBLEM).await.unwrap_or_default();
        let document = read_json(&text);
        if may_be_proxy && document.is_err() {
            return self.behind_proxy(status);
        }
        let mut problem = document.unwrap_or_else(|_| Problem {
            kind: "unknown-answer".to_owned(),
            title: status.to_string(),
            status: status.as_u16(),
            detail: format!(
                "{} answered {status}: run `kepler version` to check that it is a KeplerFS node",
                self.nodes
            ),
            answered: None,
            needed: None,
            quota: None,
        });
        if problem.status == 401 && problem.kind != "wrong-password" {
            problem.detail = match &self.unused_login {
                Some(saved) => format!(
                    "{url} needs a key, and your saved login is only for {saved}: use that address in --url or \
                     KEPLER_URL, or run `kepler login {url}`",
                    url = self.nodes.address()
                ),
                None => format!("{}: set --token or KEPLER_TOKEN, or use `kepler login`", problem.detail),
            };
        }
        Failure::Problem(Box::new(problem))
    }

    /// The headers and the whole body, up to `limit` bytes, of the answer to a request that changes nothing. Where it breaks
    /// off the next node is asked.
    ///
    /// # Errors
    /// As [`Client::send`] and [`Client::body`].
    pub async fn read(&self, request: RequestBuilder, limit: usize) -> Result<(HeaderMap, Bytes)> {
        for _ in 1..self.nodes.count() {
            let Some(copy) = request.try_clone() else { break };
            let node = self.nodes.current();
            let mut response = self.send(copy).await?;
            let headers = std::mem::take(response.headers_mut());
            match self.body(response, limit).await {
                Err(Failure::Unreachable { .. }) => self.nodes.pass_over(node),
                body => return Ok((headers, body?)),
            }
        }
        let mut response = self.send(request).await?;
        let headers = std::mem::take(response.headers_mut());
        Ok((headers, self.body(response, limit).await?))
    }

    /// A JSON answer.
    ///
    /// # Errors
    /// As [`Client::body`], and when it is not what it should be.
    pub async fn parse<T: DeserializeOwned>(&self, response: Response) -> Result<T> {
        self.shape(&self.body(response, MAX_JSON).await?)
    }

    fn shape<T: DeserializeOwned>(&self, json: &[u8]) -> Result<T> {
        read_json(json).with_context(|| {
            format!("read the answer of {}: is it a KeplerFS node of this version?", self.nodes)
        })
    }

    /// What to say when no answer came, or broke off.
    pub fn unreachable(&self, error: &reqwest::Error) -> Failure {
        let mut reason = error.to_string();
        let mut source = std::error::Error::source(error);
        while let Some(cause) = source {
            reason = cause.to_string();
            source = cause.source();
        }
        if error.is_builder() {
            return Failure::Usage(format!("invalid request: {reason}"));
        }
        if let Some((reason, advice)) = tls::refusal(error) {
            return Failure::Insecure { url: self.nodes.address().to_owned(), reason, advice };
        }
        let effect = if error.is_connect() { Effect::NotApplied } else { Effect::Unknown };
        Failure::Unreachable { url: self.nodes.to_string(), reason, effect, proxy_status: None }
    }

    /// The failure when a reverse proxy got no answer from the node. The proxy does not say whether it passed the request on.
    fn behind_proxy(&self, status: StatusCode) -> Failure {
        Failure::Unreachable {
            url: self.nodes.to_string(),
            reason: format!("a proxy answered {status}"),
            effect: Effect::Unknown,
            proxy_status: Some(status.as_u16()),
        }
    }

    /// What to say of a node that was asked and did not answer.
    pub fn silent(&self, reason: &str) -> Failure {
        Failure::Unreachable {
            url: self.nodes.to_string(),
            reason: reason.to_owned(),
            effect: Effect::Unknown,
            proxy_status: None,
        }
    }

    /// What to say of a node whose report of a long operation ends without a result.
    pub fn interrupted(&self) -> Failure {
        Failure::Interrupted(self.nodes.to_string())
    }

    /// GET of a JSON document.
    ///
    /// # Errors
    /// As [`Client::send`].
    pub async fn json<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.fetch(self.request(Method::GET, path)).await
    }

    /// The JSON answer to a request that changes nothing.
    ///
    /// # Errors
    /// As [`Client::send`].
    pub async fn fetch<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T> {
        self.shape(&self.read(request, MAX_JSON).await?.1)
    }

    /// A chunk, checked against its id: a gateway that lies is caught here.
    ///
    /// # Errors
    /// As [`Client::send`], and [`Failure::Untrusted`].
    pub async fn chunk(&self, id: ChunkId) -> Result<Chunk> {
        let (_, bytes) = self.read(self.request(Method::GET, &format!("/v1/chunks/{id}")), MAX_CHUNK).await?;
        if let Some(limiter) = &self.limiter {
            limiter.pace(0).await;
        }
        Ok(Chunk::verify(id, bytes).map_err(|corrupt| Failure::Untrusted(corrupt.to_string()))?)
    }

    /// The first names that begin with `prefix` and come after `after`, at most `limit`; and whether none of those is missing,
    /// by the word of a majority.
    ///
    /// # Errors
    /// As [`Client::send`].
    pub async fn page(
        &self,
        prefix: &str,
        delimiter: Option<&str>,
        after: Option<&str>,
        limit: u16,
    ) -> Result<(api::Listing, bool)> {
        let limit = limit.to_string();
        let mut query = vec![("prefix", prefix), ("limit", &limit)];
        query.extend(delimiter.map(|delimiter| ("delimiter", delimiter)));
        query.extend(after.map(|after| ("after", after)));
        query.extend(self.as_of.as_ref().map(|past| ("as_of", past.token.as_str())));
        let (headers, json) =
            self.read(self.request(Method::GET, "/v1/files").query(&query), MAX_JSON).await?;
        let is_whole = headers.get("kepler-consistency").is_some_and(|word| word == "majority");
        let page: api::Listing = self.shape(&json)?;
        page.inexact.iter().for_each(|inexact| self.warn_inexact(inexact));
        Ok((page, is_whole))
    }

    /// All names that begin with `prefix`, page by page. With `all` it is an error if some may be missing, as where too few
    /// nodes are up.
    ///
    /// # Errors
    /// As [`Client::send`]; it ends with the first.
    pub fn pages<'a>(
        &'a self,
        prefix: &'a str,
        delimiter: Option<&'a str>,
        all: bool,
    ) -> impl Stream<Item = Result<api::Listing>> + 'a {
        futures::stream::try_unfold((None::<String>, false), move |(after, ended)| async move {
            if ended {
                return Ok(None);
            }
            let (page, is_whole) = self.page(prefix, delimiter, after.as_deref(), 1000).await?;
            if all && !is_whole {
                return Err(Failure::Partial.into());
            }
            let next = page.next.clone();
            if next.is_some() && next <= after {
                return Err(Failure::Untrusted("its listing repeats a page".to_owned()).into());
            }
            let ended = next.is_none();
            Ok(Some((page, (next, ended))))
        })
    }

    /// All files whose names begin with `prefix`, in byte order, without keeping them.
    ///
    /// # Errors
    /// As [`Client::pages`].
    pub fn files<'a>(&'a self, prefix: &'a str) -> impl Stream<Item = Result<api::FileEntry>> + 'a {
        files(self.pages(prefix, None, false))
    }
}

/// Whether a member's address leads to its gateway. That of a member behind a NAT may be another machine's in this network,
/// which must not get the token.
pub fn has_open_gateway(member: &api::MemberInfo) -> bool {
    member.http_port != 0 && member.relays.is_empty()
}

/// Whether a response may be a reverse proxy's report that the node behind it did not answer. A node's own errors are problem
/// documents, also in the headers of a response to `HEAD`. Cloudflare uses the statuses from 520 on.
fn may_be_proxy_outage(response: &Response) -> bool {
    let media_type = response.headers().get(CONTENT_TYPE);
    let is_from_node =
        media_type.is_some_and(|kind| kind.as_bytes().starts_with(b"application/problem+json"));
    matches!(response.status().as_u16(), 502..=504 | 520..=530) && !is_from_node
}

/// Adds to the failure of a request that changes something that it may have been carried out.
fn with_doubt(mut failure: Failure) -> Failure {
    if let Failure::Unreachable { reason, effect: Effect::Unknown, .. } = &mut failure {
        reason.push_str("; the request may have taken effect: check before you retry");
    }
    failure
}

/// The files of a listing that comes in pages.
pub fn files(pages: impl Stream<Item = Result<api::Listing>>) -> impl Stream<Item = Result<api::FileEntry>> {
    pages.map_ok(|page| futures::stream::iter(page.files).map(anyhow::Ok)).try_flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_escaped_a_segment_at_a_time() {
        let path = |name: &str| Client::file_path(&name.parse().expect("a name"));
        assert_eq!(path("a/b c.txt"), "/v1/files/a/b%20c.txt");
        assert_eq!(path("100%/x?y#z"), "/v1/files/100%25/x%3Fy%23z");
        assert_eq!(path("a+b"), "/v1/files/a+b");
        assert_eq!(path("ü"), "/v1/files/%C3%BC");
    }
}
