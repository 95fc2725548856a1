//! A file's way from a node to the disk: every chunk is verified against the file's root CID here, so a gateway that lies is
//! caught, and a fetch that broke off goes on where it ended.

pub mod named;
pub mod patch;
pub mod salvage;
mod sparse;

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io::{Read, Write};
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytesize::ByteSize;
use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use indicatif::ProgressBar;
use kepler_local::item::Time;
use kepler_local::platform::flush;
use kepler_local::platform::folder::Folder;
use kepler_protocol::api::Inexact;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::holes::Holes;
use kepler_protocol::manifest::Walk;
use kepler_protocol::name::Name;
use kepler_requests::{Client, Failure};
use percent_encoding::percent_decode_str;
use reqwest::Method;
use tokio::sync::{Mutex, MutexGuard};
use unicode_normalization::UnicodeNormalization as _;

use self::named::{Leaves, Named, NoManifest};
use self::salvage::{lacks_chunk, salvage};
use self::sparse::Sparse;

/// Chunks on their way at the same time.
const IN_FLIGHT: usize = 4;

/// A file as the node describes it: only the CID is relied on.
pub struct Remote {
    /// The root CID.
    pub root: ChunkId,
    /// Bytes.
    pub size: u64,
    /// The version, where the node named it.
    pub version: Option<String>,
    /// How long ago it was written by the node's clock, in whole seconds; none within the first.
    pub age: Option<Duration>,
    /// Where it leads, if it is a symbolic link: then it has no bytes. For people.
    pub link: Option<String>,
    /// By which name it may be read where the node gives no chunks.
    pub name: Option<Name>,
    /// Whether the download fails, instead of warning, where an older node leaves the CID unconfirmed.
    pub needs_proof: bool,
    /// The permission bits that were stored with it.
    pub mode: Option<u32>,
    /// The modification time that was stored with it.
    pub mtime: Option<Time>,
    /// Whether [`fetch`] leaves holes for chunks that are unavailable, instead of failing.
    pub may_have_holes: bool,
    /// Whether a majority answered the lookup.
    pub is_confirmed: bool,
}

impl Remote {
    /// Of a file of which a listing told.
    pub const fn listed(root: ChunkId, size: u64) -> Self {
        Self {
            root,
            size,
            version: None,
            age: None,
            link: None,
            name: None,
            needs_proof: false,
            mode: None,
            mtime: None,
            may_have_holes: false,
            is_confirmed: false,
        }
    }
}

/// A file that was fetched and verified, and has not got its name yet.
pub struct Fetched<'a> {
    folder: &'a Folder,
    partial: OsString,
    _turn: MutexGuard<'static, ()>,
    /// The file.
    pub file: File,
    /// How many bytes of it were there already.
    pub resumed: u64,
    /// What it lacks; nothing, unless the file is [`Remote::may_have_holes`].
    pub holes: Holes,
}

impl Fetched<'_> {
    /// Writes the file to the disk. If it got its name first, a power cut could leave that name with an empty file.
    ///
    /// # Errors
    /// The disk fails or is full.
    pub async fn flush(&self) -> Result<()> {
        let file = self.file.try_clone()?;
        // Concurrent flushes share the file system's commits.
        tokio::task::spawn_blocking(move || flush::file(&file)).await?.context("flush")
    }

    /// Gives the file its name. With `replace` false nothing that is there is replaced.
    ///
    /// # Errors
    /// As [`Folder::rename`].
    pub fn publish(&self, base: &OsStr, replace: bool) -> std::io::Result<()> {
        let renamed = self.folder.rename(&self.partial, base, replace);
        // Where no disk takes the name the same command could not go on either.
        if renamed.as_ref().is_err_and(|error| error.kind() == std::io::ErrorKind::InvalidFilename) {
            let _ = self.folder.remove(&self.partial);
        }
        renamed
    }

    /// Removes the file.
    ///
    /// # Errors
    /// Whatever the disk says.
    pub fn give_up(&self) -> Result<()> {
        Ok(self.folder.remove(&self.partial)?)
    }
}

/// Asks for the head of a name, or a version of it.
///
/// # Errors
/// As [`Client::send`]; or the answer makes no sense.
pub async fn look_up(client: &Client, name: &Name, version: Option<&str>) -> Result<Remote> {
    let request = |method: Method| {
        let request = client.request(method, &Client::file_path(name));
        match version {
            Some(version) => request.query(&[("version", version)]),
            None => request.query(&[("as_of", client.as_of.as_ref().map(|past| &past.token))]),
        }
    };
    let mut response = client.send(request(Method::HEAD)).await;
    // An answer to HEAD has no body that could say what is wrong; one to GET has.
    if let Err(error) = &response
        && matches!(error.downcast_ref(), Some(Failure::Problem(_)))
    {
        response = client.send(request(Method::GET)).await;
    }
    let response = response.map_err(|error| match error.downcast::<Failure>() {
        Ok(Failure::Problem(mut problem)) if problem.status == 404 => {
            problem.detail = format!("{}: `kepler ls` lists the files", problem.detail);
            Failure::Problem(problem).into()
        }
        Ok(other) => other.into(),
        Err(other) => other,
    })?;
    let header = |name: &str| response.headers().get(name).and_then(|v| v.to_str().ok());
    if let Some(problem) = header("kepler-inexact") {
        client.warn_inexact(&Inexact { name: name.clone(), problem: problem.to_owned() });
    }
    let missing = |what: &str| Failure::Untrusted(format!("its response has no valid {what}"));
    let date = |name: &str| header(name).and_then(|date| httpdate::parse_http_date(date).ok());
    let (now, written) = (date("date"), date("last-modified"));
    let attribute = |key| attribute(header("kepler-attributes")?, key);
    Ok(Remote {
        root: header("kepler-cid").and_then(|v| v.parse().ok()).ok_or_else(|| missing("Kepler-Cid"))?,
        size: header("content-length")
            .and_then(|v| v.parse().ok())
            .ok_or_else(|| missing("Content-Length"))?,
        version: header("etag").map(|tag| tag.trim_matches('"').to_owned()),
        link: attribute("link"),
        mode: attribute("mode").and_then(|mode| u32::from_str_radix(&mode, 8).ok()).map(|mode| mode & 0o777),
        mtime: attribute("mtime").as_deref().and_then(Time::parse),
        name: Some(name.clone()),
        needs_proof: false,
        may_have_holes: false,
        is_confirmed: header("kepler-consistency") == Some("majority"),
        age: now.zip(written).map(|(now, written)| now.duration_since(written).unwrap_or_default()),
    })
}

/// One value of the `Kepler-Attributes` header, which is encoded like a query string.
fn attribute(attributes: &str, key: &str) -> Option<String> {
    let value = attributes.split('&').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='))?;
    Some(percent_decode_str(value).decode_utf8_lossy().into_owned())
}

/// Whether `length` bytes of here are those of a file in the store. Only the manifest is fetched, and nothing where there is one chunk.
///
/// # Errors
/// As [`Client::chunk`], and when the file cannot be read.
pub async fn is_same(client: &Client, remote: &Remote, length: u64, mut bytes: impl Read) -> Result<bool> {
    Ok(length == remote.size && verified_prefix(client, remote, length, &mut bytes).await? == length)
}

/// Fetches a file into a partial one in `folder`, or goes on with it. What breaks off in the middle stays there. At no moment
/// it is open to more people than `mode` lets in.
///
/// # Errors
/// As [`copy_verified`], and whatever the disk says.
pub async fn fetch<'a>(
    client: &Client,
    remote: &Remote,
    folder: &'a Folder,
    base: &OsStr,
    mode: u32,
    bar: &ProgressBar,
) -> Result<Fetched<'a>> {
    let partial = partial(base, remote.root);
    let turn = take_turn(&partial).await;
    let mut file = folder.own_file(&partial, mode).with_context(|| format!("open {}", partial.display()))?;
    if let Err(std::fs::TryLockError::WouldBlock) = file.try_lock() {
        anyhow::bail!("another kepler process is downloading {}: wait for it to finish", base.display());
    }
    let resumed = match verified_prefix(client, remote, file.metadata()?.len(), &mut file).await {
        Err(error) if remote.may_have_holes && lacks_chunk(&error) => 0,
        resumed => resumed?,
    };
    file.set_len(resumed)?;
    let mut sparse = Sparse::new(&file, resumed);
    bar.inc(resumed);
    let mut copied =
        copy_verified(client, remote, resumed, &mut sparse, bar).await.map(|()| Holes::default());
    if remote.may_have_holes && copied.as_ref().is_err_and(lacks_chunk) {
        copied = salvage(client, remote, sparse.position, &mut sparse, bar).await;
    }
    let holes = copied.map_err(|error| {
        let have = sparse.flush().map_or(0, |()| sparse.position);
        if have == 0 {
            // Nothing to resume from, so nothing is left behind.
            let _ = folder.remove(&partial);
            return error;
        }
        let (have, all) = (ByteSize(have), ByteSize(remote.size));
        error.context(format!("{have} of {all} are kept: run the same command to resume"))
    })?;
    Ok(Fetched { folder, partial, _turn: turn, file, resumed, holes })
}

/// Keeps two fetches of this process out of one partial file. They meet there if their contents are equal and their names
/// are very long, or differ only in a way that the disk ignores.
async fn take_turn(partial: &OsStr) -> MutexGuard<'static, ()> {
    static TURNS: [Mutex<()>; 1024] = [const { Mutex::const_new(()) }; 1024];
    let folded: String = partial.to_string_lossy().to_uppercase().nfd().collect();
    TURNS[BuildHasherDefault::<DefaultHasher>::new().hash_one(folded) as usize % TURNS.len()].lock().await
}

/// Where a fetch is kept until it is whole. The root CID is in the name: only the same content is resumed.
fn partial(base: &OsStr, root: ChunkId) -> OsString {
    let base = base.to_string_lossy();
    // A file name has 255 bytes at most.
    let base = if base.len() > 150 { "" } else { &*base };
    format!(".{base}.{root}.part").into()
}

/// Whether a file is called as partial ones are.
pub fn is_partial(name: &OsStr) -> bool {
    partial_of(name).is_some()
}

/// Of which file a partial one is, as far as its name says, and the root CID.
fn partial_of(name: &OsStr) -> Option<(&str, ChunkId)> {
    let (base, root) = name.to_str()?.strip_prefix('.')?.strip_suffix(".part")?.rsplit_once('.')?;
    Some((base, root.parse().ok()?))
}

/// Removes the partial files of a folder that no fetch goes on with: those that are not `wanted`, by the names of their files
/// (empty of a long one) and their root CIDs. What others are fetching now stays, and so does what cannot be removed.
pub fn sweep(folder: &Folder, wanted: impl Fn(&str, ChunkId) -> bool) {
    for name in folder.names().into_iter().flatten().flatten() {
        if partial_of(&name).is_some_and(|(base, root)| !wanted(base, root))
            && folder.read(&name).is_ok_and(|file| file.try_lock().is_ok())
        {
            let _ = folder.remove(&name);
        }
    }
}

/// How many of the first `have` bytes are whole chunks of this very file.
async fn verified_prefix(client: &Client, remote: &Remote, have: u64, file: &mut impl Read) -> Result<u64> {
    let have = have.min(remote.size);
    if have == 0 {
        return Ok(0);
    }
    let mut walk = walk(remote, 0)?;
    let mut kept = 0;
    let name = loop {
        while let Some(leaf) = walk.poll_leaf() {
            if kept + leaf.take > have || !continues_with(file, leaf.id, leaf.take).await? {
                return Ok(kept);
            }
            kept += leaf.take;
        }
        let Some(node) = walk.poll_wanted() else { return Ok(kept) };
        match (load(client, &mut walk, node).await, &remote.name) {
            (Err(error), Some(name)) if node == remote.root && is_refused(&error) => break name,
            (loaded, _) => loaded?,
        }
    };
    // A key for one folder gets the manifest only by the file's name.
    let mut leaves = Leaves::new(Named::new(client, name, remote), remote, 0)?;
    loop {
        let next = match leaves.next_leaf().await {
            Err(error) if is_refused(&error) || error.is::<NoManifest>() => None,
            next => next?,
        };
        let Some(leaf) = next else { return Ok(kept) };
        if kept + leaf.take > have || !continues_with(file, leaf.id, leaf.take).await? {
            return Ok(kept);
        }
        kept += leaf.take;
    }
}

/// Whether the next `length` bytes of the file are the chunk `id`.
async fn continues_with(file: &mut impl Read, id: ChunkId, length: u64) -> Result<bool> {
    let mut bytes = vec![0; usize::try_from(length)?];
    file.read_exact(&mut bytes).context("read the local file")?;
    // Lets other transfers run between two chunks.
    tokio::task::yield_now().await;
    Ok(id.matches(&bytes))
}

async fn load(client: &Client, walk: &mut Walk, node: ChunkId) -> Result<()> {
    let chunk = client.chunk(node).await?;
    Ok(walk.handle_node(&chunk).map_err(|e| Failure::Untrusted(e.to_string()))?)
}

/// The chunks from `start` on.
fn walk(remote: &Remote, start: u64) -> Result<Walk> {
    Ok(Walk::new(remote.root, remote.size, start..remote.size)
        .map_err(|e| Failure::Untrusted(e.to_string()))?)
}

/// Copies the file's bytes from `start` on, each chunk only after it was verified.
///
/// # Errors
/// As [`Client::chunk`], and what `target` says.
pub async fn copy_verified(
    client: &Client,
    remote: &Remote,
    start: u64,
    target: &mut impl Write,
    bar: &ProgressBar,
) -> Result<()> {
    if start > 0 && start == remote.size {
        return Ok(());
    }
    let mut written = start;
    let copied = copy_chunks(client, remote, &mut written, target, bar).await;
    // Only a key that may read everything gets chunks. A lost chunk is refused too, but then its root is not.
    if let Some(name) = &remote.name
        && written == start
        && copied.as_ref().is_err_and(is_refused)
        && (start == 0 || client.chunk(remote.root).await.as_ref().is_err_and(is_refused))
    {
        return Box::pin(named::copy(Named::new(client, name, remote), remote, start, target, bar)).await;
    }
    copied
}

/// Whether the node refuses a chunk of a file that it has just told of.
fn is_refused(error: &anyhow::Error) -> bool {
    let Some(Failure::Problem(problem)) = error.downcast_ref() else { return false };
    matches!(problem.status, 401 | 403 | 404)
}

async fn pace(client: &Client, bytes: &[u8]) {
    if let Some(limiter) = &client.limiter {
        limiter.pace(bytes.len()).await;
    }
}

fn is_whole(remote: &Remote, written: u64) -> Result<()> {
    if written == remote.size {
        return Ok(());
    }
    Err(Failure::Untrusted(format!("received {written} of {} bytes", remote.size)).into())
}

async fn copy_chunks(
    client: &Client,
    remote: &Remote,
    written: &mut u64,
    target: &mut impl Write,
    bar: &ProgressBar,
) -> Result<()> {
    let mut walk = walk(remote, *written)?;
    let mut ahead = FuturesOrdered::new();
    loop {
        while ahead.len() < IN_FLIGHT {
            let Some(leaf) = walk.poll_leaf() else { break };
            ahead.push_back(async move {
                let _admitted = client.admit(Some(leaf.take)).await;
                anyhow::Ok((client.chunk(leaf.id).await?, leaf))
            });
        }
        if ahead.len() < IN_FLIGHT
            && let Some(node) = walk.poll_wanted()
        {
            load(client, &mut walk, node).await?;
            continue;
        }
        let Some(next) = ahead.next().await else { break };
        let (chunk, leaf) = next?;
        let bytes = leaf.slice(&chunk).map_err(|e| Failure::Untrusted(e.to_string()))?;
        target.write_all(&bytes).context("write")?;
        bar.inc(leaf.take);
        *written += leaf.take;
    }
    target.flush().context("write")?;
    is_whole(remote, *written)
}

#[cfg(test)]
mod tests {
    use kepler_protocol::chunk::Codec;

    use super::*;

    #[test]
    fn only_partial_files_that_nobody_wants_are_swept() {
        let place = tempfile::tempdir().expect("a folder");
        let folder = Folder::open(place.path()).expect("open");
        let [old, new] = [&b"old"[..], b"new"].map(|bytes| ChunkId::of(Codec::Raw, bytes));
        let partials = [("f", old), ("f", new), ("g", old), ("busy", old)];
        let partials = partials.map(|(base, root)| partial(OsStr::new(base), root));
        let others = ["f", ".f.part", ".f.old.part"].map(OsString::from);
        for name in partials.iter().chain(&others) {
            std::fs::write(place.path().join(name), "half").expect("written");
        }
        let busy = folder.read(&partials[3]).expect("there");
        busy.lock().expect("free");
        sweep(&folder, |base, root| base == "g" || root == new);
        let is_there = |name: &OsString| place.path().join(name).exists();
        assert_eq!(partials.each_ref().map(is_there), [false, true, true, true]);
        assert!(others.iter().all(is_there));
    }
}
