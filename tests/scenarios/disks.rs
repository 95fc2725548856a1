//! Disks that are full: at their reserve, or to the last byte.

use std::os::unix::fs::MetadataExt as _;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::Health;
use kepler_tests::cluster::{Cluster, Node, full_or, random_bytes};
use kepler_tests::disk::Disk;
use kepler_tests::files::file_size;
use kepler_tests::settings::with;
use kepler_tests::waits::eventually;
use reqwest::StatusCode;

const MIB: usize = 1 << 20;

#[tokio::test]
async fn a_node_at_its_reserve_is_replaced_by_the_next_and_refuses_where_there_is_none() -> Result<()> {
    let mut cluster = Cluster::start(4).await?;
    let full = cluster.nodes[3].id.clone();
    cluster.nodes[3].terminate().await?;
    cluster.nodes[3].set("MIN_FREE_MB", "1000000000");
    cluster.nodes[3].start()?;
    cluster.settle().await?;
    let health: Health = cluster.nodes[0].json("/v1/health").await?;
    ensure!(
        health.reasons.iter().any(|why| why.contains(&format!("the disk of {full} is full"))),
        "{health:?}"
    );
    let mut handed_over = 0;
    for i in 0..24 {
        // Files of their own and chunks in the database alike.
        let body = random_bytes(i, if i % 2 == 0 { file_size() } else { 4096 });
        let receipt = cluster.nodes[usize::try_from(i)? % 3].put(&format!("file/{i}"), body.clone()).await?;
        ensure!(receipt.replicas.acked >= 2, "{receipt:?}");
        let queued = receipt.replicas.queued.iter().any(|queued| queued.node.as_str() == full);
        handed_over += usize::from(queued);
        ensure!(cluster.nodes[(usize::try_from(i)? + 1) % 3].get(&format!("file/{i}")).await? == body);
    }
    ensure!(handed_over > 0, "the full node owned nothing of 24 files");
    // It takes uploads all the same, and the bytes go elsewhere.
    let body = random_bytes(99, 2 * MIB);
    let cid = cluster.nodes[3].put("here", body.clone()).await?.cid.to_string();
    ensure!(cluster.nodes[0].get("here").await? == body);
    ensure!(cluster.nodes[3].get("file/0").await?.len() == file_size());
    ensure!(!cluster.nodes[3].chunk_files().contains_key(&cid), "it went below its reserve");

    // Where nobody else is, there is nothing to hand over to.
    let alone = Cluster::start_with(1, &[("MIN_FREE_MB", "1000000000")]).await?;
    for size in [2 * MIB, 4096] {
        let refused = alone.nodes[0].try_put("alone", "", random_bytes(7, size)).await?;
        ensure!(refused.status() == StatusCode::INSUFFICIENT_STORAGE, "{}", refused.status());
        let text = refused.text().await?;
        ensure!(text.contains("reserve"), "{text}");
    }
    println!(
        "24 files put around a full peer, {handed_over} of them with a copy owed to it; alone it answers 507"
    );
    Ok(())
}

/// The right bytes, or that the catalog of this node waits for room: then they come once there is some.
async fn reads(node: &Node, name: &str, body: &[u8]) -> Result<()> {
    let answer = node.try_get(name).await?;
    if answer.status() == StatusCode::SERVICE_UNAVAILABLE {
        let text = answer.text().await?;
        ensure!(text.contains("the disk is full"), "{name} through {}: {text}", node.id);
        return Ok(());
    }
    ensure!(answer.status() == StatusCode::OK, "{name} through {}: {}", node.id, answer.status());
    ensure!(answer.bytes().await? == body, "{name} through {} differs", node.id);
    Ok(())
}

#[tokio::test]
async fn disks_without_a_byte_left_refuse_writes_and_take_them_again_without_a_restart() -> Result<()> {
    const DISK: usize = 96;
    let mut cluster = Cluster::start_with(0, &[("MIN_FREE_MB", "0")]).await?;
    let mut disks = Vec::new();
    for _ in 0..3 {
        let node = cluster.prepare()?;
        disks.push(Disk::mount(&node.data, DISK)?);
        node.start()?;
    }
    cluster.settle().await?;
    let body = random_bytes(1, 2 * MIB);
    cluster.nodes[0].put("kept", body.clone()).await?;
    let pids: Vec<_> = cluster.nodes.iter().map(|node| node.pid()).collect();

    let mut acknowledged = vec![("kept".to_owned(), body.clone())];
    for full in [1, 2, 3] {
        for disk in &disks[..full] {
            disk.fill()?;
        }
        if full == disks.len() {
            // What each keeps in reserve makes room for a write or two, until it is given up.
            for node in &cluster.nodes {
                eventually("a full disk is noticed", async || {
                    let name = format!("noticed/{}", node.id);
                    node.try_put(&name, "", "x").await.is_ok_and(|answer| answer.status() != StatusCode::OK)
                })
                .await?;
            }
        }
        let (started, mut refused, mut taken) = (Instant::now(), 0, 0);
        let writes = full_or(30, 12);
        for i in 0..writes {
            let size = if i % 2 == 0 { 2 * MIB } else { 4096 };
            let name = format!("full/{full}/{i}");
            let body = random_bytes(1_000 * full as u64 + i, size);
            let answer = cluster.nodes[usize::try_from(i)? % 3].try_put(&name, "", body.clone()).await?;
            match answer.status() {
                StatusCode::OK => {
                    taken += 1;
                    // A small one may fit into what the database has already.
                    ensure!(full < 3 || size == 4096, "{name} was taken without a byte left for it");
                    reads(&cluster.nodes[0], &name, &body).await?;
                    acknowledged.push((name, body));
                }
                StatusCode::INSUFFICIENT_STORAGE => refused += 1,
                StatusCode::SERVICE_UNAVAILABLE => refused += 1,
                other => anyhow::bail!("{name}: {other} {}", answer.text().await?),
            }
        }
        for node in &cluster.nodes {
            reads(node, "kept", &body).await?;
        }
        let took = started.elapsed();
        for disk in &disks[..full] {
            disk.free()?;
        }
        let started = Instant::now();
        for (at, node) in cluster.nodes.iter().enumerate() {
            eventually("writes are taken again", async || {
                let name = format!("again/{full}/{at}");
                node.try_put(&name, "", "x").await.is_ok_and(|answer| answer.status() == StatusCode::OK)
            })
            .await?;
        }
        println!(
            "{full} of 3 disks full: {taken} of {writes} writes taken and readable, {refused} refused in {took:?}; \
             all taken {:?} after there was room",
            started.elapsed()
        );
    }
    ensure!(acknowledged.len() > 1);
    for node in &cluster.nodes {
        for (name, body) in &acknowledged {
            ensure!(node.get(name).await? == *body, "{name} through {} differs", node.id);
        }
    }
    println!("{} writes acknowledged meanwhile, all read back through 3 nodes", acknowledged.len());
    for (node, pid) in cluster.nodes.iter_mut().zip(pids) {
        ensure!(node.exited().is_none() && node.pid() == pid, "{} was restarted or ended", node.id);
    }
    cluster.nodes.clear(); // before their disks go
    Ok(())
}

#[tokio::test]
async fn full_disks_keep_no_node_from_starting_and_deleting_files_makes_room_again() -> Result<()> {
    const DISK: usize = 112;
    const FILES: usize = 16;
    let settings = with(&[("MIN_FREE_MB", "0"), ("CHUNK_SIZE_MB", "4")]);
    let mut cluster = Cluster::start_with(0, &settings).await?;
    let mut disks = Vec::new();
    for _ in 0..3 {
        let node = cluster.prepare()?;
        disks.push(Disk::mount(&node.data, DISK)?);
        node.start()?;
    }
    cluster.settle().await?;
    let body = |i: usize| random_bytes(i as u64, 4 * MIB);
    for i in 0..FILES {
        cluster.nodes[i % 3].put(&format!("f/{i}"), body(i)).await?;
    }
    // One is stopped, one crashes, one runs on until it notices.
    cluster.nodes[0].terminate().await?;
    cluster.nodes[1].kill();
    disks.iter().try_for_each(|disk| disk.fill().map(drop))?;
    cluster.nodes[0].start()?;
    cluster.nodes[1].start()?;
    cluster.settle().await?;
    eventually("a full disk is noticed", async || {
        let noticed = cluster.nodes[2].try_put("noticed", "", random_bytes(1, 100_000)).await;
        noticed.is_ok_and(|answer| answer.status() == StatusCode::INSUFFICIENT_STORAGE)
    })
    .await?;
    let started = Instant::now();
    for i in 1..FILES {
        let node = &cluster.nodes[i % 3];
        ensure!(node.get(&format!("f/{i}")).await? == body(i), "f/{i} through {} differs", node.id);
        let answer = node.client().delete(node.file_url(&format!("f/{i}"))).send().await?;
        let status = answer.status();
        ensure!(status == StatusCode::NO_CONTENT, "delete f/{i}: {status} {}", answer.text().await?);
    }
    for node in &cluster.nodes {
        eventually("deleting made room", async || {
            let name = format!("again/{}", node.id);
            node.try_put(&name, "", body(99)).await.is_ok_and(|answer| answer.status() == StatusCode::OK)
        })
        .await
        .inspect_err(|_| cluster.print_logs())?;
        ensure!(node.get("f/0").await? == body(0), "f/0 through {} differs", node.id);
    }
    println!(
        "started on full disks; writes are taken again {:?} after files were deleted",
        started.elapsed()
    );
    cluster.nodes.clear(); // before their disks go
    Ok(())
}

#[tokio::test]
async fn a_disk_that_small_files_have_filled_is_free_again_once_they_are_deleted() -> Result<()> {
    const DISK: usize = 112;
    // Into the database goes what has up to 16 KiB, into packs what has up to 64 KiB.
    let small = |i: u64| random_bytes(i, if i.is_multiple_of(3) { 16 << 10 } else { 60 << 10 });
    let mut cluster = Cluster::start_with(0, &with(&[("MIN_FREE_MB", "0")])).await?;
    let node = cluster.prepare()?;
    let disk = Disk::mount(&node.data, DISK)?;
    node.start()?;
    cluster.settle().await?;
    let node = &cluster.nodes[0];
    // These fill less than half of the disk. Single PUTs then find the point where it is full.
    let mut files = 1_200;
    node.put_many((0..files).map(|i| (format!("small/{i}"), small(i)))).await?;
    loop {
        let answer = node.try_put(&format!("small/{files}"), "", small(files)).await?;
        match answer.status() {
            StatusCode::OK => files += 1,
            StatusCode::INSUFFICIENT_STORAGE => break,
            other => anyhow::bail!("{other} {}", answer.text().await?),
        }
        ensure!(files < 3_000, "a disk of {DISK} MiB took {files} small files");
    }
    let taken = || {
        let packs = std::fs::read_dir(node.data.join("packs")).into_iter().flatten().flatten();
        let files = packs.map(|pack| pack.path()).chain([node.data.join("kepler.db")]);
        files.filter_map(|file| std::fs::metadata(file).ok()).map(|file| file.blocks() * 512).sum::<u64>()
    };
    let full = taken();
    ensure!(full > (DISK / 3 * MIB) as u64, "full with {full} bytes in database and packs");
    for i in 0..files {
        let answer = node.client().delete(node.file_url(&format!("small/{i}"))).send().await?;
        ensure!(answer.status() == StatusCode::NO_CONTENT, "delete small/{i}: {}", answer.status());
    }
    eventually("database and packs give their room back", async || taken() < full / 4)
        .await
        .inspect_err(|_| println!("{} of {full} bytes", taken()))?;
    // Whether there is room again is looked at twice a second.
    let first = async || node.put("again", small(files)).await.is_ok();
    eventually("writes are taken again", first).await?;
    // As much as before fits again, large or small.
    node.put_many((0..files / 2).map(|i| (format!("again/{i}"), small(i)))).await?;
    node.put("large", random_bytes(1, 16 * MIB)).await?;
    println!("{files} small files filled a disk of {DISK} MiB, and their room was free again");
    cluster.nodes.clear(); // before their disk goes
    drop(disk);
    Ok(())
}

/// What a damaged database gives has no room: it waits for some, and is not given up.
#[tokio::test]
async fn a_damaged_database_on_a_full_disk_loses_nothing_and_waits_for_room() -> Result<()> {
    // More than the ballast gives up.
    const FILES: u64 = 1_500;
    let mut cluster = Cluster::start_with(0, &[("MIN_FREE_MB", "0")]).await?;
    let node = cluster.prepare()?;
    let disk = Disk::mount(&node.data, 96)?;
    node.start()?;
    cluster.settle().await?;
    let node = &mut cluster.nodes[0];
    let body = |i: u64| random_bytes(i, 16_000);
    node.put_many((0..FILES).map(|i| (i.to_string(), body(i)))).await?;
    node.terminate().await?;
    let path = node.data.join("kepler.db");
    let mut bytes = std::fs::read(&path)?;
    let wanted = body(7).slice(..64);
    let at = bytes.windows(64).rposition(|window| window == wanted).context("a file's bytes")?;
    bytes[at / 4096 * 4096..][..4096].fill(0xa5);
    std::fs::write(&path, bytes)?;
    // As if the node had found it in use.
    std::fs::write(node.data.join("kepler.db.suspect"), "")?;
    disk.fill()?;
    node.start()?;
    eventually("it says that there is no room", async || node.exited().is_some_and(|code| code != 0)).await?;
    ensure!(node.log().contains("the disk is too full for the database"), "{}", node.log());
    node.kill();
    disk.free()?;
    node.start()?;
    eventually("it is ready", async || node.is_ready().await).await?;
    ensure!(node.list().await?.len() as u64 == FILES, "names are lacking");
    let mut read = 0;
    for i in 0..FILES {
        let answer = node.try_get(&format!("{i}")).await?;
        ensure!(answer.status() != StatusCode::NOT_FOUND, "{i} is taken for deleted");
        if answer.status() == StatusCode::OK {
            ensure!(answer.bytes().await? == body(i), "{i} differs");
            read += 1;
        }
    }
    println!("a damaged database on a full disk: with room again it gave all names and {read} files");
    ensure!(read >= FILES - 10, "only {read} files can be read");
    Ok(())
}
