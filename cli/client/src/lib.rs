//! A client library for KeplerFS, with the transfer engine of the `kepler` command.
//!
//! - Every downloaded byte is verified against the file's CID.
//! - A request fails over to the next address. A write whose answer is lost is repeated only if that cannot undo another
//!   client's write.
//! - Large files are uploaded in parts. Interrupted transfers of local files resume, and unchanged chunks are not sent again.
//!
//! ```no_run
//! use kepler_client::{Client, PutOptions};
//!
//! # async fn example() -> Result<(), kepler_client::Error> {
//! let client = Client::builder("http://nas:3000,http://pi:3000").token("ID.SECRET").build()?;
//! client.put("notes/today.txt", "buy milk", PutOptions::new()).await?;
//!
//! let mut text = Vec::new();
//! let file = client.get("notes/today.txt", &mut text).await?;
//! text.extend(b" and tea");
//! client.put("notes/today.txt", text, PutOptions::new().if_version(file.version)).await?;
//! # Ok(()) }
//! ```
//!
//! The functions need a Tokio runtime, and print nothing. A program that compiles against one release compiles against every
//! later one.

#![warn(missing_docs)]

mod error;
mod file;
mod options;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use indicatif::ProgressBar;
use kepler_local::links::refuse_foreign;
use kepler_local::platform::folder::Folder;
use kepler_local::platform::{files, flush};
use kepler_protocol::api::Durability as Level;
use kepler_protocol::api::endpoint::DeleteFile;
use kepler_requests::Failure;
use kepler_requests::given::parse;
use kepler_requests::login::{self, Login, LoginOptions};
use kepler_transfer::download::{self, Download, DownloadItem, Options};
use kepler_transfer::stage::{Target, stage};
use kepler_transfer::upload::{self, Reuse, Source, Upload};
use kepler_transfer::{Remote, head_of, look_up};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

pub use self::error::{Effect, Error, ErrorKind};
pub use self::file::FileInfo;
pub use self::options::{Durability, PutOptions};

/// A connection to one cluster. Clones share their connections.
///
/// Files are named by their paths in the store, such as `photos/cat.jpg`.
#[derive(Clone)]
pub struct Client {
    requests: kepler_requests::Client,
    timeout: Option<Duration>,
}

/// The settings of a [`Client`].
#[derive(Clone)]
#[must_use]
pub struct Builder(LoginOptions);

impl Builder {
    /// Sets the access key (`ID.SECRET`) or the API token.
    pub fn token(self, token: impl Into<String>) -> Self {
        Self(LoginOptions { token: Some(token.into()), ..self.0 })
    }

    /// Trusts the CA certificates in this PEM file instead of the system's.
    pub fn ca_file(self, path: impl Into<PathBuf>) -> Self {
        Self(LoginOptions { ca_file: Some(path.into()), ..self.0 })
    }

    /// Makes the client. No request is sent yet.
    ///
    /// # Errors
    /// An address, the token or the CA file is invalid.
    pub fn build(self) -> Result<Client, Error> {
        let LoginOptions { url, token, ca_file } = self.0.cleaned();
        Client::of(&Login { url: url.unwrap_or_default(), token, ca_file, cluster: None })
    }
}

impl Client {
    /// Begins a client for one address, or for several nodes of a cluster with commas between them.
    pub fn builder(urls: impl Into<String>) -> Builder {
        Builder(LoginOptions { url: Some(urls.into()), ..LoginOptions::default() })
    }

    /// A client with the settings of the `kepler` command: `KEPLER_URL`, `KEPLER_TOKEN` and `KEPLER_CA_FILE`, and otherwise
    /// what `kepler login` has saved.
    ///
    /// # Errors
    /// A setting or the saved login is invalid.
    pub fn from_env() -> Result<Self, Error> {
        let given = LoginOptions {
            url: std::env::var("KEPLER_URL").ok(),
            token: std::env::var("KEPLER_TOKEN").ok(),
            ca_file: std::env::var_os("KEPLER_CA_FILE").filter(|path| !path.is_empty()).map(PathBuf::from),
        };
        // Without a home folder there is no saved login.
        let saved = login::path().map_or(Ok(None), |path| Login::load(&path)).map_err(Error::new)?;
        Self::of(&Login::choose(given.cleaned(), saved))
    }

    /// The same client, whose calls fail with [`ErrorKind::Unavailable`] after `timeout`. A listing gets that long for each name.
    /// A write that times out has [`Effect::Unknown`].
    ///
    /// By default a call may take any time, as long as it makes progress.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self.clone() }
    }

    /// Stores bytes as a file.
    ///
    /// # Errors
    /// [`Error::effect`] tells whether the file may have been stored nevertheless.
    pub async fn put(
        &self,
        name: &str,
        content: impl Into<Vec<u8>>,
        options: PutOptions,
    ) -> Result<FileInfo, Error> {
        self.write(self.store(name, Source::Bytes(Bytes::from(content.into())), options)).await
    }

    /// Stores a local file. If another program changes it meanwhile, it is sent again, and a mixture is never stored.
    ///
    /// # Errors
    /// As [`Client::put`], or the file cannot be read.
    pub async fn put_file(
        &self,
        name: &str,
        path: impl AsRef<Path>,
        options: PutOptions,
    ) -> Result<FileInfo, Error> {
        self.write(self.store(name, Source::File(path.as_ref().to_owned()), options)).await
    }

    /// Writes a file's content to `target`, such as a `Vec<u8>`. Each chunk is verified before it is written.
    ///
    /// # Errors
    /// The file does not exist or cannot be read. `target` may then have a correct first part of it.
    pub async fn get(&self, name: &str, target: &mut (impl AsyncWrite + Unpin)) -> Result<FileInfo, Error> {
        self.read(self.copy(name, target)).await
    }

    /// Downloads a file to `path`, with its stored mode and time. An existing file is replaced once the new one is complete
    /// and durable.
    ///
    /// # Errors
    /// As [`Client::get`], or the disk fails. A hidden partial file then stays beside `path`, and the next call resumes it.
    pub async fn get_file(&self, name: &str, path: impl AsRef<Path>) -> Result<FileInfo, Error> {
        self.read(self.save(name, path.as_ref())).await
    }

    /// Describes a file. Returns `None` if there is none, or if the key may not read it.
    ///
    /// # Errors
    /// The cluster does not answer, or refuses the key.
    pub async fn stat(&self, name: &str) -> Result<Option<FileInfo>, Error> {
        let head = self.read(head_of(&self.requests, &parse(name).map_err(Error::new)?)).await?;
        Ok(head.as_ref().map(FileInfo::of))
    }

    /// Lists the names that start with `prefix`, in byte order. A name that ends in a slash is a folder.
    ///
    /// The stream ends with an error if too few nodes are up to confirm that no name is missing.
    pub fn list<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Stream<Item = Result<FileInfo, Error>> + Send + Unpin + 'a {
        let entries = kepler_requests::files(self.requests.pages(prefix, None, true)).boxed();
        let files = futures::stream::try_unfold(entries, move |mut entries| async move {
            let entry = self.read(entries.try_next()).await?;
            Ok(entry.map(|entry| (FileInfo::of(&Remote::listed(&entry)), entries)))
        });
        files.boxed()
    }

    /// Deletes a file. It stays in the trash if its folder keeps history.
    ///
    /// # Errors
    /// There is no such file, or as [`Client::put`].
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        let name = parse(name).map_err(Error::new)?;
        let delete = DeleteFile { name, version: None, durability: Level::default() };
        self.write(self.requests.call(delete).send()).await
    }

    fn of(login: &Login) -> Result<Self, Error> {
        Ok(Self { requests: kepler_requests::Client::new(login).map_err(Error::new)?, timeout: None })
    }

    fn read<T>(
        &self,
        call: impl Future<Output = anyhow::Result<T>>,
    ) -> impl Future<Output = Result<T, Error>> {
        self.in_time(Box::pin(call), kepler_requests::Effect::NotApplied)
    }

    fn write<T>(
        &self,
        call: impl Future<Output = anyhow::Result<T>>,
    ) -> impl Future<Output = Result<T, Error>> {
        self.in_time(Box::pin(call), kepler_requests::Effect::Unknown)
    }

    /// Waits for a call. If it times out, its error has this `effect`.
    async fn in_time<T>(
        &self,
        call: impl Future<Output = anyhow::Result<T>>,
        effect: kepler_requests::Effect,
    ) -> Result<T, Error> {
        let Some(timeout) = self.timeout else { return call.await.map_err(Error::new) };
        let outcome = tokio::time::timeout(timeout, call).await.unwrap_or_else(|_| {
            let reason = format!("the call timed out after {timeout:?}");
            Err(Failure::Unreachable {
                url: self.requests.nodes.to_string(),
                reason,
                effect,
                proxy_status: None,
            }
            .into())
        });
        outcome.map_err(Error::new)
    }

    async fn store(&self, name: &str, source: Source, options: PutOptions) -> anyhow::Result<FileInfo> {
        let upload = Upload { reuse: Reuse::Invisibly, ..options.apply(Upload::new(source, parse(name)?)) };
        let receipt = upload::store(&self.requests, &upload, &ProgressBar::hidden()).await?;
        Ok(FileInfo::stored(receipt, upload.media_type()))
    }

    async fn copy(&self, name: &str, target: &mut (impl AsyncWrite + Unpin)) -> anyhow::Result<FileInfo> {
        let file = self.regular_file(name).await?;
        let mut download =
            Download::new(&download::Source::new(&self.requests, &file), 0, Options::default())?;
        while let Some(piece) = download.next_piece().await? {
            let DownloadItem::Chunk(chunk) = piece else { anyhow::bail!("a part of {name} is unavailable") };
            target.write_all(chunk.bytes()).await.context("write")?;
        }
        target.flush().await.context("write")?;
        Ok(FileInfo::of(&file))
    }

    async fn save(&self, name: &str, path: &Path) -> anyhow::Result<FileInfo> {
        let file = self.regular_file(name).await?;
        refuse_foreign(path)?;
        let existing = path.symlink_metadata().ok();
        let is_replaceable = existing.as_ref().is_none_or(|found| found.is_file());
        let not_a_file = || Failure::Usage(format!("{} is not a regular file", path.display()));
        anyhow::ensure!(is_replaceable, not_a_file());
        let base = path.file_name().ok_or_else(not_a_file)?;
        let parent = path.parent().unwrap_or(path).join(".");
        let folder =
            Folder::open(&parent).with_context(|| format!("open the folder of {}", path.display()))?;
        let meta = file.meta();
        // Without a stored mode, a private file that is replaced stays private.
        let mode = meta.mode.or(existing.as_ref().and_then(files::mode).map(|mode| mode & 0o777));
        let target = Target { folder: &folder, base, mode, mtime: meta.mtime };
        let options = Options { similar: folder.read(base).ok().map(Arc::new), ..Options::default() };
        let source = download::Source::new(&self.requests, &file);
        let staged = stage(&source, target, options, &ProgressBar::hidden()).await?;
        staged.publish(base, true).with_context(|| format!("rename to {}", path.display()))?;
        let flushed = tokio::task::spawn_blocking(move || {
            flush::path(&parent).and_then(|()| flush::drive_cache(&parent))
        });
        flushed.await?.with_context(|| format!("write {}", path.display()))?;
        Ok(FileInfo::of(&file))
    }

    async fn regular_file(&self, name: &str) -> anyhow::Result<Remote> {
        let file = look_up(&self.requests, &parse(name)?, None).await?;
        let has_content = !file.name.is_folder() && file.meta().link().is_none();
        anyhow::ensure!(has_content, Failure::Usage(format!("{name} is a folder or a symbolic link")));
        Ok(file)
    }
}

impl std::fmt::Debug for Client {
    /// Shows the addresses, and never the token.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Client").field(&self.requests.nodes.to_string()).finish()
    }
}
