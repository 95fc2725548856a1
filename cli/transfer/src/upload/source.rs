//! Where the bytes of an upload come from.

use std::fmt;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use bytes::Bytes;

use super::parts;
use super::snapshot::Snapshot;

/// The bytes of an upload.
#[derive(Clone)]
pub enum Source {
    /// Bytes in memory. Links and folders have none.
    Bytes(Bytes),
    /// A file, device or named pipe.
    File(PathBuf),
    /// Standard input, of which nothing is read yet.
    Stdin,
    /// The first part of standard input. The rest is still to be read.
    Piped(Bytes),
}

/// A source that is no regular file had no bytes, and nothing was stored.
#[derive(Debug, thiserror::Error)]
#[error("the input is empty")]
pub struct EmptyPipeError;

impl Source {
    /// No bytes.
    pub const NOTHING: Self = Self::Bytes(Bytes::new());

    /// Begins to read standard input, and reads all of it if it is short.
    pub async fn piped() -> Result<Self> {
        let first = parts::read_part(&mut tokio::io::stdin()).await;
        let first = first.context("read standard input: nothing was stored")?;
        Ok(if first.len() as u64 >= parts::PART { Self::Piped(first) } else { Self::Bytes(first) })
    }

    /// Whether it can be read again.
    pub fn is_kept(&self) -> bool {
        match self {
            Self::Bytes(_) => true,
            Self::File(path) => path.is_file(),
            Self::Stdin | Self::Piped(_) => false,
        }
    }

    /// The current state of a regular file.
    pub(super) async fn snapshot(&self) -> Result<Option<Snapshot>> {
        let Self::File(path) = self else { return Ok(None) };
        Snapshot::take(path).await.with_context(|| format!("open {}", path.display()))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(_) => f.write_str("the input"),
            Self::File(path) => path.display().fmt(f),
            Self::Stdin | Self::Piped(_) => f.write_str("standard input"),
        }
    }
}
