//! What operators say about members, by `kepler`, and what people are told while it happens.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::{Cluster as Members, Event, Status};
use kepler_protocol::chunk::ChunkId;
use kepler_tests::cluster::{Cluster, Node};
use kepler_tests::command::{kepler, stdout};
use kepler_tests::files::{MIB, file_size, read_all, write};
use kepler_tests::placement::exactly_placed;
use kepler_tests::settings::with;
use kepler_tests::waits::{PROBES, eventually, until_counted};

/// Everything that a node tells, until it ends.
struct Told(Arc<Mutex<Vec<Event>>>);

impl Told {
    async fn by(node: &Node) -> Result<Self> {
        let request = node.client().get(format!("{}/v1/events", node.url()));
        let mut response = request.timeout(Duration::from_secs(600)).send().await?.error_for_status()?;
        let told = Arc::new(Mutex::new(Vec::new()));
        let events = Arc::clone(&told);
        tokio::spawn(async move {
            let mut text = String::new();
            while let Ok(Some(piece)) = response.chunk().await {
                text.push_str(&String::from_utf8_lossy(&piece));
                while let Some(end) = text.find('\n') {
                    let line: String = text.drain(..=end).collect();
                    let event = line.strip_prefix("data:").and_then(|data| serde_json::from_str(data).ok());
                    events.lock().expect("no holder panics").extend(event);
                }
            }
        });
        Ok(Self(told))
    }

    /// How many events of each kind there were.
    fn kinds(&self) -> BTreeMap<String, usize> {
        let mut kinds = BTreeMap::new();
        for event in self.0.lock().expect("no holder panics").iter() {
            let event = serde_json::to_value(event).expect("an event is text and numbers");
            *kinds.entry(event["type"].as_str().unwrap_or_default().to_owned()).or_default() += 1;
        }
        kinds
    }

    async fn wait(&self, what: &str, of: impl Fn(&Event) -> bool) -> Result<()> {
        eventually(what, async || self.0.lock().expect("no holder panics").iter().any(&of))
            .await
            .with_context(|| format!("{:?}", self.kinds()))
    }
}

async fn roster(node: &Node) -> Result<BTreeSet<String>> {
    let members: Members = node.json("/v1/cluster").await?;
    let roster = members.roster.context("it knows a roster")?;
    Ok(roster.members.iter().map(ToString::to_string).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_member_is_forgotten_by_name_and_each_step_of_healing_is_told() -> Result<()> {
    // The repair delay never ends, so only forgetting the member has its chunks copied.
    let settings = with(&[("REBALANCE_BANDWIDTH_MBPS", "100"), ("REPAIR_DELAY_SECS", "86400")]);
    let mut cluster = Cluster::start_with(4, &settings).await?;
    let files = write(&cluster, "forget", 40, file_size()).await?;
    let chunks: BTreeSet<ChunkId> = files.iter().map(|file| file.chunk).collect();
    exactly_placed(&cluster, 4, &chunks).await?;
    let mut told = Vec::new();
    for node in &cluster.nodes[..3] {
        told.push(Told::by(node).await?);
    }
    let gone: kepler_protocol::node_id::NodeId = "node-d".parse()?;

    // A copy rots, and everything is hashed again.
    let (chunk, path) = cluster.nodes[0].chunk_files().into_iter().next().context("it holds something")?;
    std::fs::write(path, b"rot")?;
    ensure!(kepler(&cluster.nodes[0], &["scrub"]).await?.status.success());
    let bad = chunk.parse()?;
    told[0].wait("the rotten chunk is told", |event| *event == Event::Quarantined { cid: bad }).await?;
    told[0].wait("and the pass", |event| matches!(event, Event::Scrubbed { bad: 1, .. })).await?;

    cluster.nodes[3].kill();
    let dead = Event::Member { node: gone, status: Status::Dead };
    told[0]
        .wait("node-d is suspected", |event| *event == Event::Member { node: gone, status: Status::Suspect })
        .await?;
    told[0].wait("node-d is dead", |event| *event == dead).await?;
    let started = Instant::now();
    let out = kepler(&cluster.nodes[0], &["cluster", "forget", "node-d"]).await?;
    ensure!(out.status.success(), "{} {}", stdout(&out), String::from_utf8_lossy(&out.stderr));
    eventually("the roster lacks it", async || {
        roster(&cluster.nodes[1]).await.is_ok_and(|members| members.len() == 3)
    })
    .await?;
    let forgotten = started.elapsed();
    for one in &told {
        one.wait(
            "the roster is told",
            |event| matches!(event, Event::Roster { members, .. } if members.len() == 3),
        )
        .await?;
        one.wait(
            "repair begins",
            |event| matches!(event, Event::RepairStarted { node, .. } if *node == gone),
        )
        .await?;
    }
    // The first node to find that copies are missing may send them all.
    for (what, kind) in [("chunks are moved", "moved"), ("repair is complete", "repaired")] {
        eventually(what, async || told.iter().any(|one| one.kinds().contains_key(kind)))
            .await
            .inspect_err(|_| cluster.print_logs())?;
    }
    let (healed, copies) = exactly_placed(&cluster, 3, &chunks).await?;
    // Nothing brings it back but itself.
    until_counted(&cluster.nodes[2], PROBES, 15).await?;
    ensure!(!roster(&cluster.nodes[2]).await?.contains("node-d"), "it is back, and does not run");
    cluster.nodes[3].start()?;
    eventually("it is a newcomer", async || {
        roster(&cluster.nodes[1]).await.is_ok_and(|members| members.contains("node-d"))
            && cluster.nodes[3].is_ready().await
    })
    .await
    .inspect_err(|_| cluster.print_logs())?;
    // What the others replaced it by goes after the grace, and what they promised to keep once the promise has ended.
    exactly_placed(&cluster, 4, &chunks).await?;
    for one in &told {
        one.wait("copies are released", |event| matches!(event, Event::Released { .. })).await?;
    }
    let read = read_all(&cluster, &files).await?;
    println!(
        "forgotten by name after {forgotten:?}, in place after {healed:?}, {copies} copies hashed, {read} reads after it joined again; told: {:?}",
        told[0].kinds()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leave_can_be_called_off() -> Result<()> {
    let settings = with(&[("REBALANCE_BANDWIDTH_MBPS", "2"), ("REPAIR_DELAY_SECS", "4")]);
    let cluster = Cluster::start_with(3, &settings).await?;
    let files = write(&cluster, "leave", 24, file_size()).await?;
    let chunks: BTreeSet<ChunkId> = files.iter().map(|file| file.chunk).collect();
    exactly_placed(&cluster, 3, &chunks).await?;
    let told = Told::by(&cluster.nodes[0]).await?;
    let node: kepler_protocol::node_id::NodeId = "node-c".parse()?;

    let early = kepler(&cluster.nodes[2], &["cluster", "leave", "--cancel"]).await?;
    ensure!(!early.status.success(), "there is nothing to call off: {}", stdout(&early));
    // The two others have everything: it is not to be gone before that is called off.
    for verb in [&["repair", "--pause"][..], &["cluster", "leave", "--no-wait", "--fewer-copies"]] {
        let out = kepler(&cluster.nodes[2], verb).await?;
        ensure!(out.status.success(), "{verb:?}: {}", String::from_utf8_lossy(&out.stderr));
    }
    let leaving = Event::Member { node, status: Status::Leaving };
    told.wait("node-c leaves", |event| *event == leaving).await?;
    for verb in [&["cluster", "leave", "--cancel"][..], &["repair", "--resume"]] {
        let out = kepler(&cluster.nodes[2], verb).await?;
        ensure!(out.status.success(), "{verb:?}: {}", String::from_utf8_lossy(&out.stderr));
    }
    eventually("node-c is alive", async || cluster.nodes[0].sees("node-c").await == Some(Status::Alive))
        .await?;
    exactly_placed(&cluster, 3, &chunks).await?;
    cluster.nodes[2].put("after", kepler_tests::cluster::random_bytes(5, MIB)).await?;
    read_all(&cluster, &files).await?;
    Ok(())
}
