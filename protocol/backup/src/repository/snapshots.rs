//! The snapshots of a repository, in the order in which they were taken.
//!
//! restic's `latest` is the snapshot with the greatest time. So a snapshot is always dated after its parent, even if a wrong
//! clock dated that one in the future. A tag then has the real time.

use std::cmp::Reverse;
use std::pin::pin;

use futures::StreamExt as _;
use kepler_types::time::UnixMillis;

use super::Repository;
use crate::format::Id;
use crate::format::documents::{Snapshot, TAG};
use crate::io::{Error, Folder, Result};

/// The start of the tag with the real time.
const TAKEN: &str = "taken=";

#[derive(Default)]
pub struct Snapshots {
    /// The newest comes first. Each has its real time.
    pub list: Vec<(Id, Snapshot)>,
    /// The files that cannot be read.
    pub damaged: Vec<Id>,
    /// The greatest time that restic sees in a snapshot of a cluster.
    latest: UnixMillis,
}

impl Repository<'_> {
    /// Read them before the index, which is written before them.
    pub(crate) async fn snapshots(&self) -> Result<Snapshots> {
        let mut all = Snapshots::default();
        let files = self.io.list(Folder::Snapshots).await?;
        let mut loading = pin!(self.load_each::<Snapshot>(Folder::Snapshots, files));
        while let Some((id, loaded)) = loading.next().await {
            match loaded {
                Err(Error::Damaged(_)) => all.damaged.push(id),
                snapshot => all.list.push((id, snapshot?)),
            }
        }
        // Without --forget, `restic rewrite` leaves the original beside its result, with the same time.
        all.list.sort_by_key(|(id, snapshot)| Reverse((snapshot.time, snapshot.original.is_some(), *id)));
        all.latest = all.newest().map(|(_, snapshot)| snapshot.time).unwrap_or_default();
        for (_, snapshot) in &mut all.list {
            let taken = snapshot.tags.iter().find_map(|tag| tag.strip_prefix(TAKEN)?.parse().ok());
            snapshot.time = taken.unwrap_or(snapshot.time);
        }
        Ok(all)
    }
}

impl Snapshots {
    /// The newest snapshot of any cluster.
    pub fn newest(&self) -> Option<&(Id, Snapshot)> {
        self.list.iter().find(|(_, snapshot)| snapshot.has_tag(TAG))
    }

    /// The snapshots of one cluster, the newest first.
    pub fn of<'a>(&'a self, cluster: &'a str) -> impl Iterator<Item = &'a (Id, Snapshot)> {
        self.list.iter().filter(move |(_, snapshot)| snapshot.has_tag(TAG) && snapshot.hostname == cluster)
    }

    /// Makes `snapshot` the successor of the newest one.
    pub fn chain(&self, snapshot: &mut Snapshot) {
        snapshot.parent = self.newest().map(|(id, _)| *id);
        if snapshot.time <= self.latest {
            snapshot.tags.push(format!("{TAKEN}{}", snapshot.time));
            snapshot.time = UnixMillis(self.latest.0 + 1);
        }
    }
}
