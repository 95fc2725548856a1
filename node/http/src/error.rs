//! Errors as clients see them: RFC 9457 problems with stable `type` names.
//!
//! Each error type of the services has one match here that picks the status. There is no catch-all arm, so a new error
//! cannot be forgotten. The cause of a 500 is logged and not sent.

use std::time::Duration;

use bytesize::ByteSize;
use headers::{ContentRange, HeaderMapExt as _};
use kepler_api::endpoint::InvalidTarget;
use kepler_api::{Problem, Quota};
use kepler_service::{
    AdminError, BodyError, HistoryError, InviteError, MissingResource, OperatorError, ReadError,
    SpaceShortage, WriteError,
};
use kepler_types::version::Dot;
use tracing::{error, warn};
use warp::http::header::{self, HeaderName, HeaderValue};
use warp::http::{HeaderMap, StatusCode};
use warp::reply::Response;

pub const PROBLEM_JSON: &str = "application/problem+json";

/// The version that a write may have made, although it was not acknowledged.
const KEPLER_VERSION: HeaderName = HeaderName::from_static("kepler-version");

/// What to do about a full disk.
pub const MAKE_ROOM: &str = "start any node that is off, add a disk or a node, raise CAPACITY if it is set, or delete files with `kepler rm --purge`, \
                                    which frees their space after GC_GRACE_SECS (an hour by default)";

/// Seconds after which a refused client may try again.
const RETRY_SOON: u32 = 1;
const RETRY_LATER: u32 = 5;

/// An answer that says what went wrong.
#[derive(Debug)]
pub struct Failure {
    status: StatusCode,
    /// Boxed, for failures are rare and results are passed around.
    problem: Box<Problem>,
    headers: Box<HeaderMap>,
    /// HTML that is sent in place of the problem.
    page: Option<&'static str>,
}

impl Failure {
    /// A problem of a stable kind; `detail` says what a person can do.
    pub fn new(status: StatusCode, kind: &str, detail: impl Into<String>) -> Self {
        let title = match kind {
            "internal" => "Internal error".to_owned(),
            "unknown" => "Outcome unknown".to_owned(),
            "uri-too-long" => "URI too long".to_owned(),
            _ => kind[..1].to_uppercase() + &kind[1..].replace('-', " "),
        };
        let problem = Problem::new(kind.to_owned(), title, status.as_u16(), detail.into());
        Self { status, problem: Box::new(problem), headers: Box::default(), page: None }
    }

    pub fn with_header(mut self, name: HeaderName, value: &str) -> Self {
        if let Ok(value) = HeaderValue::from_str(value) {
            self.headers.insert(name, value);
        }
        self
    }

    /// Gives the problem a more specific type.
    pub fn of_kind(self, kind: &str) -> Self {
        Self { headers: self.headers, ..Self::new(self.status, kind, self.problem.detail) }
    }

    /// Answers a browser with a page.
    pub fn with_page(self, status: StatusCode, page: &'static str) -> Self {
        Self { status, page: Some(page), ..self }
    }

    /// Names the cause, where the problem's type has several.
    pub fn because(mut self, reason: &str) -> Self {
        self.problem.reason = Some(reason.to_owned());
        self
    }

    /// Adds the part of the detail that a form can show to its user.
    pub fn with_cause(mut self, cause: &str) -> Self {
        self.problem.cause = Some(cause.to_owned());
        self
    }

    pub fn with_etag(self, version: Dot) -> Self {
        self.with_header(header::ETAG, &format!("\"{version}\""))
    }

    /// Tells the client to wait this long, rounded up to seconds.
    pub(crate) fn with_wait(self, wait: Duration) -> Self {
        self.with_header(header::RETRY_AFTER, &whole_seconds(wait).to_string())
    }

    fn retry_after(self, seconds: u32) -> Self {
        self.with_header(header::RETRY_AFTER, &seconds.to_string())
    }

    fn counts(mut self, answered: usize, needed: usize) -> Self {
        self.problem.answered = Some(answered);
        self.problem.needed = Some(needed);
        self
    }

    /// 400: a name that no file can have.
    pub fn bad_name(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad-name", detail)
    }

    /// 400: a parameter, header or body field that cannot be understood.
    pub fn bad_parameter(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad-parameter", detail)
    }

    /// 401: the client must authenticate as `challenge` says.
    pub fn unauthorized(detail: &str, challenge: &str) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "unauthorized", detail)
            .with_header(header::WWW_AUTHENTICATE, challenge)
    }

    /// 403: the caller lacks the permission.
    pub fn forbidden(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "forbidden", detail)
    }

    /// 404: nothing of that name.
    pub fn not_found(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "not-found", detail)
    }

    /// 405: the route knows other methods only.
    pub fn method_not_allowed(allow: &str) -> Self {
        Self::new(StatusCode::METHOD_NOT_ALLOWED, "method-not-allowed", format!("this path allows {allow}"))
            .with_header(header::ALLOW, allow)
    }

    /// 408: the client was too slow.
    pub fn timeout(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::REQUEST_TIMEOUT, "timeout", detail).with_header(header::CONNECTION, "close")
    }

    /// 412: the file does not match the precondition; `head` is its current version.
    pub fn precondition_failed(head: Option<Dot>) -> Self {
        let failed = |detail| Self::new(StatusCode::PRECONDITION_FAILED, "precondition-failed", detail);
        let Some(version) = head else {
            let detail = "precondition failed: read the file again, then retry";
            return failed(detail.to_owned());
        };
        // This holds both for a write that may only create and for one that expects another version.
        failed(format!("precondition failed: the file exists, and its current version is {version}"))
            .with_etag(version)
    }

    /// 416: the range contains no byte of the file.
    pub fn range_not_satisfiable(size: u64) -> Self {
        let detail = format!("the range is outside the file's {size} bytes: request bytes=FIRST-LAST");
        let mut failure = Self::new(StatusCode::RANGE_NOT_SATISFIABLE, "range-not-satisfiable", detail);
        failure.headers.typed_insert(ContentRange::unsatisfied_bytes(size));
        failure
    }

    /// 429: a limit on concurrent requests is reached.
    pub fn too_many(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, "too-many-requests", detail).retry_after(RETRY_SOON)
    }

    /// 429 for an attempt that is allowed again after `wait`.
    pub(crate) fn throttled(why: &str, wait: Duration) -> Self {
        Self::too_many(format!("{why}: try again in {} s", whole_seconds(wait))).with_wait(wait)
    }

    /// 503: it may be done later, or elsewhere.
    fn unavailable(kind: &str, detail: impl Into<String>, retry_after: u32) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, kind, detail).retry_after(retry_after)
    }

    /// 503: this node cannot answer yet.
    pub fn not_ready(why: &str) -> Self {
        let detail = format!("this node is not ready: {why}; retry shortly or use another node");
        Self::unavailable("not-ready", detail, RETRY_SOON)
    }

    /// 503: this node is going away.
    pub fn stopping() -> Self {
        Self::unavailable("stopping", "this node is shutting down: use another node", RETRY_LATER)
    }

    /// 503: too few replicas answered, with this `outcome`.
    fn no_quorum(answered: usize, needed: usize, outcome: &str) -> Self {
        warn!(answered, needed, "too few replicas answered");
        let detail = format!(
            "{answered} of the {needed} needed replicas answered; {outcome}: try again when more nodes are up"
        );
        Self::unavailable("no-quorum", detail, RETRY_SOON).counts(answered, needed)
    }

    /// 507: nodes are full.
    fn disk_full(why: &str) -> Self {
        let detail = format!("{why}: {MAKE_ROOM}");
        Self::new(StatusCode::INSUFFICIENT_STORAGE, "disk-full", detail)
    }

    /// 507: a folder may hold no more.
    fn over_quota(detail: String, quota: Option<Quota>) -> Self {
        let mut failure = Self::new(StatusCode::INSUFFICIENT_STORAGE, "quota-exceeded", detail);
        failure.problem.quota = quota;
        failure
    }

    /// 500: our fault; the cause is logged and not told.
    pub fn internal(cause: impl Into<anyhow::Error>) -> Self {
        error!(error = format!("{:#}", cause.into()), "a request failed");
        let detail = "internal error; see the node's log for the cause";
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", detail)
    }

    /// The stable name.
    #[cfg(test)]
    pub fn kind(&self) -> &str {
        &self.problem.kind
    }

    /// Puts `prefix` before the detail.
    pub fn explain(mut self, prefix: &str) -> Self {
        self.problem.detail = format!("{prefix}: {}", self.problem.detail);
        self
    }

    pub fn detail(&self) -> &str {
        &self.problem.detail
    }

    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// The problem, for a response that reports several.
    pub(crate) fn into_problem(self) -> Box<Problem> {
        self.problem
    }

    /// The body.
    pub fn to_json(&self) -> String {
        serde_json::to_string(&self.problem).expect("a problem is text and numbers")
    }

    pub fn into_response(self) -> Response {
        let (mut response, media_type) = match self.page {
            Some(page) => (Response::new(page.into()), "text/html; charset=utf-8"),
            None => (Response::new(self.to_json().into()), PROBLEM_JSON),
        };
        *response.status_mut() = self.status;
        *response.headers_mut() = *self.headers;
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }
}

const fn whole_seconds(wait: Duration) -> u128 {
    wait.as_millis().div_ceil(1000)
}

impl From<InvalidTarget> for Failure {
    fn from(error: InvalidTarget) -> Self {
        match error {
            InvalidTarget::Name(detail) => Self::bad_name(detail),
            InvalidTarget::Parameter(detail) => Self::bad_parameter(detail),
            InvalidTarget::NotFound(detail) => Self::not_found(detail),
        }
    }
}

/// Put, delete, copy, move.
impl From<WriteError> for Failure {
    fn from(error: WriteError) -> Self {
        let reason = error.stable_reason();
        let mut failure = match error {
            WriteError::NotReady(why) => Self::not_ready(&why),
            WriteError::NoQuorum { answered, needed } => {
                Self::no_quorum(answered, needed, "nothing was changed")
            }
            WriteError::Stalled { answered, needed, links } => {
                warn!(answered, needed, links, "a write stalled");
                let detail = format!(
                    "{links}; nothing was changed: check the network and those nodes, then try again"
                );
                Self::unavailable("no-quorum", detail, RETRY_SOON).counts(answered, needed)
            }
            WriteError::Unknown { version, answered, needed } => {
                warn!(%version, answered, needed, "the outcome of a write is unknown");
                let detail = format!(
                    "{answered} of the {needed} needed replicas answered: version {version} may or \
                     may not have been stored; check with stat before you retry"
                );
                Self::unavailable("unknown", detail, RETRY_LATER)
                    .counts(answered, needed)
                    .with_header(KEPLER_VERSION, &version.to_string())
            }
            WriteError::Unfinished { ref cause, .. } if cause.is_conflict() => {
                Self::new(StatusCode::CONFLICT, "conflict", error.to_string())
            }
            WriteError::Unfinished { .. } => {
                warn!(%error, "an operation stopped halfway");
                Self::unavailable("unknown", error.to_string(), RETRY_LATER)
            }
            WriteError::TimedOut(_) => Self::unavailable(
                "unknown",
                format!("{error}; check with stat before you retry"),
                RETRY_LATER,
            ),
            WriteError::PreconditionFailed { head } => Self::precondition_failed(head),
            WriteError::NotFound(_) | WriteError::Collected(_) => Self::not_found(error.to_string()),
            WriteError::Denied(why) => Self::forbidden(why),
            WriteError::NotOwner(why) => Self::forbidden(why).of_kind("not-owner"),
            WriteError::PreviewGone => Self::new(StatusCode::GONE, "cursor-gone", error.to_string()),
            WriteError::EvictsHistory { .. } => {
                Self::new(StatusCode::CONFLICT, "evicts-history", error.to_string())
            }
            WriteError::NeedsPassword => Self::forbidden(error.to_string()).of_kind("confirm-password"),
            WriteError::InvalidName(_)
            | WriteError::InvalidAttribute(_)
            | WriteError::InvalidKey(_)
            | WriteError::RecordTooLarge(_)
            | WriteError::InvalidRange(_)
            | WriteError::IntoItself { .. }
            | WriteError::NoSuchPart(_) => Self::bad_parameter(error.to_string()),
            WriteError::Conflicted(_)
            | WriteError::Busy(_)
            | WriteError::MergesShared { .. }
            | WriteError::KeepsChanging(_)
            | WriteError::Taken(_)
            | WriteError::Locked(_)
            | WriteError::History(_)
            | WriteError::MemberTooOld(_) => Self::new(StatusCode::CONFLICT, "conflict", error.to_string()),
            WriteError::TooManyConflicts(_) => {
                let detail = format!(
                    "{error}; an unconditional overwrite or delete resolves all versions that the node \
                 knows"
                );
                Self::new(StatusCode::CONFLICT, "too-many-conflicts", detail)
            }
            WriteError::Full(SpaceShortage::Disk { free, reserve }) => {
                warn!(free, reserve, "refused a write: free disk space is down to the reserve");
                let why = match (free, reserve) {
                    (0, 0) => "the disk has no room for the database: free at least 32 MiB, and check its inodes with `df -i`".to_owned(),
                    _ => format!("{} are free and {} are kept in reserve", ByteSize(free), ByteSize(reserve)),
                };
                Self::disk_full(&why)
            }
            WriteError::Full(SpaceShortage::Capacity { .. })
            | WriteError::NoRoom
            | WriteError::NoRoomFor(_)
            | WriteError::SoleHolderFull(_)
            | WriteError::TooManyLocks => Self::disk_full(&error.to_string()),
            WriteError::OverQuota(ref quota) => {
                let remedy = "delete files, snapshots or S3 versions there, or raise the quota";
                Self::over_quota(format!("{error}, so this write does not fit: {remedy}"), quota.clone())
            }
            WriteError::FullOfHistory(ref quota, _) => Self::over_quota(error.to_string(), quota.clone()),
            WriteError::Body(error) => error.into(),
            WriteError::Read(error) => error.into(),
            WriteError::Store(cause) => Self::internal(cause),
        };
        if let Some(reason) = reason {
            failure = failure.because(reason);
        }
        failure
    }
}

/// Open, stat, list, locate, chunk, status.
impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NotReady(why) => Self::not_ready(&why),
            ReadError::NotFound(MissingResource::LinkTarget) => {
                Self::not_found(error.to_string()).because("link-ended")
            }
            ReadError::NotFound(_) => Self::not_found(error.to_string()),
            ReadError::NoQuorum { answered, needed } => {
                Self::no_quorum(answered, needed, "the latest state is unknown")
            }
            ReadError::ChunkUnavailable(_) | ReadError::FileUnavailable { .. } => {
                warn!(%error, "a chunk is unavailable");
                let detail =
                    format!("{error}: `kepler health` shows whether a node or disk is away, or data is lost");
                Self::unavailable("chunk-unavailable", detail, RETRY_LATER)
            }
            ReadError::TooManyChunks { .. } => {
                let detail = format!("{error}: a HEAD request returns the file's size and CID");
                Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too-many-chunks", detail)
            }
            ReadError::NotAMember(_) => Self::bad_parameter(error.to_string()),
            ReadError::Undecodable(_) => Self::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                "internal",
                format!("{error}: see `kepler health`"),
            ),
            ReadError::Manifest(_) => Self::internal(error),
            ReadError::Store(cause) => Self::internal(cause),
        }
    }
}

/// Reading history, and restoring from it.
impl From<HistoryError> for Failure {
    fn from(error: HistoryError) -> Self {
        match error {
            HistoryError::Off => Self::new(StatusCode::CONFLICT, "history-off", error.to_string()),
            HistoryError::NoSuchPoint { .. }
            | HistoryError::Future { .. }
            | HistoryError::Ambiguous(_)
            | HistoryError::TooManyFolders(_) => Self::bad_parameter(error.to_string()),
            HistoryError::TooEarly { .. } | HistoryError::Forgotten(..) => {
                Self::new(StatusCode::BAD_REQUEST, "before-history", error.to_string())
            }
            HistoryError::Nothing(what) => Self::not_found(what),
            HistoryError::Read(error) => error.into(),
            HistoryError::Write(error) => error.into(),
        }
    }
}

/// Leave, forget, verify.
impl From<OperatorError> for Failure {
    fn from(error: OperatorError) -> Self {
        match error {
            OperatorError::NotReady(why) => Self::not_ready(&why),
            OperatorError::NotAMember(_) => {
                Self::not_found(format!("{error}: `kepler cluster members` lists them"))
            }
            OperatorError::NoSuchDisk(why) => Self::not_found(why),
            OperatorError::Store(cause) => Self::internal(cause),
            OperatorError::Conflict(why) => Self::new(StatusCode::CONFLICT, "conflict", why),
            OperatorError::Denied(_) => Self::forbidden(error.to_string()),
            OperatorError::Busy => Self::too_many(format!("{error}: wait for it, or use another node")),
            OperatorError::Stopping => Self::stopping(),
        }
    }
}

/// Inviting a machine.
impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Invalid(why) => Self::bad_parameter(why),
            AdminError::NotFound(why) => Self::not_found(why),
            AdminError::Conflict(why) => Self::new(StatusCode::CONFLICT, "conflict", why),
            AdminError::NoEffect(why) => Self::new(StatusCode::CONFLICT, "no-effect", why),
            AdminError::Target(why) => Self::new(StatusCode::FAILED_DEPENDENCY, "target-failed", why),
            AdminError::Operator(error) => error.into(),
            AdminError::Read(error) => error.into(),
            AdminError::Write(error) => error.into(),
        }
    }
}

impl From<InviteError> for Failure {
    fn from(error: InviteError) -> Self {
        match error {
            InviteError::NoSecrets | InviteError::TooMany => {
                Self::new(StatusCode::CONFLICT, "conflict", error.to_string())
            }
            InviteError::Write(error) => error.into(),
        }
    }
}

/// Receiving a body.
impl From<BodyError> for Failure {
    fn from(error: BodyError) -> Self {
        match error {
            BodyError::Revoked => Self::forbidden(format!("{error}; nothing was stored")),
            BodyError::Broken(_) | BodyError::Mismatch(_) => {
                let detail = format!("{error}; nothing was stored: retry the upload");
                Self::new(StatusCode::BAD_REQUEST, "broken-upload", detail)
            }
            BodyError::Idle(_) | BodyError::Slow { .. } => {
                Self::timeout(format!("{error}; nothing was stored"))
            }
            BodyError::TooLarge(_) => {
                Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too-large", format!("{error}: send less"))
            }
        }
    }
}
