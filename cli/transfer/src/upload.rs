//! Uploads: whole, in parts, or only the chunks that changed. A lost answer is settled by [`attempts`](crate::attempts).
//!
//! | module | owns |
//! | --- | --- |
//! | this file | which way a source is sent |
//! | `source`, [`snapshot`] | where the bytes come from, and whether they changed meanwhile |
//! | `request`, `body` | one attempt, and the progress of its body |
//! | `retry`, `unanswered` | the attempts of a command, which fails once no node is left to try; those that may still surface |
//! | `patch`, `intact` | the ranges in which a file differs from its stored version, or in which that is damaged |
//! | `zeros` | the runs of zeros that a body leaves out |
//! | `parts` | multipart uploads, which resume |
//! | `pages` | many small files in one request |

mod body;
mod intact;
mod pages;
mod parts;
mod patch;
mod request;
mod retry;
pub mod snapshot;
mod source;
mod unanswered;
mod zeros;

use std::fs::Metadata;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use indicatif::ProgressBar;
use kepler_protocol::api::{Durability, Receipt};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::file_meta::pinned;
use kepler_protocol::name::Name;
use kepler_requests::Client;
pub use kepler_requests::Condition;

pub use self::pages::{PAGED_UPLOADS, Pages, Turn};
pub use self::parts::LARGE;
pub use self::patch::Reuse;
pub use self::request::{Change, OversizedBodyError, Request};
use self::snapshot::ChangedFileError;
pub use self::source::{EmptyPipeError, Source};
pub use self::unanswered::UnansweredAttempts;
use crate::remote::Remote;

/// The pauses before a file that changed while it was read is sent again.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];

/// What is stored, and how.
#[derive(Clone)]
pub struct Upload {
    pub source: Source,
    /// The name to store them under.
    pub name: Name,
    /// The media type. Without one, it is guessed from the name.
    pub content_type: Option<String>,
    pub durability: Durability,
    pub condition: Condition,
    /// What is stored beside the bytes.
    pub attributes: Attributes,
    /// Whether the chunks of the stored version are reused.
    pub reuse: Reuse,
    /// Where the attempts that got no answer are noted. With it, each attempt is marked.
    pub unanswered: Option<UnansweredAttempts>,
    /// With it, a small file may share a request with others.
    pub turn: Option<Arc<Turn>>,
    /// Whether a quota is expected to refuse it. Its body then waits for that refusal, however small it is.
    pub lacks_room: bool,
    /// Whether [`store`] fails with [`EmptyPipeError`] if standard input, a pipe or a device has no bytes.
    pub refuses_empty_pipe: bool,
    /// Whether a patch keeps the short chunks at the file's end. It then stores less, but gives another CID than a whole upload.
    pub keeps_tail: bool,
}

impl Upload {
    /// An unconditional upload of the whole source, with the default durability and no attributes.
    pub fn new(source: Source, name: Name) -> Self {
        Self {
            source,
            name,
            content_type: None,
            durability: Durability::default(),
            condition: Condition::None,
            attributes: Attributes::default(),
            reuse: Reuse::Nothing,
            unanswered: None,
            turn: None,
            lacks_room: false,
            refuses_empty_pipe: false,
            keeps_tail: false,
        }
    }

    /// The media type that the file is stored with.
    pub fn media_type(&self) -> Option<String> {
        self.content_type.clone().or_else(|| content_type(&self.name))
    }
}

/// Stores a source. `bar` counts its bytes as they are sent.
///
/// A file is published only if it was the same from its first byte to its last, and is otherwise sent again. If a node
/// fails, the upload goes on through another, unless a different client has written the name meanwhile.
///
/// # Errors
/// The write fails or its outcome is unknown, the source cannot be read, or the file changed every time.
pub async fn store(client: &Client, upload: &Upload, bar: &ProgressBar) -> Result<Receipt> {
    store_described(client, upload, |_| Ok(upload.attributes.clone()), bar).await
}

/// As [`store`], with the attributes that `describe` gives for the state of the file that is sent.
pub async fn store_described(
    client: &Client,
    upload: &Upload,
    describe: impl Fn(&Metadata) -> Result<Attributes>,
    bar: &ProgressBar,
) -> Result<Receipt> {
    let mut upload = upload.clone();
    if let Source::Stdin = upload.source {
        upload.source = Source::piped().await?;
        if upload.refuses_empty_pipe && matches!(&upload.source, Source::Bytes(bytes) if bytes.is_empty()) {
            bail!(EmptyPipeError);
        }
    }
    let mut stable = Stable::default();
    loop {
        let snapshot = upload.source.snapshot().await?;
        if let Some(snapshot) = &snapshot {
            upload.attributes = describe(&snapshot.metadata)?;
        }
        let request =
            Request { client, upload: &upload, change: &Change::Whole, snapshot: snapshot.as_ref(), bar };
        match replace(request).await {
            Err(error) if ChangedFileError::caused(&error) => stable.pause(&upload.source).await?,
            stored => return stored,
        }
    }
}

/// Adds the upload's source to the version `base`, or creates the file if there is none. The bytes are never added twice.
///
/// # Errors
/// As [`store`]. The status 412 means that another client was first, and that nothing was added.
pub async fn append(
    client: &Client,
    upload: &Upload,
    base: Option<&Remote>,
    bar: &ProgressBar,
) -> Result<Receipt> {
    let mut upload = upload.clone();
    upload.condition = Condition::Absent;
    let mut change = Change::Whole;
    if let Some(base) = base {
        upload.condition = Condition::Is(base.version.clone().context("the node returned no version")?);
        upload.attributes = pinned::without(&base.attributes);
        change = Change::Append { offset: base.size };
    }
    let mut stable = Stable::default();
    loop {
        let snapshot = upload.source.snapshot().await?;
        let request = Request { client, upload: &upload, change: &change, snapshot: snapshot.as_ref(), bar };
        let marked_size = request.length()?.map(|added| added + base.map_or(0, |base| base.size));
        match retry::send(request, marked_size).await {
            Err(error) if ChangedFileError::caused(&error) => stable.pause(&upload.source).await?,
            stored => return stored,
        }
    }
}

/// The media type that a name suggests.
pub fn content_type(name: &Name) -> Option<String> {
    mime_guess::from_path(name.as_str()).first_raw().map(str::to_owned)
}

/// Sends the changed ranges if that is worthwhile and the node takes them, and otherwise everything.
async fn replace(whole: Request<'_>) -> Result<Receipt> {
    let marked_size = match whole.upload.unanswered {
        Some(_) => Some(whole.length()?.unwrap_or(0)),
        None => None,
    };
    if let Some(patch) = patch::plan(whole).await? {
        let upload = Upload { condition: patch.condition, ..whole.upload.clone() };
        whole.bar.inc(patch.reused_bytes);
        match retry::send(Request { upload: &upload, change: &patch.change, ..whole }, marked_size).await {
            Ok(receipt) => return Ok(receipt),
            Err(error) => {
                whole.bar.dec(patch.reused_bytes);
                if !patch::is_refused(&error, whole.upload) {
                    return Err(error);
                }
            }
        }
    }
    retry::send(whole, marked_size).await
}

/// Waits for a file to stop changing.
#[derive(Default)]
struct Stable {
    pauses: usize,
}

impl Stable {
    async fn pause(&mut self, source: &Source) -> Result<()> {
        let Some(pause) = RETRY_PAUSES.get(self.pauses) else {
            bail!(
                "{source} changed while it was read, in {} attempts, and was not stored: stop the program that writes it, or \
                 store a copy",
                RETRY_PAUSES.len() + 1
            );
        };
        self.pauses += 1;
        tokio::time::sleep(*pause).await;
        Ok(())
    }
}
