//! The services as one caller may use them. All permissions are checked here.
//! Gateways bypass it only to authenticate a request and to sign in.
//!
//! A name that the caller may not read is reported as not found. A name that it may not write is refused. Facts about the
//! cluster are open to every authenticated caller, except for the names in them.

mod browsing;
mod by_cid;
mod changes;
mod downloads;
mod ended_links;
mod history;
mod key_reset;
mod keys;
mod listing;
mod object_versions;
mod oidc;
mod operator;
mod previews;
mod purging;
mod rechecks;
mod retention;
mod saves;
mod second_factors;
mod shares;
mod sharing;
mod sync;
mod users;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt as _, stream};
use kepler_api as api;
use kepler_api::Durability;
use kepler_api::endpoint::GetRedundancy;
use kepler_catalog::command::{Consistency, Precondition};
use kepler_records::folder::FolderWork;
use kepler_records::history::object_version::Protection;
use kepler_records::lock::{Lock, is_within};
use kepler_records::multipart::CompleteRequest;
use kepler_records::rename::Rename;
use kepler_types::access::{Caller, CallerId, Right};
use kepler_types::attributes::Attributes;
use kepler_types::chunk::ChunkId;
use kepler_types::fitness::Fitness;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::quota::Quota;
use kepler_types::sums::Sums;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Version};
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;
use tracing::debug;

pub use self::operator::OperatorServices;
use crate::cluster::invitations::LOCK_OUT_UNFINISHED;
use crate::files::folders::JobOptions;
use crate::{
    Body, BodyError, ChangeCursor, ChosenPart, ContentPiece, Description, EventStream, FolderStream,
    Freshness, InviteError, ListQuery, MissingResource, OpenChunk, OpenFile, OperatorError, Page, ReadError,
    Receipt, Services, Source, SubmittedLocks, SumsLater, Upload, UploadId, UploadPart, WriteError,
    WriteRequest, random,
};

/// [`Services`] behind one caller's permissions.
#[derive(Clone)]
pub struct GuardedServices {
    services: Arc<Services>,
    caller: Caller,
    /// The caller as versions record it; `None` for the node itself.
    by: Option<CallerId>,
    /// Cancelled when the API tokens are replaced, which ends the access of a caller that used one.
    granted: CancellationToken,
    /// Whether the request may come from another person than the key's holder.
    is_delegated: bool,
    /// Whether the request comes from the mount or by WebDAV.
    is_drive: bool,
    makes_home_only_keys: bool,
}

/// The checks.
impl GuardedServices {
    /// The services for an authenticated caller.
    pub fn new(services: Arc<Services>, caller: Caller, granted: CancellationToken) -> Self {
        Self {
            services,
            by: Some(caller.id.clone()),
            caller,
            granted,
            is_delegated: false,
            is_drive: false,
            makes_home_only_keys: false,
        }
    }

    /// The services with every permission, for what a gateway looks up on its own behalf.
    pub fn unrestricted(services: Arc<Services>) -> Self {
        Self {
            services,
            caller: Caller::root(),
            by: None,
            granted: CancellationToken::new(),
            is_delegated: false,
            is_drive: false,
            makes_home_only_keys: false,
        }
    }

    /// The size of the chunks of new files.
    pub fn chunk_size(&self) -> u64 {
        self.services.writer.chunk_size() as u64
    }

    /// Marks a request that the key's holder has signed for someone else, such as a presigned URL.
    pub fn mark_delegated(&mut self) {
        self.is_delegated = true;
    }

    /// The same services. With `is_home_only`, the access keys that they create work only from the home network.
    #[must_use]
    pub fn with_home_only_keys(&self, is_home_only: bool) -> Self {
        Self { makes_home_only_keys: is_home_only, ..self.clone() }
    }

    /// Says that the caller may not do `action`. Only the holder of a key is told its user and its folders.
    pub fn refusal(&self, action: &str) -> String {
        if self.is_delegated {
            return format!("this link may not {action}");
        }
        self.services.keys.authenticator.refusal(&self.caller, action)
    }

    fn check_read(&self, name: &Name) -> Result<(), ReadError> {
        if self.caller.may(Right::Read, name) { Ok(()) } else { Err(ReadError::NotFound(name.into())) }
    }

    /// A CID finds content under any name, so it needs the permission to read everything.
    fn check_read_by_cid(&self, id: &ChunkId) -> Result<(), ReadError> {
        if self.caller.may_all(Right::Read, "") {
            Ok(())
        } else {
            Err(ReadError::NotFound(MissingResource::Chunk(*id)))
        }
    }

    fn check_read_piece(&self, piece: &ContentPiece) -> Result<(), ReadError> {
        match piece {
            ContentPiece::Bytes(_) | ContentPiece::Announced(..) => Ok(()),
            ContentPiece::Whole(from) | ContentPiece::Part { from, .. } => match from {
                Source::Name(name, _) => self.check_read(name),
                Source::Version(version) => self.check_read(&version.name),
                Source::Root(id) => self.check_read_by_cid(id),
            },
        }
    }

    fn check_write(&self, name: &Name) -> Result<(), WriteError> {
        if self.caller.may(Right::Write, name) { Ok(()) } else { Err(self.denied(name)) }
    }

    fn check_write_below(&self, folder: &Name) -> Result<(), WriteError> {
        if self.caller.may_all(Right::Write, folder.as_str()) { Ok(()) } else { Err(self.denied(folder)) }
    }

    fn denied(&self, name: &Name) -> WriteError {
        WriteError::Denied(self.refusal(&format!("write {name}")))
    }

    async fn check_upload(&self, id: &UploadId) -> Result<(), WriteError> {
        self.check_not_revoked().await?;
        if self.caller.may_all(Right::Write, "") {
            return Ok(());
        }
        let name = self.services.multipart.upload(id).await?.name;
        // Upload ids cannot be guessed, so a caller that may only add knows only its own.
        if self.caller.may(Right::Add, &name) {
            Ok(())
        } else {
            Err(WriteError::NotFound(MissingResource::Upload(id.to_string())))
        }
    }

    async fn check_lock(&self, path: &str) -> Result<(), WriteError> {
        self.check_not_revoked().await?;
        if self.caller.may_all(Right::Write, &format!("{path}/")) {
            return Ok(());
        }
        self.check_write(&path.parse()?)
    }

    async fn check_operator(&self) -> Result<(), OperatorError> {
        self.check_not_revoked().await?;
        if !self.caller.may_all(Right::Admin, "") {
            return Err(OperatorError::Denied(self.refusal("operate this cluster")));
        }
        // A thief has every access key until the lock-out has reset them.
        if self.caller.id != CallerId::Root && self.services.lock_out_rounds.is_locking_out() {
            return Err(OperatorError::Denied(LOCK_OUT_UNFINISHED.to_owned()));
        }
        Ok(())
    }

    /// An invitation yields the cluster key, so it takes the permission to do everything.
    async fn check_invite(&self) -> Result<(), WriteError> {
        self.check_not_revoked().await?;
        if self.caller.may_all(Right::Admin, "") {
            return Ok(());
        }
        Err(WriteError::Denied(self.refusal("manage invitations: that needs admin permission on /")))
    }

    /// The name that a new file gets. A caller that may only add must neither replace a file nor learn whether a name is
    /// taken, so its name gets a random suffix.
    fn name_for_new_file(&self, name: Name) -> Result<Name, WriteError> {
        if self.caller.may(Right::Write, &name) {
            return Ok(name);
        }
        if !self.caller.may(Right::Add, &name) || name.is_folder() {
            return Err(self.denied(&name));
        }
        let letters = format!("{:032x}", random::id()?);
        let (folder, file) = name.as_str().rsplit_once('/').unwrap_or(("", name.as_str()));
        let (stem, extension) = match file.rfind('.') {
            Some(at) if at > 0 => file.split_at(at),
            _ => (file, ""),
        };
        let slash = if folder.is_empty() { "" } else { "/" };
        Ok(format!("{folder}{slash}{stem} {}{extension}", &letters[..10]).parse()?)
    }

    /// Makes a body fail at its end if the caller was revoked while sending it.
    fn recheck_at_end(&self, piece: ContentPiece) -> ContentPiece {
        let recheck = |body: Body| -> Body {
            let this = self.clone();
            let end =
                async move { this.check_not_revoked().await.is_err().then_some(Err(BodyError::Revoked)) };
            Box::pin(body.chain(stream::once(end).filter_map(std::future::ready)))
        };
        match piece {
            ContentPiece::Bytes(body) => ContentPiece::Bytes(recheck(body)),
            ContentPiece::Announced(length, body) => ContentPiece::Announced(length, recheck(body)),
            stored => stored,
        }
    }

    /// Queues the thumbnails of a new file, lets links follow a save, and redacts the result for the caller.
    async fn after_upload(&self, written: Result<Receipt, WriteError>) -> Result<Receipt, WriteError> {
        let receipt = written.map_err(|error| self.redact_error(error))?;
        self.services.thumbnails.note_upload(&receipt.name);
        self.note_write(&receipt).await;
        Ok(self.redact_receipt(receipt))
    }

    /// Removes the names of nodes for a caller that may not know the cluster.
    fn redact_receipt(&self, mut receipt: Receipt) -> Receipt {
        if !self.caller.knows_cluster {
            (receipt.replicas.nodes, receipt.replicas.queued) = (Vec::new(), Vec::new());
        }
        receipt
    }

    /// Removes the name and usage of a folder that the caller may not read.
    fn redact_error(&self, error: WriteError) -> WriteError {
        let may_read = |folder: &Name| self.caller.may_all(Right::Read, folder.as_str());
        match error {
            WriteError::OverQuota(quota) => {
                WriteError::OverQuota(quota.filter(|quota| may_read(&quota.folder)))
            }
            WriteError::FullOfHistory(Some(quota), _) if !may_read(&quota.folder) => {
                WriteError::FullOfHistory(None, None)
            }
            WriteError::Busy(folder) if !may_read(&folder) => {
                WriteError::NotReady("another operation on the folder is in progress".to_owned())
            }
            error => error,
        }
    }
}

/// Files.
impl GuardedServices {
    pub async fn write(&self, request: WriteRequest) -> Result<Receipt, WriteError> {
        self.write_object(request, None).await
    }

    /// Writes a file for an S3 client. In a versioned bucket, `protection` is the lock that it asks for.
    pub fn write_object(
        &self,
        mut request: WriteRequest,
        protection: Option<Protection>,
    ) -> BoxFuture<'_, Result<Receipt, WriteError>> {
        Box::pin(async move {
            // A request with a body is checked after its last byte.
            if !request
                .pieces
                .iter()
                .any(|piece| matches!(piece, ContentPiece::Bytes(_) | ContentPiece::Announced(..)))
            {
                self.check_not_revoked().await?;
            }
            self.check_protection(protection)?;
            request.name = self.name_for_new_file(request.name)?;
            request.pieces.iter().try_for_each(|piece| self.check_read_piece(piece))?;
            self.confirm_write(&request.name, request.durability).await?;
            let sources = history::sources_of(&request.pieces);
            self.check_marker_sources(&request.name, &sources).await?;
            self.check_sources(sources).await?;
            request.pieces = request.pieces.into_iter().map(|piece| self.recheck_at_end(piece)).collect();
            let written = self.services.files.write(request, protection, self.by.clone()).await;
            self.after_upload(written).await
        })
    }

    /// Opens the head of a name, or another version of it.
    pub async fn open(&self, name: &Name, version: Option<Dot>) -> Result<OpenFile, ReadError> {
        let opened = self.open_stored(name, version).await;
        if let (Err(ReadError::NotFound(_)), Some(dot)) = (&opened, version)
            && let Some(stored) = Box::pin(self.name_before_move(name, Some(dot))).await?
        {
            return Box::pin(self.open_stored(&stored, version)).await;
        }
        opened
    }

    async fn open_stored(&self, name: &Name, version: Option<Dot>) -> Result<OpenFile, ReadError> {
        match version {
            Some(dot) => self.check_version(name, dot).await?,
            None => self.check_read(name)?,
        }
        let file = self.services.files.open(name, version).await?;
        self.confirm_read(Some(&file.version), file.consistency).await?;
        Ok(self.file_while_permitted(file))
    }

    /// The head of a name, read from a majority.
    pub async fn head(&self, name: &Name) -> Result<Version, ReadError> {
        Ok(self.look_up(name, Freshness::Majority).await?.0)
    }

    /// The head of a name, and whether a majority answered.
    pub async fn look_up(
        &self,
        name: &Name,
        freshness: Freshness,
    ) -> Result<(Version, Consistency), ReadError> {
        // A writer needs the head to evaluate its preconditions.
        if !self.caller.may(Right::Write, name) {
            self.check_read(name)?;
        }
        let (head, consistency) = self.services.names.look_up(name, freshness).await?;
        self.confirm_read(Some(&head), consistency).await?;
        Ok((head, consistency))
    }

    /// Deletes a name, or one of its surviving versions.
    pub async fn delete(
        &self,
        name: &Name,
        version: Option<Dot>,
        precondition: Precondition,
        durability: Durability,
    ) -> Result<(), WriteError> {
        self.check_not_revoked().await?;
        self.check_write(name)?;
        self.confirm_write(name, durability).await?;
        self.ending(name, self.delete_file(name, version, precondition, durability)).await
    }

    /// Moves a file.
    pub async fn rename(&self, rename: Rename) -> Result<Receipt, WriteError> {
        let from = rename.from.clone();
        self.check_not_revoked().await?;
        self.check_read(&from)?;
        self.check_write(&from)?;
        self.check_write(&rename.to)?;
        self.confirm_write(&from, rename.durability).await?;
        self.ending(&from, self.move_file(rename)).await.map_err(|error| self.redact_error(error))
    }

    /// The versions and chunks of a name.
    pub async fn stat(&self, name: &Name) -> Result<api::Stat, ReadError> {
        self.check_read(name)?;
        let mut stat = self.services.files.stat(name).await?;
        self.confirm_read(None, Consistency::Majority).await?;
        if !self.caller.knows_cluster {
            for chunk in &mut stat.chunks {
                (chunk.owners, chunk.holders) = (Vec::new(), Vec::new());
            }
        }
        Ok(stat)
    }

    /// A page of names. It has every acknowledged write unless the consistency is [`Consistency::Local`].
    pub async fn list(&self, query: ListQuery) -> Result<(Page, Consistency), ReadError> {
        self.list_with(query, |_| false).await
    }

    /// The same with the empty folders that the caller was given. S3 does not show them: they would be buckets that do not exist.
    pub async fn browse(&self, query: ListQuery) -> Result<(Page, Consistency), ReadError> {
        let mut implied = Vec::new();
        if query.delimiter.is_some() && !self.caller.may_all(Right::Read, &query.prefix) {
            for folder in self.caller.reads_below(&query.prefix) {
                implied.extend(self.implies_folder(folder).await?.then_some(folder));
            }
        }
        self.list_with(query, |folder| implied.contains(&folder)).await
    }

    async fn list_with(
        &self,
        query: ListQuery,
        shows_empty: impl Fn(&str) -> bool,
    ) -> Result<(Page, Consistency), ReadError> {
        let caught_up = OnceCell::new();
        let list = |part| self.services.names.list_part(part, &caught_up);
        let listed =
            listing::list(&self.caller, query, list, |listed| &listed.head.name, shows_empty).await?;
        self.confirm_read(None, listed.1).await?;
        Ok(listed)
    }

    /// Opens a chunk, on whichever node it is.
    pub async fn chunk(&self, id: ChunkId) -> Result<OpenChunk, ReadError> {
        self.check_read_by_cid(&id)?;
        self.check_chunk(id).await?;
        self.services.reader.open_chunk(id).await
    }

    /// Opens the node `id` of a file's manifest, which covers the byte at `offset`. It takes only the permission to read that
    /// version of the file.
    pub async fn manifest_node(
        &self,
        name: &Name,
        version: Option<Dot>,
        id: ChunkId,
        offset: u64,
    ) -> Result<OpenChunk, ReadError> {
        let file = self.open(name, version).await?;
        self.services.reader.open_manifest_node(&file.version, id, offset).await
    }
}

/// Folders.
impl GuardedServices {
    /// Writes the marker that keeps an empty folder. `name` ends in a slash.
    pub async fn make_folder(
        &self,
        name: Name,
        attributes: Attributes,
        precondition: Precondition,
    ) -> Result<Receipt, WriteError> {
        self.check_not_revoked().await?;
        self.check_write(&name)?;
        let description = Some(Description { content_type: None, attributes });
        let durability = Durability::Quorum;
        self.confirm_write(&name, durability).await?;
        let marker = WriteRequest { name, pieces: vec![], description, precondition, durability, sums: None };
        self.services.files.write(marker, None, self.by.clone()).await
    }

    /// Moves, copies or deletes a folder, and reports progress. The work continues if the client or this node goes away.
    /// With `submitted`, it skips the names that other WebDAV locks protect.
    pub async fn change_folder(
        &self,
        work: FolderWork,
        submitted: Option<SubmittedLocks>,
        unchanged_since: Option<ChangeCursor>,
    ) -> Result<FolderStream, WriteError> {
        self.check_not_revoked().await?;
        if let Some(to) = work.to() {
            if !self.caller.may_all(Right::Read, work.from().as_str()) {
                return Err(ReadError::NotFound(work.from().into()).into());
            }
            self.check_write_below(to)?;
        }
        if !matches!(work, FolderWork::Copy { .. }) {
            self.check_write_below(work.from())?;
        }
        self.confirm_write(work.from(), Durability::Quorum).await?;
        Box::pin(self.check_shared_folders(&work)).await?;
        let is_admin_of_target = work.to().is_some_and(|to| self.caller.may_all(Right::Admin, to.as_str()));
        let previewed = match unchanged_since {
            Some(cursor) => {
                let at_risk = work.to().unwrap_or(work.from());
                Some(self.previewed(at_risk.as_str(), cursor).await?.writes.seen().clone())
            }
            None => None,
        };
        let options = JobOptions { submitted, by: self.by.clone(), is_admin_of_target, previewed };
        let started = self.services.folders.change_folder(work, options).await;
        let lines = started.map_err(|error| self.redact_error(error))?;
        let caller = self.caller.clone();
        let is_hidden = move |line: &api::FolderLine| matches!(line, api::FolderLine::Kept { name } if !caller.may_list(name));
        Ok(Box::pin(lines.filter(move |line| std::future::ready(!is_hidden(line)))))
    }
}

/// Multipart uploads.
impl GuardedServices {
    pub async fn begin_upload(&self, new: api::NewUpload) -> Result<Upload, WriteError> {
        self.begin_object_upload(new, None).await
    }

    /// Starts an upload for an S3 client; see [`GuardedServices::write_object`].
    pub async fn begin_object_upload(
        &self,
        mut new: api::NewUpload,
        protection: Option<Protection>,
    ) -> Result<Upload, WriteError> {
        self.check_not_revoked().await?;
        self.check_protection(protection)?;
        new.name = self.name_for_new_file(new.name)?;
        self.services.multipart.begin_upload(new, protection).await.map_err(|error| self.redact_error(error))
    }

    /// Stores or replaces a part. `number` must satisfy [`crate::is_part`].
    pub async fn put_part(
        &self,
        id: &UploadId,
        number: u32,
        piece: ContentPiece,
        sums: Option<SumsLater>,
    ) -> Result<UploadPart, WriteError> {
        self.check_upload(id).await?;
        self.check_read_piece(&piece)?;
        self.check_sources(history::sources_of([&piece])).await?;
        self.services.multipart.put_part(id, number, self.recheck_at_end(piece), sums).await
    }

    /// An upload without its parts.
    pub async fn upload(&self, id: &UploadId) -> Result<Upload, WriteError> {
        self.check_upload(id).await?;
        self.services.multipart.upload(id).await
    }

    /// An upload with its stored parts.
    pub async fn parts(&self, id: &UploadId) -> Result<Upload, WriteError> {
        self.check_upload(id).await?;
        self.services.multipart.parts(id).await
    }

    /// The unfinished uploads.
    pub async fn uploads(&self) -> Result<Vec<Upload>, ReadError> {
        let mut uploads = self.services.multipart.uploads().await?;
        let access = self.history_access().await?;
        uploads.retain(|upload| access.reaches(&upload.name, upload.created_at));
        // The permission to write a name does not include learning it.
        uploads.retain(|upload| {
            self.caller.may(Right::Write, &upload.name) && self.caller.may_list(&upload.name)
        });
        Ok(uploads)
    }

    /// Makes a file of these parts, and ends the upload.
    pub async fn complete_upload(
        &self,
        id: &UploadId,
        parts: Vec<ChosenPart>,
        sums: Option<Sums>,
        precondition: Precondition,
        durability: Durability,
    ) -> Result<Receipt, WriteError> {
        self.check_upload(id).await?;
        let multipart = &self.services.multipart;
        let name = multipart.upload(id).await?.name;
        // A caller that may only add replaces nothing, even if another caller started the upload.
        let precondition =
            if self.caller.may(Right::Write, &name) { precondition } else { Precondition::Absent };
        let done = multipart
            .complete_upload(id, CompleteRequest { parts, sums, precondition, durability }, self.by.clone())
            .await;
        self.after_upload(done).await
    }

    pub async fn abort_upload(&self, id: &UploadId) -> Result<(), WriteError> {
        self.check_upload(id).await?;
        self.services.multipart.abort_upload(id).await
    }
}

/// Quotas.
impl GuardedServices {
    /// The quotas, ordered by folder.
    pub async fn quotas(&self) -> Result<Vec<Quota>, ReadError> {
        let mut quotas = self.services.quotas.quotas().await?;
        quotas.retain(|quota| self.caller.may_all(Right::Read, quota.folder.as_str()));
        Ok(quotas)
    }

    /// The home of the user whom the caller's key belongs to.
    pub async fn home(&self) -> Result<Option<Name>, ReadError> {
        Ok(Box::pin(self.person()).await?.and_then(|person| person.home().cloned()))
    }

    /// Sets a folder's quota, or removes it with `None`. Existing files stay.
    pub async fn set_quota(&self, folder: Name, new: Option<kepler_api::NewQuota>) -> Result<(), WriteError> {
        self.check_not_revoked().await?;
        if !self.caller.may_all(Right::Admin, folder.as_str()) {
            let why = self.refusal(&format!("set the quota of {folder}"));
            return Err(WriteError::Denied(why));
        }
        self.services.quotas.set_quota(folder, new).await
    }
}

/// WebDAV locks. Their paths have no slash at either end.
impl GuardedServices {
    /// The locks on a path, above it and below it.
    pub async fn locks(&self, path: &str) -> Result<Vec<Lock>, ReadError> {
        let mut locks = self.services.locks.locks(path).await?;
        let may_write =
            |lock: &Lock| lock.path.parse::<Name>().is_ok_and(|name| self.caller.may(Right::Write, &name));
        // A lock below the path reveals a name, so only callers that it can block see it.
        locks.retain(|lock| is_within(path, &lock.path) || may_write(lock));
        Ok(locks)
    }

    /// Sets a lock, or returns the lock that conflicts with it.
    pub async fn lock(&self, mut lock: Lock) -> Result<Result<(), Lock>, WriteError> {
        self.check_lock(&lock.path).await?;
        // A caller that may write only this name locks nothing below it.
        lock.deep &= self.caller.may_all(Right::Write, &format!("{}/", lock.path));
        self.services.locks.lock(lock).await
    }

    /// Sets when the lock with this token expires; `None` removes it. Returns the lock, if it exists.
    pub async fn end_lock(
        &self,
        path: &str,
        token: &str,
        ends: Option<UnixMillis>,
    ) -> Result<Option<Lock>, WriteError> {
        self.check_lock(path).await?;
        // Every caller that a lock blocks can see its token, so the token proves nothing.
        let holder = self.caller.id.to_string();
        let locks = self.services.locks.locks(path).await?;
        let is_holder = locks.iter().any(|lock| lock.token == token && lock.holder == holder);
        if !is_holder && !self.caller.may_all(Right::Admin, "") {
            return Ok(None);
        }
        self.services.locks.end_lock(path, token, ends).await
    }

    /// Removes the locks on a deleted path and below it.
    pub async fn drop_locks(&self, path: &str) -> Result<(), WriteError> {
        self.check_lock(path).await?;
        self.services.locks.drop_locks(path).await
    }
}

/// The cluster.
impl GuardedServices {
    /// The members as this node sees them.
    pub async fn cluster(&self) -> api::Cluster {
        let mut cluster = self.services.cluster.members().await;
        // Changes in usage reveal how much other callers store.
        if !self.caller.may_all(Right::Read, "") {
            for member in &mut cluster.members {
                member.used = 0;
                member.saved = None;
            }
            cluster.space = None;
        }
        cluster
    }

    /// The ring as this node sees it.
    pub fn ring(&self) -> api::RingDump {
        self.services.cluster.ring()
    }

    /// This node's storage and activity.
    pub async fn status(&self) -> Result<api::NodeStatus, ReadError> {
        let mut status = self.services.cluster.status().await?;
        // The counts reveal whether bytes that the caller uploads were already stored.
        if !self.caller.may_all(Right::Read, "") {
            (status.files, status.storage, status.healing) = (0, api::StorageStatus::default(), None);
        }
        Ok(status)
    }

    /// The metrics of health and quotas, as text; `None` unless the caller may read all metrics.
    pub async fn cluster_metrics(&self) -> Result<Option<String>, ReadError> {
        let reads_all = match self.caller.id.key() {
            _ if self.caller.may_all(Right::Read, "") => true,
            Some(id) => self.services.keys.authenticator.reads_metrics(id).await?,
            None => false,
        };
        Ok(if reads_all { Some(self.services.cluster_metrics.encode().await) } else { None })
    }

    /// Whether this node is admitted and up to date, or what it is waiting for.
    pub fn readiness(&self) -> Result<(), String> {
        self.services.cluster.readiness()?;
        if self.services.awaits_initial_key.load(Ordering::Relaxed) {
            return Err("it is creating the key of S3_ACCESS_KEY".to_owned());
        }
        Ok(())
    }

    /// The same, but the node must also reach a majority, and must not be unfit.
    pub fn readiness_for_writes(&self) -> Result<(), String> {
        self.readiness()?;
        if !self.services.cluster.reaches_majority() {
            return Err("it cannot reach a majority of the members".to_owned());
        }
        match self.services.cluster.fitness() {
            Fitness::HungDisk => Err("its disk has stopped answering".to_owned()),
            Fitness::CutOff => {
                Err("it cannot reach the transfer ports of a majority of the members".to_owned())
            }
            Fitness::Fit | Fitness::SlowDisk | Fitness::SlowLinks => Ok(()),
        }
    }

    /// The cluster's health, from what its members answer within a few seconds.
    pub async fn health(&self) -> api::Health {
        let mut health = self.health_with_disks().await;
        self.hide_disks(&mut health);
        health
    }

    /// Their counts reveal as much as those of the status.
    fn hide_disks(&self, health: &mut api::Health) {
        if !self.caller.may_all(Right::Read, "") {
            health.nodes.iter_mut().for_each(|node| node.disks.clear());
        }
    }

    async fn health_with_disks(&self) -> api::Health {
        let mut health = self.services.cluster.health().await;
        if self.caller.may_all(Right::Read, "") {
            // Health must answer when other reads fail. An undecodable policy is among its reasons.
            match self.services.history.status().await {
                Ok(status) => health.history = status,
                Err(error) => debug!(%error, "health lacks the status of history"),
            }
        }
        // Errors may name files and outside servers.
        if !self.caller.may_all(Right::Admin, "") {
            health.alerts = None;
            health.backups = None;
            health.redact();
        }
        health
    }

    /// The summary, of as much as this caller may know.
    pub async fn summary(&self) -> api::SummaryReport {
        let shows_space = self.caller.may_all(Right::Read, "");
        let mut report = self.services.cluster.summarize(self.health_with_disks().await, shows_space).await;
        self.hide_disks(&mut report.health);
        if !self.caller.may_all(Right::Admin, "") {
            report.summary.remedies.clear();
        } else if report.summary.room.tone >= api::SummaryTone::Warn
            && let Ok(Some((name, bytes))) = Box::pin(self.services.multipart.largest_upload()).await
        {
            kepler_health::mention_upload(&mut report.summary.room, &name, bytes);
        }
        report
    }

    /// Measurements and events of at most the last hour, of this node or of `all` members.
    pub async fn recent(&self, all: bool, past: Duration) -> api::Recent {
        let mut recent = self.services.cluster.recent(all, past).await;
        recent.events.retain(|past| past.event.is_for(&self.caller));
        let access = self.history_access().await;
        recent.events.retain(|past| match &past.event {
            api::Event::Written { name, .. } | api::Event::Conflict { name } => {
                access.as_ref().is_ok_and(|access| access.reaches(name, past.at))
            }
            _ => true,
        });
        recent.bursts.retain(|burst| {
            let is_in_history = match burst.folder.parse::<Name>() {
                Ok(folder) => access.as_ref().is_ok_and(|access| access.reaches(&folder, burst.first_at)),
                // The whole store.
                Err(_) => self.caller.sees_history(),
            };
            self.caller.may_all(Right::Read, &burst.folder) && is_in_history
        });
        recent
    }

    /// Events from now on. A slow follower loses the oldest.
    pub fn events(&self) -> EventStream {
        let caller = self.caller.clone();
        let is_for_caller = move |event: &Result<api::Event, u64>| {
            std::future::ready(event.as_ref().map_or(true, |event| event.is_for(&caller)))
        };
        Box::pin(self.services.cluster.events().filter(is_for_caller))
    }

    /// The cluster's redundancy; for an operator also what the change that is `asked` about would do.
    pub async fn redundancy(&self, asked: &GetRedundancy) -> Result<api::RedundancyStatus, OperatorError> {
        if *asked != GetRedundancy::default() {
            self.check_operator().await?;
        }
        self.services.cluster.redundancy(asked).await
    }

    /// Deletes the undecodable record with this version, and returns whether this node knows one.
    pub async fn discard_record(&self, version: Dot) -> Result<bool, WriteError> {
        self.check_operator().await.map_err(|error| WriteError::Denied(error.to_string()))?;
        self.services.records.discard(version).await
    }

    /// The owners and holders of a file's chunks; with `if_down`, also their owners if that member were down.
    pub async fn locate(&self, name: &Name, if_down: Option<NodeId>) -> Result<api::Located, ReadError> {
        self.check_read(name)?;
        self.services.operations.locate(name, if_down).await
    }
}

/// Invitations.
impl GuardedServices {
    /// Makes an invitation for one new machine.
    pub async fn invite(
        &self,
        lifetime: Duration,
        capacity: Option<u64>,
    ) -> Result<api::CreatedInvitation, InviteError> {
        self.check_invite().await?;
        self.services.invitations.create(self.caller.id.clone(), lifetime, capacity).await
    }

    /// Ends all open invitations.
    pub async fn revoke_invitations(&self) -> Result<api::RevokedInvitations, WriteError> {
        self.check_invite().await?;
        self.services.invitations.revoke_all().await
    }
}
