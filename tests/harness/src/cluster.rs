//! A cluster of real processes in temporary directories, driven over HTTP and by signals.
//!
//! Nothing here knows how a node works inside: it starts the binaries, speaks their public API
//! and looks at their disks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use kepler_protocol::api;
use reqwest::{Response, StatusCode};
use tempfile::TempDir;

use crate::network::{Network, PLAIN_HTTP};
use crate::waits::{PATIENCE, eventually};

pub use kepler_sim::full_or;

/// The cluster key of clusters whose nodes have hosts of their own.
pub const CLUSTER_KEY: &str = "6b65706c65722066732c20612074657374206f6620746865206e6574776f726b";

/// Their token; the client of each node sends it.
pub const API_TOKEN: &str = "a-token-for-cluster-tests";

/// With these settings, a request without a token or key is refused.
pub const SECRETS: [(&str, &str); 2] = [("CLUSTER_KEY", CLUSTER_KEY), ("API_TOKEN", API_TOKEN)];

/// Where the binaries under test are: `KEPLER_BIN_DIR`, or beside the test's own.
pub fn binary(name: &str) -> PathBuf {
    let directory = std::env::var_os("KEPLER_BIN_DIR").map_or_else(
        || {
            let test = std::env::current_exe().expect("a test knows its own path");
            test.ancestors().nth(2).expect("target/debug/deps/test").to_path_buf()
        },
        PathBuf::from,
    );
    let path = directory.join(name);
    assert!(path.exists(), "{} is missing: run `cargo build --bins` first", path.display());
    path
}

/// Whether the full numbers are asked for. Only then is nothing else running, and rates can be judged.
pub fn is_full() -> bool {
    full_or(true, false)
}

/// `full` with `FULL=1`, and otherwise a tenth of it.
pub fn scaled(full: usize) -> usize {
    full_or(full, full.div_ceil(10))
}

/// Three ports that nobody listens on now: HTTP, gossip, transfer.
///
/// They lie below the range from which the kernel draws ports of outgoing connections, so that a
/// node which is down does not lose its ports to a client.
fn free_ports() -> [u16; 3] {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let base = 10_000 + (std::process::id() % 1_500) as u16 * 13;
    std::array::from_fn(|_| {
        loop {
            let port = base + NEXT.fetch_add(1, Ordering::Relaxed) % 2_000;
            if TcpListener::bind(("127.0.0.1", port)).is_ok() && UdpSocket::bind(("127.0.0.1", port)).is_ok()
            {
                return port;
            }
        }
    })
}

/// One node: its process, its directory, its ports.
pub struct Node {
    /// `NODE_ID`.
    pub id: String,
    /// HTTP, gossip, transfer.
    pub ports: [u16; 3],
    /// `DATA_DIR`.
    pub data: PathBuf,
    /// What is started: the program under test, unless a test takes another.
    pub program: PathBuf,
    host: IpAddr,
    /// The command line that becomes the program, to run it in other namespaces.
    launcher: Vec<String>,
    environment: BTreeMap<String, String>,
    log: PathBuf,
    child: Option<Child>,
    /// Sends `API_TOKEN`, if the node has one.
    operator: reqwest::Client,
    member: Option<Member>,
}

/// A member's device, as which a test works with files.
struct Member {
    key: String,
    home: String,
    client: reqwest::Client,
}

impl Node {
    /// The address that it listens at.
    pub const fn host(&self) -> IpAddr {
        self.host
    }

    /// The base address of its gateway.
    pub fn url(&self) -> String {
        format!("http://{}:{}", self.host, self.ports[0])
    }

    pub fn file_url(&self, name: &str) -> String {
        format!("{}/v1/files/{}{name}", self.url(), self.home())
    }

    /// Makes file operations use a member's key, and names relative to `home`.
    pub(crate) fn act_as(&mut self, key: &str, home: &str) {
        self.member =
            Some(Member { key: key.to_owned(), home: home.to_owned(), client: client_with(Some(key)) });
    }

    /// The device key of the member that is signed in.
    pub fn member_key(&self) -> Option<&str> {
        self.member.as_ref().map(|member| member.key.as_str())
    }

    /// The folder that file names are relative to: the member's home, or else the whole store.
    pub fn home(&self) -> &str {
        self.member.as_ref().map_or("", |member| &member.home)
    }

    /// Starts the process, or starts it again.
    pub fn start(&mut self) -> Result<()> {
        let log = File::options().create(true).append(true).open(&self.log)?;
        self.start_logging_to(log.into())
    }

    /// The same with its output elsewhere than in the file that [`Node::log`] reads.
    pub fn start_logging_to(&mut self, log: OwnedFd) -> Result<()> {
        ensure!(self.child.is_none(), "{} runs already", self.id);
        let mut command = match self.launcher.split_first() {
            Some((launcher, arguments)) => {
                let mut command = Command::new(launcher);
                command.args(arguments).arg(&self.program);
                command
            }
            None => Command::new(&self.program),
        };
        let child = command
            .env_clear()
            .envs(std::env::vars().filter(|(key, _)| matches!(key.as_str(), "PATH" | "HOME" | "TMPDIR")))
            .envs(&self.environment)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .context("start kepler-node")?;
        self.child = Some(child);
        Ok(())
    }

    /// Moves it to another machine for the next start, where the test reaches it at `host`.
    pub(crate) fn relocate(&mut self, launcher: Vec<String>, host: IpAddr, ports: [u16; 3]) {
        (self.launcher, self.host, self.ports) = (launcher, host, ports);
        for (key, port) in ["HTTP_PORT", "GOSSIP_PORT", "TRANSFER_PORT"].into_iter().zip(ports) {
            self.set(key, &port.to_string());
        }
    }

    /// Sets a variable for the next start.
    pub fn set(&mut self, key: &str, value: &str) {
        self.environment.insert(key.to_owned(), value.to_owned());
    }

    /// Takes a variable away for the next start.
    pub fn unset(&mut self, key: &str) {
        self.environment.remove(key);
    }

    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Sends a signal by its name.
    pub fn signal(&self, name: &str) -> Result<()> {
        let pid = self.pid().context("not running")?;
        let status = Command::new("kill").args([&format!("-{name}"), &pid.to_string()]).status()?;
        ensure!(status.success(), "kill -{name} {pid}");
        Ok(())
    }

    /// `kill -9`, and waits until it is gone.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// SIGTERM, and waits until it has ended by itself.
    pub async fn terminate(&mut self) -> Result<()> {
        let told_before = self.log().len();
        self.signal("TERM")?;
        let mut child = self.child.take().context("not running")?;
        let deadline = Instant::now() + PATIENCE;
        while child.try_wait()?.is_none() {
            if Instant::now() > deadline {
                let _ = child.kill();
                bail!("{} did not end within {PATIENCE:?} of SIGTERM", self.id);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let log = self.log();
        let failure = log.get(told_before..).and_then(|log| log.lines().find(|line| line.contains("ERROR")));
        ensure!(failure.is_none(), "{} did not end in order: {}", self.id, failure.unwrap_or_default());
        Ok(())
    }

    /// Whether the process has ended by itself, with its exit code.
    pub fn exited(&mut self) -> Option<i32> {
        let status = self.child.as_mut()?.try_wait().ok()??;
        Some(status.code().unwrap_or(-1))
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// PUT; any answer.
    pub async fn try_put(&self, name: &str, query: &str, body: impl Into<reqwest::Body>) -> Result<Response> {
        Ok(self.client().put(format!("{}{query}", self.file_url(name))).body(body).send().await?)
    }

    /// PUT that must succeed.
    pub async fn put(&self, name: &str, body: impl Into<reqwest::Body>) -> Result<api::Receipt> {
        let response = self.try_put(name, "", body).await?;
        let status = response.status();
        let text = response.text().await?;
        ensure!(status == StatusCode::OK, "put {name} at {}: {status} {text}", self.id);
        Ok(serde_json::from_str(&text)?)
    }

    /// Stores small files, all of which must succeed. They go in pages, which costs the nodes less than a PUT for each.
    pub async fn put_many(&self, files: impl IntoIterator<Item = (String, impl AsRef<[u8]>)>) -> Result<()> {
        let mut files = files.into_iter().peekable();
        while files.peek().is_some() {
            let mut index = Vec::new();
            let mut contents = Vec::new();
            // The rest of a page is for the last file and the index.
            while index.len() < api::MAX_PAGE_FILES && contents.len() < api::MAX_PAGE_BYTES / 2 {
                let Some((name, content)) = files.next() else { break };
                let name = format!("{}{name}", self.home());
                index.push(serde_json::json!({ "name": name, "size": content.as_ref().len() }));
                contents.extend_from_slice(content.as_ref());
            }
            self.put_page(&index, &contents).await?;
        }
        Ok(())
    }

    async fn put_page(&self, index: &[serde_json::Value], contents: &[u8]) -> Result<()> {
        let body = [&serde_json::to_vec(index)?[..], b"\n", contents].concat();
        let request = self.client().post(format!("{}/v1/pages", self.url())).header("Kepler-Client", "test");
        let response = request.body(body).send().await?;
        let status = response.status();
        let text = response.text().await?;
        ensure!(status == StatusCode::OK, "put a page at {}: {status} {text}", self.id);
        let outcomes: api::PageOutcomes = serde_json::from_str(&text)?;
        ensure!(outcomes.files.len() == index.len(), "a page of {} files got {text}", index.len());
        for (file, outcome) in index.iter().zip(outcomes.files) {
            if let api::FileOutcome::Failed(problem) = outcome {
                bail!("put {} at {}: {problem:?}", file["name"], self.id);
            }
        }
        Ok(())
    }

    /// GET; any answer.
    pub async fn try_get(&self, name: &str) -> Result<Response> {
        Ok(self.client().get(self.file_url(name)).send().await?)
    }

    /// GET that must succeed.
    pub async fn get(&self, name: &str) -> Result<Bytes> {
        let response = self.try_get(name).await?;
        let status = response.status();
        if status != StatusCode::OK {
            bail!("get {name} at {}: {status} {}", self.id, response.text().await.unwrap_or_default());
        }
        Ok(response.bytes().await?)
    }

    /// GET of a JSON document.
    pub async fn json<T: serde::de::DeserializeOwned>(&self, path: &str) -> Result<T> {
        let response = self.client().get(format!("{}{path}", self.url())).send().await?.error_for_status()?;
        Ok(serde_json::from_slice(&response.bytes().await?)?)
    }

    /// All files in [`Node::home`], page by page.
    pub async fn list(&self) -> Result<Vec<api::FileEntry>> {
        let mut files = Vec::new();
        let mut query = String::new();
        loop {
            let page: api::Listing =
                self.json(&format!("/v1/files?limit=500&prefix={}{query}", self.home())).await?;
            for file in page.files {
                let relative =
                    file.name.as_str().strip_prefix(self.home()).context("a name outside the home")?;
                if !relative.is_empty() {
                    files.push(api::FileEntry { name: relative.parse()?, ..file });
                }
            }
            let Some(next) = page.next else { return Ok(files) };
            query = format!("&after={next}");
        }
    }

    /// Whether `/readyz` says so.
    pub async fn is_ready(&self) -> bool {
        let url = format!("{}/readyz", self.url());
        self.client().get(url).send().await.is_ok_and(|r| r.status() == StatusCode::OK)
    }

    /// The status of a member as this node sees it.
    pub async fn sees(&self, id: &str) -> Option<api::Status> {
        self.statuses().await.remove(id)
    }

    /// The status of each member as this node sees it; empty if the node does not answer.
    pub async fn statuses(&self) -> BTreeMap<String, api::Status> {
        let members = self.json::<api::Cluster>("/v1/cluster").await.map(|cluster| cluster.members);
        members.unwrap_or_default().iter().map(|member| (member.id.to_string(), member.status)).collect()
    }

    /// The client of the member that is signed in, or else the operator's.
    pub fn client(&self) -> &reqwest::Client {
        self.member.as_ref().map_or(&self.operator, |member| &member.client)
    }

    /// The client that may administer the cluster.
    pub const fn operator(&self) -> &reqwest::Client {
        &self.operator
    }

    /// The sum of the metrics whose lines start with `name` and contain `label`.
    pub async fn metric(&self, name: &str, label: &str) -> Result<f64> {
        let text = self.operator.get(format!("{}/metrics", self.url())).send().await?.text().await?;
        let lines = text.lines().filter(|line| line.starts_with(name) && line.contains(label));
        Ok(lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum())
    }

    /// Files below `chunks/` on its disk, by name.
    pub fn chunk_files(&self) -> BTreeMap<String, PathBuf> {
        let mut found = BTreeMap::new();
        walk(&self.data.join("chunks"), &mut |path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            found.insert(name, path.to_owned());
        });
        found
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

fn walk(directory: &Path, visit: &mut impl FnMut(&Path)) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) { walk(&path, visit) } else { visit(&path) }
    }
}

/// Nodes that belong together.
pub struct Cluster {
    /// In the order in which they were added.
    pub nodes: Vec<Node>,
    /// Dropped after the nodes that live in it.
    network: Option<Network>,
    environment: BTreeMap<String, String>,
    directory: TempDir,
}

impl Cluster {
    /// Starts `count` nodes and waits until all are ready and see each other alive.
    pub async fn start(count: usize) -> Result<Self> {
        Self::start_with(count, &[]).await
    }

    /// The same, with further variables for every node.
    pub async fn start_with(count: usize, environment: &[(&str, &str)]) -> Result<Self> {
        Self::start_on(None, count, environment).await
    }

    /// Starts `count` nodes with a host each, on a network of their own.
    pub async fn start_apart(count: usize, environment: &[(&str, &str)]) -> Result<Self> {
        let environment: Vec<(&str, &str)> = SECRETS.iter().chain(environment).copied().collect();
        Self::start_on(Some(Network::new(0)?), count, &environment).await
    }

    async fn start_on(network: Option<Network>, count: usize, environment: &[(&str, &str)]) -> Result<Self> {
        let mut cluster = Self {
            nodes: Vec::new(),
            network,
            environment: environment.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
            directory: TempDir::new()?,
        };
        for _ in 0..count {
            cluster.add()?;
        }
        cluster.settle().await?;
        Ok(cluster)
    }

    /// The network whose host *n* is the home of node *n*.
    ///
    /// # Panics
    /// The nodes were not started apart.
    pub fn network(&self) -> &Network {
        self.network.as_ref().expect("a cluster started by `start_apart`")
    }

    /// Adds and starts one node that joins through the first, without waiting for it.
    pub fn add(&mut self) -> Result<&mut Node> {
        let node = self.prepare()?;
        node.start()?;
        Ok(node)
    }

    /// Adds one node that is to join through the first, and does not start it.
    pub fn prepare(&mut self) -> Result<&mut Node> {
        let index = self.nodes.len();
        let id = format!("node-{}", char::from(b'a' + u8::try_from(index)?));
        let ports = free_ports();
        let data = self.directory.path().join(&id);
        let mut environment = self.environment.clone();
        for (key, value) in [
            ("NODE_ID", id.clone()),
            ("HTTP_PORT", ports[0].to_string()),
            ("GOSSIP_PORT", ports[1].to_string()),
            ("TRANSFER_PORT", ports[2].to_string()),
            ("DATA_DIR", data.display().to_string()),
        ] {
            environment.insert(key.to_owned(), value);
        }
        let (mut host, mut launcher) = (IpAddr::V4(Ipv4Addr::LOCALHOST), Vec::new());
        if let Some(network) = &mut self.network {
            let number = network.add_host()?;
            host = network.address(number).into();
            launcher = ["ip", "netns", "exec", &network.namespace(number)].map(str::to_owned).into();
            environment.insert("BIND_ADDR".into(), host.to_string());
            environment.insert(PLAIN_HTTP.0.into(), PLAIN_HTTP.1.into());
        }
        if let Some(first) = self.nodes.first() {
            environment.insert("SEEDS".into(), format!("{}:{}", first.host, first.ports[1]));
        }
        let token = environment.get("API_TOKEN").map(String::as_str);
        let node = Node {
            host,
            launcher,
            operator: client_with(token),
            member: None,
            log: self.directory.path().join(format!("{id}.log")),
            id,
            ports,
            data,
            program: binary("kepler-node"),
            environment,
            child: None,
        };
        self.nodes.push(node);
        Ok(self.nodes.last_mut().expect("just pushed"))
    }

    /// Waits until every running node is ready, sees every running node alive, and has the same roster.
    ///
    /// Use it after a start. "Alive" alone may describe the killed process, and a node is ready before all have admitted it.
    pub async fn settle(&self) -> Result<()> {
        let running: Vec<&Node> = self.nodes.iter().filter(|n| n.child.is_some()).collect();
        let settled = eventually("the cluster settles", async || {
            // Readiness comes first, so that no roster is read before the last admission.
            for node in &running {
                if !node.is_ready().await {
                    return false;
                }
            }
            let mut rosters = BTreeSet::new();
            for node in &running {
                let Ok(seen) = node.json::<serde_json::Value>("/v1/cluster").await else { return false };
                let members = seen["members"].as_array().into_iter().flatten();
                let alive = members.filter(|member| member["status"] == "alive");
                let alive: BTreeSet<&str> = alive.filter_map(|member| member["id"].as_str()).collect();
                if running.iter().any(|other| !alive.contains(other.id.as_str())) {
                    return false;
                }
                rosters.insert(seen["roster"]["number"].as_u64());
            }
            rosters.len() <= 1
        });
        settled.await.inspect_err(|_| self.print_logs())
    }

    /// Prints what each node has logged last, for a failing test.
    pub fn print_logs(&self) {
        for node in &self.nodes {
            let log = node.log();
            let tail: Vec<&str> = log.lines().rev().take(30).collect();
            println!("---- {} ({} lines)", node.id, log.lines().count());
            tail.iter().rev().for_each(|line| println!("{line}"));
        }
    }

    /// How many nodes have a whole file of each chunk, over all chunks on any disk.
    pub fn copies(&self) -> BTreeMap<String, usize> {
        let mut copies = BTreeMap::new();
        for node in &self.nodes {
            for chunk in node.chunk_files().into_keys().filter(|name| !name.ends_with(".tmp")) {
                *copies.entry(chunk).or_default() += 1;
            }
        }
        copies
    }

    /// Files on the disks whose names end in `.tmp`.
    pub fn temporary_files(&self) -> Vec<String> {
        self.nodes
            .iter()
            .flat_map(|n| n.chunk_files().into_keys())
            .filter(|name| name.ends_with(".tmp"))
            .collect()
    }
}

/// A client with a deadline for each request and no proxy.
pub fn client() -> reqwest::Client {
    client_with(None)
}

/// The same, with this `API_TOKEN` in each request.
pub fn client_with(token: Option<&str>) -> reqwest::Client {
    let authorization = token.map(|token| {
        let value = format!("Bearer {token}").parse().expect("a token is visible ASCII");
        (reqwest::header::AUTHORIZATION, value)
    });
    reqwest::Client::builder()
        .default_headers(authorization.into_iter().collect())
        .no_proxy()
        // Nodes here speak plain HTTP: the system's authorities would be read for nothing.
        .tls_certs_only([])
        .timeout(PATIENCE)
        .connect_timeout(Duration::from_secs(5))
        // A node closes a silent connection after 20 s: a request that is sent on it at that moment fails.
        .pool_idle_timeout(Duration::from_secs(10))
        .build()
        .expect("a plain client can be built")
}

/// `size` bytes that differ for every seed.
pub fn random_bytes(seed: u64, size: usize) -> Bytes {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut bytes = vec![0; size];
    random.fill(&mut bytes);
    bytes.into()
}
