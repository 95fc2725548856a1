//! How a node of a tree becomes a file to write. restic's own fields are enough for its name, content, mode and time.

use kepler_api::SkippedFile;
use kepler_types::attributes::Attributes;
use kepler_types::file_meta::{FileMeta, Kind, MTIME};
use kepler_types::name::Name;

use crate::entry::{Details, Role};
use crate::format::Id;
use crate::format::tree::Node;

/// The folder that gets conflicts and locked past versions.
const SET_APART: &str = "from-backup";

/// A file, link or folder marker to write.
#[derive(Clone, Debug)]
pub struct File {
    pub name: Name,
    /// Whether that is the name that it had.
    pub is_in_place: bool,
    /// Bytes.
    pub size: u64,
    pub content_type: Option<String>,
    /// Its attributes, with the time of its upload if it had no other.
    pub attributes: Attributes,
    /// Whether restic has removed its type and its attributes, apart from mode and time.
    pub lacks_attributes: bool,
    /// Its blobs.
    pub content: Vec<Id>,
}

impl File {
    pub(super) fn new(
        name: String,
        is_in_place: bool,
        node: Node,
        details: Option<Details>,
    ) -> Result<Self, SkippedFile> {
        let skipped = |problem| SkippedFile { name: name.clone(), problem };
        if !matches!(node.kind.as_str(), "file" | "dir" | "symlink") {
            return Err(skipped(format!("the store cannot hold a node of the type {:?}", node.kind)));
        }
        let lacks_attributes = details.is_none() && node.kind == "file";
        let Details { content_type, mut attributes, size, .. } = match details {
            Some(details) => details,
            None => {
                let attributes =
                    meta_of(&node).to_attributes().map_err(|error| skipped(error.to_string()))?;
                Details { attributes, ..Details::default() }
            }
        };
        if let Some(size) = size.filter(|size| *size != node.size) {
            return Err(skipped(format!(
                "a repair by restic has left {} of its {size} bytes: try another --snapshot, or get those with restic",
                node.size
            )));
        }
        if FileMeta::of(&attributes).mtime.is_none() {
            // A file whose attributes are full is restored without the time of its first write.
            let _ = attributes.insert(MTIME, node.mtime);
        }
        Ok(Self {
            name: name.parse::<Name>().map_err(|error| skipped(error.to_string()))?,
            is_in_place,
            size: node.size,
            content_type,
            attributes,
            lacks_attributes,
            content: node.content.unwrap_or_default(),
        })
    }
}

/// The name for a version of `name` that has the path `in_extra` below `/extra`.
pub fn name_for(role: Role, name: String, in_extra: &str) -> String {
    let kind = match role {
        Role::Head => return name,
        Role::Conflict => "conflicts",
        Role::Locked => "locked",
    };
    format!("{SET_APART}/{kind}/{}/{}", name.trim_end_matches('/'), in_extra.replace('/', "-"))
}

fn meta_of(node: &Node) -> FileMeta {
    match node.link() {
        Some(target) => FileMeta { kind: Kind::Link(target.to_vec()), ..FileMeta::default() },
        None => FileMeta { mode: Some(node.mode & 0o777), ..FileMeta::default() },
    }
}
