//! Turns names that come in order into the trees of a snapshot. Only the folders above the current name are in memory.
//!
//! `/files` has every name that a file system can hold. `/extra` has the rest, in numbered folders: conflicts, locked past
//! versions, files that are named like a folder, names with too long a segment, and the overflow of a huge folder.

mod nodes;

use kepler_types::name::Name;
use kepler_types::time::UnixMillis;

use self::nodes::SortedNodes;
use crate::entry::{Details, Role, file, into_folder};
use crate::format::Id;
use crate::format::body::BlobBody;
use crate::format::pack::Kind;
use crate::format::tree::{Node, quote};

pub const FILES: &str = "files";
pub const EXTRA: &str = "extra";
pub const CLUSTER: &str = "cluster";

/// The file in each folder of `/extra` that has the real names.
pub const NAMES: &str = "NAMES.txt";

/// The longest name that file systems accept.
const MAX_SEGMENT: usize = 255;

/// A folder whose tree is not complete yet.
#[derive(Default)]
struct Open {
    name: String,
    marker: Option<Node>,
    nodes: SortedNodes,
    /// The length of their JSON.
    bytes: usize,
    /// The latest time in it, which is that of a folder without a marker.
    mtime: Option<String>,
}

impl Open {
    fn insert(&mut self, name: &str, node: Node) {
        self.mtime = self.mtime.take().max(Some(node.mtime.clone()));
        let json = Node { name: quote(name), ..node }.encode();
        self.bytes += json.len();
        self.nodes.insert(name, json);
    }
}

/// The trees of one snapshot.
#[derive(Default)]
pub struct Trees {
    max_bytes: usize,
    files: Open,
    /// The open folders below `/files`.
    below: Vec<Open>,
    extra: Open,
    /// The open folder of `/extra`, and the text of its `NAMES.txt`.
    batch: (Open, String),
    /// Finished blobs, which the caller takes and stores.
    pub blobs: Vec<(Kind, Id, BlobBody)>,
}

impl Trees {
    pub fn new(max_bytes: usize) -> Self {
        Self { max_bytes, ..Self::default() }
    }

    /// Adds a version. Heads must come in the order of their names.
    pub fn add(&mut self, name: &Name, role: Role, node: Node) {
        let mut folders: Vec<&str> = name.as_str().split('/').collect();
        let is_too_long = folders.iter().any(|segment| segment.len() > MAX_SEGMENT);
        if role != Role::Head || is_too_long || name.is_folder() && node.size > 0 {
            return self.add_extra(name, role, node);
        }
        let last = folders.pop().unwrap_or_default();
        let shared = self.below.iter().zip(&folders).take_while(|(open, name)| open.name == **name).count();
        self.close_down_to(shared);
        if self.files.bytes + self.below.iter().map(|open| open.bytes).sum::<usize>() > self.max_bytes {
            return self.add_extra(name, role, node);
        }
        for (depth, folder) in folders.iter().enumerate().skip(shared) {
            if let Some(json) = self.innermost().nodes.remove(folder) {
                let name = folders[..=depth].join("/").parse().expect("it was a name");
                self.add_extra(&name, Role::Head, serde_json::from_slice(&json).expect("it was a node"));
            }
            self.below.push(Open { name: (*folder).to_owned(), ..Open::default() });
        }
        if name.is_folder() {
            self.innermost().marker = Some(node)
        } else {
            self.innermost().insert(last, node)
        }
    }

    /// Adds the cluster's `settings`, and returns the root.
    pub fn finish(&mut self, settings: Vec<u8>, now: UnixMillis) -> Id {
        self.close_down_to(0);
        self.close_batch();
        let mut cluster = Open::default();
        let mut root = Open::default();
        cluster.insert("settings.cbor", self.own_file(0o600, now.to_string(), settings));
        let files = std::mem::take(&mut self.files);
        let extra = std::mem::take(&mut self.extra);
        for (name, folder) in [(CLUSTER, cluster), (EXTRA, extra), (FILES, files)] {
            root.insert(name, self.close(folder));
        }
        self.close(root).subtree.expect("a folder has a tree")
    }

    fn add_extra(&mut self, name: &Name, role: Role, node: Node) {
        let (batch, names) = &mut self.batch;
        let last = name.as_str().trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        // The end of a name has its extension.
        let end = &last[last.ceil_char_boundary(last.len().saturating_sub(MAX_SEGMENT / 2))..];
        let number = batch.nodes.count() + 1;
        let details =
            Details { origin: Some((name.clone(), role)), ..Details::of(&node).unwrap_or_default() };
        let node = details.attach(node);
        batch.insert(&format!("{number:05}-{end}"), node);
        *names += &format!("{number:05}\t{role:?}\t{name}\n");
        if batch.bytes > self.max_bytes / 8 {
            self.close_batch();
        }
    }

    fn close_batch(&mut self) {
        let (mut batch, names) = std::mem::take(&mut self.batch);
        if let Some(mtime) = batch.mtime.clone() {
            batch.insert(NAMES, self.own_file(0o644, mtime, names.into()));
            let node = self.close(batch);
            self.extra.insert(&format!("{:04}", self.extra.nodes.count() + 1), node);
        }
    }

    fn innermost(&mut self) -> &mut Open {
        self.below.last_mut().unwrap_or(&mut self.files)
    }

    fn close_down_to(&mut self, depth: usize) {
        while self.below.len() > depth
            && let Some(folder) = self.below.pop()
        {
            let name = folder.name.clone();
            let node = self.close(folder);
            self.innermost().insert(&name, node);
        }
    }

    fn close(&mut self, Open { marker, nodes, mtime, .. }: Open) -> Node {
        let (id, tree) = nodes.into_tree();
        self.blobs.push((Kind::Tree, id, tree));
        let mtime = mtime.unwrap_or_else(|| UnixMillis(0).to_string());
        into_folder(marker.unwrap_or_else(|| file(0o755, mtime, 0, Vec::new())), id)
    }

    fn own_file(&mut self, mode: u32, mtime: String, bytes: Vec<u8>) -> Node {
        let id = Id::of(&bytes);
        let node = file(mode, mtime, bytes.len() as u64, vec![id]);
        self.blobs.push((Kind::Data, id, BlobBody::plain(bytes)));
        node
    }
}

/// The name and role that the text of a [`NAMES`] file gives a node of its folder.
pub fn listed_origin(names: &str, node: &str) -> Option<(Name, Role)> {
    let (number, _) = node.split_once('-')?;
    let line = names.lines().find_map(|line| line.strip_prefix(number)?.strip_prefix('\t'))?;
    let (role, name) = line.split_once('\t')?;
    let role = [Role::Head, Role::Conflict, Role::Locked].into_iter().find(|it| format!("{it:?}") == role)?;
    Some((name.parse().ok()?, role))
}
