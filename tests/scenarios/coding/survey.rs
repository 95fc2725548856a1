//! What the data directories hold of each chunk, judged without the product's own rules.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use kepler_chunks::coding::codec;
use kepler_protocol::chunk::{Chunk, ChunkId, Codec};
use kepler_protocol::shard::{Scheme, Shard};
use kepler_tests::cluster::Cluster;
use kepler_tests::files::Stored;
use kepler_tests::waits::eventually;

/// The pieces of one chunk: the number of the node, and the shard or `None` for a copy.
pub type Pieces = BTreeSet<(usize, Option<Shard>)>;

/// The files of chunks and shards in some data directories.
#[derive(Default)]
pub struct Survey(BTreeMap<ChunkId, Pieces>);

impl Survey {
    /// Of the running nodes.
    pub fn of(cluster: &Cluster) -> Self {
        let mut survey = Self::default();
        for (number, node) in cluster.nodes.iter().enumerate().filter(|(_, node)| node.pid().is_some()) {
            survey.add_folder(number, &node.data.join("chunks"));
        }
        survey
    }

    /// Adds what these data directories hold now.
    pub fn scan(&mut self, directories: &[PathBuf]) {
        directories.iter().enumerate().for_each(|(node, data)| self.add_folder(node, &data.join("chunks")));
    }

    fn add_folder(&mut self, node: usize, folder: &Path) {
        for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                self.add_folder(node, &entry.path());
            } else if let Ok(id) = ChunkId::parse_piece(&entry.file_name().to_string_lossy()) {
                self.0.entry(id.whole()).or_default().insert((node, id.shard()));
            }
        }
    }

    pub fn pieces(&self, file: &Stored) -> Pieces {
        self.0.get(&file.chunk).cloned().unwrap_or_default()
    }

    /// How many of the nodes in the bit set `nodes` may be lost, whichever they are, with all of `files` still readable;
    /// -1 if one is unreadable already. It tries every combination.
    pub fn margin(&self, files: &[Stored], nodes: u32) -> i64 {
        let distinct: BTreeSet<Pieces> = files.iter().map(|file| self.pieces(file)).collect();
        let mut losses: Vec<u32> = (0..=nodes).filter(|lost| lost & !nodes == 0).collect();
        losses.sort_by_key(|lost| lost.count_ones());
        let is_fatal = |lost: &u32| distinct.iter().any(|pieces| !is_readable(pieces, nodes & !lost));
        i64::from(losses.into_iter().find(is_fatal).expect("nothing outlives all nodes").count_ones()) - 1
    }

    /// Whether a file has each shard of the scheme once, each on a node of its own, and nothing else.
    pub fn is_coded(&self, file: &Stored, scheme: Scheme) -> bool {
        let pieces = self.pieces(file);
        let (nodes, shards): (BTreeSet<usize>, BTreeSet<Option<Shard>>) = pieces.iter().copied().unzip();
        pieces.len() == scheme.width()
            && nodes.len() == scheme.width()
            && shards == scheme.shards().map(Some).collect()
    }
}

fn is_readable(pieces: &Pieces, nodes: u32) -> bool {
    let left = pieces.iter().filter(|(node, _)| nodes >> node & 1 == 1);
    let left: BTreeSet<Option<Shard>> = left.map(|(_, shard)| *shard).collect();
    let shards_of = |scheme| left.iter().flatten().filter(|shard| shard.scheme() == scheme).count();
    left.contains(&None) || Scheme::ALL.into_iter().any(|scheme| shards_of(scheme) >= scheme.data())
}

/// Waits until `holds` is true of every file on the disks of the running nodes.
pub async fn until_all(
    what: &str,
    cluster: &Cluster,
    files: &[Stored],
    holds: impl Fn(&Survey, &Stored) -> bool,
) -> Result<()> {
    let mut last = None;
    let mut fewest_left = files.len();
    while fewest_left > 0 {
        // The deadline begins anew with each file, because background work is slow on a busy machine.
        let waiting = eventually(what, async || {
            let survey = Survey::of(cluster);
            let left: Vec<&Stored> = files.iter().filter(|file| !holds(&survey, file)).collect();
            last = left.first().map(|file| (file.chunk, survey.pieces(file)));
            let has_progressed = left.len() < fewest_left;
            fewest_left = fewest_left.min(left.len());
            has_progressed
        });
        let waited = waiting.await;
        waited.inspect_err(|_| cluster.print_logs()).with_context(|| format!("{last:?}"))?;
    }
    Ok(())
}

/// Waits until the files are stored as shards alone, checks their bytes, and returns how many bytes those are.
pub async fn until_coded(cluster: &Cluster, files: &[Stored], scheme: Scheme) -> Result<usize> {
    until_all("all files are shards", cluster, files, |survey, file| survey.is_coded(file, scheme)).await?;
    let mut bytes = 0;
    let waiting = eventually("all shards are intact", async || {
        let checked = check_shards(cluster, files, scheme);
        checked.map(|total| bytes = total).is_ok()
    });
    if waiting.await.is_err() {
        cluster.print_logs();
        return check_shards(cluster, files, scheme);
    }
    Ok(bytes)
}

/// Compares every shard of the files with what coding their content gives.
fn check_shards(cluster: &Cluster, files: &[Stored], scheme: Scheme) -> Result<usize> {
    let running = cluster.nodes.iter().filter(|node| node.pid().is_some());
    let paths: BTreeMap<String, PathBuf> = running.flat_map(|node| node.chunk_files()).collect();
    let mut total = 0;
    for file in files {
        for shard in codec::encode(&Chunk::new(Codec::Raw, file.bytes()), scheme) {
            let path = paths.get(&shard.id().to_string()).with_context(|| format!("no {shard:?}"))?;
            ensure!(std::fs::read(path)? == shard.bytes()[..], "{} is corrupt", path.display());
            total += shard.bytes().len();
        }
    }
    Ok(total)
}
