//! Downloads by name, for keys that may not fetch chunks by their CIDs.
//!
//! The bytes come in one response, which is cut into leaves and verified as the file's manifest says.

use std::io::Write;

use anyhow::{Context as _, Result, ensure};
use bytes::{Bytes, BytesMut};
use indicatif::ProgressBar;
use kepler_protocol::chunk::{Chunk, ChunkId, Codec, MAX_CHUNK_BYTES};
use kepler_protocol::manifest::{Builder, LeafRead, Walk};
use kepler_protocol::name::Name;
use kepler_requests::{Client, Failure, Notice};
use reqwest::{Method, Response};

use super::{Remote, pace, walk};
use crate::leaves;

/// The default of `CHUNK_SIZE_MB`, in bytes.
const DEFAULT_CHUNK_BYTES: u64 = 4 << 20;

/// An older node lists only the chunks of a head, and only up to a limit.
#[derive(Debug, thiserror::Error)]
#[error("the node is too old to give this key the checksums of this version: upgrade the node")]
pub struct NoManifest;

/// A stored file, as a key for its folder can ask for it.
#[derive(Clone, Copy)]
pub struct Named<'a> {
    pub client: &'a Client,
    pub name: &'a Name,
    /// `None` for the head.
    pub version: Option<&'a str>,
    pub root: ChunkId,
}

impl<'a> Named<'a> {
    pub fn new(client: &'a Client, name: &'a Name, remote: &'a Remote) -> Self {
        Self { client, name, version: remote.version.as_deref(), root: remote.root }
    }

    /// The manifest node `id`, which covers the byte at `offset`.
    ///
    /// # Errors
    /// As [`Client::chunk`], and [`NoManifest`].
    pub async fn manifest_node(self, id: ChunkId, offset: u64) -> Result<Chunk> {
        let request = self
            .client
            .request(Method::GET, &format!("/v1/chunks/{id}"))
            .query(&[("file", Some(self.name.as_str())), ("version", self.version)])
            .query(&[("offset", offset)]);
        match self.client.read(request, MAX_CHUNK_BYTES).await {
            // An older node does not know these parameters.
            Err(error) if has_status(&error, 400) => self.rebuild_manifest_node(id).await,
            answer => verify(id, answer?.1),
        }
    }

    /// Tells the user that the file is read without its manifest.
    pub fn warn_unverified(self) {
        (self.client.listener)(&Notice::Unverified {
            name: self.name.clone(),
            problem: NoManifest.to_string(),
        });
    }

    /// Builds a manifest node from the list of the head's leaves.
    async fn rebuild_manifest_node(self, id: ChunkId) -> Result<Chunk> {
        let stat = match leaves::stat(self.client, self.name).await {
            // The name is deleted, or has too many chunks.
            Err(error) if has_status(&error, 404) || has_status(&error, 413) => return Err(NoManifest.into()),
            stat => stat?,
        };
        let mut builder = Builder::default();
        let mut nodes = Vec::new();
        for leaf in stat.chunks.iter().filter(|chunk| chunk.cid.codec() == Codec::Raw) {
            let size = usize::try_from(leaf.size.unwrap_or(0))?;
            nodes.extend(builder.push(leaf.cid, size).map_err(untrusted)?);
        }
        nodes.extend(builder.finish().nodes);
        let is_head = stat.versions.first().is_some_and(|head| head.cid == self.root);
        match nodes.into_iter().find(|node| node.id() == id) {
            Some(node) => Ok(node),
            None if is_head => Err(untrusted("its list of chunks does not match the file's CID").into()),
            None => Err(NoManifest.into()),
        }
    }

    /// Requests the bytes from `start` on.
    async fn open(self, start: u64) -> Result<Body<'a>> {
        let Self { client, name, version, root } = self;
        let mut request =
            client.request(Method::GET, &Client::file_path(name)).query(&[("version", version)]);
        if start > 0 {
            request = request.header("Range", format!("bytes={start}-"));
        }
        let response = client.send(request).await?;
        let served: Option<ChunkId> =
            response.headers().get("kepler-cid").and_then(|cid| cid.to_str().ok()?.parse().ok());
        ensure!(served == Some(root), "{name} was replaced during the download: try again");
        Ok(Body { client, response, unread: Bytes::new() })
    }

    /// The chunk size that the file most likely has. A wrong guess only leaves its CID unconfirmed.
    async fn guess_chunk_bytes(self) -> u64 {
        let answer = self.client.changes(self.name.as_str(), None, false).await;
        let chunk_bytes = answer.map_or(DEFAULT_CHUNK_BYTES, |(page, _)| page.chunk_bytes);
        chunk_bytes.clamp(1 << 20, MAX_CHUNK_BYTES as u64)
    }
}

/// The leaves of a file in order, each proved by its root.
pub struct Leaves<'a> {
    file: Named<'a>,
    walk: Walk,
    /// Where the next leaf begins.
    offset: u64,
}

impl<'a> Leaves<'a> {
    /// Begins with the leaf at `offset`.
    ///
    /// # Errors
    /// The file's size does not fit its root.
    pub fn new(file: Named<'a>, remote: &Remote, offset: u64) -> Result<Self> {
        Ok(Self { file, walk: walk(remote, offset)?, offset })
    }

    /// `None` after the last.
    ///
    /// # Errors
    /// As [`Named::manifest_node`].
    pub async fn next_leaf(&mut self) -> Result<Option<LeafRead>> {
        loop {
            if let Some(leaf) = self.walk.poll_leaf() {
                self.offset += leaf.take;
                return Ok(Some(leaf));
            }
            let Some(id) = self.walk.poll_wanted() else { return Ok(None) };
            let node = self.file.manifest_node(id, self.offset).await?;
            self.walk.handle_node(&node).map_err(untrusted)?;
        }
    }
}

/// Copies a file from the leaf that begins at `start` on, each leaf only after it was verified.
///
/// # Errors
/// As [`Named::manifest_node`], and what `target` says.
pub async fn copy(
    file: Named<'_>,
    remote: &Remote,
    start: u64,
    target: &mut impl Write,
    bar: &ProgressBar,
) -> Result<()> {
    let _admitted = file.client.admit(Some(remote.size)).await;
    let mut body = file.open(start).await?;
    let mut leaves = Leaves::new(file, remote, start)?;
    let mut next = match leaves.next_leaf().await {
        Err(error) if start == 0 && error.is::<NoManifest>() => {
            return copy_without_manifest(file, remote, body, target, bar).await;
        }
        first => first?,
    };
    while let Some(leaf) = next {
        body.copy_leaf(leaf.id, leaf.size, target, bar).await?;
        next = leaves.next_leaf().await?;
    }
    body.finish(target).await
}

/// Reads the file twice: first to compute its leaves, and then to copy them.
///
/// The leaves yield the root if the file was cut evenly. Otherwise the two reads must still agree, and the user is warned.
async fn copy_without_manifest(
    file: Named<'_>,
    remote: &Remote,
    mut body: Body<'_>,
    target: &mut impl Write,
    bar: &ProgressBar,
) -> Result<()> {
    let chunk_bytes = file.guess_chunk_bytes().await;
    let mut builder = Builder::default();
    // One entry for each MiB that has arrived, at most.
    let mut leaves = Vec::new();
    for offset in (0..remote.size).step_by(usize::try_from(chunk_bytes)?) {
        let size = chunk_bytes.min(remote.size - offset);
        let bytes = body.read_exact(size).await?;
        let id = ChunkId::of(Codec::Raw, &bytes);
        builder.push(id, bytes.len())?;
        leaves.push((id, size));
    }
    drop(body);
    if builder.finish().root != file.root {
        ensure!(!remote.needs_proof, NoManifest);
        bar.suspend(|| file.warn_unverified());
    }
    let mut body = file.open(0).await?;
    for (id, size) in leaves {
        body.copy_leaf(id, size, target, bar).await?;
    }
    body.finish(target).await
}

/// A response that is read one leaf at a time.
struct Body<'a> {
    client: &'a Client,
    response: Response,
    /// The rest of the last piece that arrived.
    unread: Bytes,
}

impl Body<'_> {
    async fn copy_leaf(
        &mut self,
        id: ChunkId,
        size: u64,
        target: &mut impl Write,
        bar: &ProgressBar,
    ) -> Result<()> {
        let chunk = verify(id, self.read_exact(size).await?)?;
        target.write_all(chunk.bytes()).context("write")?;
        bar.inc(size);
        Ok(())
    }

    /// `size` is that of a leaf, and so at most [`MAX_CHUNK_BYTES`].
    async fn read_exact(&mut self, size: u64) -> Result<Bytes> {
        let size = usize::try_from(size)?;
        let mut bytes = BytesMut::with_capacity(size);
        while bytes.len() < size {
            if self.unread.is_empty() {
                let piece = self.client.piece(&mut self.response).await?;
                self.unread = piece.ok_or_else(|| untrusted("it is shorter than the file"))?;
                pace(self.client, &self.unread).await;
            }
            let length = self.unread.len().min(size - bytes.len());
            bytes.extend_from_slice(&self.unread.split_to(length));
        }
        Ok(bytes.freeze())
    }

    /// Reads the end of the response, so that its connection can be reused.
    async fn finish(mut self, target: &mut impl Write) -> Result<()> {
        let surplus = self.client.piece(&mut self.response).await?.unwrap_or_default();
        ensure!(self.unread.is_empty() && surplus.is_empty(), untrusted("it is longer than the file"));
        target.flush().context("write")
    }
}

fn verify(id: ChunkId, bytes: Bytes) -> Result<Chunk> {
    Ok(Chunk::verify(id, bytes).map_err(untrusted)?)
}

fn untrusted(why: impl ToString) -> Failure {
    Failure::Untrusted(why.to_string())
}

fn has_status(error: &anyhow::Error, status: u16) -> bool {
    matches!(error.downcast_ref(), Some(Failure::Problem(problem)) if problem.status == status)
}
