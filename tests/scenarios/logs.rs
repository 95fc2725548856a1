//! Whoever reads a node's logs may go away or fall asleep: the node works on, and stops when told to.

use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::os::fd::OwnedFd;

use anyhow::{Result, ensure};
use kepler_tests::cluster::{Cluster, random_bytes};
use kepler_tests::waits::eventually;
use tokio::net::unix::pipe;

#[tokio::test]
async fn a_node_works_on_and_stops_when_nobody_reads_its_logs() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    cluster.nodes[0].set("LOG_LEVEL", "trace");
    for asleep in [false, true] {
        if cluster.nodes[0].pid().is_some() {
            cluster.nodes[0].terminate().await?;
        }
        let (reader, writer, filled) = full_pipe().await?;
        cluster.nodes[0].start_logging_to(writer)?;
        let reader = asleep.then_some(reader);
        cluster.settle().await.inspect_err(|_| println!("the reader is {}", said(asleep)))?;
        // A death and a return are told in the log, and each request at this level.
        cluster.nodes[2].kill();
        eventually("the death is seen", async || {
            cluster.nodes[0].sees("node-c").await == Some(kepler_protocol::api::Status::Dead)
        })
        .await?;
        cluster.nodes[2].start()?;
        cluster.settle().await?;
        for seed in 0..200 {
            cluster.nodes[0].put(&format!("{asleep}/{seed}"), random_bytes(seed, 1_000)).await?;
        }
        ensure!(cluster.nodes[1].get(&format!("{asleep}/0")).await? == random_bytes(0, 1_000));
        cluster.nodes[0].terminate().await?;
        if let Some(reader) = reader {
            let mut unread = Vec::new();
            File::from(reader).read_to_end(&mut unread)?;
            ensure!(unread.len() == filled, "the node wrote {} bytes to a full pipe", unread.len() - filled);
        }
    }
    println!("logs: a node worked on and stopped with their reader gone, and with their reader asleep");
    Ok(())
}

/// A pipe on which the first write blocks: its reading end, its writing end, and the bytes in it.
///
/// The byte count alone cannot show that a pipe is full. Its capacity depends on the page size and the user's limits, and a
/// line that does not fit into the rest of a page leaves that rest unused.
async fn full_pipe() -> Result<(OwnedFd, OwnedFd, usize)> {
    let (writer, reader) = pipe::pipe()?;
    writer.writable().await?;
    let mut filled = 0;
    loop {
        match writer.try_write(b"\n") {
            Ok(bytes) => filled += bytes,
            Err(error) if error.kind() == ErrorKind::WouldBlock => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok((reader.into_blocking_fd()?, writer.into_blocking_fd()?, filled))
}

const fn said(asleep: bool) -> &'static str {
    if asleep { "asleep" } else { "gone" }
}
