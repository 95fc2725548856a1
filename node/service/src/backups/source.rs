//! What a run reads: a snapshot of the whole store, and then the past versions that object lock protects.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Context as _;
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use kepler_backup::entry::{Entry, Role};
use kepler_backup::io::{Error, Result};
use kepler_backup::run::{Readable, Source};
use kepler_base::clock::wall_clock;
use kepler_catalog::history::{PastVersion, Position};
use kepler_catalog::seen::Seen;
use kepler_records::history::Folder;
use kepler_records::history::bucket::{Bucket, bucket_of};
use kepler_records::history::lifecycle::TAGS_ATTRIBUTE;
use kepler_records::history::object_lock::{VersionKey, VersionState, is_locked};
use kepler_records::history::object_version::{Label, identity, initial_protection};
use kepler_records::history::snapshot::{Snapshot, SnapshotId};
use kepler_types::attributes::Attributes;
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::name::Name;
use kepler_types::version::{Dot, MAX_CONTEXT, Version};
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use super::{Backups, failed};
use crate::storage::Dag;
use crate::{ListQuery, NameHistory, Select};

/// Names, or past versions of one name, that are read at a time.
const PAGE: usize = 500;

/// The most leaves of a file, whose ids one tree must hold.
const MAX_LEAVES: u64 = 1 << 20;

/// A page that is still to be read.
enum Page {
    /// Of the snapshot's names, after this one.
    Names(Option<String>),
    /// Of the names with past versions in a bucket.
    Bucket(Name, Option<String>),
    /// Of one such name's older versions.
    Older(Name, Position),
}

pub(super) struct ClusterSource<'a> {
    backups: &'a Backups,
    id: SnapshotId,
    seen: Arc<Seen>,
    count: u64,
    /// The buckets with settings. Only their versions can have a [`VersionState`].
    buckets: BTreeSet<Name>,
    /// A stack.
    pages: Vec<Page>,
}

impl<'a> ClusterSource<'a> {
    /// Takes a snapshot, which the caller deletes. Otherwise it ends with the lease of the run.
    pub(super) async fn take(backups: &'a Backups, label: &str) -> anyhow::Result<Self> {
        let id = SnapshotId { folder: Folder::ROOT, label: label.parse()? };
        let snapshot = backups.history.snapshots.create_for_backup(id.clone()).await?;
        let seen = Arc::new(snapshot.seen.context("the snapshot is incomplete")?);
        // The snapshot can name a moved version that this node has not received yet.
        backups.past.sync_with_majority().await?;
        let buckets = backups.records.scan::<Bucket>().await?.records;
        let pages = buckets
            .iter()
            .filter(|bucket| bucket.value.lock.is_some())
            .map(|bucket| Page::Bucket(bucket.key.clone(), None))
            .chain([Page::Names(None)])
            .collect();
        Ok(Self {
            backups,
            id,
            seen,
            count: backups.handles.store.space().usage().await?.files,
            buckets: buckets.into_iter().map(|bucket| bucket.key).collect(),
            pages,
        })
    }

    async fn read_page(&mut self, page: Page) -> anyhow::Result<Vec<Entry>> {
        let past = &self.backups.past;
        let mut versions = Vec::new();
        let query = |prefix: &str, after| ListQuery {
            prefix: prefix.to_owned(),
            delimiter: None,
            after,
            limit: PAGE,
        };
        match page {
            Page::Names(after) => {
                let select = Select::Under(self.seen.clone());
                let page = past.list(query("", after), select.clone()).await?;
                self.pages.extend(page.next.map(|next| Page::Names(Some(next))));
                for mut history in page.names {
                    if history.more {
                        history = past.of_name(&history.name, select.clone(), None, MAX_CONTEXT).await?;
                    }
                    let head = history.head().cloned();
                    let role = |version: &Version| match &head {
                        Some(head) if version.dot == head.dot => Role::Head,
                        // Like a past version, it is backed up only if it has a lock.
                        Some(head) if version.is_duplicate_of(head) => Role::Locked,
                        _ => Role::Conflict,
                    };
                    let all =
                        history.live.into_iter().chain(history.past.into_iter().map(|past| past.version));
                    versions.extend(all.map(|version| (role(&version), version)));
                }
            }
            Page::Bucket(bucket, after) => {
                let page = past.list(query(bucket.as_str(), after), Select::WithPast).await?;
                self.pages.extend(page.next.map(|next| Page::Bucket(bucket, Some(next))));
                versions.extend(page.names.into_iter().flat_map(|history| self.ended(history)));
            }
            Page::Older(name, before) => {
                versions = self.ended(past.of_name(&name, Select::All, Some(before), PAGE).await?)
            }
        }
        let mut entries = Vec::with_capacity(versions.len());
        for (role, version) in versions {
            entries.extend(self.entry(role, version).await?);
        }
        Ok(entries)
    }

    /// The versions of a name that had ended before the snapshot.
    fn ended(&mut self, NameHistory { name, past, more, .. }: NameHistory) -> Vec<(Role, Version)> {
        self.pages.extend(past.last().filter(|_| more).map(|last| Page::Older(name, last.position())));
        let had_ended =
            |past: &PastVersion| self.seen.contains(&past.dot()) && !past.was_current_under(&self.seen);
        past.into_iter().filter(had_ended).map(|past| (Role::Locked, past.version)).collect()
    }

    /// A version with its present tags and lock. A past version without a lock is left out.
    async fn entry(&self, role: Role, version: Version) -> anyhow::Result<Option<Entry>> {
        let Version { name, dot, created_at, content: Some(mut content), .. } = version else {
            return Ok(None);
        };
        let mut label = None;
        if bucket_of(name.as_str()).is_some_and(|bucket| self.buckets.contains(&bucket)) {
            let key = VersionKey { name: name.clone(), identity: identity(dot, &content.attributes) };
            let state = self.backups.records.get_local::<VersionState>(&key).await?;
            if let Some(tags) = state.as_ref().and_then(|state| state.value.tags.clone()) {
                replace_tags(&name, &mut content.attributes, tags);
            }
            let protection =
                state.map_or_else(|| initial_protection(&content.attributes), |it| it.value.protection);
            label =
                is_locked(&protection, wall_clock(), false).then(|| Label { protection, ..Label::default() });
        }
        // A file whose attributes are full is backed up without its lock.
        let _ = Label::write(label.as_ref(), &mut content.attributes);
        Ok((role != Role::Locked || label.is_some()).then_some(Entry {
            name,
            dot,
            created_at,
            content,
            role,
        }))
    }
}

#[async_trait(?Send)]
impl Source for ClusterSource<'_> {
    fn count(&self) -> u64 {
        self.count
    }

    async fn next(&mut self) -> Result<Option<Vec<Entry>>> {
        let Some(page) = self.pages.pop() else { return Ok(None) };
        if self.backups.records.get_local_first::<Snapshot>(&self.id).await.map_err(failed)?.is_none() {
            return Err(hold_ended());
        }
        self.read_page(page).await.map(Some).map_err(failed)
    }

    async fn leaves(&self, Entry { content, dot, .. }: &Entry) -> Readable<Vec<(ChunkId, u64)>> {
        if content.chunks > MAX_LEAVES {
            return Err(format!("it has more than {MAX_LEAVES} chunks"));
        }
        let mut dag = Dag::new(content, Some(*dot)).map_err(|error| error.to_string())?;
        let mut leaves = Vec::new();
        while let Some((id, size)) =
            self.backups.reader.next_of(&mut dag).await.map_err(|error| error.to_string())?
        {
            leaves.extend((id.codec() == Codec::Raw).then_some((id, size)));
        }
        Ok(leaves)
    }

    fn read(&self, leaf: ChunkId, size: u64, dot: Dot) -> LocalBoxFuture<'static, Readable<Bytes>> {
        let chunks = self.backups.chunks.clone();
        let task = AbortOnDropHandle::new(self.backups.handles.tasks.spawn(async move {
            // A `Chunk` that was fetched whole is verified against its CID.
            let chunk = chunks.fetch_sized(leaf, Some(size), Some(dot)).await;
            chunk
                .map(|chunk| chunk.into_bytes())
                .map_err(|_| "no reachable node has all its chunks intact".to_owned())
        }));
        Box::pin(async { task.await.map_err(|error| error.to_string())? })
    }

    async fn finish(&self) -> Result<Vec<u8>> {
        if self.backups.records.get::<Snapshot>(&self.id).await.map_err(failed)?.is_none() {
            return Err(hold_ended());
        }
        self.backups.export_settings().await.map_err(failed)
    }
}

/// Sets the tags that a version got after it was written.
fn replace_tags(name: &Name, attributes: &mut Attributes, json: Vec<u8>) {
    attributes.remove(TAGS_ATTRIBUTE);
    if json != b"{}"
        && let Err(error) = attributes.insert(TAGS_ATTRIBUTE, json)
    {
        warn!(%name, %error, "an object is backed up without its tags");
    }
}

fn hold_ended() -> Error {
    Error::Io("the run lost its hold on the files, because its node was out of reach for too long".to_owned())
}
