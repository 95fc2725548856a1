//! The services as one caller may use them.
//!
//! Who may not read a name is told that there is none; who may not write it is refused. What is said of the cluster as a whole
//! is for whoever is let in, but for the names in it.

mod bringing;
mod listing;
mod owner;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use kepler_protocol::access::{Caller, CallerId, Right};
use kepler_protocol::api::{self, Durability};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::catalog::command::{Consistency, Precondition};
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::name::Name;
use kepler_protocol::node_id::NodeId;
use kepler_protocol::quota::Quota;
use kepler_protocol::sums::Sums;
use kepler_protocol::version::{Dot, Version};
use tokio_util::sync::CancellationToken;

use super::{
    ChosenPart, Cluster, EventStream, Files, FolderStream, FolderWork, Folders, ListQuery, OpenChunk,
    OpenFile, Operations, OperatorError, Page, Piece, ReadError, Services, Source, SumsLater, UploadId,
    Uploads, VerifyStream, WriteError, WriteRequest,
};

/// [`Services`] that ask first whether `caller` may.
#[derive(Clone)]
pub struct Guarded {
    services: Arc<dyn Services>,
    caller: Caller,
    /// Cancelled when tokens are replaced: whoever came by one is nobody then.
    granted: CancellationToken,
}

impl Guarded {
    /// The services for this caller, whom the tokens of the present let in until `granted` is cancelled.
    pub fn new(services: Arc<dyn Services>, caller: Caller, granted: CancellationToken) -> Self {
        Self { services: services.asked_by(&caller.id), caller, granted }
    }

    fn reads(&self, name: &Name) -> Result<(), ReadError> {
        if self.caller.may(Right::Read, name) { Ok(()) } else { Err(ReadError::NotFound(name.to_string())) }
    }

    fn writes(&self, name: &Name) -> Result<(), WriteError> {
        if self.caller.may(Right::Write, name) { Ok(()) } else { Err(self.denied(name)) }
    }

    fn writes_below(&self, folder: &Name) -> Result<(), WriteError> {
        if self.caller.may_all(Right::Write, folder.as_str()) { Ok(()) } else { Err(self.denied(folder)) }
    }

    fn denied(&self, name: &Name) -> WriteError {
        WriteError::Denied(format!("{} may not write {name}", self.caller.id))
    }

    fn reads_piece(&self, piece: &Piece) -> Result<(), ReadError> {
        match piece {
            Piece::Bytes(_) | Piece::Announced(..) => Ok(()),
            Piece::Whole(from) | Piece::Part { from, .. } => match from {
                Source::Name(name, _) => self.reads(name),
                Source::Version(version) => self.reads(&version.name),
                Source::Root(id) => self.reads_all(id),
            },
        }
    }

    /// By its CID a chunk or a former version is found, whatever it was called.
    fn reads_all(&self, what: &ChunkId) -> Result<(), ReadError> {
        let may = self.caller.may_all(Right::Read, "");
        if may { Ok(()) } else { Err(ReadError::NotFound(what.to_string())) }
    }

    async fn operates(&self) -> Result<(), OperatorError> {
        self.still().await?;
        self.is_operator()
    }

    fn is_operator(&self) -> Result<(), OperatorError> {
        let may = self.caller.may_all(Right::Admin, "");
        let why = || format!("{} may not operate this cluster", self.caller.id);
        if may { Ok(()) } else { Err(OperatorError::Denied(why())) }
    }

    async fn writes_upload(&self, id: &UploadId) -> Result<(), WriteError> {
        self.still().await?;
        if self.caller.may_all(Right::Write, "") {
            return Ok(());
        }
        let name = self.services.upload(id).await?.name;
        // Nobody guesses an upload: who may only add knows those that they began. To others there is none, whatever its name.
        let may = self.caller.may(Right::Add, &name);
        if may { Ok(()) } else { Err(WriteError::NotFound(format!("upload {id}"))) }
    }

    /// What a folder holds is told to whoever may read it.
    /// A receipt without the names of machines, for who has no business with those.
    fn shown(&self, mut receipt: api::Receipt) -> api::Receipt {
        if !self.caller.knows_cluster {
            (receipt.replicas.nodes, receipt.replicas.queued) = (Vec::new(), Vec::new());
        }
        receipt
    }

    fn told<T>(&self, done: Result<T, WriteError>) -> Result<T, WriteError> {
        done.map_err(|error| match error {
            WriteError::OverQuota(quota) => {
                let reads = |quota: &Quota| self.caller.may_all(Right::Read, quota.folder.as_str());
                WriteError::OverQuota(quota.filter(reads))
            }
            WriteError::Busy(folder) if !self.caller.may_all(Right::Read, folder.as_str()) => {
                WriteError::NotReady("another operation on the folder is in progress".to_owned())
            }
            error => error,
        })
    }
}

#[async_trait::async_trait]
impl Files for Guarded {
    async fn write(&self, mut request: WriteRequest) -> Result<api::Receipt, WriteError> {
        // Who brings bytes is looked at after the last of them.
        if !request.pieces.iter().any(|piece| matches!(piece, Piece::Bytes(_) | Piece::Announced(..))) {
            self.still().await?;
        }
        request.name = self.place(request.name)?;
        request.pieces.iter().try_for_each(|piece| self.reads_piece(piece))?;
        request.pieces = request.pieces.into_iter().map(|piece| self.held(piece)).collect();
        self.told(self.services.write(request).await).map(|receipt| self.shown(receipt))
    }

    async fn open(&self, name: &Name, version: Option<Dot>) -> Result<OpenFile, ReadError> {
        self.reads(name)?;
        let file = self.services.open(name, version).await?;
        if version.is_some()
            && !self.caller.knows_cluster
            && self.services.head(name).await?.dot != file.version.dot
        {
            return Err(ReadError::NotFound(name.to_string()));
        }
        Ok(file)
    }

    async fn head(&self, name: &Name) -> Result<Version, ReadError> {
        // Whoever may write a name is also told whether its condition holds.
        if !self.caller.may(Right::Write, name) {
            self.reads(name)?;
        }
        self.services.head(name).await
    }

    async fn delete(
        &self,
        name: &Name,
        version: Option<Dot>,
        precondition: Precondition,
        durability: Durability,
    ) -> Result<(), WriteError> {
        self.still().await?;
        self.writes(name)?;
        self.services.delete(name, version, precondition, durability).await
    }

    async fn rename(
        &self,
        from: Name,
        version: Option<Dot>,
        to: Name,
        precondition: Precondition,
        durability: Durability,
    ) -> Result<api::Receipt, WriteError> {
        self.still().await?;
        self.reads(&from)?;
        self.writes(&from)?;
        self.writes(&to)?;
        self.told(self.services.rename(from, version, to, precondition, durability).await)
    }

    async fn stat(&self, name: &Name) -> Result<api::Stat, ReadError> {
        self.reads(name)?;
        let mut stat = self.services.stat(name).await?;
        if !self.caller.knows_cluster {
            for chunk in &mut stat.chunks {
                (chunk.owners, chunk.holders) = (Vec::new(), Vec::new());
            }
        }
        Ok(stat)
    }

    async fn earlier(&self, name: &Name) -> Result<api::Earlier, ReadError> {
        self.reads(name)?;
        // A friend was given the file, and not what it was before.
        if !self.caller.knows_cluster {
            return Ok(api::Earlier { name: name.clone(), versions: Vec::new() });
        }
        self.services.earlier(name).await
    }

    async fn list(&self, query: ListQuery) -> Result<(Page, Consistency), ReadError> {
        if self.caller.may_all(Right::Read, &query.prefix) {
            return self.services.list(query).await;
        }
        listing::list(&*self.services, &self.caller, query).await
    }

    async fn chunk(&self, id: ChunkId) -> Result<OpenChunk, ReadError> {
        self.reads_all(&id)?;
        self.services.chunk(id).await
    }
}

#[async_trait::async_trait]
impl Folders for Guarded {
    async fn make_folder(
        &self,
        name: Name,
        attributes: Attributes,
        precondition: Precondition,
    ) -> Result<api::Receipt, WriteError> {
        self.still().await?;
        self.writes(&name)?;
        self.services.make_folder(name, attributes, precondition).await
    }

    async fn change_folder(&self, work: FolderWork) -> Result<FolderStream, WriteError> {
        self.still().await?;
        if let Some(to) = work.to() {
            if !self.caller.may_all(Right::Read, work.from().as_str()) {
                return Err(ReadError::NotFound(work.from().to_string()).into());
            }
            self.writes_below(to)?;
        }
        if !matches!(work, FolderWork::Copy { .. }) {
            self.writes_below(work.from())?;
        }
        self.told(self.services.change_folder(work).await)
    }
}

#[async_trait::async_trait]
impl Uploads for Guarded {
    async fn begin_upload(&self, mut new: api::NewUpload) -> Result<api::Upload, WriteError> {
        self.still().await?;
        new.name = self.place(new.name)?;
        self.told(self.services.begin_upload(new).await)
    }

    async fn put_part(
        &self,
        id: &UploadId,
        number: u32,
        piece: Piece,
        sums: Option<SumsLater>,
    ) -> Result<api::UploadPart, WriteError> {
        self.writes_upload(id).await?;
        self.reads_piece(&piece)?;
        self.services.put_part(id, number, self.held(piece), sums).await
    }

    async fn upload(&self, id: &UploadId) -> Result<api::Upload, WriteError> {
        self.writes_upload(id).await?;
        self.services.upload(id).await
    }

    async fn parts(&self, id: &UploadId) -> Result<api::Upload, WriteError> {
        self.writes_upload(id).await?;
        self.services.parts(id).await
    }

    async fn uploads(&self) -> Result<api::Uploads, ReadError> {
        let mut known = self.services.uploads().await?;
        // To write a name is not to see it.
        known.uploads.retain(|upload| {
            self.caller.may(Right::Write, &upload.name) && self.caller.may_list(&upload.name)
        });
        Ok(known)
    }

    async fn complete_upload(
        &self,
        id: &UploadId,
        parts: Vec<ChosenPart>,
        sums: Option<Sums>,
        precondition: Precondition,
        durability: Durability,
    ) -> Result<api::Receipt, WriteError> {
        self.writes_upload(id).await?;
        let name = self.services.upload(id).await?.name;
        // Who may only add replaces nothing, also where somebody else began the upload.
        let precondition =
            if self.caller.may(Right::Write, &name) { precondition } else { Precondition::Absent };
        let done = self.services.complete_upload(id, parts, sums, precondition, durability).await;
        self.told(done).map(|receipt| self.shown(receipt))
    }

    async fn abort_upload(&self, id: &UploadId) -> Result<(), WriteError> {
        self.writes_upload(id).await?;
        self.services.abort_upload(id).await
    }
}

#[async_trait::async_trait]
impl Cluster for Guarded {
    async fn cluster(&self) -> api::Cluster {
        let mut cluster = self.services.cluster().await;
        // From one look to the next it tells how much others store.
        if !self.caller.may_all(Right::Read, "") {
            cluster.members.iter_mut().for_each(|member| member.used = 0);
            cluster.space = None;
        }
        cluster
    }

    fn ring(&self) -> api::RingDump {
        self.services.ring()
    }

    async fn status(&self) -> Result<api::NodeStatus, ReadError> {
        let mut status = self.services.status().await?;
        // By what is counted anybody could find out whether the very bytes that they bring are there already.
        if !self.caller.may_all(Right::Read, "") {
            (status.files, status.storage, status.healing) = (0, api::StorageStatus::default(), None);
        }
        Ok(status)
    }

    fn readiness(&self) -> Result<(), String> {
        self.services.readiness()
    }

    async fn health(&self) -> api::Health {
        self.services.health().await
    }

    async fn recent(&self, all: bool, past: Duration) -> api::Recent {
        let mut recent = self.services.recent(all, past).await;
        recent.events.retain(|past| past.event.is_for(&self.caller));
        recent
    }

    fn events(&self) -> EventStream {
        let caller = self.caller.clone();
        let is_for = move |event: &Result<api::Event, u64>| {
            std::future::ready(event.as_ref().map_or(true, |event| event.is_for(&caller)))
        };
        Box::pin(self.services.events().filter(is_for))
    }

    async fn leave(&self, fewer_copies: bool) -> Result<api::Accepted, OperatorError> {
        self.operates().await?;
        self.services.leave(fewer_copies).await
    }

    async fn stay(&self) -> Result<api::Accepted, OperatorError> {
        self.operates().await?;
        self.services.stay().await
    }

    async fn forget(&self, nodes: BTreeSet<NodeId>, lost: bool) -> Result<api::Accepted, OperatorError> {
        self.operates().await?;
        self.services.forget(nodes, lost).await
    }
}

#[async_trait::async_trait]
impl Operations for Guarded {
    async fn locate(&self, name: &Name, if_down: Option<NodeId>) -> Result<api::Located, ReadError> {
        self.reads(name)?;
        self.services.locate(name, if_down).await
    }

    async fn scrub(&self, request: api::ScrubRequest) -> Result<api::Accepted, OperatorError> {
        self.operates().await?;
        self.services.scrub(request).await
    }

    async fn repair(&self, request: api::RepairRequest) -> Result<api::Accepted, OperatorError> {
        self.operates().await?;
        self.services.repair(request).await
    }

    fn verify(&self, all: bool) -> Result<VerifyStream, OperatorError> {
        self.is_operator()?;
        self.services.verify(all)
    }
}

#[async_trait::async_trait]
impl Services for Guarded {
    fn asked_by(self: Arc<Self>, _: &CallerId) -> Arc<dyn Services> {
        self
    }

    async fn finish_writes(&self) {
        self.services.finish_writes().await;
    }
}
