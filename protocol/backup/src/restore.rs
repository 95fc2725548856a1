//! Reads the files of a snapshot back. It writes nothing, not even a lock, so a read-only target is enough.

use std::collections::BTreeSet;

use kepler_api::SkippedFile;
use kepler_types::attributes::Attributes;
use kepler_types::file_meta::{FileMeta, MTIME};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;

use crate::entry::{Details, Role};
use crate::format::Id;
use crate::format::documents::{INCOMPLETE, Node, Snapshot, TAG, unquote};
use crate::format::pack::Kind;
use crate::io::{Error, Result};
use crate::repository::Repository;
use crate::repository::index::Index;
use crate::trees::{CLUSTER, FILES};

/// The folder that gets conflicts and locked past versions.
const SET_APART: &str = "from-backup";

/// A file, link or folder marker to write.
#[derive(Clone, Debug)]
pub struct File {
    /// Its name.
    pub name: Name,
    /// Whether that is the name that it had.
    pub is_in_place: bool,
    /// Bytes.
    pub size: u64,
    /// Its MIME type.
    pub content_type: Option<String>,
    /// Its attributes, with the time of its upload if it had no other.
    pub attributes: Attributes,
    /// Its blobs, for [`Reading::read`].
    pub content: Vec<Id>,
}

/// A walk through one snapshot.
pub struct Reading<'a> {
    /// The snapshot.
    pub id: Id,
    /// When it was taken.
    pub time: UnixMillis,
    /// The size of its files.
    pub bytes: u64,
    /// Whether every file could be read when it was taken.
    pub is_complete: bool,
    /// Whether this cluster took it.
    pub is_own: bool,
    index: Index<'a>,
    settings: Option<Id>,
    /// The folders above the next node, each with its path and its remaining nodes.
    open: Vec<(String, std::vec::IntoIter<Node>)>,
}

impl<'a> Reading<'a> {
    /// Opens the snapshot whose id begins with `wanted`, or else the newest.
    ///
    /// # Errors
    /// There is no such snapshot, or it is unclear which is meant.
    pub async fn open(repository: &'a Repository<'a>, wanted: Option<&str>) -> Result<Self> {
        let (id, snapshot) = choose(repository.snapshots().await?, wanted, &repository.client.cluster)?;
        let mut index = Index::load(repository, &BTreeSet::new()).await?;
        let mut top: Vec<Node> = index.tree(snapshot.tree).await?;
        let settings = top.extract_if(.., |node| node.name == CLUSTER).find_map(|node| node.subtree);
        let (time, bytes, is_complete) =
            (snapshot.time, snapshot.summary.total_bytes_processed, !snapshot.has_tag(INCOMPLETE));
        Ok(Self {
            id,
            time,
            bytes,
            is_complete,
            is_own: snapshot.hostname == repository.client.cluster,
            index,
            settings,
            open: vec![(String::new(), top.into_iter())],
        })
    }

    /// What [`Source::finish`](crate::run::Source::finish) returned.
    ///
    /// # Errors
    /// It is damaged, or the target failed.
    pub async fn settings(&mut self) -> Result<Vec<u8>> {
        let missing = || Error::Damaged("the snapshot has no settings".to_owned());
        let nodes: Vec<Node> = self.index.tree(self.settings.ok_or_else(missing)?).await?;
        self.read(nodes.into_iter().find_map(|node| node.content?.pop()).ok_or_else(missing)?).await
    }

    /// The length of one of a file's blobs; `None` if the index lacks it.
    pub fn length(&self, id: Id) -> Option<u64> {
        self.index.length(Kind::Data, id)
    }

    /// The next file, or a part of the snapshot that cannot be restored. `None` at the end.
    ///
    /// # Errors
    /// The target failed.
    pub async fn next(&mut self) -> Result<Option<std::result::Result<File, SkippedFile>>> {
        while let Some((folder, nodes)) = self.open.last_mut() {
            let Some(node) = nodes.next() else {
                self.open.pop();
                continue;
            };
            let slash = if node.subtree.is_some() { "/" } else { "" };
            let path = format!("{folder}{}{slash}", unquote(&node.name).as_ref().unwrap_or(&node.name));
            if let Some(tree) = node.subtree {
                match self.index.tree(tree).await {
                    Err(error @ Error::Damaged(_)) => {
                        return Ok(Some(Err(SkippedFile { name: path, problem: error.to_string() })));
                    }
                    nodes => self.open.push((path.clone(), nodes?.into_iter())),
                }
            }
            if let Some(details) = Details::of(&node) {
                return Ok(Some(file(&path, node, details)));
            }
        }
        Ok(None)
    }

    /// A verified blob of a file.
    ///
    /// # Errors
    /// It is damaged, or the target failed.
    pub async fn read(&mut self, id: Id) -> Result<Vec<u8>> {
        self.index.read(Kind::Data, id).await
    }
}

fn file(path: &str, node: Node, details: Details) -> std::result::Result<File, SkippedFile> {
    let Details { content_type, mut attributes, origin } = details;
    let (top, below) = path.split_once('/').unwrap_or_default();
    let (name, is_in_place) = match origin.filter(|_| top != FILES) {
        None => (below.to_owned(), true),
        Some((name, Role::Head)) => (name.to_string(), true),
        Some((name, role)) => {
            let kind = if role == Role::Locked { "locked" } else { "conflicts" };
            (
                format!(
                    "{SET_APART}/{kind}/{}/{}",
                    name.as_str().trim_end_matches('/'),
                    below.replace('/', "-")
                ),
                false,
            )
        }
    };
    if FileMeta::of(&attributes).mtime.is_none() {
        // A file whose attributes are full is restored without the time of its first write.
        let _ = attributes.insert(MTIME, node.mtime);
    }
    match name.parse::<Name>() {
        Ok(name) => Ok(File {
            name,
            is_in_place,
            size: node.size,
            content_type,
            attributes,
            content: node.content.unwrap_or_default(),
        }),
        Err(error) => Err(SkippedFile { name, problem: error.to_string() }),
    }
}

fn choose(mut snapshots: Vec<(Id, Snapshot)>, wanted: Option<&str>, cluster: &str) -> Result<(Id, Snapshot)> {
    let prefix = wanted.unwrap_or_default().trim().to_ascii_lowercase();
    snapshots.retain(|(id, snapshot)| snapshot.has_tag(TAG) && id.to_string().starts_with(&prefix));
    let describe =
        |(id, snapshot): &(Id, Snapshot)| format!("{} of {}", id.short(), snapshot.time.to_seconds_string());
    let foreign = snapshots.iter().find(|(_, snapshot)| snapshot.hostname != cluster);
    let why = match (&snapshots[..], foreign) {
        ([], _) => {
            "the repository has no such snapshot of a cluster: `restic snapshots` lists all".to_owned()
        }
        ([_, _, ..], _) if wanted.is_some() => {
            "several snapshots begin with these digits: give more".to_owned()
        }
        // A new, empty cluster may have backed itself up to the old one's repository.
        ([newest, ..], Some(foreign)) if newest.1.hostname == cluster => format!(
            "the newest snapshot, {}, is this cluster's own, and {} is another cluster's: choose one with --snapshot",
            describe(newest),
            describe(foreign)
        ),
        ([newest, ..], _) => return Ok(newest.clone()),
    };
    Err(Error::Refused(why))
}
