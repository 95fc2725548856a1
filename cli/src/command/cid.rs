//! `kepler cid`: the CID that an upload would give a local file.

use std::fs::File;
use std::path::Path;

use anyhow::{Context as _, Result};
use kepler_protocol::chunk::ChunkId;
use kepler_terminal::output::{Output, literal};
use kepler_transfer::compare::root_of;
use serde::Serialize;

use crate::args::Cid;

#[derive(Serialize)]
struct HashedFile {
    cid: ChunkId,
    file: String,
}

/// Prints a line for each file.
///
/// # Errors
/// The first file that cannot be read.
pub async fn run(output: &Output, Cid { files, chunk_size }: Cid) -> Result<()> {
    for path in files {
        let file = path.display().to_string();
        let output = *output;
        let hashing = tokio::task::spawn_blocking(move || hash(&output, &path, chunk_size << 20));
        let cid = hashing.await?.with_context(|| format!("read {file}"))?;
        output.print(&HashedFile { cid, file }, |hashed| format!("{cid}  {}", literal(&hashed.file)))?;
    }
    Ok(())
}

fn hash(output: &Output, path: &Path, chunk_bytes: u64) -> Result<ChunkId> {
    if path.as_os_str() == "-" {
        return root_of(std::io::stdin().lock(), chunk_bytes, || Ok(()));
    }
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    let bar = output.progress(&path.display().to_string(), metadata.is_file().then_some(metadata.len()));
    let cid = root_of(bar.wrap_read(file), chunk_bytes, || Ok(()));
    bar.finish_and_clear();
    cid
}
