//! Thumbnails, made on demand and cached by CID on the node that was asked. A node that lacks a decoder
//! [asks another](remote).
//!
//! Each stage is bounded: the requests that wait, the bytes of the images that are loaded, the threads that decode, the
//! memory that they use, and the child processes. Decoding runs at a low priority, so transfers keep their throughput.

mod ahead;
mod cache;
mod entry;
pub(crate) mod remote;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use futures::TryStreamExt as _;
use kepler_base::clock::wall_clock;
use kepler_media::{Converter, DECODING_BYTES, Excerpt, Format, RenderResult, Sandbox};
pub use kepler_media::{NoThumbnail, ThumbnailSize};
use kepler_replication::{Budget, Handles, Share};
use kepler_store::Store;
use kepler_types::name::Name;
use kepler_types::version::Content;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::{Semaphore, oneshot};
use tracing::{debug, warn};

use self::ahead::PhotoQueue;
pub use self::ahead::Prerenderer;
use self::cache::Cache;
use self::remote::RemoteRenderers;
use crate::{OpenFile, ReadError};

/// The largest image file that this process decodes, and the bytes of all images that are loaded at once.
const SOURCE_BYTES: usize = 32 << 20;

/// The least that a loaded image counts, which limits how many are fetched at once.
const MIN_SOURCE_BYTES: usize = 2 << 20;

/// The most requests that wait for a thumbnail to be made.
const MAX_WAITING: usize = 256;

/// The most images that are decoded at once, however many cores there are.
const MAX_DECODERS: usize = 4;

/// The most threads that read the cache, whose disk may hang.
const MAX_CACHE_READERS: usize = 16;

/// The most child processes at once. There is one for every two cores.
const MAX_CHILDREN: usize = 2;

/// The nice value of the threads that decode, which their child processes inherit.
const NICE: i32 = 15;

/// The same for a thumbnail that no client has asked for yet: the lowest priority.
const IDLE_NICE: i32 = 19;

#[derive(Debug, thiserror::Error)]
pub enum ThumbnailError {
    /// There is none.
    #[error("this file has no thumbnail: {0}")]
    None(#[from] NoThumbnail),
    /// The queue is full.
    #[error("too many thumbnails are waiting to be rendered")]
    Busy,
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl From<io::Error> for ThumbnailError {
    fn from(error: io::Error) -> Self {
        ReadError::Store(anyhow::Error::new(error).context("run a thumbnail decoder")).into()
    }
}

/// A thumbnail and its outcome for the metrics.
type ThumbnailResult = Result<(Vec<u8>, &'static str), ThumbnailError>;

/// Makes and caches thumbnails.
pub struct Thumbnails {
    store: Store,
    cache: Arc<Cache>,
    waiting: Semaphore,
    sources: Budget,
    cache_readers: Arc<Semaphore>,
    decoders: Arc<Semaphore>,
    decoding: Budget,
    children: Arc<Semaphore>,
    sandbox: Sandbox,
    remote: RemoteRenderers,
    /// Limits the requests to other members, as `children` does the local work.
    remote_requests: Semaphore,
    has_cache: bool,
    uploaded: PhotoQueue,
    outcomes: Family<[(&'static str, &'static str); 1], Counter>,
}

impl Thumbnails {
    /// Thumbnails with a cache of `cache_bytes` in `folder`.
    pub fn new(handles: &Handles, folder: PathBuf, cache_bytes: u64) -> Self {
        let outcomes = Family::default();
        let cached_bytes = Gauge::default();
        handles.metrics.register(|registry| {
            registry.register("thumbnails", "Thumbnail requests by outcome", outcomes.clone());
            registry.register(
                "thumbnail_cache_bytes",
                "Disk space of cached thumbnails",
                cached_bytes.clone(),
            );
        });
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let thumbnails = Self {
            store: handles.store.clone(),
            cache: Arc::new(Cache::new(folder, cache_bytes, cached_bytes)),
            waiting: Semaphore::new(MAX_WAITING),
            sources: Budget::new(SOURCE_BYTES),
            cache_readers: Arc::new(Semaphore::new(MAX_CACHE_READERS)),
            decoders: Arc::new(Semaphore::new(cores.min(MAX_DECODERS))),
            decoding: Budget::new(DECODING_BYTES),
            children: Arc::new(Semaphore::new((cores / 2).clamp(1, MAX_CHILDREN))),
            sandbox: Sandbox::default(),
            remote: RemoteRenderers::new(handles),
            remote_requests: Semaphore::new(MAX_CHILDREN),
            has_cache: cache_bytes > 0,
            uploaded: PhotoQueue::default(),
            outcomes,
        };
        for outcome in ["cached", "rendered", "fetched", "refused", "busy", "prepared", "skipped"] {
            thumbnails.outcomes.get_or_create(&[("outcome", outcome)]).inc_by(0);
        }
        thumbnails
    }

    /// The thumbnail of a file, as a JPEG.
    pub async fn of(&self, file: &OpenFile, size: ThumbnailSize) -> Result<Vec<u8>, ThumbnailError> {
        let found = self.find_or_render(file, size, NICE).await;
        let outcome = match &found {
            Ok((_, outcome)) => *outcome,
            Err(ThumbnailError::None(_)) => "refused",
            Err(ThumbnailError::Busy) => "busy",
            Err(ThumbnailError::Read(_)) => return found.map(|(jpeg, _)| jpeg),
        };
        self.count(outcome);
        found.map(|(jpeg, _)| jpeg)
    }

    /// Has the thumbnails of a new file rendered in the background, if that is slow on demand.
    pub fn note_upload(&self, name: &Name) {
        if self.has_cache && ahead::is_heic(name) && !self.uploaded.push(name) {
            self.count("skipped");
        }
    }

    /// Removes the thumbnails that were not used for long, and all of them if the disk is nearly full.
    pub async fn sweep(&self) -> Result<(), ReadError> {
        let cache = self.cache.clone();
        let nearly_full = self.is_nearly_full().await;
        let sweeping = tokio::task::spawn_blocking(move || cache.sweep(SystemTime::now(), nearly_full));
        sweeping.await.map_err(|error| ReadError::Store(error.into()))
    }

    async fn find_or_render(&self, file: &OpenFile, size: ThumbnailSize, nice: i32) -> ThumbnailResult {
        match self.find_or_render_locally(file, size, nice).await {
            Err(ThumbnailError::None(
                lack @ (NoThumbnail::NeedsSandbox | NoThumbnail::NeedsProgram { .. }),
            )) => self.fetch(file, size, lack).await,
            Err(ThumbnailError::None(lack @ NoThumbnail::DecoderFailed))
                if self.sandbox.has_broken_decoder() =>
            {
                self.fetch(file, size, lack).await
            }
            found => found,
        }
    }

    /// Gets a thumbnail from another member, and caches it. If none can render it, the error is this node's `lack`.
    async fn fetch(&self, file: &OpenFile, size: ThumbnailSize, lack: NoThumbnail) -> ThumbnailResult {
        let content = file.version.content.as_ref().ok_or(lack)?;
        let _waiting = self.waiting.try_acquire().map_err(|_| ThumbnailError::Busy)?;
        let _asking = self.remote_requests.acquire().await.expect("never closed");
        let nodes = self.remote.candidates(content.root);
        let jpeg = self.remote.render(nodes, &file.version, size).await?.ok_or(lack)??;
        if !self.is_nearly_full().await {
            let cache = self.cache.clone();
            let key = entry::key(content, size);
            let value = jpeg.clone();
            let caching = tokio::task::spawn_blocking(move || cache.put(&key, &value));
            if let Err(error) = caching.await.map_err(io::Error::other)? {
                warn!(%error, "could not cache a thumbnail");
            }
        }
        Ok((jpeg, "fetched"))
    }

    async fn find_or_render_locally(
        &self,
        file: &OpenFile,
        size: ThumbnailSize,
        nice: i32,
    ) -> ThumbnailResult {
        let content = file.version.content.as_ref().filter(|content| content.size > 0);
        let content = content.ok_or(NoThumbnail::Unsupported)?;
        let key = entry::key(content, size);
        let bytes = content.size;
        if let Some(cached) = self.cached(&key).await.filter(is_final) {
            return Ok((cached?, "cached"));
        }
        let _waiting = self.waiting.try_acquire().map_err(|_| ThumbnailError::Busy)?;
        let share = self.sources.take(MIN_SOURCE_BYTES).await;
        let start = load(file, bytes.min(Format::SIGNATURE_BYTES)).await?;
        drop(share);
        let format = Format::of(&start).ok_or(NoThumbnail::Unsupported)?;
        let order = RenderOrder { content: content.clone(), size, makes_both: format == Format::Heif, nice };
        if format.has_bounded_decoder() {
            match self.render_here(file, order.clone(), &key).await {
                Err(ThumbnailError::None(NoThumbnail::TooManyPixels | NoThumbnail::TooManyBytes))
                    if format == Format::Jpeg => {}
                found => return found,
            }
        }
        let converter = Converter::new(&self.sandbox, format)?;
        // The built-in decoders need no Landlock.
        if !matches!(format, Format::Jpeg | Format::Image(_)) && self.sandbox.lacks_confinement() {
            return Err(NoThumbnail::NeedsSandbox.into());
        }
        let permit = self.children.clone().acquire_owned().await.expect("never closed");
        // Another request may have made it meanwhile.
        if let Some(cached) = self.cached(&key).await.filter(is_final) {
            return Ok((cached?, "cached"));
        }
        let input = Excerpt::load::<_, _, ThumbnailError>(format, bytes, |range| file.read(range)).await?;
        self.run(order, permit, move |size, reserve| converter.render(&input, size, reserve)).await
    }

    /// Decodes an image in this process.
    async fn render_here(&self, file: &OpenFile, order: RenderOrder, key: &str) -> ThumbnailResult {
        let bytes = order.content.size;
        if bytes > SOURCE_BYTES as u64 {
            return Err(NoThumbnail::TooManyBytes.into());
        }
        let share = self.sources.take((bytes as usize).max(MIN_SOURCE_BYTES)).await;
        // Another request may have made it meanwhile.
        if let Some(cached) = self.cached(key).await {
            return Ok((cached?, "cached"));
        }
        let source = load(file, bytes).await?;
        let permits = (share, self.decoders.clone().acquire_owned().await.expect("never closed"));
        self.run(order, permits, move |size, reserve| Ok(kepler_media::render(&source, size, reserve))).await
    }

    async fn cached(&self, key: &str) -> Option<RenderResult> {
        let cache = self.cache.clone();
        let key = key.to_owned();
        let permit = self.cache_readers.clone().acquire_owned().await.expect("never closed");
        let reading = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            cache.get(&key)
        });
        entry::decode(reading.await.ok()??, wall_clock())
    }

    /// Calls `render` in a thread, and caches its result. The thread owns the permits, so they outlast a client that
    /// disconnects.
    async fn run(
        &self,
        order: RenderOrder,
        permits: impl Send + 'static,
        render: impl FnOnce(ThumbnailSize, &dyn Fn(usize) -> Share) -> io::Result<RenderResult> + Send + 'static,
    ) -> ThumbnailResult {
        let cache = (!self.is_nearly_full().await).then(|| self.cache.clone());
        let decoding = self.decoding.clone();
        let (sender, receiver) = oneshot::channel();
        // A thread cannot raise its priority again, so it is not one of the runtime's.
        std::thread::Builder::new().name("thumbnail".to_owned()).spawn(move || {
            // On Linux this changes only the calling thread.
            if let Err(error) = rustix::process::setpriority_process(None, order.nice) {
                debug!(%error, "could not lower the priority of a thread");
            }
            let reserve = |bytes| futures::executor::block_on(decoding.take(bytes));
            let size = if order.makes_both { ThumbnailSize::Large } else { order.size };
            let rendering = std::panic::AssertUnwindSafe(|| render(size, &reserve));
            let rendered = std::panic::catch_unwind(rendering).unwrap_or(Ok(Err(NoThumbnail::Damaged)));
            let rendered = rendered.map(|rendered| order.finish(rendered, cache.as_deref(), &reserve));
            drop(permits);
            // The client may have disconnected.
            let _ = sender.send(rendered);
        })?;
        let rendered = receiver.await.map_err(io::Error::other)??;
        Ok((rendered?, "rendered"))
    }

    fn count(&self, outcome: &'static str) {
        self.outcomes.get_or_create(&[("outcome", outcome)]).inc();
    }

    /// Whether the disk has no room to spare for a cache.
    async fn is_nearly_full(&self) -> bool {
        !self.store.space().usage().await.is_ok_and(|usage| usage.room_left().is_none())
    }
}

/// What a thread is to render.
#[derive(Clone)]
struct RenderOrder {
    content: Content,
    size: ThumbnailSize,
    /// Decoding takes as long for either size, so the large thumbnail is rendered, and the small one is made from it.
    makes_both: bool,
    nice: i32,
}

impl RenderOrder {
    /// Caches what was rendered, and returns the size that was asked for.
    fn finish(
        &self,
        rendered: RenderResult,
        cache: Option<&Cache>,
        reserve: &dyn Fn(usize) -> Share,
    ) -> RenderResult {
        let keep = |size, rendered: &RenderResult| {
            if let Some((cache, value)) = cache.zip(entry::encode(rendered, wall_clock()))
                && let Err(error) = cache.put(&entry::key(&self.content, size), &value)
            {
                warn!(%error, "could not cache a thumbnail");
            }
        };
        if !self.makes_both {
            keep(self.size, &rendered);
            return rendered;
        }
        let small = match &rendered {
            Ok(large) => kepler_media::render(large, ThumbnailSize::Small, reserve),
            Err(refusal) => Err(*refusal),
        };
        keep(ThumbnailSize::Large, &rendered);
        keep(ThumbnailSize::Small, &small);
        if self.size == ThumbnailSize::Small { small } else { rendered }
    }
}

/// Whether a cached result is the answer. A child process may still decode a JPEG that is too large for this one.
fn is_final(cached: &RenderResult) -> bool {
    *cached != Err(NoThumbnail::TooManyPixels)
}

/// The first `bytes` of a file.
async fn load(file: &OpenFile, bytes: u64) -> Result<Vec<u8>, ReadError> {
    let mut source = Vec::with_capacity(bytes as usize);
    let mut pieces = file.read(0..bytes);
    while let Some(piece) = pieces.try_next().await? {
        source.extend_from_slice(&piece);
    }
    Ok(source)
}
