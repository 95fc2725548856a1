//! Faults of several kinds at once, drawn anew each time, under clients who write, copy, move and delete. Then nothing that
//! was acknowledged is lost or hidden, and on the disks is what is needed, where it belongs, and nothing else.
//!
//! No more goes wrong at once than the promises cover: one disk is lost at a time, and not while a member is given up.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use fastrand::Rng;
use kepler_protocol::api::{Health, HealthStatus, NodeStatus, Stat};
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::time::UnixMillis;
use kepler_tests::cluster::{Cluster, Node, full_or, is_full, random_bytes};
use kepler_tests::disk::{Disk, wipe};
use kepler_tests::network::Traffic;
use kepler_tests::placement::{Owners, hash_disks, holders, misplaced, verify};
use kepler_tests::settings::with;
use kepler_tests::waits::{PROBES, eventually, until_counted, until_exited};
use reqwest::{Client, RequestBuilder, StatusCode};
use serde_json::{Value, json};

use super::until_forgotten;
use crate::strangers::Stranger;

const NODES: usize = 5;
const WRITERS: u64 = 6;
const NAMES: u64 = 5;

/// Enough for the full run.
const DISK_MIB: usize = 1024;

/// A row of the database, and files. Each is one chunk, so that a version's CID is all that it needs.
const SIZES: [usize; 3] = [2_000, 100_000, 600_000];

/// What a name had: a seed of bytes, or no file.
type Content = Option<u64>;

fn bytes_of(seed: u64) -> Bytes {
    random_bytes(seed, SIZES[(seed % 3) as usize])
}

/// What the only writer of a name knows of it.
#[derive(Clone, Debug, Default)]
struct Known {
    /// What was acknowledged last. More than one where it was copied from a name of which more was possible.
    acknowledged: Vec<Content>,
    /// What got no certain answer, before that and since: it may surface, beside what was acknowledged or in its place.
    before: Vec<Content>,
    since: Vec<Content>,
    /// A delete got no certain answer. If it surfaces, it ends the file wherever that was moved meanwhile.
    may_be_deleted: bool,
}

impl Known {
    fn possible(&self) -> Vec<Content> {
        let nothing = self.acknowledged.is_empty().then_some(None);
        self.acknowledged.iter().chain(&self.before).chain(&self.since).copied().chain(nothing).collect()
    }

    fn record(&mut self, answer: Answer, contents: Vec<Content>) {
        match answer {
            Answer::Acknowledged => {
                self.before.append(&mut self.since);
                self.acknowledged = contents;
                self.may_be_deleted = false;
            }
            Answer::Unknown => self.since.extend(contents),
            Answer::Refused | Answer::NotFound => {}
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Acknowledged,
    Refused,
    NotFound,
    Unknown,
}

/// How a request ended. A refusal says that nothing was changed; all else that is no success may have been done.
async fn ask(request: RequestBuilder) -> Result<Answer> {
    Ok(ask_with_text(request).await?.0)
}

async fn ask_with_text(request: RequestBuilder) -> Result<(Answer, String)> {
    let response = match request.header("Kepler-Client", "test").timeout(Duration::from_secs(30)).send().await
    {
        Ok(response) => response,
        Err(error) if error.is_connect() => return Ok((Answer::Refused, error.to_string())),
        Err(error) => return Ok((Answer::Unknown, error.to_string())),
    };
    let status = response.status();
    let Ok(text) = response.text().await else { return Ok((Answer::Unknown, status.to_string())) };
    if status.is_success() {
        return Ok((Answer::Acknowledged, text));
    }
    let problem: Value = serde_json::from_str(&text).unwrap_or_default();
    match (status, problem["type"].as_str()) {
        (StatusCode::SERVICE_UNAVAILABLE, Some("unknown")) => Ok((Answer::Unknown, text)),
        (StatusCode::NOT_FOUND, Some(_)) => Ok((Answer::NotFound, text)),
        // Nothing is moved that has conflicts, and nothing written on a full disk.
        (
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::CONFLICT | StatusCode::INSUFFICIENT_STORAGE,
            Some(_),
        ) => Ok((Answer::Refused, text)),
        _ => anyhow::bail!("{status} {text}"),
    }
}

/// A writer's last requests and their answers, to explain a failure.
#[derive(Default)]
struct History(VecDeque<String>);

impl History {
    async fn ask(&mut self, what: String, request: RequestBuilder) -> Result<Answer> {
        let (answer, text) = ask_with_text(request).await?;
        if self.0.len() == 100 {
            self.0.pop_front();
        }
        self.0.push_back(format!(
            "{} {what}: {answer:?} {}",
            UnixMillis::from(SystemTime::now()),
            text.trim()
        ));
        Ok(answer)
    }

    fn lines(&self) -> String {
        self.0.iter().map(String::as_str).collect::<Vec<_>>().join("\n")
    }
}

/// Works on names of its own through all nodes until the faults are over.
async fn write(
    doors: &[(Client, String)],
    prefix: String,
    seed: u64,
    over: &Cell<bool>,
) -> Result<BTreeMap<String, Known>> {
    let mut random = Rng::with_seed(seed);
    let mut names: BTreeMap<String, Known> = BTreeMap::new();
    let mut history = History::default();
    while !over.get() {
        let (client, url) = &doors[random.usize(..doors.len())];
        let [name, other] = [(); 2].map(|()| format!("{prefix}/{}", random.u64(..NAMES)));
        let file = format!("{url}/v1/files/{name}");
        let content = random.u64(..);
        let source = names.entry(other.clone()).or_default();
        let (from, source_may_be_deleted) = (source.possible(), source.may_be_deleted);
        let known = names.entry(name.clone()).or_default();
        match random.u8(..12) {
            0..6 => {
                let answer =
                    history.ask(format!("put {file}"), client.put(file).body(bytes_of(content))).await?;
                known.record(answer, vec![Some(content)]);
            }
            6 => {
                // One disk has it, which may be the one that is lost.
                history
                    .ask(
                        format!("fast put {file}"),
                        client.put(format!("{file}?durability=fast")).body(bytes_of(content)),
                    )
                    .await?;
                known.record(Answer::Unknown, vec![Some(content)]);
            }
            7 | 8 => {
                let answer = history.ask(format!("delete {file}"), client.delete(file)).await?;
                ensure!(
                    answer != Answer::NotFound || known.possible().contains(&None),
                    "{name} is there:\n{}",
                    history.lines()
                );
                known.record(answer, vec![None]);
                known.may_be_deleted |= answer == Answer::Unknown;
            }
            verb if name != other => {
                let (verb, moves) = if verb < 10 { ("copy", false) } else { ("move", true) };
                let body = json!({"from": other, "to": name}).to_string();
                let answer = history
                    .ask(
                        format!("{verb} {other} to {file}"),
                        client.post(format!("{url}/v1/{verb}")).body(body),
                    )
                    .await?;
                ensure!(
                    answer != Answer::NotFound || from.contains(&None),
                    "{other} is there:\n{}",
                    history.lines()
                );
                known.record(answer, from.into_iter().filter(Option::is_some).collect());
                if moves && source_may_be_deleted && matches!(answer, Answer::Acknowledged | Answer::Unknown)
                {
                    known.record(Answer::Unknown, vec![None]);
                    known.may_be_deleted = true;
                }
                if moves {
                    names.entry(other).or_default().record(answer, vec![None]);
                }
            }
            _ => {}
        }
        tokio::time::sleep(Duration::from_millis(random.u64(..full_or(200, 1_200)))).await;
    }
    Ok(names)
}

async fn seconds(random: &mut Rng, range: std::ops::Range<u64>) {
    tokio::time::sleep(Duration::from_millis(random.u64(range.start * 1_000..range.end * 1_000))).await;
}

async fn leaves(node: &mut Node) -> Result<()> {
    let url = format!("{}/v1/cluster/leave", node.url());
    eventually("it takes its leave", async || {
        ask(node.client().post(&url)).await.is_ok_and(|answer| answer == Answer::Acknowledged)
    })
    .await?;
    until_exited(node).await?;
    node.kill();
    wipe(&node.data)
}

/// One round of faults; what it was.
async fn torment(cluster: &mut Cluster, disks: &[Disk], random: &mut Rng) -> Result<&'static str> {
    let mut nodes: Vec<usize> = (0..NODES).collect();
    random.shuffle(&mut nodes);
    let [one, two, three] = [nodes[0], nodes[1], nodes[2]];
    let cut = [Traffic::All, Traffic::Udp, Traffic::Tcp][random.usize(..3)];
    seconds(random, 1..3).await;
    for other in 0..NODES {
        if other != three && random.bool() {
            cluster.network().cut_both(three, other, cut)?;
        }
    }
    // Any node with the key may say that it is a member, and that it keeps every chunk.
    let mut strangers = Vec::new();
    for _ in 0..random.u8(..3) {
        let member = SocketAddr::new(cluster.nodes[one].host(), cluster.nodes[one].ports[1]);
        strangers.push(Stranger::start(random.u8(..), cluster.network().outside(), member).await?);
    }
    let what = match random.u8(..6) {
        0 => {
            // Longer than every timer: it is given up, and comes back with all that it has.
            cluster.nodes[one].kill();
            seconds(random, 1..4).await;
            cluster.network().heal()?;
            until_forgotten(&cluster.nodes[two], &cluster.nodes[one]).await?;
            until_counted(&cluster.nodes[two], PROBES, random.u32(25..75)).await?;
            cluster.nodes[one].start()?;
            "one was away until it was given up"
        }
        1 => {
            cluster.nodes[two].kill();
            cluster.nodes[one].kill();
            wipe(&cluster.nodes[one].data)?;
            cluster.nodes[one].start()?;
            seconds(random, 2..8).await;
            cluster.nodes[two].start()?;
            "one was replaced blank while another was stopped"
        }
        2 => {
            seconds(random, 1..6).await;
            cluster.network().heal()?;
            for leaver in [one, two] {
                leaves(&mut cluster.nodes[leaver]).await.inspect_err(|_| cluster.print_logs())?;
            }
            cluster.nodes[one].start()?;
            if random.bool() {
                // Before the second one is back.
                leaves(&mut cluster.nodes[three]).await.inspect_err(|_| cluster.print_logs())?;
                cluster.nodes[three].start()?;
            }
            cluster.nodes[two].start()?;
            "two or three left, one after the other, and joined again"
        }
        3 => {
            cluster.nodes[one].kill();
            let data = &cluster.nodes[one].data;
            let what = if random.bool() {
                for file in ["kepler.db", "kepler.db-wal", "kepler.db-shm"] {
                    let _ = std::fs::remove_file(data.join(file));
                }
                "one lost its database"
            } else {
                let database = std::fs::OpenOptions::new().write(true).open(data.join("kepler.db"))?;
                let pages = database.metadata()?.len() / 4096;
                database.write_all_at(&[0xa5; 4096], 4096 * random.u64(..pages.max(1)))?;
                // As if the node had found it in use.
                std::fs::write(data.join("kepler.db.suspect"), "")?;
                "one had a damaged page in its database"
            };
            seconds(random, 0..4).await;
            cluster.nodes[one].start()?;
            what
        }
        4 => {
            disks[one].fill()?;
            seconds(random, 1..6).await;
            if random.bool() {
                cluster.nodes[one].kill();
                cluster.nodes[one].start()?;
                seconds(random, 1..6).await;
            }
            disks[one].free()?;
            "one had a full disk"
        }
        _ => {
            for _ in 0..3 {
                seconds(random, 0..3).await;
                let any = random.usize(..NODES);
                cluster.nodes[any].kill();
                seconds(random, 0..2).await;
                cluster.nodes[any].start()?;
            }
            "three were killed and started"
        }
    };
    seconds(random, 1..5).await;
    cluster.network().heal()?;
    futures::future::join_all(strangers.into_iter().map(Stranger::end)).await;
    Ok(what)
}

async fn is_well(cluster: &Cluster) -> Result<()> {
    let mut last = None;
    let well = eventually("health is ok", async || {
        for node in &cluster.nodes {
            last = node.json::<Health>("/v1/health").await.ok();
            if last.as_ref().is_none_or(|health| health.status != HealthStatus::Ok) {
                return false;
            }
        }
        true
    });
    well.await.inspect_err(|_| cluster.print_logs()).with_context(|| format!("{last:#?}"))
}

/// Reads a name through every node, and every surviving version of it.
async fn check(cluster: &Cluster, name: &str, known: &Known) -> Result<()> {
    let possible: BTreeSet<Option<Bytes>> =
        known.possible().into_iter().map(|content| content.map(bytes_of)).collect();
    for node in &cluster.nodes {
        let (mut status, mut body) = (StatusCode::SERVICE_UNAVAILABLE, Bytes::new());
        // Others run on this machine too: a majority may be late, and is asked again.
        let answered = eventually("a majority answers", async || {
            if let Ok(response) = node.try_get(name).await {
                status = response.status();
                body = response.bytes().await.unwrap_or_default();
            }
            status != StatusCode::SERVICE_UNAVAILABLE
        });
        answered.await.with_context(|| format!("{name} through {}: {body:?}", node.id))?;
        let read = match status {
            StatusCode::OK => Some(body),
            StatusCode::NOT_FOUND => None,
            _ => anyhow::bail!("{name} through {}: {status} {}", node.id, String::from_utf8_lossy(&body)),
        };
        ensure!(possible.contains(&read), "{name} through {} is nothing that was written last", node.id);
    }
    let live: BTreeSet<Bytes> = known.acknowledged.iter().flatten().map(|seed| bytes_of(*seed)).collect();
    if live.is_empty() || known.acknowledged.contains(&None) || !known.since.is_empty() {
        return Ok(());
    }
    // What else surfaced stands beside what was acknowledged, not in its place.
    let stat: Stat = cluster.nodes[0].json(&format!("/v1/stat/{name}")).await?;
    for version in &stat.versions {
        if live.contains(&cluster.nodes[0].get(&format!("{name}?version={}", version.version)).await?) {
            return Ok(());
        }
    }
    anyhow::bail!("what was acknowledged last of {name} is among none of {} versions", stat.versions.len())
}

/// The chunks that the surviving versions of all names need, and whether each is a file: small ones are rows of the databases.
async fn needed(cluster: &Cluster) -> Result<BTreeMap<ChunkId, bool>> {
    let is_file = |size: u64| size >= SIZES[1] as u64;
    let mut needed = BTreeMap::new();
    for file in cluster.nodes[0].list().await? {
        if file.conflicts == 0 {
            needed.insert(file.cid, is_file(file.size));
            continue;
        }
        let stat: Stat = cluster.nodes[0].json(&format!("/v1/stat/{}", file.name)).await?;
        needed.extend(stat.versions.iter().map(|v| (v.cid, is_file(v.size))));
    }
    Ok(needed)
}

/// How many chunks each node has, files and rows, more or fewer than it should, together.
async fn miscounted(cluster: &Cluster, owners: &Owners, needed: &BTreeMap<ChunkId, bool>) -> Result<u64> {
    let mut miscounted = 0;
    for node in &cluster.nodes {
        let held = node.json::<NodeStatus>("/v1/status").await?.storage.chunks;
        let owned = needed.keys().filter(|chunk| owners.of(chunk).contains(&node.id)).count() as u64;
        miscounted += held.abs_diff(owned);
    }
    Ok(miscounted)
}

/// Waits until every chunk is with its owners, and with `strict` until the disks have nothing else.
async fn disks_are_right(cluster: &Cluster, strict: bool) -> Result<usize> {
    let mut last = String::new();
    let right = eventually("the disks have what is needed", async || {
        let (Ok(needed), Ok(owners)) = (needed(cluster).await, Owners::by(&cluster.nodes[0]).await) else {
            return false;
        };
        let Ok(miscounted) = miscounted(cluster, &owners, &needed).await else { return false };
        let files: BTreeSet<ChunkId> = holders(cluster).into_keys().collect();
        let needed = needed.into_iter().filter_map(|(chunk, is_file)| is_file.then_some(chunk)).collect();
        let (lacking, surplus) = misplaced(cluster, &owners, &needed);
        let unneeded = files.difference(&needed).count();
        last = format!(
            "{lacking} chunks lacking, {surplus} copies elsewhere, {unneeded} chunks that nothing needs, and {miscounted} \
             rows too many or too few"
        );
        lacking == 0 && (!strict || surplus + unneeded == 0 && miscounted == 0)
    });
    right.await.inspect_err(|_| cluster.print_logs()).with_context(|| last.clone())?;
    hash_disks(cluster)
}

#[tokio::test]
async fn whatever_goes_wrong_together_nothing_acknowledged_is_lost_and_the_disks_are_right() -> Result<()> {
    let seed =
        std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(|| fastrand::u64(..));
    let settings = with(&[("GC_GRACE_SECS", "1"), ("FORGET_AFTER_SECS", "15"), ("HANDOFF_GRACE_SECS", "2")]);
    let mut cluster = Cluster::start_apart(0, &settings).await?;
    let mut disks = Vec::new();
    for _ in 0..NODES {
        let node = cluster.prepare()?;
        disks.push(Disk::mount(&node.data, DISK_MIB)?);
        // A disk can be wiped, and stays.
        node.data.push("data");
        let data = node.data.display().to_string();
        node.set("DATA_DIR", &data);
        node.start()?;
    }
    cluster.settle().await?;
    // On a blank disk each is to join, whoever else is away by then; the first one founded the cluster.
    let addresses: Vec<String> =
        cluster.nodes.iter().map(|node| format!("{}:{}", node.host(), node.ports[1])).collect();
    for (i, node) in cluster.nodes.iter_mut().enumerate() {
        let others = addresses.iter().enumerate().filter(|(other, _)| *other != i);
        let others: Vec<&str> = others.map(|(_, address)| address.as_str()).collect();
        node.set("SEEDS", &others.join(","));
    }
    let doors: Vec<(Client, String)> = cluster.nodes.iter().map(|n| (n.client().clone(), n.url())).collect();
    let end = Instant::now() + Duration::from_secs(if is_full() { 3_000 } else { 1 });
    let mut all: BTreeMap<String, Known> = BTreeMap::new();
    let mut round = 0;
    while round == 0 || Instant::now() < end {
        let seed = seed.wrapping_add(round);
        println!("seed {seed}");
        let (mut random, over) = (Rng::with_seed(seed), Cell::new(false));
        let writers = futures::future::try_join_all(
            (0..WRITERS).map(|i| write(&doors, format!("mixed/{round}/{i}"), seed ^ (i + 1), &over)),
        );
        let torments = async {
            let what = torment(&mut cluster, &disks, &mut random).await;
            over.set(true);
            what
        };
        let (what, written) = futures::join!(torments, writers);
        let (what, written) = (what?, written.inspect_err(|_| cluster.print_logs())?);
        let began = Instant::now();
        cluster.settle().await?;
        is_well(&cluster).await?;
        let well = began.elapsed();
        all.extend(written.into_iter().flatten());
        // Those of earlier rounds too: some, so that a round takes no longer in the end than at first.
        let some = all.len().div_ceil(300);
        for (name, known) in all.iter().skip(round as usize % some).step_by(some) {
            check(&cluster, name, known)
                .await
                .inspect_err(|_| cluster.print_logs())
                .with_context(|| format!("seed {seed}: {what}: {known:?}"))?;
        }
        let copies =
            disks_are_right(&cluster, is_full()).await.with_context(|| format!("seed {seed}: {what}"))?;
        let (problems, _) = verify(&cluster.nodes[1]).await?;
        ensure!(problems.is_empty(), "seed {seed}: {what}: {problems:?}");
        println!(
            "round {round}: {what}; healthy after {well:?}, right disks after {:?}: {} names, {copies} copies hashed",
            began.elapsed(),
            all.len()
        );
        round += 1;
    }
    cluster.nodes.clear(); // before their disks go
    Ok(())
}
