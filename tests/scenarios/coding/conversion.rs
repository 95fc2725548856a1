//! A cluster changes its scheme while clients work and nodes fail. `CONVERT_MIB` sets the amount of data.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api;
use kepler_protocol::chunk::{ChunkId, Codec};
use kepler_protocol::shard::Scheme;
use kepler_tests::cluster::{Cluster, Node, full_or, random_bytes};
use kepler_tests::files::{MIB, Stored, write};
use kepler_tests::settings::{set_redundancy, with};
use kepler_tests::waits::{PATIENCE, eventually};
use reqwest::StatusCode;
use tokio::task::JoinHandle;

use super::survey::{Survey, until_all, until_coded};

const NODES: usize = 6;

/// All nodes, as a bit set.
const ALL: u32 = (1 << NODES) - 1;

/// The nodes that never fail. Clients use them.
const STABLE: usize = 4;

/// Three copies and 4+2 both survive two lost disks.
const MARGIN: i64 = 2;

/// A node reports a chunk as unavailable when its holders have sent nothing for this long.
const READ_GIVES_UP_AFTER: Duration = Duration::from_millis(4_500);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_become_shards_and_copies_again_without_ever_losing_margin() -> Result<()> {
    let mebibytes = std::env::var("CONVERT_MIB").map_or(Ok(full_or(10 << 10, 6)), |text| text.parse());
    let total =
        mebibytes.ok().filter(|count| *count > 0).context("CONVERT_MIB is not a positive number")? * MIB;
    // The small form is throttled, so that the faults hit it in the middle.
    let (size, cap) = if total > 64 * MIB { (4 * MIB, "200") } else { (MIB / 2, "1") };
    let settings = with(&[
        ("CHUNK_SIZE_MB", "4"),
        ("REBALANCE_BANDWIDTH_MBPS", cap),
        ("SWIM_PERIOD_MS", "500"),
        ("INVENTORY_INTERVAL_SECS", full_or("20", "10")),
    ]);
    let mut cluster = Cluster::start_apart(NODES, &settings).await?;
    let files = Arc::new(write(&cluster, "old", total / size, size).await?);
    let is_copied = |survey: &Survey, file: &Stored| {
        let pieces = survey.pieces(file);
        pieces.len() == 3 && pieces.iter().all(|(_, shard)| shard.is_none())
    };
    until_all("all files have three copies", &cluster, &files, is_copied).await?;
    let watcher = Watcher::start(&cluster, files.clone());

    let (clients, started) = (Clients::start(&cluster, files.clone(), 1), Instant::now());
    set_redundancy(&cluster, "4+2").await?;
    until_all("a shard exists", &cluster, &files[..1], |survey, _| {
        files.iter().any(|file| survey.pieces(file).iter().any(|(_, shard)| shard.is_some()))
    })
    .await?;
    disturb(&mut cluster, &watcher, 4, 5).await?;
    let bytes = until_coded(&cluster, &files, Scheme::FourPlusTwo).await?;
    ensure!(bytes * 100 <= total * 155, "{total} bytes take {bytes}");
    let (mut written, there) = (clients.finish().await?, started.elapsed());
    watcher.until_health_has_full_margin().await?;

    let (clients, started) = (Clients::start(&cluster, files.clone(), 2), Instant::now());
    set_redundancy(&cluster, "copies").await?;
    disturb(&mut cluster, &watcher, 5, 4).await?;
    until_all("all files have copies again", &cluster, &files, |survey, file| {
        survey.pieces(file).iter().filter(|(_, shard)| shard.is_none()).count() >= 3
    })
    .await?;
    written.extend(clients.finish().await?);
    // The shards stay until the promises of the first conversion have expired.
    let all = [&files[..], &written[..]].concat();
    until_all("only three copies are left", &cluster, &all, is_copied).await?;
    let (back, scans) = (started.elapsed(), watcher.finish().await?);

    for (file, node) in all.iter().zip(cluster.nodes.iter().cycle()) {
        ensure!(node.get(&file.name).await? == file.bytes(), "{} has other bytes", file.name);
    }
    println!(
        "conversion: {total} bytes became {bytes} bytes of shards in {there:?} and copies again in {back:?}; {} files written \
         meanwhile; {scans} scans of the disks",
        written.len()
    );
    Ok(())
}

/// Kills one node and restarts it, then cuts another off and reconnects it.
async fn disturb(cluster: &mut Cluster, watcher: &Watcher, killed: usize, cut_off: usize) -> Result<()> {
    cluster.nodes[killed].kill();
    watcher.see_without(cluster, killed).await?;
    cluster.nodes[killed].start()?;
    cluster.settle().await?;

    let others: Vec<usize> = (0..NODES).filter(|node| *node != cut_off).collect();
    cluster.network().split(&[&others, &[cut_off]])?;
    watcher.see_without(cluster, cut_off).await?;
    cluster.network().heal()?;
    cluster.settle().await
}

/// What the test and its watcher share.
#[derive(Default)]
struct Watched {
    /// The bit set of nodes that health must know to be gone.
    gone: AtomicU32,
    scans: AtomicU32,
    has_full_margin: AtomicBool,
    stop: AtomicBool,
}

/// Reads the data directories again and again, and compares their margin with the schemes' and with health's.
struct Watcher {
    shared: Arc<Watched>,
    task: JoinHandle<Result<()>>,
}

impl Watcher {
    fn start(cluster: &Cluster, files: Arc<Vec<Stored>>) -> Self {
        let directories: Vec<PathBuf> = cluster.nodes.iter().map(|node| node.data.clone()).collect();
        let (client, url) =
            (cluster.nodes[0].client().clone(), format!("{}/v1/health", cluster.nodes[0].url()));
        let shared = Arc::new(Watched::default());
        let watched = shared.clone();
        let task = tokio::spawn(async move {
            while !watched.stop.load(Ordering::SeqCst) {
                let mut survey = Survey::default();
                survey.scan(&directories);
                let on_disks = margin(&mut survey, &directories, &files, ALL, MARGIN);
                ensure!(on_disks >= MARGIN, "a chunk survives only {on_disks} lost disks");
                if watched.scans.load(Ordering::SeqCst).is_multiple_of(4) {
                    let gone = watched.gone.load(Ordering::SeqCst);
                    let health: serde_json::Value = client.get(&url).send().await?.json().await?;
                    let (reported, gone) =
                        (health["margin"].as_i64(), gone & watched.gone.load(Ordering::SeqCst));
                    watched.has_full_margin.store(reported == Some(MARGIN), Ordering::SeqCst);
                    if let Some(reported) = reported {
                        let reachable = margin(&mut survey, &directories, &files, ALL & !gone, reported);
                        ensure!(reported <= reachable, "the disks have a margin of {reachable}: {health}");
                    }
                }
                watched.scans.fetch_add(1, Ordering::SeqCst);
                tokio::time::sleep(Duration::from_millis(400)).await;
            }
            Ok(())
        });
        Self { shared, task }
    }

    /// Waits until the first node knows that `node` is gone, and health has been compared with the other disks.
    async fn see_without(&self, cluster: &Cluster, node: usize) -> Result<()> {
        let is_dead =
            async || cluster.nodes[0].sees(&cluster.nodes[node].id).await == Some(api::Status::Dead);
        eventually("the node is seen dead", is_dead).await?;
        self.shared.gone.store(1 << node, Ordering::SeqCst);
        let enough = self.shared.scans.load(Ordering::SeqCst) + 6;
        self.until("health is compared", |watched| watched.scans.load(Ordering::SeqCst) >= enough).await?;
        self.shared.gone.store(0, Ordering::SeqCst);
        Ok(())
    }

    async fn until_health_has_full_margin(&self) -> Result<()> {
        self.until("health has the full margin", |watched| watched.has_full_margin.load(Ordering::SeqCst))
            .await
    }

    /// A watcher that has found a fault ends every wait; [`Watcher::finish`] reports it.
    async fn until(&self, what: &str, holds: impl Fn(&Watched) -> bool) -> Result<()> {
        eventually(what, async || self.task.is_finished() || holds(&self.shared)).await
    }

    /// The number of scans.
    async fn finish(self) -> Result<u32> {
        self.shared.stop.store(true, Ordering::SeqCst);
        self.task.await??;
        Ok(self.shared.scans.load(Ordering::SeqCst))
    }
}

/// The margin of the files on these nodes, with further scans if it is below `expected`.
///
/// A scan is not atomic: it can pass one disk before a shard arrives, and reach another after the copy has gone. But a piece
/// goes only after its replacements exist, and their promises keep those for seconds, so the next scan finds them.
fn margin(survey: &mut Survey, directories: &[PathBuf], files: &[Stored], nodes: u32, expected: i64) -> i64 {
    let first = survey.margin(files, nodes);
    if first >= expected {
        return first;
    }
    survey.scan(directories);
    survey.margin(files, nodes)
}

/// Reads the files and writes new ones that are large enough to be coded, through the stable nodes in turn.
struct Clients {
    stop: Arc<AtomicBool>,
    task: JoinHandle<Result<Vec<Stored>>>,
}

impl Clients {
    fn start(cluster: &Cluster, files: Arc<Vec<Stored>>, phase: u64) -> Self {
        let client = cluster.nodes[0].client().clone();
        let urls: Vec<String> = cluster.nodes[..STABLE].iter().map(Node::url).collect();
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let task = tokio::spawn(async move {
            let (mut written, mut reads, mut random) = (Vec::new(), 0, fastrand::Rng::with_seed(phase));
            for (turn, url) in (0_u64..).zip(urls.iter().cycle()) {
                if stopped.load(Ordering::SeqCst) && reads > 0 && !written.is_empty() {
                    break;
                }
                if turn.is_multiple_of(5) {
                    let (name, seed, size) = (format!("new/{phase}/{turn}"), (phase << 32) | turn, 300_000);
                    let bytes = random_bytes(seed, size);
                    let chunk = ChunkId::of(Codec::Raw, &bytes);
                    let request = client.put(format!("{url}/v1/files/{name}")).body(bytes);
                    written.extend(body_of(request).await?.map(|_| Stored { name, seed, size, chunk }));
                } else {
                    let file = &files[random.usize(..files.len())];
                    let request = client.get(format!("{url}/v1/files/{}", file.name));
                    if let Some(body) = body_of(request).await? {
                        ensure!(body == file.bytes(), "{} has other bytes through {url}", file.name);
                        reads += 1;
                    }
                }
                tokio::time::sleep(Duration::from_millis(full_or(20, 2_000))).await;
            }
            Ok(written)
        });
        Self { stop, task }
    }

    /// The files that were acknowledged.
    async fn finish(self) -> Result<Vec<Stored>> {
        self.stop.store(true, Ordering::SeqCst);
        tokio::time::timeout(PATIENCE, self.task).await.context("no request succeeds")??
    }
}

/// `None` if too few replicas answered, which an overloaded machine can cause. An unreadable chunk is an error.
async fn body_of(request: reqwest::RequestBuilder) -> Result<Option<bytes::Bytes>> {
    let sent = Instant::now();
    let response = request.send().await?;
    let may_have_stalled = sent.elapsed() >= READ_GIVES_UP_AFTER;
    let (status, url) = (response.status(), response.url().clone());
    let body = response.bytes().await.with_context(|| format!("read {url}"))?;
    if status == StatusCode::OK {
        return Ok(Some(body));
    }
    let text = String::from_utf8_lossy(&body);
    let is_unreadable = text.contains("chunk-unavailable") && !may_have_stalled;
    ensure!(status == StatusCode::SERVICE_UNAVAILABLE && !is_unreadable, "{url}: {status} {text}");
    Ok(None)
}
