//! The one error type of the client, and what it tells a caller to do.

use kepler_protocol::api::Problem;

/// Why a command failed, where scripts care.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Failure {
    /// The node refused it and said why.
    #[error("{}", .0.detail)]
    Problem(Box<Problem>),
    /// The node could not be asked.
    #[error(
        "no response from {url}: {reason}; check that the node is running (`kepler start` on its machine), or set --url or KEPLER_URL"
    )]
    Unreachable {
        url: String,
        reason: String,
        effect: Effect,
        /// The status of a reverse proxy that answered in place of the node, such as 502.
        proxy_status: Option<u16>,
    },
    /// The node with this address ended its report of a long operation without a result.
    #[error("{0} could not finish the operation, usually because too few nodes are up: see `kepler health`")]
    Interrupted(String),
    /// The node's certificate is not trusted, so no request was sent.
    #[error("{url} cannot be trusted: {reason}; {advice}")]
    Insecure { url: String, reason: String, advice: &'static str },
    /// The cluster has another certificate than the login has pinned. No other node is asked.
    #[error(
        "your cluster at {url} has a new certificate because its keys were reset, so nothing was sent: in a network that \
         you trust, run `kepler logout` and then `kepler login` again"
    )]
    OutdatedLogin { url: String },
    /// Names may be missing in a listing, where all are needed.
    #[error(
        "too few nodes are up to confirm that the listing is complete, so nothing is deleted: retry \
         when more are up"
    )]
    Partial,
    /// The cluster cannot do it now; the text says what to check.
    #[error("{0}")]
    Unavailable(String),
    /// The arguments make no sense together.
    #[error("{0}")]
    Usage(String),
    /// The name does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The target exists and must not be replaced.
    #[error("{0}")]
    Exists(String),
    /// The node served bytes that are not what their CID says.
    #[error("invalid response from the node: {0}; try another node with --url")]
    Untrusted(String),
    /// The command has printed a negative result, and only this exit code remains.
    #[error("exit code {0}")]
    AlreadyReported(u8),
}

/// What became of a request that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It changed nothing, so it can be sent again.
    NotApplied,
    /// It was carried out, and only its result was lost.
    Applied,
    /// It may have been carried out, or may still be.
    Unknown,
}

impl Failure {
    pub fn effect(&self) -> Effect {
        match self {
            Self::Unreachable { effect, .. } => *effect,
            Self::Interrupted(_) => Effect::Unknown,
            Self::Problem(problem) if problem.kind == "unknown" => Effect::Unknown,
            _ => Effect::NotApplied,
        }
    }

    /// Whether another node may be asked the same. A request that changes something is not `safe`, and may be repeated only
    /// if it was not applied.
    pub fn can_repeat(&self, safe: bool) -> bool {
        match self {
            Self::Unreachable { effect, .. } => safe || *effect == Effect::NotApplied,
            Self::Insecure { .. } => true,
            Self::Problem(problem) => {
                matches!(problem.kind.as_str(), "not-ready" | "stopping" | "overloaded" | "no-quorum")
            }
            _ => false,
        }
    }
}

/// Reads the [`Failure`] of an error, whatever context was added to it.
pub trait ErrorExt {
    /// The failure, unless the error is a local one.
    fn failure(&self) -> Option<&Failure>;

    /// The node's refusal, for a caller that rewords it.
    fn problem_mut(&mut self) -> Option<&mut Problem>;

    /// The node's refusal.
    fn problem(&self) -> Option<&Problem> {
        match self.failure()? {
            Failure::Problem(problem) => Some(problem),
            _ => None,
        }
    }

    /// The HTTP status with which a node refused the request.
    fn status(&self) -> Option<u16> {
        self.problem().map(|problem| problem.status)
    }

    /// Whether a node refused the request with a problem of this type, such as `no-quorum`.
    fn is_problem(&self, kind: &str) -> bool {
        self.problem().is_some_and(|problem| problem.kind == kind)
    }

    /// Whether a node refused the request because its disks or a quota have no room for it.
    fn is_lack_of_room(&self) -> bool {
        self.status() == Some(507)
    }

    /// What became of the request. A local error, such as an unreadable file, means that it was not applied.
    fn effect(&self) -> Effect {
        self.failure().map_or(Effect::NotApplied, Failure::effect)
    }

    /// Whether no node gave a complete answer, so that other requests would fail too.
    fn is_outage(&self) -> bool {
        matches!(
            self.failure(),
            Some(
                Failure::Unreachable { .. }
                    | Failure::OutdatedLogin { .. }
                    | Failure::Interrupted(_)
                    | Failure::Partial
            )
        )
    }
}

impl ErrorExt for anyhow::Error {
    fn failure(&self) -> Option<&Failure> {
        self.downcast_ref()
    }

    fn problem_mut(&mut self) -> Option<&mut Problem> {
        match self.downcast_mut()? {
            Failure::Problem(problem) => Some(problem),
            _ => None,
        }
    }
}

/// The kinds of failure that commands handle, and that scripts can tell apart by the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The arguments are wrong.
    Usage,
    /// The name or key does not exist.
    NotFound,
    /// The name is not in the state that the write required.
    PreconditionFailed,
    /// Too few nodes answer; a retry may succeed.
    Unavailable,
    Other,
}

impl Cause {
    /// Classifies an error, whatever context was added to it.
    pub fn of(error: &anyhow::Error) -> Self {
        match error.failure() {
            Some(Failure::Problem(problem)) => match problem.status {
                404 => Self::NotFound,
                412 => Self::PreconditionFailed,
                503 => Self::Unavailable,
                _ => Self::Other,
            },
            Some(Failure::NotFound(_)) => Self::NotFound,
            Some(
                Failure::Unreachable { .. }
                | Failure::OutdatedLogin { .. }
                | Failure::Interrupted(_)
                | Failure::Partial
                | Failure::Unavailable(_),
            ) => Self::Unavailable,
            Some(Failure::Usage(_)) => Self::Usage,
            Some(Failure::Exists(_)) => Self::PreconditionFailed,
            Some(Failure::AlreadyReported(_) | Failure::Insecure { .. } | Failure::Untrusted(_)) | None => {
                Self::Other
            }
        }
    }
}
