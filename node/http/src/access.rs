//! Authentication: a client proves its identity with a token, a key or a file ticket, or else is anonymous.
//!
//! The services decide what a client may do. Two rules keep foreign web pages from using a browser's anonymous access: it is
//! granted only for hosts that the node knows as its own, which defeats DNS rebinding, and anonymous POSTs and expensive
//! reads need the header `Kepler-Client`, which no cross-origin request can carry.

use std::borrow::Cow;
use std::sync::Arc;

use kepler_api::endpoint::{
    Arguments, Audience, CancelSignIn, CreateArchiveLink, CreateLink, CreateSignIn, Endpoint as _,
    FindApprovals, GetArchive, GetFile, GetMetrics, GetThumbnail, RevokeKey, VerifyChunks,
};
use kepler_base::clock::wall_clock;
use kepler_base::config::{Anonymous, ApiTokens, ClusterKey};
use kepler_service::{Authenticator, READ_ONLY_SIGN_IN, is_same};
use kepler_types::access::{Caller, CallerId, Grant, KeyId, KeyKind, ROOT, Right};
use parking_lot::{MappedRwLockReadGuard, RwLock, RwLockReadGuard};
use tokio_util::sync::CancellationToken;
use warp::http::request::Parts;
use warp::http::{HeaderMap, HeaderValue, Method, StatusCode, header};

use crate::error::Failure;
use crate::guard::{Arrival, HOME_ONLY};
use crate::routes::{Resource, is_drive};
use crate::ticket::{Subject, Tickets};
use crate::{ListenerState, url};

/// The access settings. All other permissions come from keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// Each of these tokens grants everything. Without a token, `anonymous` applies.
    pub tokens: ApiTokens,
    /// What requests without a token may do.
    pub anonymous: Anonymous,
}

/// A gateway's current [`Access`], which can change at run time. Clones share their state.
#[derive(Clone, Debug)]
pub struct AccessControl(Arc<RwLock<State>>);

#[derive(Debug)]
struct State {
    access: Access,
    cluster_keys: Vec<ClusterKey>,
    /// Derived from the two fields above.
    tickets: Tickets,
    granted: CancellationToken,
}

impl Access {
    /// Whether every client may do everything.
    fn is_open(&self) -> bool {
        self.tokens.is_empty() && self.anonymous == Anonymous::None
    }
}

impl AccessControl {
    /// Replaces the settings. If they differ, [`AccessControl::granted`] is cancelled.
    pub fn set(&self, access: Access) {
        let mut state = self.0.write();
        if state.access != access {
            state.tickets = Tickets::new(&state.cluster_keys, &access.tokens);
            state.access = access;
            std::mem::take(&mut state.granted).cancel();
        }
    }

    /// Replaces the cluster keys that tickets are derived from.
    pub fn set_cluster_keys(&self, cluster_keys: Vec<ClusterKey>) {
        let mut state = self.0.write();
        state.tickets = Tickets::new(&cluster_keys, &state.access.tokens);
        state.cluster_keys = cluster_keys;
    }

    /// Cancelled when the settings change, to end requests that run long after their token was checked.
    pub fn granted(&self) -> CancellationToken {
        self.0.read().granted.clone()
    }

    pub fn has_tokens(&self) -> bool {
        !self.0.read().access.tokens.is_empty()
    }

    /// The S3 secret of `root`: the first token, or `open` if every client is `root`.
    pub fn root_secret(&self, open: &str) -> Option<String> {
        let access = &self.0.read().access;
        access.tokens.first().or(access.is_open().then_some(open)).map(str::to_owned)
    }

    /// The anonymous caller, if it may read everything.
    pub fn anyone(&self) -> Option<Caller> {
        (self.0.read().access.anonymous == Anonymous::Read)
            .then(|| Caller::new(CallerId::Anyone, Right::Read, ""))
    }

    pub(crate) fn tickets(&self) -> MappedRwLockReadGuard<'_, Tickets> {
        RwLockReadGuard::map(self.0.read(), |state| &state.tickets)
    }
}

impl From<Access> for AccessControl {
    fn from(access: Access) -> Self {
        let tickets = Tickets::new(&[], &access.tokens);
        let granted = CancellationToken::new();
        Self(Arc::new(RwLock::new(State { access, cluster_keys: Vec::new(), tickets, granted })))
    }
}

impl Default for AccessControl {
    fn default() -> Self {
        Access::default().into()
    }
}

/// What a request presents to identify its sender.
enum PresentedCredentials {
    /// A valid API token.
    Token,
    /// A caller that needs no lookup: on a node without tokens, for an anonymous read, or by a ticket of `root`.
    Open(Caller),
    /// A key that still has to be looked up, with its secret.
    Key(KeyId, String),
    /// A valid ticket, issued to a key that still has to be looked up.
    Ticket(KeyId, Subject),
    /// No credentials: only public grants apply.
    Nothing,
}

/// Identifies the sender of a request.
///
/// # Errors
/// 401 if credentials are missing or wrong, 403 if `Kepler-Client` is missing, 421 for an unknown host on a node without
/// tokens, 503 if a key cannot be checked now.
pub async fn identify(
    head: &Parts,
    resource: Option<Resource>,
    arrival: Arrival,
    shared: &ListenerState,
) -> Result<Caller, Failure> {
    if resource.is_some_and(Resource::is_public) {
        return Ok(nobody());
    }
    let authenticator = &shared.services.keys.authenticator;
    let presented = classify(head, arrival, &shared.config.access.0.read())?;
    let has_authorization = matches!(presented, PresentedCredentials::Token | PresentedCredentials::Key(..));
    let caller = match presented {
        PresentedCredentials::Token => Caller::root(),
        PresentedCredentials::Open(caller) => caller,
        PresentedCredentials::Key(id, secret) => by_key(authenticator, &id, &secret, resource).await?,
        PresentedCredentials::Ticket(id, subject) => authenticator
            .caller(&id)
            .await?
            .and_then(|holder| narrowed(holder, &subject))
            .ok_or_else(expired)?,
        PresentedCredentials::Nothing => {
            let anonymous = authenticator.anonymous().await?;
            if anonymous.grants.is_empty() {
                return Err(unauthorized("this call needs the header Authorization: Bearer TOKEN"));
            }
            anonymous
        }
    };
    if !arrival.admits(&caller) {
        return Err(Failure::forbidden(HOME_ONLY));
    }
    if !has_authorization {
        check_sender(head, resource)?;
    }
    if let Some(id) = caller.id.key()
        && shared.services.keys.key_records.read_only_until(id).is_some()
        && !suits_temporary_key(head, resource, id)
    {
        return Err(Failure::forbidden(READ_ONLY_SIGN_IN).because("read-only-sign-in"));
    }
    if resource.map(Resource::audience) == Some(Audience::Cluster) && !caller.knows_cluster {
        let why = authenticator.refusal(&caller, "see the cluster");
        return Err(if caller.id == CallerId::Anyone { unauthorized(&why) } else { Failure::forbidden(why) });
    }
    Ok(caller)
}

/// Decides whether a request may go on to S3, which checks signatures itself and refuses unsigned requests for unknown hosts.
///
/// # Errors
/// 421 for an unknown host on an open node: its root secret is public, so a signature proves nothing.
pub fn admit_s3(head: &Parts, arrival: Arrival, control: &AccessControl) -> Result<(), Failure> {
    let access = &control.0.read().access;
    if !arrival.is_known_host && access.is_open() { Err(unknown_host(head, access)) } else { Ok(()) }
}

/// The key's caller, if the secret is right.
///
/// # Errors
/// 401 if not, or if it was revoked or has ended. 403 for a key for metrics that asks for another resource.
async fn by_key(
    authenticator: &Authenticator,
    id: &KeyId,
    secret: &str,
    resource: Option<Resource>,
) -> Result<Caller, Failure> {
    // The key is looked up only after the secret is verified, because the lookup may ask a majority.
    let proved = authenticator.secret(id).await?.is_some_and(|known| is_same(&known, secret));
    if !proved && authenticator.needs_password(id, secret).await? {
        let detail = "this link has a password: exchange both for a token with POST /v1/unlock";
        return Err(invalid(detail).of_kind("password-required"));
    }
    if proved && let Some(caller) = authenticator.caller(id).await? {
        return Ok(caller);
    }
    if proved && authenticator.reads_metrics(id).await? {
        if !resource.is_some_and(Resource::is::<GetMetrics>) {
            return Err(Failure::forbidden("this key may only read /metrics"));
        }
        return Ok(Caller { id: CallerId::Key(id.clone()), grants: Vec::new(), knows_cluster: true });
    }
    if id.kind() == KeyKind::Link {
        return Err(invalid(
            "the link is wrong, was revoked or has expired, or its file was moved or deleted",
        ));
    }
    let is_reset = authenticator.may_have_ended_by_reset(proved).await?;
    let refusal = invalid("the key is wrong, was revoked or has expired");
    Err(if is_reset { refusal.because("keys-reset") } else { refusal })
}

fn classify(head: &Parts, arrival: Arrival, state: &State) -> Result<PresentedCredentials, Failure> {
    let access = &state.access;
    let mut authorizations = head.headers.get_all(header::AUTHORIZATION).iter();
    if let Some(first) = authorizations.next() {
        // Given twice, one of them would go unchecked.
        let presented =
            if authorizations.next().is_none() { presented(head, first.as_bytes()) } else { None };
        let presented = presented.as_deref();
        if let Some((id, secret)) = presented.and_then(key) {
            return Ok(PresentedCredentials::Key(id, secret));
        }
        let of_root = |token: &[u8]| {
            let secret = token.strip_prefix(ROOT.as_bytes()).and_then(|rest| rest.strip_prefix(b"."));
            access.tokens.accept(token) || secret.is_some_and(|secret| access.tokens.accept(secret))
        };
        if !access.tokens.is_empty() {
            let accepted = presented.is_some_and(of_root);
            let why = match is_drive(head.uri.path()) {
                true => "the token is wrong: WebDAV takes a key's id and secret, not a user's password",
                false => "the token is wrong",
            };
            return if accepted { Ok(PresentedCredentials::Token) } else { Err(invalid(why)) };
        }
    }
    let reads = is_read(head);
    if arrival.is_known_host && access.is_open() {
        return Ok(PresentedCredentials::Open(Caller::root()));
    }
    let ticket = presented_ticket(head).filter(|_| reads);
    // Anonymous clients may not read history, so a ticket for a version counts even where every file is public.
    let has_version_ticket = ticket.as_ref().is_some_and(|(ticket, subject)| {
        matches!(subject, Subject::File { version: Some(_), .. })
            && state.tickets.accept(wall_clock(), ticket, subject).is_some_and(|id| id != CallerId::Anyone)
    });
    if arrival.is_known_host && access.anonymous == Anonymous::Read && reads && !has_version_ticket {
        return Ok(PresentedCredentials::Open(Caller::new(CallerId::Anyone, Right::Read, "")));
    }
    if let Some((ticket, subject)) = ticket {
        let resumes = resumed_etag(&head.headers).is_some();
        let accept = if resumes { Tickets::accept_resumed } else { Tickets::accept };
        match accept(&state.tickets, wall_clock(), &ticket, &subject).ok_or_else(expired)? {
            CallerId::Key(id) => return Ok(PresentedCredentials::Ticket(id, subject)),
            CallerId::Root => {
                return narrowed(Caller::root(), &subject)
                    .map(PresentedCredentials::Open)
                    .ok_or_else(expired);
            }
            // An anonymous client's ticket opens only what is public anyway.
            CallerId::Anyone => {}
        }
    }
    if !arrival.is_known_host {
        return Err(unknown_host(head, access));
    }
    if access.anonymous == Anonymous::Read && access.tokens.is_empty() {
        return Err(unauthorized(
            "this node is read-only: it was started with ANONYMOUS=read and without API_TOKEN",
        ));
    }
    Ok(PresentedCredentials::Nothing)
}

/// The refusal of an anonymous request for an unknown host. It is 401 if a token would help, so that clients ask for one.
fn unknown_host(head: &Parts, access: &Access) -> Failure {
    let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or("this host");
    if access.tokens.is_empty() {
        let fix = match access.anonymous {
            Anonymous::None => "use localhost, or set API_TOKEN on the node and sign in",
            Anonymous::Read => "add this address to PUBLIC_URL",
        };
        let detail = format!("this node does not answer anonymous requests for {host}: {fix}");
        return Failure::new(StatusCode::MISDIRECTED_REQUEST, "foreign-host", detail);
    }
    unauthorized(&format!(
        "this call needs the header Authorization: Bearer TOKEN (public files are served for {host} only if PUBLIC_URL lists it)"
    ))
}

fn nobody() -> Caller {
    Caller { id: CallerId::Anyone, grants: vec![], knows_cluster: false }
}

/// The caller of a ticket: it may read the ticket's subject, as far as its `holder` may.
fn narrowed(holder: Caller, subject: &Subject) -> Option<Caller> {
    let grants = match subject {
        // Whether a past version is visible also depends on the names to which its file was moved.
        Subject::File { name, version: Some(_) } => holder.may(Right::Read, name).then_some(holder.grants)?,
        Subject::File { name, version: None } => {
            let right = if holder.may_list(name) { Right::Read } else { Right::Get };
            vec![holder.may(Right::Read, name).then(|| Grant { right, on: name.to_string() })?]
        }
        // The ticket is accepted for no other call, and that one reads only the signed folder.
        Subject::Archive { .. } => holder.grants,
    };
    Some(Caller { id: holder.id, grants, knows_cluster: holder.knows_cluster })
}

fn is_read(head: &Parts) -> bool {
    matches!(head.method, Method::GET | Method::HEAD)
        || head.uri.path() == CreateArchiveLink::OPERATION.path
        || is_drive(head.uri.path()) && matches!(head.method.as_str(), "OPTIONS" | "PROPFIND")
}

/// A device manages its user's account without any grant. With a temporary key it may only read, sign another device in to
/// read, and sign itself out.
fn suits_temporary_key(head: &Parts, resource: Option<Resource>, id: &KeyId) -> bool {
    let harmless =
        [CreateLink::OPERATION, FindApprovals::OPERATION, CreateSignIn::OPERATION, CancelSignIn::OPERATION];
    let pattern = resource.map(Resource::pattern);
    is_read(head)
        || harmless.iter().any(|operation| pattern == Some(operation.path))
        || head.uri.path() == RevokeKey { id: id.clone() }.target()
}

/// Requires `Kepler-Client` on a POST and on a verification, to prevent cross-site requests.
fn check_sender(head: &Parts, resource: Option<Resource>) -> Result<(), Failure> {
    // A verification only reads, but is costly.
    let guarded = head.method == Method::POST || resource.is_some_and(Resource::is::<VerifyChunks>);
    if guarded && !head.headers.contains_key("kepler-client") {
        return Err(Failure::new(
            StatusCode::FORBIDDEN,
            "client-header-missing",
            "without a token this call needs a Kepler-Client header with any value, to prevent \
             cross-site requests",
        ));
    }
    Ok(())
}

/// The ticket of a request, and what it would open.
fn presented_ticket(head: &Parts) -> Option<(String, Subject)> {
    let query = head.uri.query()?;
    let parse = |operation| Arguments::parse(operation, head.uri.path(), query).ok();
    if let Some(arguments) = parse(&GetArchive::OPERATION) {
        let GetArchive { folder, selection, ticket } = GetArchive::from_arguments(&arguments).ok()?;
        return Some((ticket?, Subject::Archive { folder: url::prefix(folder).ok()?, selection }));
    }
    // Only these parameters are read, so that a fault in another one is reported as such, and not as a bad ticket.
    let arguments = parse(&GetFile::OPERATION).or_else(|| parse(&GetThumbnail::OPERATION))?;
    let text = |name| arguments.get::<String>(name).ok();
    // A ticket is for one version or for the current file, not for the file's history.
    if text("as_of").is_some() {
        return None;
    }
    let version = url::version_parameter(text("version")).ok()?;
    Some((text("ticket")?, Subject::File { name: arguments.get("name").ok()?, version }))
}

/// The ETag of the download that a request resumes. Browsers send it in `If-Range` or `If-Match`.
///
/// Such a request may have an expired ticket, and the handler then requires the right ETag. That proves that the client began
/// this very download, so an address from a log or a browser's history is not enough.
pub(crate) fn resumed_etag(headers: &HeaderMap) -> Option<&HeaderValue> {
    headers.get(header::RANGE)?;
    headers.get(header::IF_RANGE).or_else(|| headers.get(header::IF_MATCH))
}

fn expired() -> Failure {
    unauthorized("this link has expired or is for another file: request a new one with POST /v1/links")
}

/// 401 for a request without credentials.
pub fn unauthorized(detail: &str) -> Failure {
    Failure::unauthorized(detail, "Bearer realm=\"kepler\"")
}

/// 401 for wrong credentials.
fn invalid(detail: &str) -> Failure {
    Failure::unauthorized(detail, "Bearer realm=\"kepler\", error=\"invalid_token\"")
}

/// The request's token. Only WebDAV accepts Basic authentication, because browsers resend it automatically.
fn presented<'a>(head: &Parts, value: &'a [u8]) -> Option<Cow<'a, [u8]>> {
    if let Some(token) = bearer(value) {
        return Some(token.into());
    }
    let (scheme, encoded) = value.split_at_checked(6).filter(|_| is_drive(head.uri.path()))?;
    let decoded = base64_simd::STANDARD.decode_to_vec(encoded.trim_ascii()).ok();
    let shown = decoded.filter(|_| scheme.eq_ignore_ascii_case(b"basic "))?;
    let colon = shown.iter().position(|byte| *byte == b':')?;
    let name = &shown[..colon];
    let password = &shown[colon + 1..];
    // A whole key as the password does too, whatever the name.
    Some(if key(password).is_some() { password.to_vec() } else { [name, b".", password].concat() }.into())
}

/// The token of `Bearer TOKEN`.
pub(crate) fn bearer(value: &[u8]) -> Option<&[u8]> {
    let (scheme, token) = value.split_at_checked(7)?;
    scheme.eq_ignore_ascii_case(b"bearer ").then(|| token.trim_ascii())
}

/// The id and the secret of `ID.SECRET`.
pub(crate) fn key(token: &[u8]) -> Option<(KeyId, String)> {
    let (id, secret) = std::str::from_utf8(token).ok()?.split_once('.')?;
    Some((id.parse().ok()?, secret.to_owned()))
}
