//! Downloads. Every byte is verified against the file's root CID here, whatever key is used, so a faulty gateway is caught.
//!
//! | module | owns |
//! | --- | --- |
//! | `source`, `ranges` | one verified chunk, requested by its CID or by the file's name |
//! | `manifest` | the leaves of a file |
//! | this file | the content of a file in order, from the cluster or from a similar local file |

mod manifest;
mod ranges;
mod source;

use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom, Write};
use std::ops::Range;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use futures::future::ready;
use indicatif::ProgressBar;
use kepler_protocol::chunk::{Chunk, ChunkId, Codec};
use kepler_protocol::holes::Holes;
use kepler_protocol::name::Name;
use kepler_requests::{ErrorExt as _, Failure};
use tokio::task::spawn_blocking;

pub use self::manifest::Manifest;
pub use self::source::{Leaf, Route, Source};
use crate::read_ahead::ReadAhead;
use crate::remote::Remote;

#[derive(Clone, Default)]
pub struct Options {
    /// A local file that may have some of the chunks at the same offsets, such as the previous version. Those are not fetched.
    pub similar: Option<Arc<File>>,
    /// Whether to go on past chunks that are unavailable.
    pub salvage: bool,
}

/// The next bytes of a file.
pub enum DownloadItem {
    /// A verified leaf.
    Chunk(Chunk),
    /// Bytes that no reachable node has. Only [`Options::salvage`] yields these.
    Lost(Range<u64>),
}

/// The version that was being read is no longer stored.
#[derive(Debug, thiserror::Error)]
#[error("{0} was replaced or deleted during the download: try again")]
pub struct ReplacedVersionError(Name);

impl ReplacedVersionError {
    /// Turns the 404 of a request by name into this error, so that it is not taken for a lost chunk.
    fn explain(file: &Remote, error: anyhow::Error) -> anyhow::Error {
        if error.status() == Some(404) { Self(file.name.clone()).into() } else { error }
    }
}

/// Yields a file's content in order.
pub struct Download<'a> {
    source: Source<'a>,
    /// `None` after its end or its failure.
    manifest: Option<Manifest<'a>>,
    options: Options,
    similar_length: u64,
    ahead: ReadAhead<'a, Result<DownloadItem>>,
    /// The next leaf, if it waits for memory.
    waiting: Option<Leaf>,
}

impl<'a> Download<'a> {
    /// Begins with the leaf that starts at the byte `start`.
    ///
    /// # Errors
    /// The file's size does not fit its root.
    pub fn new(source: &Source<'a>, start: u64, options: Options) -> Result<Self> {
        let file = source.file;
        // An empty file has no chunk that could contradict its size.
        let is_plausible = file.size > 0 || file.root == ChunkId::of(Codec::Raw, b"");
        ensure!(is_plausible, untrusted(format!("it gives {} the size 0", file.root)));
        let similar_length =
            options.similar.as_ref().and_then(|file| file.metadata().ok()).map_or(0, |it| it.len());
        let manifest = Some(Manifest::new(source, start)?);
        Ok(Self {
            source: source.clone(),
            manifest,
            options,
            similar_length,
            ahead: ReadAhead::new(),
            waiting: None,
        })
    }

    /// The next piece, or `None` at the end of the file.
    ///
    /// # Errors
    /// As [`Source::leaf`] and [`Source::manifest_node`].
    pub async fn next_piece(&mut self) -> Result<Option<DownloadItem>> {
        // The leaves before a failure are delivered first, so that a later download can resume behind them.
        if let Err(error) = self.read_ahead().await {
            self.manifest = None;
            self.ahead.push(ready(Err(error)));
        }
        let piece = self.ahead.pop().await.transpose()?;
        if let Some(DownloadItem::Lost(range)) = &piece
            && *range == (0..self.source.file.size)
        {
            // Zeros would only look like a file.
            bail!("nothing can be salvaged: chunk {} is unavailable", self.source.file.root);
        }
        Ok(piece)
    }

    /// Writes the rest of the file to `target`, with zeros for lost bytes, and returns where those are.
    pub async fn copy_to(mut self, target: &mut impl Write, bar: &ProgressBar) -> Result<Holes> {
        let mut holes = Holes::default();
        while let Some(piece) = self.next_piece().await? {
            match piece {
                DownloadItem::Chunk(chunk) => {
                    target.write_all(chunk.bytes()).context("write")?;
                    bar.inc(chunk.bytes().len() as u64);
                }
                DownloadItem::Lost(range) => {
                    let length = range.end - range.start;
                    io::copy(&mut io::repeat(0).take(length), target).context("write")?;
                    holes.add(range.start, length);
                    bar.inc(length);
                }
            }
        }
        target.flush().context("write")?;
        Ok(holes)
    }

    /// Queues the next pieces, as far as the memory allows.
    async fn read_ahead(&mut self) -> Result<()> {
        while let Some(manifest) = &mut self.manifest {
            let next = match self.waiting.take() {
                Some(leaf) => Ok(Some(leaf)),
                None => manifest.next_leaf().await,
            };
            match next {
                Ok(Some(leaf)) => {
                    if !self.ahead.try_reserve(leaf.length()) {
                        self.waiting = Some(leaf);
                        break;
                    }
                    self.request_leaf(leaf).await?;
                }
                Ok(None) => self.manifest = None,
                Err(error) if self.options.salvage && lacks_chunk(&error) => {
                    let lost = manifest.skip_lost_node().await?;
                    self.ahead.push(ready(Ok(DownloadItem::Lost(lost))));
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn request_leaf(&mut self, leaf: Leaf) -> Result<()> {
        let mut run_end = self.source.file.size;
        if let Some(similar) = self.options.similar.clone()
            && leaf.range.end <= self.similar_length
        {
            let wanted = leaf.clone();
            if let Some(chunk) = spawn_blocking(move || read_leaf(&similar, &wanted)).await? {
                self.ahead.push(ready(Ok(DownloadItem::Chunk(chunk))));
                return Ok(());
            }
            // The local file may have the next leaf.
            run_end = leaf.range.end;
        }
        let source = self.source.clone();
        let salvage = self.options.salvage;
        self.ahead.push(async move {
            match source.leaf(&leaf, run_end).await {
                Err(error) if salvage && lacks_chunk(&error) => Ok(DownloadItem::Lost(leaf.range)),
                chunk => chunk.map(DownloadItem::Chunk),
            }
        });
        Ok(())
    }
}

/// Whether the read of a file that exists failed because no reachable node has one of its chunks. A node answers 404 for a
/// chunk if all members are up and lack it.
pub fn lacks_chunk(error: &anyhow::Error) -> bool {
    error.is_problem("chunk-unavailable") || error.status() == Some(404)
}

/// The leaf, if a local file has it at the same offset. A file that cannot be read has none.
fn read_leaf(mut file: &File, leaf: &Leaf) -> Option<Chunk> {
    file.seek(SeekFrom::Start(leaf.range.start)).ok()?;
    Chunk::verify(leaf.id, read_bytes(file, leaf.length()).ok()?).ok()
}

/// Like `read_exact`, without zeroing a buffer first.
pub(crate) fn read_bytes(source: impl Read, length: u64) -> Result<Bytes> {
    let mut bytes = Vec::with_capacity(usize::try_from(length)?);
    source.take(length).read_to_end(&mut bytes)?;
    ensure!(bytes.len() as u64 == length, io::Error::from(io::ErrorKind::UnexpectedEof));
    Ok(bytes.into())
}

fn untrusted(why: impl ToString) -> anyhow::Error {
    Failure::Untrusted(why.to_string()).into()
}
