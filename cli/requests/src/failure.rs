//! The one error type of the client, and what it tells a caller to do.

use kepler_protocol::api::Problem;

/// Why a command failed, where scripts care.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The node refused it and said why.
    #[error("{}", .0.detail)]
    Problem(Box<Problem>),
    /// The node could not be asked.
    #[error(
        "no response from {url}: {reason}; check that the node is running (`kepler start` on its machine), or set --url or KEPLER_URL"
    )]
    Unreachable {
        /// The node's address.
        url: String,
        /// What happened.
        reason: String,
        /// Whether a node may have got the request, and done it.
        reached: bool,
    },
    /// The node with this address ended its report of a long operation without a result.
    #[error("{0} could not finish the operation, usually because too few nodes are up: see `kepler health`")]
    Interrupted(String),
    /// The node's certificate is not trusted, so no request was sent.
    #[error("{url} cannot be trusted: {reason}; {advice}")]
    Insecure {
        /// The node's address.
        url: String,
        /// What is wrong.
        reason: String,
        /// What to do.
        advice: &'static str,
    },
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
    Told(u8),
}

impl Failure {
    /// Whether another node may be asked the same. A request that is not `safe`, as it changes something, may only if it was
    /// certainly not done.
    pub fn can_repeat(&self, safe: bool) -> bool {
        match self {
            Self::Unreachable { reached, .. } => safe || !reached,
            Self::Insecure { .. } => true,
            Self::Problem(problem) => {
                matches!(problem.kind.as_str(), "not-ready" | "stopping" | "overloaded" | "no-quorum")
            }
            _ => false,
        }
    }

    /// Whether what was asked may have been done, or not.
    pub fn is_unknown(&self) -> bool {
        match self {
            Self::Unreachable { reached, .. } => *reached,
            Self::Interrupted(_) => true,
            Self::Problem(problem) => problem.kind == "unknown",
            _ => false,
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
    /// Anything else.
    Other,
}

impl Cause {
    /// Classifies an error, whatever context was added to it.
    pub fn of(error: &anyhow::Error) -> Self {
        match error.downcast_ref::<Failure>() {
            Some(Failure::Problem(problem)) => match problem.status {
                404 => Self::NotFound,
                412 => Self::PreconditionFailed,
                503 => Self::Unavailable,
                _ => Self::Other,
            },
            Some(Failure::NotFound(_)) => Self::NotFound,
            Some(
                Failure::Unreachable { .. }
                | Failure::Interrupted(_)
                | Failure::Partial
                | Failure::Unavailable(_),
            ) => Self::Unavailable,
            Some(Failure::Usage(_)) => Self::Usage,
            Some(Failure::Exists(_)) => Self::PreconditionFailed,
            Some(Failure::Told(_) | Failure::Insecure { .. } | Failure::Untrusted(_)) | None => Self::Other,
        }
    }
}

/// The HTTP status with which a node refused a request.
pub fn status(error: &anyhow::Error) -> Option<u16> {
    match error.downcast_ref() {
        Some(Failure::Problem(problem)) => Some(problem.status),
        _ => None,
    }
}
