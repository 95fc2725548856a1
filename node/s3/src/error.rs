//! What went wrong, in the codes of S3. Clients try again on 503, and on nothing else.

use kepler_http::error::MAKE_ROOM;
use kepler_records::history::HistoryRefusal;
use kepler_service::{BodyError, ReadError, WriteError};
use kepler_types::attributes::InvalidAttribute;
use s3s::{HttpResponse, S3Error, S3ErrorCode, s3_error};
use tracing::error;
use warp::http::StatusCode;

/// What a [`BodyError::Mismatch`] names when a signature in an `aws-chunked` body is wrong.
pub const CHUNK_SIGNATURE: &str = "chunk signature";
pub const TRAILER_SIGNATURE: &str = "trailer signature";

/// An error as an HTTP answer. `s3s` returns its own errors in this form.
pub struct Refusal(Box<HttpResponse>);

impl Refusal {
    pub fn internal(cause: s3s::HttpError) -> Self {
        internal(&anyhow::anyhow!("{cause:?}")).into()
    }
}

impl From<S3Error> for Refusal {
    fn from(error: S3Error) -> Self {
        error.to_http_response().expect("writing XML to memory cannot fail").into()
    }
}

impl From<HttpResponse> for Refusal {
    fn from(answer: HttpResponse) -> Self {
        Self(Box::new(answer))
    }
}

impl From<Refusal> for HttpResponse {
    fn from(refusal: Refusal) -> Self {
        *refusal.0
    }
}

/// An error with a code that `s3s` does not know.
pub fn custom(code: &'static str, status: StatusCode, message: impl std::fmt::Display) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), message.to_string());
    error.set_status_code(status);
    error
}

/// Recovers our own error where a parser only passed it on.
pub fn body_error(error: s3s::StdError) -> BodyError {
    error.downcast().map_or_else(|error| BodyError::Broken(error.to_string()), |error| *error)
}

fn unavailable(error: impl std::fmt::Display) -> S3Error {
    S3Error::with_message(S3ErrorCode::ServiceUnavailable, error.to_string())
}

fn internal(cause: &anyhow::Error) -> S3Error {
    error!(error = format!("{cause:#}"), "a request failed");
    s3_error!(InternalError, "Internal error. See the node's log for the cause.")
}

fn full(error: impl std::fmt::Display) -> S3Error {
    custom("InsufficientStorage", StatusCode::INSUFFICIENT_STORAGE, error)
}

pub fn read_error(error: ReadError) -> S3Error {
    match error {
        ReadError::NotFound(_) => s3_error!(NoSuchKey, "The key does not exist."),
        ReadError::NotReady(_)
        | ReadError::NoQuorum { .. }
        | ReadError::ChunkUnavailable(_)
        | ReadError::FileUnavailable { .. } => unavailable(error),
        ReadError::TooManyChunks { .. } | ReadError::NotAMember(_) => s3_error!(InvalidRequest, "{error}"),
        ReadError::Manifest(_) | ReadError::Undecodable(_) => internal(&error.into()),
        ReadError::Store(cause) => internal(&cause),
    }
}

pub fn write_error(error: WriteError) -> S3Error {
    match error {
        WriteError::NotReady(_) | WriteError::NoQuorum { .. } | WriteError::Unknown { .. } => {
            unavailable(error)
        }
        WriteError::Unfinished { left, cause } if cause.is_conflict() => {
            let message = format!("{left} (cause: {cause})");
            let mut answer = write_error(*cause);
            answer.set_message(message);
            answer
        }
        WriteError::Stalled { .. } | WriteError::Unfinished { .. } | WriteError::TimedOut(_) => {
            unavailable(error)
        }
        WriteError::PreconditionFailed { .. } => {
            s3_error!(PreconditionFailed, "A precondition of the request failed.")
        }
        WriteError::PreviewGone | WriteError::EvictsHistory { .. } => {
            s3_error!(PreconditionFailed, "{error}")
        }
        WriteError::NeedsPassword => s3_error!(AccessDenied, "{error}"),
        WriteError::Denied(why) | WriteError::NotOwner(why) => {
            S3Error::with_message(S3ErrorCode::AccessDenied, why)
        }
        WriteError::NotFound(_) | WriteError::Collected(_) => s3_error!(NoSuchKey, "The key does not exist."),
        WriteError::InvalidName(_)
        | WriteError::InvalidAttribute(_)
        | WriteError::InvalidKey(_)
        | WriteError::RecordTooLarge(_)
        | WriteError::InvalidRange(_)
        | WriteError::IntoItself { .. }
        | WriteError::MergesShared { .. }
        | WriteError::NoSuchPart(_) => s3_error!(InvalidArgument, "{error}"),
        WriteError::Busy(_)
        | WriteError::KeepsChanging(_)
        | WriteError::Taken(_)
        | WriteError::Locked(_)
        | WriteError::MemberTooOld(_)
        | WriteError::Conflicted(_)
        | WriteError::TooManyConflicts(_) => s3_error!(OperationAborted, "{error}"),
        WriteError::History(refused) => refusal(&refused),
        WriteError::Full(_) | WriteError::NoRoom | WriteError::NoRoomFor(_) => {
            full(format_args!("{error}: {MAKE_ROOM}"))
        }
        WriteError::SoleHolderFull(_)
        | WriteError::TooManyLocks
        | WriteError::OverQuota(_)
        | WriteError::FullOfHistory(..) => full(error),
        WriteError::Body(BodyError::Mismatch(CHUNK_SIGNATURE | TRAILER_SIGNATURE)) => {
            s3_error!(SignatureDoesNotMatch, "{error}")
        }
        WriteError::Body(BodyError::Mismatch(_)) => s3_error!(BadDigest, "{error}"),
        WriteError::Body(BodyError::TooLarge(_)) => s3_error!(EntityTooLarge, "{error}"),
        WriteError::Body(BodyError::Idle(_) | BodyError::Slow { .. }) => s3_error!(RequestTimeout, "{error}"),
        WriteError::Body(BodyError::Revoked) => s3_error!(AccessDenied, "{error}"),
        WriteError::Body(BodyError::Broken(_)) => s3_error!(IncompleteBody, "{error}"),
        WriteError::Read(error) => read_error(error),
        WriteError::Store(cause) => internal(&cause),
    }
}

fn refusal(refused: &HistoryRefusal) -> S3Error {
    let code = match refused {
        HistoryRefusal::Locked { .. }
        | HistoryRefusal::InSnapshot { .. }
        | HistoryRefusal::InBackup(_)
        | HistoryRefusal::WrittenByOthers(_) => S3ErrorCode::AccessDenied,
        HistoryRefusal::Removed(_) => S3ErrorCode::NoSuchVersion,
        HistoryRefusal::NoObjectLock(_) => S3ErrorCode::InvalidRequest,
        HistoryRefusal::RetentionTooLong(_) => S3ErrorCode::InvalidArgument,
        HistoryRefusal::LockNeedsVersioning(_) => S3ErrorCode::InvalidBucketState,
        HistoryRefusal::HasVersions(_) => S3ErrorCode::BucketNotEmpty,
        HistoryRefusal::SnapshotExists(_)
        | HistoryRefusal::TooManySnapshots(_)
        | HistoryRefusal::TooManyOwnSnapshots(_)
        | HistoryRefusal::HasSnapshots(_)
        | HistoryRefusal::Contended => S3ErrorCode::OperationAborted,
    };
    S3Error::with_message(code, refused.to_string())
}

pub fn too_much(error: InvalidAttribute) -> S3Error {
    s3_error!(MetadataTooLarge, "{error}")
}
