//! Performs the calls of the protocols on records ([`kepler_records::procedure`]).

use std::sync::Arc;

use futures::future::BoxFuture;
use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_catalog::command::Precondition;
use kepler_records::history::object_version::{Label, Part};
use kepler_records::procedure::{
    Call, CallError, Composition, ErrorKind, Failure, ListedName, Procedure, Reply, Step,
};
use kepler_records::records;
use kepler_store::{LiveName, Store};
use kepler_types::access::CallerId;
use kepler_types::name::Name;
use kepler_types::record::{Record, StoredRecord};
use tokio::sync::watch;

use crate::storage::chains::Chains;
use crate::storage::members::Members;
use crate::storage::names::Names;
use crate::storage::past_versions::Past;
use crate::storage::records::Records;
use crate::storage::timeline;
use crate::storage::writer::{Options, Role, Writer};
use crate::{
    ContentPiece, Description, MissingResource, ReadError, Source, SumsLater, WriteError, WriteRequest,
};

pub struct Procedures {
    pub(super) store: Store,
    pub(super) names: Arc<Names>,
    pub(super) records: Records,
    pub(super) writer: Arc<Writer>,
    pub(super) past: Arc<Past>,
    pub(super) members: Arc<Members>,
    pub(super) chains: Arc<Chains>,
}

/// How a procedure is run.
#[derive(Default)]
pub struct Runner<'a> {
    /// The caller that is recorded in the files that it writes and deletes.
    pub by: Option<CallerId>,
    /// Whether room in the quotas was reserved for its copies.
    pub is_admitted: bool,
    /// Receives its [progress](Procedure::progress).
    pub progress: Option<&'a watch::Sender<(u64, u64)>>,
}

impl Procedures {
    /// Runs a procedure to its end. `by` is recorded in the files that it writes and deletes.
    pub async fn run<T>(&self, procedure: Procedure<T>, by: Option<CallerId>) -> Result<T, WriteError> {
        self.run_as(procedure, Runner { by, ..Runner::default() }).await
    }

    /// The same with further options.
    pub async fn run_as<T>(&self, mut procedure: Procedure<T>, runner: Runner<'_>) -> Result<T, WriteError> {
        let mut call = procedure.start();
        loop {
            let result = self.perform_as(call, runner.by.clone(), runner.is_admitted).await;
            match procedure.resume(self.store.now(), result)? {
                Step::Call(next) => call = next,
                Step::Done(output) => return Ok(output),
            }
            if let Some(progress) = runner.progress {
                progress.send_replace(procedure.progress());
            }
        }
    }

    /// Changes a record; see [`records::update`].
    pub async fn update<R>(
        &self,
        key: R::Key,
        change: impl FnMut(Option<R>) -> Result<Option<R>, Failure> + Send + 'static,
    ) -> Result<(), WriteError>
    where
        R: Record<Key: Send + Sync> + Send + 'static,
    {
        self.run(Procedure::new(async move |calls| records::update(&calls, &key, change).await), None).await
    }

    /// The same for a `change` that refuses by returning `None`. Returns what it has stored.
    pub async fn change<R>(
        &self,
        key: R::Key,
        change: impl Fn(Option<R>) -> Option<R> + Send + 'static,
    ) -> Result<Option<R>, WriteError>
    where
        R: Record<Key: Send + Sync> + Clone + Send + 'static,
    {
        let procedure = Procedure::new(async move |calls| {
            let mut changed = None;
            let last = &mut changed;
            let noting = move |stored| {
                *last = change(stored);
                Ok(last.clone())
            };
            records::update(&calls, &key, noting).await?;
            Ok(changed)
        });
        self.run(procedure, None).await
    }

    /// Deletes a record unless it has changed since it was read, and returns whether it did.
    pub async fn delete_if_unchanged<R>(&self, stored: &StoredRecord<R>) -> Result<bool, WriteError>
    where
        R: Record<Key: Clone + Send + Sync> + 'static,
    {
        let key = stored.key.clone();
        let version = stored.version;
        let delete = async move |calls| records::delete_if_unchanged::<R>(&calls, &key, version).await;
        self.run(Procedure::new(delete), None).await
    }

    pub async fn perform(&self, call: Call, by: Option<CallerId>) -> Result<Reply, WriteError> {
        self.perform_as(call, by, false).await
    }

    fn perform_as(
        &self,
        call: Call,
        by: Option<CallerId>,
        is_admitted: bool,
    ) -> BoxFuture<'_, Result<Reply, WriteError>> {
        Box::pin(self.perform_as_unboxed(call, by, is_admitted))
    }

    async fn perform_as_unboxed(
        &self,
        call: Call,
        by: Option<CallerId>,
        is_admitted: bool,
    ) -> Result<Reply, WriteError> {
        Ok(match call {
            Call::Backoff(most) => {
                if !most.is_zero() {
                    tokio::time::sleep(most.mul_f64(0.5 + fastrand::f64() / 2.0)).await;
                }
                Reply::Done
            }
            Call::Sync => Reply::Synced(self.names.sync().await?),
            Call::List { prefix, after, limit } => {
                let page = self.store.catalog().list(prefix, None, after, limit).await?;
                let listed =
                    |live: LiveName| ListedName { head: live.head, has_other_versions: live.versions > 1 };
                Reply::Page(page.files.into_iter().map(listed).collect(), page.next)
            }
            Call::Read(name) => Reply::Versions(self.names.survivors(&name).await?),
            Call::ReadReplaced(name) => {
                let replaced = self.past.replaced(&name).await?;
                Reply::Versions(replaced.into_iter().map(|one| one.into_version(&name)).collect())
            }
            Call::Get(name) => Reply::Records(self.records.read(&name).await?),
            Call::Put { name, encoded, precondition } => {
                Reply::Stored(self.records.write(name, encoded, precondition, Durability::Quorum).await?)
            }
            Call::Delete { name, version, precondition } => {
                self.writer.delete(&name, version, precondition, Durability::Quorum, by).await?;
                Reply::Done
            }
            Call::Copy { version, to, precondition, within } => {
                let copying = self.writer.write(
                    copy(Source::Version(version), to, precondition),
                    Options { by, is_admitted, ..Options::default() },
                );
                tokio::time::timeout(within, copying).await.map_err(|_| WriteError::TimedOut(within))??;
                Reply::Done
            }
            Call::Move { relocation, to, precondition } => Reply::Written(Box::new(
                self.writer.relocate(*relocation, to, precondition, by).await?.into(),
            )),
            Call::Receipt(version, durability) => {
                Reply::Written(Box::new(self.writer.receipt_of(&version, durability).into()))
            }
            Call::Seen => Reply::Seen(self.names.seen_for_snapshot().await?),
            Call::SeenByReplicas(name) => Reply::SeenByEach(self.members.seen(self.names.homes(&name)).await),
            Call::Clocks => {
                let members = self.members.clocks(self.names.voters()).await;
                Reply::Clocks { own: wall_clock(), members }
            }
            Call::DefaultHistory => Reply::DefaultHistory(self.names.default_history()),
            Call::Scan { prefix, suffix, after, limit } => {
                let (heads, next) = self.records.page(prefix, suffix, after, limit).await?;
                Reply::Scanned(heads, next)
            }
            Call::Timelines(query) => {
                let (timelines, next) = timeline::timelines(&self.past, query).await?;
                Reply::Timelines(timelines, next)
            }
            Call::Past(query) => Reply::Past(timeline::records(&self.past, query).await?),
            Call::Chain(name, versioning, ids) => Reply::Chain(Box::new(
                self.chains.chain(&name, &versioning, Part { ids: &ids, length: 0 }).await?,
            )),
            Call::WriteMarker { name, attributes, precondition } => {
                Reply::Stored(self.writer.mark_deleted(&name, attributes, precondition, by).await?.dot)
            }
            Call::Reinstate(name, entry, precondition) => {
                let request = copy(Source::Name(name.clone(), Some(entry.dot)), name, precondition);
                let options = Options { by, role: Role::Reinstated(entry.label()), ..Options::default() };
                self.writer.write(request, options).await?;
                Reply::Done
            }
            Call::End { dots, fate } => {
                self.past.end(dots, fate, by).await?;
                Reply::Done
            }
            Call::Compose(composition) => {
                let Composition {
                    name,
                    parts,
                    content_type,
                    attributes,
                    sums,
                    chunk_size,
                    precondition,
                    durability,
                    moved,
                } = *composition;
                // An upload's label is that of its S3 client, since `begin_upload` removes any other.
                let role = Role::New(Label::read(&attributes).map(|label| label.protection));
                let request = WriteRequest {
                    name,
                    pieces: parts
                        .into_iter()
                        .map(|(name, dot)| ContentPiece::Whole(Source::Name(name, dot)))
                        .collect(),
                    description: Some(Description { content_type, attributes }),
                    precondition,
                    durability,
                    sums: sums.map(SumsLater::known),
                };
                let receipt = self
                    .writer
                    .write(
                        request,
                        Options { chunk_size: Some(chunk_size), moved, by, role, ..Options::default() },
                    )
                    .await?;
                Reply::Written(Box::new(receipt.into()))
            }
        })
    }
}

fn copy(source: Source, name: Name, precondition: Precondition) -> WriteRequest {
    let pieces = vec![ContentPiece::Whole(source)];
    WriteRequest { name, pieces, description: None, precondition, durability: Durability::Quorum, sums: None }
}

impl CallError for WriteError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::PreconditionFailed { .. } => ErrorKind::PreconditionFailed,
            Self::NotFound(_) => ErrorKind::NotFound,
            Self::NoQuorum { .. } | Self::Read(ReadError::NoQuorum { .. }) => ErrorKind::Unavailable,
            Self::Unknown { .. } | Self::TimedOut(_) | Self::Unfinished { .. } => ErrorKind::Unknown,
            _ => ErrorKind::Other,
        }
    }

    fn code(&self) -> Option<&'static str> {
        match self {
            Self::Unfinished { cause, .. } if cause.is_conflict() => cause.code(),
            Self::Unknown { .. } | Self::TimedOut(_) | Self::Unfinished { .. } => Some("unknown"),
            Self::NoQuorum { .. } | Self::Stalled { .. } | Self::Read(ReadError::NoQuorum { .. }) => {
                Some("no-quorum")
            }
            Self::NotReady(_) | Self::Read(ReadError::NotReady(_)) => Some("not-ready"),
            Self::Read(ReadError::ChunkUnavailable(_) | ReadError::FileUnavailable { .. }) => {
                Some("chunk-unavailable")
            }
            Self::Full(_) | Self::NoRoom | Self::NoRoomFor(_) | Self::SoleHolderFull(_) => Some("disk-full"),
            Self::OverQuota(_) => Some("quota-exceeded"),
            Self::Denied(_) => Some("forbidden"),
            _ => self.stable_reason(),
        }
    }

    fn unfinished(self, left: String) -> Self {
        Self::Unfinished { left, cause: Box::new(self) }
    }
}

impl From<Failure> for WriteError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Undecodable(undecodable) => Self::Read(undecodable.into()),
            Failure::TooLarge(error) => error.into(),
            Failure::InvalidName(error) => error.into(),
            Failure::DeletedOnly(name, cause) => Self::from(*cause)
                .unfinished(format!("{name} was deleted, but its versions were not destroyed")),
            Failure::NoSuchFile(name, None) => ReadError::NotFound(MissingResource::Name(name)).into(),
            Failure::NoSuchFile(name, Some(dot)) => {
                ReadError::NotFound(MissingResource::Version(name, dot)).into()
            }
            Failure::KeepsChanging(name) => Self::KeepsChanging(name),
            Failure::Busy(folder) => Self::Busy(folder),
            Failure::History(refused) => refused.into(),
            Failure::NotSynced | Failure::NoMajority | Failure::ClockJumped => {
                Self::NotReady(failure.to_string())
            }
            Failure::Exists(name) => Self::Taken(name),
            Failure::Changed(_) => Self::PreconditionFailed { head: None },
            Failure::Conflicted(name) => Self::Conflicted(name.to_string()),
            Failure::NoSuchUpload(id) => Self::NotFound(MissingResource::Upload(id)),
        }
    }
}
