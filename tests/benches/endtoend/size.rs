//! Many files: how long it takes until newcomers, lost disks and the places of a dead node are filled, alone and beside
//! clients, and until a node is back.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use kepler_protocol::api::{Health, HealthStatus, NodeStatus};
use kepler_tests::cluster::{Cluster, Node, random_bytes};
use kepler_tests::waits::eventually_within;

use crate::meter::{Meter, peak_mib};
use crate::{CLIENTS, MIB};

/// No step takes as long.
const DEADLINE: Duration = Duration::from_secs(3 * 3600);

/// How long clients are watched while nothing else goes on, and while copies are made.
const QUIET: Duration = Duration::from_secs(20);
const BUSY: Duration = Duration::from_secs(120);

/// Fills a cluster with so many files of 200 B to 4 KiB and some of 1 MiB, and prints a table.
pub async fn measure(small: usize) -> Result<()> {
    let large = small.div_ceil(333);
    println!("\n## {small} small files and {large} of 1 MiB\n");
    println!(
        "Files of 200 B to 4 KiB, three copies, the default settings; but what belongs elsewhere goes after 10 s. Nothing"
    );
    println!("else goes on where no clients are named.\n");
    println!("| what | figure | CPU s, nodes | peak memory of a node |");
    println!("| --- | --- | --- | --- |");
    let mut cluster = Cluster::start_with(1, &[("HANDOFF_GRACE_SECS", "10")]).await?;
    let files = small + large;
    let step = Step::begin(&cluster).await?;
    fill(&cluster.nodes[0], small, large).await?;
    step.end(&cluster, "put all to one node", files).await?;

    answers(cluster.add()?).await?;
    answers(cluster.add()?).await?;
    let step = Step::begin(&cluster).await?;
    holds(&cluster.nodes[1], files).await?;
    holds(&cluster.nodes[2], files).await?;
    step.end(&cluster, "two newcomers have a copy of each", 2 * files).await?;
    well(&cluster).await?;

    for (what, kill) in [("ready again after SIGTERM", false), ("ready again after kill -9", true)] {
        let node = &mut cluster.nodes[0];
        if kill {
            node.kill()
        } else {
            node.terminate().await?
        }
        node.start()?;
        let started = Instant::now();
        eventually_within("the node is ready", DEADLINE, async || cluster.nodes[0].is_ready().await).await?;
        row(&cluster, what, &format!("{:.2} s", started.elapsed().as_secs_f64()), None)?;
    }
    well(&cluster).await?;

    replace(&mut cluster).await?;
    let step = Step::begin(&cluster).await?;
    knows(&cluster.nodes[0], files).await?;
    step.tell(&cluster, "a blank disk: all names listed", files).await?;
    holds(&cluster.nodes[0], files).await?;
    step.tell(&cluster, "a blank disk: all copies back", files).await?;
    well(&cluster).await?;
    step.end(&cluster, "a blank disk: health says ok", files).await?;

    let (quiet, ()) = beside_clients(&cluster, async {
        tokio::time::sleep(QUIET).await;
        Ok(())
    })
    .await?;
    row(
        &cluster,
        &format!("{CLIENTS} clients, each writes 4 KiB and reads it"),
        &format!("{quiet:.0}/s"),
        None,
    )?;
    replace(&mut cluster).await?;
    let step = Step::begin(&cluster).await?;
    let before = chunks(&cluster.nodes[0]).await;
    let whole = async { tokio::time::timeout(BUSY, holds(&cluster.nodes[0], files)).await.unwrap_or(Ok(())) };
    let (busy, ()) = beside_clients(&cluster, whole).await?;
    let came = chunks(&cluster.nodes[0]).await - before;
    step.end(&cluster, "a blank disk beside these clients: copies that came", came as usize).await?;
    let part = 100.0 * busy / quiet;
    row(&cluster, "the clients meanwhile", &format!("{busy:.0}/s, {part:.0} %"), None)?;
    well(&cluster).await?;

    cluster.add()?;
    answers(&cluster.nodes[3]).await?;
    let step = Step::begin(&cluster).await?;
    knows(&cluster.nodes[3], files).await?;
    step.tell(&cluster, "a fourth node: all names listed", files).await?;
    eventually_within("every copy is where it belongs", DEADLINE, async || {
        health(&cluster)
            .await
            .is_some_and(|h| h.status == HealthStatus::Ok && h.surplus == 0 && h.nodes.len() == 4)
    })
    .await?;
    step.end(&cluster, "a fourth node: every copy where it belongs", files).await?;

    cluster.nodes.remove(0).kill();
    eventually_within("copies are lacking", DEADLINE, async || {
        health(&cluster).await.is_some_and(|health| health.under_replicated > 0)
    })
    .await?;
    let step = Step::begin(&cluster).await?;
    let held = held(&cluster).await;
    eventually_within("every chunk has three copies", DEADLINE, async || {
        let compared = |health: &Health| !health.nodes.iter().any(|node| node.answered && node.comparing);
        health(&cluster).await.is_some_and(|health| health.under_replicated == 0 && compared(&health))
    })
    .await?;
    let made = (self::held(&cluster).await - held) as usize;
    step.end(&cluster, "one of four is dead: three copies of each again", made).await
}

/// Writes files that all differ.
async fn fill(node: &Node, small: usize, large: usize) -> Result<()> {
    futures::stream::iter(0..small + large)
        .map(|i| {
            let size = if i < small { 200 + (i * 37) % 3_897 } else { MIB };
            async move { node.put(&format!("many/{}/{i}", i / 1_000), random_bytes(i as u64, size)).await }
        })
        .buffer_unordered(32)
        .try_for_each(async |_| Ok(()))
        .await
}

/// Gives the first node a blank disk.
async fn replace(cluster: &mut Cluster) -> Result<()> {
    let seed = format!("127.0.0.1:{}", cluster.nodes[1].ports[1]);
    let node = &mut cluster.nodes[0];
    node.terminate().await?;
    std::fs::remove_dir_all(&node.data)?;
    node.set("SEEDS", &seed);
    node.start()?;
    answers(node).await
}

async fn answers(node: &Node) -> Result<()> {
    eventually_within("the node answers", DEADLINE, async || status(node).await.is_some()).await
}

/// How many files clients write and read a second through the second and third node, until `meanwhile` is over.
async fn beside_clients<T>(
    cluster: &Cluster,
    meanwhile: impl Future<Output = Result<T>>,
) -> Result<(f64, T)> {
    static RUN: AtomicUsize = AtomicUsize::new(0);
    let run = RUN.fetch_add(1, Ordering::Relaxed);
    let (over, done) = (AtomicBool::new(false), AtomicUsize::new(0));
    let clients = (0..CLIENTS).map(async |client| {
        let node = &cluster.nodes[1 + client % 2];
        for i in 0.. {
            if over.load(Ordering::Relaxed) {
                break;
            }
            let (name, seed) =
                (format!("beside/{run}/{client}/{i}"), ((run * CLIENTS + client) << 32 | i) as u64);
            let body = random_bytes(seed, 4096);
            node.put(&name, body.clone()).await?;
            ensure!(node.get(&name).await? == body, "{name} differs");
            done.fetch_add(1, Ordering::Relaxed);
        }
        anyhow::Ok(())
    });
    let started = Instant::now();
    let watched = async {
        let result = meanwhile.await;
        over.store(true, Ordering::Relaxed);
        result
    };
    let (result, clients) = futures::join!(watched, futures::future::join_all(clients));
    let rate = done.load(Ordering::Relaxed) as f64 / started.elapsed().as_secs_f64();
    clients.into_iter().collect::<Result<()>>()?;
    Ok((rate, result?))
}

async fn status(node: &Node) -> Option<NodeStatus> {
    node.json("/v1/status").await.ok()
}

async fn chunks(node: &Node) -> u64 {
    status(node).await.map_or(0, |status| status.storage.chunks)
}

async fn health(cluster: &Cluster) -> Option<Health> {
    cluster.nodes[1].json("/v1/health").await.ok()
}

async fn well(cluster: &Cluster) -> Result<()> {
    eventually_within("health says ok", DEADLINE, async || {
        health(cluster).await.is_some_and(|health| health.status == HealthStatus::Ok)
    })
    .await
}

async fn knows(node: &Node, files: usize) -> Result<()> {
    eventually_within("all names are listed", DEADLINE, async || {
        status(node).await.is_some_and(|status| status.files >= files as u64)
    })
    .await
}

async fn holds(node: &Node, chunks: usize) -> Result<()> {
    eventually_within("all copies are there", DEADLINE, async || self::chunks(node).await >= chunks as u64)
        .await
}

/// Copies on all nodes that run.
async fn held(cluster: &Cluster) -> u64 {
    let statuses = futures::future::join_all(cluster.nodes.iter().map(status)).await;
    statuses.iter().flatten().map(|status| status.storage.chunks).sum()
}

/// Something whose time and cost are told.
struct Step {
    meter: Meter,
    started: Instant,
}

impl Step {
    async fn begin(cluster: &Cluster) -> Result<Self> {
        Ok(Self { meter: Meter::start(cluster).await?, started: Instant::now() })
    }

    /// It has come so far.
    async fn tell(&self, cluster: &Cluster, what: &str, count: usize) -> Result<()> {
        row(cluster, what, &rate(count, self.started.elapsed()), None)
    }

    async fn end(self, cluster: &Cluster, what: &str, count: usize) -> Result<()> {
        let spent = self.meter.stop(cluster).await?;
        row(cluster, what, &rate(count, spent.elapsed), Some(spent.user + spent.system))
    }
}

fn rate(count: usize, time: Duration) -> String {
    format!("{:.0} s, {:.0}/s", time.as_secs_f64(), count as f64 / time.as_secs_f64())
}

fn row(cluster: &Cluster, what: &str, figure: &str, cpu: Option<f64>) -> Result<()> {
    let cpu = cpu.map_or_else(String::new, |cpu| format!("{cpu:.0}"));
    println!("| {what} | {figure} | {cpu} | {} MiB |", peak_mib(cluster)?);
    Ok(())
}
