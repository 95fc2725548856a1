//! The node's identity, folders and capacity.

use std::path::PathBuf;

use kepler_types::identity::ClusterId;
use kepler_types::node_id::NodeId;
use kepler_types::typed;

use crate::config::reader::{Reader, declare};
use crate::config::{chunk_dirs, parse};

#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub id: NodeId,
    /// Relative to the working folder unless absolute.
    pub data_dir: PathBuf,
    /// Absolute paths. None of them is, contains or lies in another one or the data directory.
    pub chunk_dirs: Vec<PathBuf>,
    /// Under the same rules as `chunk_dirs`.
    pub backup_dirs: Vec<PathBuf>,
    pub cluster: Option<ClusterId>,
    pub zone: Option<String>,
    /// In bytes.
    pub capacity: Option<u64>,
}

pub fn read(reader: &mut Reader) -> NodeConfig {
    let id = declare(reader, "NODE_ID")
        .help("Name of this node, unique in the cluster: 1 to 63 of a-z 0-9 . _ - (required)")
        .required("a name for this node, such as node-a", |text| {
            text.parse::<NodeId>().map_err(|error| error.to_string())
        })
        .unwrap_or_else(|| "unnamed".parse().expect("a valid node id"));
    let data_dir = declare(reader, "DATA_DIR")
        .help("Data directory, used by one process at a time [default: kepler-data/NODE_ID]")
        .verbatim();
    let data_dir = match data_dir {
        Some(text) => resolve_data_dir(reader, &text),
        None => PathBuf::from("kepler-data").join(id.as_str()),
    };
    reader.print_as("DATA_DIR", &data_dir.to_string_lossy());
    let home = reader.home.clone();
    let folders = |text: &str| chunk_dirs::parse(text, home.as_deref(), &data_dir);
    NodeConfig {
        chunk_dirs: declare(reader, "CHUNK_DIRS")
            .help(
                "Up to 64 further folders for chunks, one on each disk, separated by commas or colons. They \
                 must exist. The database stays in DATA_DIR",
            )
            .parse(folders),
        backup_dirs: declare(reader, "BACKUP_DIRS")
            .help("Folders in which an admin may put a backup, separated by commas or colons")
            .parse(folders),
        cluster: declare(reader, "CLUSTER_ID")
            .help(
                "Id of the cluster that this node belongs to, as `kepler cluster status` shows it. With it, \
                 a node that finds its data directory empty waits for that cluster instead of founding a new \
                 one",
            )
            .optional(cluster_id),
        zone: declare(reader, "ZONE")
            .help(
                "Failure zone, 1 to 63 visible characters; replicas are placed in different zones where \
                 possible",
            )
            .optional(parse::label),
        capacity: declare(reader, "CAPACITY")
            .help(
                "Storage that this node offers, such as 500GB or 2TiB; sets its share of the data and its \
                 limit [default: size of the disks]",
            )
            .optional(capacity),
        id,
        data_dir,
    }
}

/// Earlier releases took the text literally, quotes and all. A node that was stored there keeps its directory.
fn resolve_data_dir(reader: &mut Reader, text: &str) -> PathBuf {
    let literal = PathBuf::from(text);
    let cleaned = typed::path(text, reader.home.as_deref());
    if !text.is_empty() && cleaned.as_ref() != Ok(&literal) && literal.join("identity.key").exists() {
        reader.warnings.push(format!(
            "DATA_DIR: using the directory that is literally named {}, because it holds a node's data; stop the node and \
             move the data to the intended path",
            parse::quoted(text)
        ));
        return literal;
    }
    cleaned.unwrap_or_else(|error| {
        reader.fault("DATA_DIR", format!("{} {error}", parse::quoted(text)));
        literal
    })
}

fn cluster_id(text: &str) -> Result<ClusterId, String> {
    // The value is not repeated: it may be the cluster key, pasted into the wrong line.
    text.parse().map_err(|_| "is not 32 hex digits: `kepler cluster status` shows the id".to_owned())
}

fn capacity(text: &str) -> Result<u64, String> {
    let bytes = parse::size(text)?;
    if bytes < 1 << 20 { Err("is less than 1 MiB".to_owned()) } else { Ok(bytes) }
}
