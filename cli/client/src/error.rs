//! The library's one error type.

use std::fmt;

use kepler_requests::{Cause, ErrorExt as _, Failure};
use kepler_transfer::download::ReplacedVersionError;

/// Why a call failed. Its text names the cause.
#[derive(Debug)]
pub struct Error(anyhow::Error);

/// What a caller can do about an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// An argument or a setting is invalid.
    InvalidInput,
    /// The file does not exist, or the key may not read it.
    NotFound,
    /// The key is invalid or lacks a permission.
    PermissionDenied,
    /// The file is not in the state that the write required. Read it again.
    PreconditionFailed,
    /// A quota or the cluster's disks are full.
    StorageFull,
    /// The cluster cannot do it now. A retry may succeed.
    Unavailable,
    /// A node's response failed verification, or its certificate is not trusted.
    Untrusted,
    /// Anything else, such as an error of the local disk. A later release may give it a kind of its own.
    Other,
}

/// What became of a write that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It changed nothing, so it can be repeated.
    NotApplied,
    /// It was carried out, and only its result was lost.
    Applied,
    /// It may have been carried out, or may still be.
    Unknown,
}

impl Error {
    pub(crate) const fn new(error: anyhow::Error) -> Self {
        Self(error)
    }

    /// The kind of failure.
    pub fn kind(&self) -> ErrorKind {
        match (self.0.status(), self.0.failure()) {
            (Some(400), _) => ErrorKind::InvalidInput,
            (Some(401 | 403), _) => ErrorKind::PermissionDenied,
            (Some(408 | 429), _) => ErrorKind::Unavailable,
            (Some(507), _) => ErrorKind::StorageFull,
            (_, Some(Failure::Untrusted(_) | Failure::Insecure { .. })) => ErrorKind::Untrusted,
            _ if self.0.is::<ReplacedVersionError>() => ErrorKind::Unavailable,
            _ => match Cause::of(&self.0) {
                Cause::Usage => ErrorKind::InvalidInput,
                Cause::NotFound => ErrorKind::NotFound,
                Cause::PreconditionFailed => ErrorKind::PreconditionFailed,
                Cause::Unavailable => ErrorKind::Unavailable,
                Cause::Other => ErrorKind::Other,
            },
        }
    }

    /// Whether the write that failed has changed the store nevertheless.
    pub fn effect(&self) -> Effect {
        match self.0.effect() {
            kepler_requests::Effect::NotApplied => Effect::NotApplied,
            kepler_requests::Effect::Applied => Effect::Applied,
            kepler_requests::Effect::Unknown => Effect::Unknown,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#}", self.0)
    }
}

impl std::error::Error for Error {}
