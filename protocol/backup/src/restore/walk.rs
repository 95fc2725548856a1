//! Walks the selected trees of a snapshot in the order of their names, which is about the order of their blobs.
//!
//! A folder's tree is read together with those of the next folders, so round trips follow the depth and not the count.

use std::collections::VecDeque;
use std::rc::Rc;

use kepler_api::{ListedBackupSnapshot, SkippedFile};

use super::blobs::Blobs;
use super::file::{File, name_for};
use super::selection::Selection;
use crate::entry::{Details, Role};
use crate::format::Id;
use crate::format::pack::Kind;
use crate::format::tree::{Node, unquote};
use crate::io::{Error, Result};
use crate::trees::{CLUSTER, EXTRA, FILES, NAMES, listed_origin};

/// How far ahead folders are opened.
pub const AHEAD_ITEMS: usize = 4_096;

/// No further tree joins a read that has this much JSON.
const AHEAD_TREE_BYTES: u64 = 4 << 20;

type WalkItem = std::result::Result<File, SkippedFile>;

enum Item {
    /// A folder whose tree is not read yet.
    Closed(Id, NodeAtPath),
    /// A node that may stand for a version.
    Node(NodeAtPath),
    Skipped(SkippedFile),
}

/// A node and its place in the snapshot.
struct NodeAtPath {
    node: Box<Node>,
    /// Below `/files` or `/extra`. That of a folder ends with a slash, or is empty.
    path: String,
    /// In `/extra`, the text of its folder's [`NAMES`], which is read only if a node lacks its details.
    names: Option<Rc<str>>,
}

/// The bytes that a walk has met, to compare with the snapshot's summary. A repair by restic leaves the summary as it was.
#[derive(Default)]
struct Tally {
    summary: u64,
    versions: u64,
    /// Of the [`NAMES`] files. They and the settings count in a summary that `restic rewrite` has written.
    lists: u64,
    settings: Option<Id>,
}

pub struct Walk {
    selection: Selection,
    items: VecDeque<Item>,
    /// `None` if only a part is selected, and once the walk has reported a loss.
    tally: Option<Tally>,
}

impl Walk {
    pub fn new(top: &[Node], selection: Selection, snapshot: &ListedBackupSnapshot) -> Self {
        let tree = |name: &str| top.iter().find(|node| node.name == name)?.subtree;
        let folder = |name: &str| {
            let names = (name == EXTRA).then(Rc::default);
            Some(Item::Closed(tree(name)?, NodeAtPath { node: Box::default(), path: String::new(), names }))
        };
        let tally = Tally { summary: snapshot.bytes, settings: tree(CLUSTER), ..Tally::default() };
        Self {
            tally: selection.takes_all().then_some(tally),
            items: [EXTRA, FILES].into_iter().filter_map(folder).collect(),
            selection,
        }
    }

    pub async fn next(&mut self, blobs: &mut Blobs<'_>) -> Result<Option<WalkItem>> {
        while let Some(item) = self.items.pop_front() {
            let found = match item {
                Item::Closed(..) => {
                    self.items.push_front(item);
                    self.open_folders(blobs).await?;
                    continue;
                }
                Item::Node(placed) => self.file(placed),
                Item::Skipped(skipped) => Some(Err(skipped)),
            };
            match &found {
                None => continue,
                Some(Ok(_)) if self.selection.is_listing => {}
                Some(Ok(file)) => blobs.find(Kind::Data, &file.content).await?,
                Some(Err(_)) => self.tally = None,
            }
            return Ok(found);
        }
        let Some(tally) = self.tally.take() else { return Ok(None) };
        Ok(tally.loss(blobs).await?.map(Err))
    }

    /// Replaces the first closed folders by their nodes.
    async fn open_folders(&mut self, blobs: &mut Blobs<'_>) -> Result<()> {
        let mut ids = Vec::new();
        let mut bytes = 0;
        let mut end = 0;
        for (at, item) in self.items.iter().enumerate().take(AHEAD_ITEMS) {
            if let Item::Closed(id, _) = item
                && bytes < AHEAD_TREE_BYTES
            {
                ids.push(*id);
                bytes += blobs.index.length(Kind::Tree, *id)?.unwrap_or(AHEAD_TREE_BYTES);
                end = at + 1;
            }
        }
        let mut trees = blobs.trees(&ids).await?;
        let front: Vec<Item> = self.items.drain(..end).collect();
        for item in front.into_iter().rev() {
            let Item::Closed(_, folder) = item else {
                self.items.push_front(item);
                continue;
            };
            match trees.pop().expect("each closed folder was read") {
                Ok(nodes) => self.push_folder(blobs, folder, nodes).await?,
                Err(error) => self.items.push_front(Item::Skipped(folder.skipped(error))),
            }
        }
        Ok(())
    }

    /// Puts a folder and its nodes at the front.
    async fn push_folder(
        &mut self,
        blobs: &mut Blobs<'_>,
        folder: NodeAtPath,
        mut nodes: Vec<Node>,
    ) -> Result<()> {
        let is_extra = folder.names.is_some();
        let names = if is_extra { Some(self.take_names(blobs, &mut nodes).await?) } else { None };
        let is_empty = nodes.is_empty();
        for node in nodes.into_iter().rev() {
            let name = unquote(&node.name);
            let slash = if node.subtree.is_some() { "/" } else { "" };
            let path = format!("{}{}{slash}", folder.path, name.as_ref().unwrap_or(&node.name));
            if !is_extra && !self.selection.reaches(&path) {
                continue;
            }
            let placed = NodeAtPath { node: Box::new(node), path, names: names.clone() };
            self.items.push_front(match placed.node.subtree {
                _ if name.is_none() => Item::Skipped(placed.skipped("the store cannot hold this name")),
                Some(tree) if is_extra || self.selection.opens(&placed.path) => Item::Closed(tree, placed),
                _ => Item::Node(placed),
            });
        }
        // A folder without a marker exists through its files.
        if !is_extra && !folder.path.is_empty() && (is_empty || Details::of(&folder.node).is_some()) {
            self.items.push_front(Item::Node(folder));
        }
        Ok(())
    }

    /// Takes [`NAMES`] out of a folder of `/extra`. Returns its text if that is needed and readable.
    async fn take_names(&mut self, blobs: &mut Blobs<'_>, nodes: &mut Vec<Node>) -> Result<Rc<str>> {
        let Some(list) = nodes.pop_if(|node| node.name == NAMES) else { return Ok(Rc::default()) };
        if let Some(tally) = &mut self.tally {
            tally.lists = tally.lists.saturating_add(list.size);
        }
        match list.content.as_deref() {
            Some([id]) if nodes.iter().any(|node| Details::of(node).is_none()) => {
                match blobs.read(Kind::Data, *id).await {
                    Err(Error::Damaged(_)) => Ok(Rc::default()),
                    text => Ok(String::from_utf8_lossy(&text?).into()),
                }
            }
            _ => Ok(Rc::default()),
        }
    }

    /// `None` if the node is not selected.
    fn file(&mut self, placed: NodeAtPath) -> Option<WalkItem> {
        if let Some(tally) = &mut self.tally {
            tally.versions = tally.versions.saturating_add(placed.node.size);
        }
        let details = Details::of(&placed.node);
        let (original, role) = match &placed.names {
            None => (placed.path.clone(), Role::Head),
            Some(names) => {
                let origin = details.as_ref().and_then(|details| details.origin.clone());
                let Some((name, role)) = origin.or_else(|| listed_origin(names, &placed.node.name)) else {
                    return Some(Err(placed.skipped("its real name is lost: get it with restic")));
                };
                (name.to_string(), role)
            }
        };
        // The top folder has no marker.
        let name = self.selection.destination(&original).filter(|name| !name.is_empty())?;
        let name = name_for(role, name, &placed.path);
        let is_in_place = name == original;
        Some(File::new(name, is_in_place, *placed.node, details))
    }
}

impl NodeAtPath {
    fn skipped(&self, problem: impl ToString) -> SkippedFile {
        let top = if self.names.is_some() { EXTRA } else { FILES };
        SkippedFile { name: format!("/{top}/{}", self.path), problem: problem.to_string() }
    }
}

impl Tally {
    /// What a repair has removed without a trace in the trees, such as the files of a folder whose tree was lost.
    async fn loss(self, blobs: &mut Blobs<'_>) -> Result<Option<SkippedFile>> {
        let missing = self.summary.saturating_sub(self.versions);
        if missing == 0 {
            return Ok(None);
        }
        let settings = blobs.trees(self.settings.as_slice()).await?.into_iter().flatten().flatten();
        if missing == settings.map(|node| node.size).fold(self.lists, u64::saturating_add) {
            return Ok(None);
        }
        let problem = format!(
            "restic has removed {missing} bytes from it, so files are missing or cut short: compare it with an older \
             one by `restic diff`"
        );
        Ok(Some(SkippedFile { name: "the snapshot".to_owned(), problem }))
    }
}
