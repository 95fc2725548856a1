//! One, two and unequal machines: growing, shrinking, witnesses, and filling the disks.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::{self, NodeStatus};
use kepler_tests::cluster::{API_TOKEN, Cluster, Node, full_or, random_bytes};
use kepler_tests::command::{run, until_it_says};
use kepler_tests::disk::wipe;
use kepler_tests::files::{MIB, read_all, write};
use kepler_tests::load::Load;
use kepler_tests::placement::verify;
use kepler_tests::settings::with;
use kepler_tests::waits::{eventually, try_eventually, until_dead, until_exited};

/// Large enough to be coded.
const SIZE: usize = 300_000;

async fn add(cluster: &mut Cluster, capacity: &str) -> Result<()> {
    let node = cluster.prepare()?;
    node.set("CAPACITY", capacity);
    node.start()?;
    settle_roster(cluster).await
}

/// Waits until the running nodes are the members, have the same roster, and are ready. Each judges a command by its own.
async fn settle_roster(cluster: &Cluster) -> Result<()> {
    let running: Vec<&Node> = cluster.nodes.iter().filter(|node| node.pid().is_some()).collect();
    eventually("all have the same roster", async || {
        let mut numbers = BTreeSet::new();
        for node in &running {
            match node.json::<api::Cluster>("/v1/cluster").await.ok().and_then(|seen| seen.roster) {
                Some(roster) if roster.members.len() == running.len() => numbers.insert(roster.number),
                _ => return false,
            };
        }
        numbers.len() == 1
    })
    .await?;
    cluster.settle().await
}

async fn choose(node: &Node, setting: &str) -> Result<String> {
    run(node, 0, &format!("cluster redundancy {setting} --wait")).await
}

async fn leave(cluster: &mut Cluster, index: usize) -> Result<()> {
    settle_roster(cluster).await?;
    let node = &mut cluster.nodes[index];
    run(node, 0, "cluster leave").await?;
    until_exited(node).await?;
    node.kill();
    settle_roster(cluster).await
}

async fn held(node: &Node) -> Result<u64> {
    Ok(node.json::<NodeStatus>("/v1/status").await?.storage.bytes)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_grows_from_one_machine_and_shrinks_again_under_load() -> Result<()> {
    let mut cluster = Cluster::start_with(1, &with(&[("HISTORY_DAYS", "7")])).await?;
    let first = &cluster.nodes[0];
    until_it_says(first, 1, "health", "add nodes, or accept that with `kepler cluster redundancy 1`").await?;
    choose(first, "1").await?;
    until_it_says(first, 0, "health", "one copy and no backup").await?;
    let files = write(&cluster, "kept", 8, SIZE).await?;
    let deleted = write(&cluster, "deleted", 4, SIZE).await?;
    run(first, 0, "rm -r --force deleted").await?;
    let load = Load::start(&cluster, &files, "load");

    add(&mut cluster, "100GB").await?;
    load.include(&cluster.nodes[1]);
    until_it_says(&cluster.nodes[1], 1, "health", "keep two with `kepler cluster redundancy 2`").await?;
    choose(&cluster.nodes[1], "2").await?;
    until_it_says(&cluster.nodes[1], 0, "health", "ok").await?;

    add(&mut cluster, "100MB").await?;
    until_it_says(&cluster.nodes[2], 0, "cluster redundancy", "may be off: 1\nwitness: node-c").await?;
    until_it_says(&cluster.nodes[1], 1, "cluster leave", "node-c, which is only a witness").await?;

    add(&mut cluster, "100GB").await?;
    leave(&mut cluster, 2).await?;
    until_it_says(&cluster.nodes[0], 0, "cluster redundancy", "run `kepler cluster redundancy 2+1`").await?;
    choose(&cluster.nodes[0], "2+1").await?;
    read_all(&cluster, &files).await?;

    choose(&cluster.nodes[1], "2").await?;
    load.leave_out(&cluster.nodes[0]);
    leave(&mut cluster, 0).await?;
    choose(&cluster.nodes[1], "1").await?;
    leave(&mut cluster, 3).await?;

    let outcome = load.finish().await?;
    println!("{} reads, {} writes, {} answers of 503", outcome.reads, outcome.writes, outcome.unavailable);
    ensure!(outcome.failed.is_empty(), "{:?}", outcome.failed);
    outcome.read_back(&cluster).await?;
    let last = &cluster.nodes[1];
    for file in &deleted {
        run(last, 0, &format!("restore {}", file.name)).await?;
    }
    read_all(&cluster, &[files, deleted].concat()).await?;
    ensure!(verify(last).await?.0.is_empty());
    until_it_says(last, 0, "health", "ok").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_machine_takes_no_files_from_the_first_until_one_copy_is_chosen_again() -> Result<()> {
    let mut cluster = Cluster::start_with(0, &with(&[])).await?;
    add(&mut cluster, "5MB").await?;
    choose(&cluster.nodes[0], "1").await?;
    write(&cluster, "old", 20, 1_000).await?;
    add(&mut cluster, "50MB").await?;
    write(&cluster, "new", 20, 1_001).await?;
    let first = &cluster.nodes[0];
    run(first, 0, "cluster redundancy --wait").await?;
    first.put("large", random_bytes(1, 3 * MIB)).await?;
    for node in &cluster.nodes {
        let refused = node.try_put("larger", "", random_bytes(2, 3 * MIB)).await?;
        ensure!(refused.status() == 507, "{refused:?}");
        let said = refused.text().await?;
        ensure!(said.contains("kepler cluster redundancy"), "{said}");
    }
    ensure!(held(&cluster.nodes[1]).await? == 0);

    let before = held(first).await?;
    choose(first, "1").await?;
    try_eventually("the files are spread", async || Ok(held(first).await? < before)).await?;
    first.put("larger", random_bytes(2, 3 * MIB)).await?;
    cluster.nodes[1].kill();
    until_it_says(&cluster.nodes[0], 5, "health", "whose only copy is on node-b cannot be read")
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn two_large_machines_and_a_witness_take_writes_with_any_one_off() -> Result<()> {
    let mut cluster = Cluster::start_with(2, &with(&[])).await?;
    choose(&cluster.nodes[0], "2").await?;
    add(&mut cluster, "5MB").await?;
    let mut files = write(&cluster, "old", 20, SIZE).await?;
    let replicas = cluster.nodes[2].put("receipt", "x").await?.replicas;
    ensure!(replicas.wanted == 2 && replicas.acked == 2, "{replicas:?}");
    for off in 0..3 {
        try_eventually("the witness is empty", async || Ok(held(&cluster.nodes[2]).await? == 0)).await?;
        cluster.nodes[off].kill();
        let node = &cluster.nodes[usize::from(off == 0)];
        until_dead(node, &cluster.nodes[off]).await?;
        try_eventually("the repair delay is over, and repair has looked", async || {
            let own = node.json::<NodeStatus>("/v1/status").await?.healing.context("no health")?;
            Ok(!own.comparing && own.waiting.iter().all(|wait| !wait.what.contains("absent members")))
        })
        .await?;
        files.extend(write(&cluster, &format!("new-{off}"), 3, SIZE).await?);
        read_all(&cluster, &files).await?;
        if off < 2 {
            let bytes = held(&cluster.nodes[2]).await?;
            ensure!(
                bytes == 3 * SIZE as u64,
                "the witness should hold just the new files, and holds {bytes} bytes"
            );
            until_it_says(node, 1, "health", "too small to hold its data").await?;
            let refused = run(node, 1, &format!("cluster forget {}", cluster.nodes[off].id)).await?;
            ensure!(refused.contains("Add its replacement first"), "{refused}");
        }
        cluster.nodes[off].start()?;
        cluster.settle().await?;
    }
    until_it_says(&cluster.nodes[2], 0, "health", "ok").await.map(drop)
}

/// Moves, copies and restores ten times the witness's size while `node-b` is off, and ends every version that `node-b` knows.
async fn move_beside_a_witness(loses_disk: bool) -> Result<()> {
    let mut cluster = Cluster::start_with(2, &with(&[("HISTORY_DAYS", "7")])).await?;
    choose(&cluster.nodes[0], "2").await?;
    add(&mut cluster, "2MB").await?;
    let sizes = [1_000, SIZE, 2 * MIB, 18 * MIB];
    let content = |index: usize| random_bytes(index as u64, sizes[index]);
    for index in 0..sizes.len() {
        cluster.nodes[0].put(&format!("old/{index}"), content(index)).await?;
    }
    let garbage = cluster.nodes[0].put("garbage", random_bytes(10, SIZE)).await?.cid.to_string();
    try_eventually("the witness is empty", async || Ok(held(&cluster.nodes[2]).await? == 0)).await?;
    cluster.nodes[1].kill();
    let node = &cluster.nodes[0];
    until_dead(node, &cluster.nodes[1]).await?;

    // The absent member has neither of these files, so the witness needs both.
    node.put("old/recent", "recent").await?;
    node.try_put("fast", "?durability=fast", "fast").await?.error_for_status()?;
    run(node, 0, "cp fast old/fast").await?;
    ensure!(held(&cluster.nodes[2]).await? == 10);

    let sent =
        async || node.metric("kepler_transfer_bytes_total", "direction=\"Out\",purpose=\"Client\"").await;
    let before = sent().await?;
    for command in ["mv old new", "cp new/1 copy", "rm new/0", "restore new/0", "rm new/2"] {
        run(node, 0, command).await?;
    }
    ensure!(sent().await? == before && held(&cluster.nodes[2]).await? == 10, "file data was sent");
    run(node, 0, "rm --purge --force old/0 old/1 old/2 old/3 old/recent old/fast garbage").await?;

    if loses_disk {
        cluster.nodes[0].kill();
        wipe(&cluster.nodes[0].data)?;
        let seed = format!("127.0.0.1:{}", cluster.nodes[2].ports[1]);
        cluster.nodes[0].set("SEEDS", &seed);
    }
    cluster.nodes[1].start()?;
    eventually("garbage is collected", async || !cluster.nodes[1].chunk_files().contains_key(&garbage))
        .await?;
    if loses_disk {
        cluster.nodes[0].start()?;
    }
    cluster.settle().await?;
    let node = &cluster.nodes[1];
    run(node, 0, "restore new/2").await?;
    for (index, name) in ["new/0", "copy", "new/2", "new/3"].into_iter().enumerate() {
        ensure!(node.get(name).await? == content(index), "{name} differs");
    }
    ensure!(node.get("new/recent").await? == "recent" && node.get("new/fast").await? == "fast");
    try_eventually("every version has both copies", async || Ok(verify(node).await?.0.is_empty())).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_beside_a_witness_sends_no_file_data() -> Result<()> {
    move_beside_a_witness(false).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_beside_a_witness_survives_the_loss_of_the_running_disk() -> Result<()> {
    move_beside_a_witness(true).await
}

#[tokio::test(flavor = "multi_thread")]
async fn six_machines_at_four_plus_two_list_and_write_with_two_off() -> Result<()> {
    let mut cluster = Cluster::start_with(6, &with(&[])).await?;
    ensure!(choose(&cluster.nodes[0], "4+2").await?.contains("machines that may be off: 2"));
    settle_roster(&cluster).await?;
    for off in [0, 3] {
        cluster.nodes[off].kill();
        until_dead(&cluster.nodes[1], &cluster.nodes[off]).await?;
    }
    // With three voters, a fifth of the names would have no majority.
    let files = [write(&cluster, "small", 40, 10).await?, write(&cluster, "large", 2, SIZE).await?].concat();
    read_all(&cluster, &files).await?;
    until_listed(&cluster.nodes[1], "small/39").await
}

#[tokio::test(flavor = "multi_thread")]
async fn with_two_of_five_off_a_join_and_a_forget_say_what_they_wait_for() -> Result<()> {
    let mut cluster = Cluster::start_with(5, &with(&[("FORGET_AFTER_SECS", "3600")])).await?;
    settle_roster(&cluster).await?;
    cluster.nodes[3].kill();
    cluster.nodes[4].kill();
    cluster.prepare()?.start()?;
    let [first, second] = [&cluster.nodes[0], &cluster.nodes[1]];
    until_it_says(first, 5, "health", "waits for node-d or node-e").await?;
    until_it_says(first, 5, "cluster forget node-e", "waits for node-d,").await?;
    until_it_says(second, 5, "health", "`kepler cluster forget node-e --cancel` on node-a").await?;
    run(second, 1, "cluster forget node-e --cancel").await?;
    run(first, 0, "cluster forget node-e --cancel").await?;
    run(first, 1, "cluster forget node-e --cancel").await?;
    run(first, 0, "cluster forget node-d node-e").await?;
    settle_roster(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_machines_lists_however_long_the_other_is_off() -> Result<()> {
    let mut cluster = Cluster::start_with(2, &with(&[("FORGET_AFTER_SECS", "10")])).await?;
    cluster.nodes[1].put("small/file", "saved").await?;
    cluster.nodes[1].kill();
    eventually("it has lost its standing", async || !cluster.nodes[0].is_ready().await).await?;
    until_listed(&cluster.nodes[0], "small/file").await
}

/// WebDAV lists a folder only if the listing is known to be complete.
async fn until_listed(node: &Node, name: &str) -> Result<()> {
    try_eventually("WebDAV lists the file", async || {
        let request = node.client().request("PROPFIND".parse()?, format!("{}/dav/small/", node.url()));
        Ok(request.header("depth", "1").send().await?.text().await?.contains(name))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invitation_says_what_a_machine_of_that_size_brings() -> Result<()> {
    let cluster = Cluster::start_with(2, &with(&[("API_TOKEN", API_TOKEN), ("CAPACITY", "500MB")])).await?;
    let node = &cluster.nodes[0];
    let invite = format!("invite --size 5MB --token {API_TOKEN}");
    until_it_says(node, 0, &invite, "run `kepler cluster redundancy 2` for 476.8 MiB of usable space")
        .await?;
    choose(node, &format!("2 --token {API_TOKEN}")).await?;
    until_it_says(node, 0, &invite, "\nIt becomes a witness").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn unequal_disks_fill_to_nine_tenths_of_the_reported_space_and_keep_their_history() -> Result<()> {
    // The disks are in TB, and scaled down so that each still has enough chunks to get about its share.
    let shapes: [(&[f64], &str, usize); 5] = [
        (&[4.0, 4.0, 0.032], "2", 1_000_000),
        (&[0.04, 4.0, 4.0, 4.0], "3", 1_000_000),
        (&[8.0, 8.0, 4.0, 4.0], "3", 400_000),
        (&[12.0, 8.0, 4.0, 4.0, 1.0], "3", 100_000),
        (&[8.0, 8.0, 4.0, 4.0], "2+1", SIZE),
    ];
    // A node with less than 4 MiB of room counts as full.
    let capacity = |terabytes: f64| (terabytes * full_or(64.0, 32.0)).max(4.5) * MIB as f64;
    for (disks, setting, file_size) in shapes.into_iter().take(full_or(5, 1)) {
        let mut cluster = Cluster::start_with(0, &with(&[("HISTORY_DAYS", "7")])).await?;
        for terabytes in disks {
            add(&mut cluster, &(capacity(*terabytes) as u64).to_string()).await?;
        }
        let node = &cluster.nodes[0];
        choose(node, &format!("{setting} --fit")).await?;
        settle_roster(&cluster).await?;
        run(node, 0, "history --keep 7d --min 0").await?;
        node.put("deleted", random_bytes(0, MIB)).await?;
        run(node, 0, "rm deleted").await?;
        let space = node.json::<api::Cluster>("/v1/cluster").await?.space.context("no space")?;
        let reported = (space.used + space.free) as usize;
        write(&cluster, "filler", (reported * 9 / 10 - MIB).div_ceil(file_size), file_size).await?;
        until_it_says(node, 0, "health", "ok").await?;
        for (node, terabytes) in cluster.nodes.iter().zip(disks) {
            let percent = held(node).await? as f64 / capacity(*terabytes) * 100.0;
            println!(
                "{disks:?} at {setting}, {} MiB reported: {} is {percent:.0} % full",
                reported / MIB,
                node.id
            );
            ensure!(node.metric("kepler_history_evicted_total", "").await? == 0.0);
        }
        run(node, 0, "restore deleted").await?;
    }
    Ok(())
}
