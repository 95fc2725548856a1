//! Builds a new version of a file from the old one and the chunks that differ. Each chunk is verified.

use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};

use anyhow::{Result, ensure};
use indicatif::ProgressBar;
use kepler_protocol::name::Name;
use kepler_requests::Client;
use reqwest::Method;

use super::pace;
use super::sparse::Sparse;
use crate::leaves::Leaf;

/// Writes the `leaves` of the head of `name` into the empty file `new`.
///
/// # Errors
/// As [`Client::send`], the disk fails, or a side changed meanwhile.
pub async fn assemble(
    client: &Client,
    name: &Name,
    leaves: &[Leaf],
    mut old: &File,
    new: &File,
    bar: &ProgressBar,
) -> Result<()> {
    let (mut target, mut bytes) = (Sparse::new(new, 0), Vec::new());
    for Leaf { id, range, is_shared } in leaves {
        let length = range.end - range.start;
        bytes.clear();
        if *is_shared {
            old.seek(SeekFrom::Start(range.start))?;
            old.take(length).read_to_end(&mut bytes)?;
            tokio::task::yield_now().await;
        } else {
            let _admitted = client.admit(Some(length)).await;
            let request = client.request(Method::GET, &Client::file_path(name));
            let request = request.header("Range", format!("bytes={}-{}", range.start, range.end - 1));
            let mut response = client.send(request).await?;
            while bytes.len() as u64 <= length
                && let Some(piece) = client.piece(&mut response).await?
            {
                bytes.extend_from_slice(&piece);
                pace(client, &piece).await;
            }
            bar.inc(length);
        }
        ensure!(id.matches(&bytes), "it changed during the download");
        target.write_all(&bytes)?;
    }
    Ok(target.flush()?)
}
