//! Disks that are replaced one after the other, as docs/guide/DISKS.md says, with more files than any list remembers.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use futures::StreamExt as _;
use kepler_protocol::api::{Health, HealthStatus, NodeStatus, Status};
use kepler_tests::cluster::{Cluster, Node, full_or, random_bytes};
use kepler_tests::command::kepler;
use kepler_tests::disk::wipe;
use kepler_tests::files::{MIB, file_size, read_all, write};
use kepler_tests::placement::verify;
use kepler_tests::settings::FAST;
use kepler_tests::waits::eventually;

/// Large enough to differ, small enough to be many.
const SIZE: usize = 100;

#[tokio::test]
async fn disks_are_replaced_in_turn_whenever_health_says_ok_and_no_file_is_lost() -> Result<()> {
    // The replicator remembers 8,192 missing copies.
    let (files, disks) = full_or((1_000_000, 3), (8_400, 1));
    // Copies by the hundred cost less than each by an upload of its own.
    let mut cluster = Cluster::start(1).await?;
    let started = Instant::now();
    cluster.nodes[0]
        .put_many((0..files).map(|i| (format!("small/{i}"), random_bytes(i as u64, SIZE))))
        .await?;
    println!("{files} files written after {:.0?}", started.elapsed());
    let started = Instant::now();
    cluster.add()?;
    cluster.add()?;
    eventually("the newcomers have all", async || {
        let statuses =
            futures::future::join_all(cluster.nodes.iter().map(|node| node.json::<NodeStatus>("/v1/status")));
        let have_all =
            statuses.await.iter().flatten().filter(|status| status.storage.chunks == files as u64).count()
                == 3;
        have_all
            && cluster.nodes[0]
                .json::<Health>("/v1/health")
                .await
                .is_ok_and(|health| health.status == HealthStatus::Ok)
    })
    .await
    .inspect_err(|_| cluster.print_logs())?;
    println!("two newcomers have their copies after {:.1?}", started.elapsed());

    for at in 0..disks {
        replace_disk(&mut cluster, at).await?;
        let replaced = Instant::now();
        let (node, other) = (&cluster.nodes[at], &cluster.nodes[(at + 1) % 3]);
        let watched = well(other, node, files as u64).await.inspect_err(|_| cluster.print_logs())?;
        let took = replaced.elapsed();
        let (problems, total) = verify(other).await?;
        println!("{} replaced: ok after {took:.1?}, {watched}", node.id);
        ensure!(
            problems.is_empty() && total.under_replicated == 0,
            "health says ok, and {total:?}: {:?}",
            problems.first()
        );
    }

    for node in &cluster.nodes {
        let names = node.json::<NodeStatus>("/v1/status").await?.files;
        ensure!(names == files as u64, "{} knows {names} of {files} names", node.id);
    }
    // Every copy was hashed above.
    let read = futures::stream::iter((0..files).step_by(full_or(1, 50))).map(|i| {
        let node = &cluster.nodes[i % 3];
        async move {
            let body = node.get(&format!("small/{i}")).await?;
            ensure!(body == random_bytes(i as u64, SIZE), "small/{i} is not what was written");
            anyhow::Ok(())
        }
    });
    let lost = read.buffer_unordered(32).filter(|read| std::future::ready(read.is_err())).count().await;
    ensure!(lost == 0, "{lost} files cannot be read");
    Ok(())
}

/// Ends a node, and starts it on a blank disk with the next one as its seed.
async fn replace_disk(cluster: &mut Cluster, at: usize) -> Result<()> {
    let seed = format!("127.0.0.1:{}", cluster.nodes[(at + 1) % cluster.nodes.len()].ports[1]);
    let node = &mut cluster.nodes[at];
    node.terminate().await?;
    wipe(&node.data)?;
    node.set("SEEDS", &seed);
    node.start()
}

/// Waits until health says `ok`, and meanwhile holds it against the disk that is to have `chunks` again: it never says less
/// than the truth. Returns what it said.
async fn well(other: &Node, blank: &Node, chunks: u64) -> Result<String> {
    let (mut most, mut looks, mut wrong) = (0, 0, Vec::new());
    eventually("health says ok", async || {
        let Ok(health) = other.json::<Health>("/v1/health").await else { return false };
        // After it was asked: copies only come.
        let Ok(status) = blank.json::<NodeStatus>("/v1/status").await else { return false };
        let lacking = chunks.saturating_sub(status.storage.chunks);
        let comparing = health.nodes.iter().any(|node| node.comparing || !node.answered);
        let ok = health.status == HealthStatus::Ok;
        if (ok && lacking > 0) || (!comparing && health.under_replicated < lacking) {
            wrong.push(format!(
                "{lacking} lacking, health says {:?}, {}",
                health.status, health.under_replicated
            ));
        }
        (most, looks) = (most.max(health.under_replicated), looks + 1);
        ok && blank.is_ready().await
    })
    .await?;
    ensure!(
        wrong.is_empty(),
        "{} of {looks} times health said less than the disk: {}",
        wrong.len(),
        wrong.join("; ")
    );
    Ok(format!("{most} chunks lacking at most; asked {looks} times"))
}

/// All disks are replaced before any copy was brought back. The names are there, and nobody ever had a chunk of them: that is
/// not what well looks like.
#[tokio::test]
async fn files_that_were_lost_with_every_disk_are_counted_until_they_are_written_again() -> Result<()> {
    let mut cluster = Cluster::start_with(3, &FAST).await?;
    let mut stored = write(&cluster, "small", 50, SIZE).await?;
    stored.extend(write(&cluster, "large", 2, 3 * MIB).await?);
    let out = kepler(&cluster.nodes[0], &["repair", "--pause", "--all"]).await?;
    ensure!(out.status.success(), "{out:?}");
    for at in 0..3 {
        replace_disk(&mut cluster, at).await?;
        cluster.settle().await?;
    }
    let asked = &cluster.nodes[1];
    // Each file's root is lost. A node that read a large file's root just before the last disk went also knows its three leaves.
    let lost_chunks = [0, 1, 2].map(|roots_read| stored.len() as u64 + 3 * roots_read);
    let mut last = None;
    eventually("health counts what is lost", async || {
        last = asked.json::<Health>("/v1/health").await.ok();
        last.as_ref().is_some_and(|health| lost_chunks.contains(&health.missing))
    })
    .await
    .inspect_err(|_| cluster.print_logs())
    .with_context(|| format!("{last:#?}"))?;
    ensure!(
        last.as_ref().is_some_and(|health| health.status == HealthStatus::Unavailable),
        "and calls it well"
    );
    let (_, total) = verify(asked).await?;
    ensure!((total.missing, total.damaged) == (stored.len() as u64, stored.len() as u64), "{total:?}");

    for file in &stored {
        asked.put(&file.name, file.bytes()).await?;
    }
    eventually("all is well again", async || {
        last = asked.json::<Health>("/v1/health").await.ok();
        last.as_ref().is_some_and(|health| health.status == HealthStatus::Ok)
    })
    .await
    .inspect_err(|_| cluster.print_logs())
    .with_context(|| format!("{last:#?}"))?;
    read_all(&cluster, &stored).await?;
    Ok(())
}

/// The member that was away knows the other by the identity that went with the old disk.
#[tokio::test]
async fn a_member_that_was_away_while_another_got_a_new_disk_works_with_it() -> Result<()> {
    let mut cluster = Cluster::start_with(3, &FAST).await?;
    let mut stored = write(&cluster, "before", 6, file_size()).await?;
    // The node that is away, the node whose disk is replaced, and whether both stop gracefully.
    for (round, (away, replaced, kindly)) in
        [(2, 1, true), (0, 2, false), (1, 0, true)].into_iter().take(full_or(3, 2)).enumerate()
    {
        let third = 3 - away - replaced;
        for stopped in [away, replaced] {
            if kindly { cluster.nodes[stopped].terminate().await? } else { cluster.nodes[stopped].kill() }
        }
        wipe(&cluster.nodes[replaced].data)?;
        let seed = format!("127.0.0.1:{}", cluster.nodes[third].ports[1]);
        cluster.nodes[replaced].set("SEEDS", &seed);
        cluster.nodes[replaced].start()?;
        let (blank, witness) = (&cluster.nodes[replaced], &cluster.nodes[third]);
        eventually("the new disk's node is heard of", async || {
            witness.sees(&blank.id).await == Some(Status::Joining)
        })
        .await
        .inspect_err(|_| cluster.print_logs())?;
        cluster.nodes[away].start()?;
        cluster.settle().await?;

        let mut refused = Vec::new();
        for i in 0..full_or(15, 5) {
            for node in &cluster.nodes {
                let name = format!("all/{round}/{}/{i}", node.id);
                let answer = node.try_put(&name, "?durability=all", random_bytes(i, file_size())).await?;
                if !answer.status().is_success() {
                    refused.push(format!("{name}: {}", answer.text().await?));
                }
            }
        }
        if !refused.is_empty() {
            cluster.print_logs();
        }
        ensure!(refused.is_empty(), "{} writes failed, such as {}", refused.len(), refused[0]);
        stored.extend(write(&cluster, &format!("after-{round}"), 6, file_size()).await?);
        eventually("nothing is owed to anybody", async || {
            for node in &cluster.nodes {
                let depth = node.json::<NodeStatus>("/v1/status").await.map(|status| status.queue.depth);
                if !matches!(depth, Ok(0)) {
                    return false;
                }
            }
            true
        })
        .await
        .inspect_err(|_| cluster.print_logs())?;
        read_all(&cluster, &stored).await?;
        println!(
            "round {round}: {} away while {} got a new disk",
            cluster.nodes[away].id, cluster.nodes[replaced].id
        );
    }
    Ok(())
}
