//! Clients that read and write during a fault.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;

use crate::cluster::{Cluster, Node, full_or, random_bytes};
use crate::files::Stored;

/// A response, and what was read (name, bytes) or written (name, seed).
type Asked = (reqwest::Response, Option<(String, Bytes)>, Option<(String, u64)>);

/// Clients that read and write through all nodes until they are stopped.
pub struct Load {
    urls: Arc<Mutex<Vec<String>>>,
    stop: Arc<AtomicBool>,
    done: Arc<AtomicUsize>,
    workers: Vec<tokio::task::JoinHandle<Outcome>>,
}

impl Load {
    /// Starts clients that read `files` and write new ones of 20 kB under `prefix`.
    pub fn start(cluster: &Cluster, files: &[Stored], prefix: &str) -> Self {
        let running = cluster.nodes.iter().filter(|node| node.pid().is_some());
        let urls = Arc::new(Mutex::new(running.map(Node::url).collect()));
        let (stop, done) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let workers = (0..full_or(4_u64, 2)).map(|worker| {
            let client = Client {
                worker,
                prefix: prefix.to_owned(),
                files: files.to_vec(),
                urls: urls.clone(),
                stop: stop.clone(),
                done: done.clone(),
            };
            tokio::spawn(client.run())
        });
        Self { workers: workers.collect(), urls, stop, done }
    }

    /// No further requests go to this node.
    pub fn leave_out(&self, node: &Node) {
        self.urls.lock().expect("no panic").retain(|url| *url != node.url());
    }

    /// Requests go to this node too.
    pub fn include(&self, node: &Node) {
        self.urls.lock().expect("no panic").push(node.url());
    }

    pub fn operations(&self) -> usize {
        self.done.load(Ordering::Relaxed)
    }

    pub async fn finish(self) -> Result<Outcome> {
        self.stop.store(true, Ordering::Relaxed);
        let mut sum = Outcome::default();
        for worker in self.workers {
            let one = worker.await?;
            sum.reads += one.reads;
            sum.writes += one.writes;
            sum.unavailable += one.unavailable;
            sum.cut_off += one.cut_off;
            sum.failed.extend(one.failed);
            sum.slowest = sum.slowest.max(one.slowest);
            sum.written.extend(one.written);
        }
        Ok(sum)
    }
}

/// What clients met.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    pub reads: usize,
    pub writes: usize,
    /// 503: too few homes of a name answered.
    pub unavailable: usize,
    /// Requests to a node that was stopped meanwhile.
    pub cut_off: usize,
    /// Everything else that is no success.
    pub failed: Vec<String>,
    pub slowest: Duration,
    /// What was acknowledged: names, and the seeds of their bytes.
    pub written: Vec<(String, u64)>,
}

impl Outcome {
    /// Reads what was acknowledged, or a thousand of it, through one running node after the other. Returns
    /// how many that were.
    pub async fn read_back(&self, cluster: &Cluster) -> Result<usize> {
        let nodes: Vec<&Node> = cluster.nodes.iter().filter(|node| node.pid().is_some()).collect();
        let some = self.written.iter().step_by(self.written.len().div_ceil(1_000).max(1));
        let mut read = 0;
        for ((name, seed), node) in some.zip(nodes.iter().cycle()) {
            let body = node.get(name).await.with_context(|| format!("{name} through {}", node.id))?;
            ensure!(body == random_bytes(*seed, WRITTEN_BYTES), "{name} through {}: other bytes", node.id);
            read += 1;
        }
        ensure!(read > 0, "nothing was written");
        Ok(read)
    }
}

/// The size of what clients write.
const WRITTEN_BYTES: usize = 20_000;

struct Client {
    worker: u64,
    prefix: String,
    files: Vec<Stored>,
    urls: Arc<Mutex<Vec<String>>>,
    stop: Arc<AtomicBool>,
    done: Arc<AtomicUsize>,
}

impl Client {
    async fn run(self) -> Outcome {
        let client = crate::cluster::client();
        let mut random = fastrand::Rng::with_seed(self.worker);
        let mut outcome = Outcome::default();
        let mut i = 0_u64;
        while !self.stop.load(Ordering::Relaxed) {
            i += 1;
            let urls = self.urls.lock().expect("no panic").clone();
            let url = &urls[random.usize(..urls.len())];
            let started = Instant::now();
            let result = if i % 3 == 1 {
                let (name, seed) = (format!("{}/{}/{i}", self.prefix, self.worker), (self.worker << 32) | i);
                let put =
                    client.put(format!("{url}/v1/files/{name}")).body(random_bytes(seed, WRITTEN_BYTES));
                put.send().await.map(|response| (response, None, Some((name, seed))))
            } else {
                let (name, expected) = match outcome.written.last() {
                    Some((name, seed)) if random.bool() => (name.clone(), random_bytes(*seed, WRITTEN_BYTES)),
                    _ => {
                        let file = &self.files[random.usize(..self.files.len())];
                        (file.name.clone(), file.bytes())
                    }
                };
                let get = client.get(format!("{url}/v1/files/{name}")).send().await;
                get.map(|response| (response, Some((name, expected)), None))
            };
            self.judge(url, result, &mut outcome).await;
            outcome.slowest = outcome.slowest.max(started.elapsed());
            self.done.fetch_add(1, Ordering::Relaxed);
            // Without a long pause the clients use all the CPU time there is, for as long as a test waits.
            // It grows, because a test's faults come early and its wait for the repair is long.
            tokio::time::sleep(Duration::from_millis(full_or(10, (50 * i).clamp(300, 1_000)))).await;
        }
        outcome
    }

    async fn judge(&self, url: &str, result: reqwest::Result<Asked>, outcome: &mut Outcome) {
        let gone = || !self.urls.lock().expect("no panic").iter().any(|known| known == url);
        let (response, read, put) = match result {
            Ok(answer) => answer,
            Err(_) if gone() => return outcome.cut_off += 1,
            Err(error) => return outcome.failed.push(format!("{url}: {error:?}")),
        };
        let status = response.status();
        if status == 503 {
            outcome.unavailable += 1;
            return;
        }
        if status != 200 {
            let text = response.text().await.unwrap_or_default();
            return outcome.failed.push(format!("{url} {put:?}: {status} {text}"));
        }
        match (read, put) {
            (Some((name, expected)), _) => match response.bytes().await {
                Ok(body) if body == expected => outcome.reads += 1,
                Ok(_) => outcome.failed.push(format!("{name} through {url}: other bytes")),
                Err(_) if gone() => outcome.cut_off += 1,
                Err(error) => outcome.failed.push(format!("{name} through {url}: {error:?}")),
            },
            (None, Some(name)) => {
                outcome.writes += 1;
                outcome.written.push(name);
            }
            (None, None) => {}
        }
    }
}
