//! A network that splits in the middle: nothing is deleted, and last copies are made first.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use kepler_protocol::api::{Health, Status};
use kepler_tests::cluster::{Cluster, is_full};
use kepler_tests::files::{Stored, file_size, read_all, write};
use kepler_tests::placement::{background_bytes, exactly_placed, hash_disks, holders};
use kepler_tests::settings::with;
use kepler_tests::waits::{PROBES, eventually, try_eventually};

/// These probes take longer than the grace and an inventory interval: by then a node would have collected deleted chunks.
const WATCHED_PROBES: f64 = 50.0;

/// What each node holds, without what is still on its way.
fn files_of(cluster: &Cluster) -> Vec<BTreeSet<String>> {
    let whole = |name: &String| !name.ends_with(".tmp");
    cluster.nodes.iter().map(|node| node.chunk_files().into_keys().filter(whole).collect()).collect()
}

#[tokio::test]
async fn a_split_deletes_nothing_and_makes_last_copies_first_and_the_rest_slowly() -> Result<()> {
    const CAP: f64 = 20e6;
    let cluster = Cluster::start_apart(5, &with(&[("REBALANCE_BANDWIDTH_MBPS", "20")])).await?;
    let files = write(&cluster, "split", 60, file_size()).await?;
    let doomed = write(&cluster, "doomed", 10, file_size()).await?;
    // Else what a slow moment left elsewhere would rightly go.
    let chunks = files.iter().chain(&doomed).map(|file| file.chunk).collect();
    exactly_placed(&cluster, 5, &chunks).await?;
    let side = [2, 3, 4];
    let copies = |disks: &[BTreeSet<String>], file: &Stored| {
        let name = file.chunk.to_string();
        side.iter().filter(|at| disks[**at].contains(&name)).count()
    };
    let disks = files_of(&cluster);
    let single: Vec<_> = files.iter().filter(|file| copies(&disks, file) == 1).collect();
    let double: Vec<_> = files.iter().filter(|file| copies(&disks, file) == 2).collect();
    ensure!(single.len() > 4 && double.len() > 10, "{} and {}", single.len(), double.len());

    cluster.network().split(&[&[0, 1], &side])?;
    // All of them: until then each still deletes what it rightly may.
    let sides = [[0, 1].as_slice(), &side];
    eventually("both sides see the other dead", async || {
        for (at, node) in cluster.nodes.iter().enumerate() {
            for other in sides.iter().filter(|side| !side.contains(&at)).copied().flatten() {
                if node.sees(&cluster.nodes[*other].id).await != Some(Status::Dead) {
                    return false;
                }
            }
        }
        true
    })
    .await
    .inspect_err(|_| cluster.print_logs())?;
    let split = Instant::now();
    let before = files_of(&cluster);
    // Deleted by the side that has a majority: the tombstones are taken, and the chunks stay.
    let mut deleted = BTreeSet::new();
    for file in &doomed {
        let request = cluster.nodes[2].client().delete(cluster.nodes[2].file_url(&file.name));
        // Names with two homes on the other side have no majority here.
        if request.send().await.is_ok_and(|response| response.status() == 204) {
            deleted.insert(file.chunk);
        }
    }
    ensure!(!deleted.is_empty(), "nothing could be deleted");
    let watched = cluster.nodes[2].metric(PROBES, "").await? + WATCHED_PROBES;
    let mut done_first = None;
    let mut last_second = (Instant::now(), background_bytes(&cluster.nodes[2]).await?);
    let mut fastest_slow = 0.0_f64;
    try_eventually("the majority has three copies of everything", async || {
        let disks = files_of(&cluster);
        for (at, (now, before)) in disks.iter().zip(&before).enumerate() {
            let deleted: Vec<&String> = before.difference(now).collect();
            if !deleted.is_empty() {
                bail!("{} deleted {deleted:?} {:?} after the split", cluster.nodes[at].id, split.elapsed());
            }
        }
        if done_first.is_none() && single.iter().all(|file| copies(&disks, file) >= 2) {
            let third = double.iter().filter(|file| copies(&disks, file) == 3).count();
            done_first = Some((split.elapsed(), third));
        }
        let (now, bytes) = (Instant::now(), background_bytes(&cluster.nodes[2]).await?);
        let passed = now.duration_since(last_second.0).as_secs_f64();
        if passed >= 2.0 {
            if done_first.is_some() {
                fastest_slow = fastest_slow.max((bytes - last_second.1) / passed);
            }
            last_second = (now, bytes);
        }
        let is_healed = files.iter().all(|file| copies(&disks, file) == 3);
        Ok(is_healed && cluster.nodes[2].metric(PROBES, "").await? >= watched)
    })
    .await
    .inspect_err(|_| cluster.print_logs())?;
    let took = split.elapsed();
    let (first, third) = done_first.unwrap_or((took, double.len()));
    // Each node sends its last copies first, and the rest slowly; one that others hold up may be late with both.
    ensure!(
        !is_full() || third * 2 < double.len(),
        "{third} of {} third copies came before the last second one",
        double.len()
    );
    let health: Health = cluster.nodes[2].json("/v1/health").await?;
    ensure!(health.nodes.iter().any(|node| node.breaker), "{health:?}");

    cluster.network().heal()?;
    cluster.settle().await?;
    let healed = Instant::now();
    let left =
        || -> Vec<_> { holders(&cluster).into_iter().filter(|(chunk, _)| deleted.contains(chunk)).collect() };
    let collected = eventually("deleted files are collected once all are back", async || left().is_empty());
    if let Err(error) = collected.await {
        cluster.print_logs();
        anyhow::bail!("{error}: {:?}", left());
    }
    let collected = healed.elapsed();
    let read = read_all(&cluster, &files).await?;
    println!(
        "split 2 to 3: {} last copies doubled after {first:?}, by when {third} of {} third copies were made; all after {took:?}, at {:.1} MB/s a node at most after the first (cap {:.0}); {} deletes meanwhile, no file gone before all were back, all {collected:?} after; {} copies hashed, {read} reads",
        single.len(),
        double.len(),
        fastest_slow / 1e6,
        CAP / 1e6,
        deleted.len(),
        hash_disks(&cluster)?,
    );
    Ok(())
}
