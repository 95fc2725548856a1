//! A file that is read, or written.

use std::fmt;
use std::io::SeekFrom;

use bytes::{Buf, Bytes};
use dav_server::fs::{DavFile, DavMetaData, FsError, FsFuture, FsResult, OpenOptions};
use futures::{FutureExt as _, StreamExt as _, stream};
use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_catalog::command::Precondition;
use kepler_http::places::{Place, pieces};
use kepler_records::lock::Scope;
use kepler_service::{
    Body, BodyError, ByteStream, ContentPiece, Description, OpenFile, Receipt, WriteError, WriteRequest,
};
use kepler_types::file_meta::{FileMeta, MTIME, pinned};
use kepler_types::name::Name;
use kepler_types::version::Version;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::entry::{ETAG, Metadata, kept_on_save, set_mtime};
use crate::tree::Tree;

/// Bytes that are asked for at once: a client may want no more than a few.
const WINDOW: u64 = 8 << 20;

/// Pieces on their way into the store.
const WAITING: usize = 4;

/// A file that is read.
pub(crate) struct FileReader {
    file: OpenFile,
    at: u64,
    coming: Option<ByteStream>,
    /// What has come and was not taken yet.
    rest: Bytes,
}

impl FileReader {
    pub fn new(file: OpenFile) -> Self {
        Self { file, at: 0, coming: None, rest: Bytes::new() }
    }

    fn size(&self) -> u64 {
        self.file.version.content.as_ref().map_or(0, |content| content.size)
    }
}

impl fmt::Debug for FileReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.file.version.name, self.at)
    }
}

impl DavFile for FileReader {
    fn metadata(&mut self) -> FsFuture<'_, Box<dyn DavMetaData>> {
        let metadata = Metadata::of(&self.file.version);
        std::future::ready(Ok(Box::new(metadata) as Box<dyn DavMetaData>)).boxed()
    }

    fn read_bytes(&mut self, count: usize) -> FsFuture<'_, Bytes> {
        async move {
            while self.rest.is_empty() && self.at < self.size() {
                let end = self.size().min(self.at + WINDOW);
                let coming = self.coming.get_or_insert_with(|| self.file.read(self.at..end));
                match coming.next().await {
                    Some(Ok(piece)) => self.rest = piece,
                    Some(Err(_)) => return Err(FsError::GeneralFailure),
                    None => self.coming = None,
                }
            }
            let taken = self.rest.split_to(count.min(self.rest.len()));
            self.at += taken.len() as u64;
            Ok(taken)
        }
        .boxed()
    }

    fn seek(&mut self, to: SeekFrom) -> FsFuture<'_, u64> {
        let at = match to {
            SeekFrom::Start(at) => Some(at),
            SeekFrom::End(by) => self.size().checked_add_signed(by),
            SeekFrom::Current(by) => self.at.checked_add_signed(by),
        };
        let Some(at) = at else { return std::future::ready(Err(FsError::Forbidden)).boxed() };
        (self.at, self.coming, self.rest) = (at, None, Bytes::new());
        std::future::ready(Ok(at)).boxed()
    }

    fn write_buf(&mut self, _: Box<dyn Buf + Send>) -> FsFuture<'_, ()> {
        std::future::ready(Err(FsError::Forbidden)).boxed()
    }

    fn write_bytes(&mut self, _: Bytes) -> FsFuture<'_, ()> {
        std::future::ready(Err(FsError::Forbidden)).boxed()
    }

    fn flush(&mut self) -> FsFuture<'_, ()> {
        std::future::ready(Ok(())).boxed()
    }
}

/// Bytes on their way into the store, and what becomes of them. Without the word that they were all, nothing is stored.
type BodyUpload = (mpsc::Sender<Option<Bytes>>, JoinHandle<Result<Receipt, WriteError>>);

/// A file that is written: it is there once all of it has come.
pub(crate) struct FileWriter {
    tree: Tree,
    name: Name,
    base: Option<Version>,
    /// How many bytes come, where that was said.
    announced: Option<u64>,
    /// Where they go in the file that is there; its other bytes stay. `None` where it is replaced.
    into: Option<u64>,
    /// It must not be there.
    is_new: bool,
    going: Option<BodyUpload>,
    done: Option<Metadata>,
}

impl FileWriter {
    pub fn new(tree: Tree, name: Name, base: Option<Version>, options: &OpenOptions) -> Self {
        let size = base.as_ref().and_then(|base| base.content.as_ref()).map(|content| content.size);
        let into = size.map(|size| if options.append { size } else { 0 }).filter(|_| !options.truncate);
        let is_new = options.create_new || !options.truncate;
        Self { tree, name, base, announced: options.size, into, is_new, going: None, done: None }
    }

    /// The file as it will be, of which `body` comes.
    fn pieces(&self, body: Body) -> FsResult<Vec<ContentPiece>> {
        let (Some(base), Some(at)) = (&self.base, self.into) else {
            return Ok(vec![match self.announced {
                Some(bytes) => ContentPiece::Announced(bytes, body),
                None => ContentPiece::Bytes(body),
            }]);
        };
        // What follows must be known before it comes.
        let place = Place { offset: at, length: self.announced.ok_or(FsError::Forbidden)? };
        Ok(pieces(base, [(place, body)], None, false))
    }

    /// The type and attributes of the new version. Most of what described the old bytes is not true of a file that replaces them.
    fn description(&self) -> FsResult<Description> {
        let edited =
            self.base.as_ref().and_then(|base| base.content.as_ref()).filter(|_| self.into.is_some());
        let (content_type, mut attributes) = match edited {
            Some(content) => (content.content_type.clone(), content.attributes.clone()),
            None => (None, self.base.as_ref().map(kept_on_save).transpose()?.unwrap_or_default()),
        };
        attributes.remove(ETAG);
        pinned::remove(&mut attributes);
        attributes.remove(MTIME);
        if let Some(mtime) = self.tree.mtime {
            set_mtime(&mut attributes, mtime)?;
        } else if FileMeta::of(&attributes).mtime.is_some() {
            // The time in the metadata of an S3 client is that of the old bytes.
            set_mtime(&mut attributes, wall_clock().into())?;
        }
        Ok(Description { content_type, attributes })
    }

    /// Begins to write, unless that has begun.
    fn begin(&mut self) -> FsResult<&mut BodyUpload> {
        if self.going.is_none() {
            let (sender, receiver) = mpsc::channel(WAITING);
            let body = stream::try_unfold(receiver, |mut receiver| async move {
                match receiver.recv().await {
                    Some(Some(bytes)) => Ok(Some((bytes, receiver))),
                    Some(None) => Ok(None),
                    None => Err(BodyError::Broken("the client disconnected".to_owned())),
                }
            });
            let request = WriteRequest {
                name: self.name.clone(),
                pieces: self.pieces(kepler_http::body::in_pieces(body))?,
                description: Some(self.description()?),
                precondition: match (&self.base, self.tree.of_file(&self.name)) {
                    (Some(base), Precondition::None) if self.into.is_some() => Precondition::Head(base.dot),
                    (None, _) if self.is_new => Precondition::Absent,
                    (_, said) => said,
                },
                durability: Durability::Quorum,
                sums: None,
            };
            let services = self.tree.services.clone();
            self.going = Some((sender, tokio::spawn(async move { services.write(request).await })));
        }
        self.going.as_mut().ok_or(FsError::GeneralFailure)
    }

    async fn end(&mut self) -> FsResult<()> {
        self.begin()?;
        let Some((sender, writing)) = self.going.take() else { return Ok(()) };
        if self.tree.uploads {
            let scope = if self.base.is_some() { Scope::Content } else { Scope::Entry };
            self.tree.demand_unlocked(&self.tree.path, scope).await?;
        }
        // Who takes nothing more says why.
        let _ = sender.send(None).await;
        let written = writing.await.unwrap_or_else(|error| Err(error.into()));
        let receipt = written.map_err(|error| self.tree.trouble.unwritten(error))?;
        self.done = Some(Metadata {
            size: receipt.size,
            modified: Some(self.tree.mtime.unwrap_or_else(|| receipt.created_at.into())),
            etag: Some(receipt.version.to_string()),
            is_folder: false,
        });
        Ok(())
    }
}

impl fmt::Debug for FileWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.name)
    }
}

impl DavFile for FileWriter {
    fn metadata(&mut self) -> FsFuture<'_, Box<dyn DavMetaData>> {
        let done = self.done.clone().ok_or(FsError::NotImplemented);
        std::future::ready(done.map(|done| Box::new(done) as Box<dyn DavMetaData>)).boxed()
    }

    fn write_buf(&mut self, mut bytes: Box<dyn Buf + Send>) -> FsFuture<'_, ()> {
        let bytes = bytes.copy_to_bytes(bytes.remaining());
        self.write_bytes(bytes)
    }

    fn write_bytes(&mut self, bytes: Bytes) -> FsFuture<'_, ()> {
        async move {
            if self.begin()?.0.send(Some(bytes)).await.is_ok() {
                return Ok(());
            }
            // It was refused.
            self.end().await.and(Err(FsError::GeneralFailure))
        }
        .boxed()
    }

    fn read_bytes(&mut self, _: usize) -> FsFuture<'_, Bytes> {
        std::future::ready(Err(FsError::Forbidden)).boxed()
    }

    fn seek(&mut self, to: SeekFrom) -> FsFuture<'_, u64> {
        let size =
            self.base.as_ref().and_then(|base| base.content.as_ref()).map_or(0, |content| content.size);
        let at = match (to, self.into) {
            // Appending goes to the end, wherever the library thinks that is.
            (SeekFrom::Start(0), Some(at)) => Some(at),
            (SeekFrom::Start(at), _) if at <= size => Some(at),
            _ => None,
        };
        if at.is_some() {
            self.into = self.base.is_some().then_some(at).flatten();
        }
        std::future::ready(at.ok_or(FsError::Forbidden)).boxed()
    }

    fn flush(&mut self) -> FsFuture<'_, ()> {
        self.end().boxed()
    }
}
