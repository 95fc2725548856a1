//! `kepler dev` and `kepler node`: running nodes.
//!
//! Nodes that `dev` started never outlive it, unless it is killed with -9. One that dies is reported and
//! the others go on: that is what they are for.

use std::io::Write as _;
use std::net::{TcpListener, UdpSocket};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use kepler_local::links::{make_folder, refuse_foreign};
use kepler_local::platform::process::{self, Interrupts};
use kepler_protocol::api::endpoint::{CheckReadiness, GetCluster};
use kepler_protocol::api::{Cluster, Status};
use kepler_requests::login::Login;
use kepler_requests::{Client, ErrorExt as _, Failure};
use kepler_setup::service::{log_tail, node_program};
use kepler_terminal::output::Output;
use serde_json::json;

use crate::args::Dev;

/// How long a cluster on one machine may take to start, and to stop.
const PATIENCE: Duration = Duration::from_secs(30);

/// How far the gossip and transfer ports lie above the HTTP port.
const GOSSIP: u16 = 1_000;
const TRANSFER: u16 = 2_000;

/// Becomes a node.
///
/// # Errors
/// When there is no such program.
pub fn node(flags: &[String]) -> Result<()> {
    let program = node_program();
    let error = process::replace_with(Command::new(&program).args(flags));
    Err(error).with_context(|| format!("run {}: build it with `make build`", program.display()))
}

struct NodeProcess {
    id: String,
    url: String,
    log: PathBuf,
    /// What a person types to start it again.
    again: String,
    child: Child,
    ended: bool,
}

/// Runs a cluster until it is interrupted.
///
/// # Errors
/// When a node does not start, or when all have ended by themselves.
pub async fn run(output: &Output, options: Dev) -> Result<()> {
    if options.http_port > u16::MAX - TRANSFER - options.nodes {
        let message = format!(
            "--http-port {} is too high: the gossip port is {GOSSIP} above it and the transfer port \
             {TRANSFER}",
            options.http_port
        );
        return Err(Failure::Usage(message).into());
    }
    for index in 0..options.nodes {
        // Otherwise another program on the port could be mistaken for the node.
        let http = options.http_port + index;
        let free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
        let udp = |port| UdpSocket::bind(("127.0.0.1", port)).is_ok();
        let taken = [
            (http, free(http)),
            (http + GOSSIP, udp(http + GOSSIP)),
            (http + TRANSFER, free(http + TRANSFER)),
        ];
        if let Some((port, _)) = taken.into_iter().find(|(_, free)| !free) {
            bail!(
                "port {port} is in use: stop the program that uses it, or choose other ports with \
             --http-port"
            );
        }
    }
    let mut interrupts = Interrupts::catch().context("install signal handlers")?;
    let mut nodes = Vec::new();
    let result = run_until_interrupted(output, &options, &mut nodes, &mut interrupts).await;
    output.note("stopping the nodes");
    stop(output, &mut nodes, &mut interrupts).await;
    result
}

async fn run_until_interrupted(
    output: &Output,
    options: &Dev,
    nodes: &mut Vec<NodeProcess>,
    interrupts: &mut Interrupts,
) -> Result<()> {
    let started = async {
        for index in 0..options.nodes {
            nodes.push(start(options, index)?);
        }
        wait_until_ready(nodes).await
    };
    tokio::select! {
        result = started => result?,
        () = interrupts.next() => return Ok(()),
    }
    greet(output, options, nodes);
    loop {
        tokio::select! {
            () = interrupts.next() => return Ok(()),
            () = tokio::time::sleep(Duration::from_millis(200)) => look_after(output, nodes)?,
        }
    }
}

/// Says what to open and type. A cluster runs also where nobody reads that.
fn greet(output: &Output, options: &Dev, nodes: &[NodeProcess]) {
    let told = json!({
        "nodes": nodes.iter().map(|node| json!({
            "id": node.id, "url": node.url, "pid": node.child.id(), "log": node.log,
        })).collect::<Vec<_>>(),
    });
    let _ = output.print(&told, |_| {
        let mut text = format!("\n{} nodes are ready:\n", nodes.len());
        for node in nodes {
            text.push_str(&format!("  {:8} {}  pid {}\n", node.id, node.url, node.child.id()));
        }
        let first = nodes.first().map_or("", |node| &node.url);
        // What the nodes take from our environment.
        let secret = if std::env::var_os("API_TOKEN").is_some() { "$API_TOKEN" } else { "kepler" };
        text.push_str(&format!(
            "\nOpen {first} in a browser, or type in another terminal:\n
  export KEPLER_URL={first}
  kepler put README.md docs/readme.md
  kepler get docs/readme.md -

Clients of S3 take this:

  export AWS_ENDPOINT_URL={first} AWS_DEFAULT_REGION=us-east-1
  export AWS_ACCESS_KEY_ID=root AWS_SECRET_ACCESS_KEY={secret}

Ctrl-C stops the cluster; the data and the logs stay in {}.",
            options.dir.display()
        ));
        text
    });
    let _ = std::io::stdout().flush();
}

/// Reports nodes that have ended by themselves.
fn look_after(output: &Output, nodes: &mut [NodeProcess]) -> Result<()> {
    for index in 0..nodes.len() {
        let node = &mut nodes[index];
        if node.ended {
            continue;
        }
        let Some(status) = node.child.try_wait()? else { continue };
        node.ended = true;
        let id = node.id.clone();
        let log = node.log.clone();
        let again = node.again.clone();
        let left = nodes.iter().filter(|node| !node.ended).count();
        if left == 0 {
            bail!("all nodes have exited, {id} last with {status}; its log is {}", log.display());
        }
        output.note(&format!(
            "{id} exited with {status}, {left} of {} still running; its log is {}; to restart it:\n \
             {again}",
            nodes.len(),
            log.display(),
        ));
    }
    Ok(())
}

fn start(options: &Dev, index: u16) -> Result<NodeProcess> {
    let letter = char::from(b'a' + u8::try_from(index)?);
    let id = format!("node-{letter}");
    let http = options.http_port + index;
    make_folder(&options.dir)?;
    let log = options.dir.join(format!("{id}.log"));
    refuse_foreign(&log)?;
    let to_log = std::fs::File::options()
        .create(true)
        .append(true)
        .open(&log)
        .with_context(|| format!("open {}", log.display()))?;
    let program = node_program();
    let mut variables = vec![
        ("NODE_ID", id.clone()),
        ("HTTP_PORT", http.to_string()),
        ("GOSSIP_PORT", (http + GOSSIP).to_string()),
        ("TRANSFER_PORT", (http + TRANSFER).to_string()),
        ("DATA_DIR", options.dir.join(&id).display().to_string()),
    ];
    if index > 0 {
        variables.push(("SEEDS", format!("127.0.0.1:{}", options.http_port + GOSSIP)));
    }
    let mut again: String = variables.iter().map(|(key, value)| format!("{key}={value} ")).collect();
    again.push_str(&program.display().to_string());
    let mut command = Command::new(&program);
    command
        .env_remove("SEEDS")
        .envs(variables)
        .stdin(Stdio::null())
        .stdout(to_log.try_clone()?)
        .stderr(to_log);
    // Ctrl-C reaches only this program, which then stops the nodes in order.
    let child = process::spawn_in_own_group(&mut command)
        .with_context(|| format!("run {}: build it with `make build`", program.display()))?;
    Ok(NodeProcess { id, url: format!("http://127.0.0.1:{http}"), log, again, child, ended: false })
}

async fn wait_until_ready(nodes: &mut [NodeProcess]) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    let count = nodes.len();
    let clients: Vec<Client> = nodes
        .iter()
        .map(|node| Client::new(&Login { url: node.url.clone(), ..Login::default() }))
        .collect::<Result<_>>()?;
    loop {
        let mut waiting = None;
        for (node, client) in nodes.iter_mut().zip(&clients) {
            // First the process, then the port: another program may answer on a port that was taken.
            if let Some(status) = node.child.try_wait()? {
                node.ended = true;
                bail!("{} did not start ({status}); {}", node.id, log_tail(&node.log));
            }
            if !sees_alive(client, count).await {
                waiting = Some((node.id.clone(), node.log.clone()));
                break;
            }
        }
        let Some((id, log)) = waiting else { return Ok(()) };
        if Instant::now() > deadline {
            bail!("{id} is not ready after {PATIENCE:?}; {}", log_tail(&log));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Whether a node is ready and sees so many members alive: until then a write would find too few.
async fn sees_alive(client: &Client, count: usize) -> bool {
    let ready = client.call(CheckReadiness::default()).response().await.is_ok();
    let alive = |cluster: Cluster| cluster.members.iter().filter(|m| m.status == Status::Alive).count();
    ready
        && match client.call(GetCluster).send().await {
            Ok(cluster) => alive(cluster) >= count,
            // With an API_TOKEN in the environment it tells strangers only that it is ready.
            Err(error) => error.status() == Some(401),
        }
}

/// SIGTERM to all, and -9 to those that take too long, or when we are interrupted once more.
async fn stop(output: &Output, nodes: &mut [NodeProcess], interrupts: &mut Interrupts) {
    for node in nodes.iter().filter(|node| !node.ended) {
        process::terminate(&node.child);
    }
    let all_ended = async {
        while nodes.iter_mut().any(|node| matches!(node.child.try_wait(), Ok(None))) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        () = all_ended => {}
        () = tokio::time::sleep(PATIENCE) => {}
        () = interrupts.next() => {}
    }
    for node in nodes {
        if matches!(node.child.try_wait(), Ok(None)) {
            output.note(&format!("{} did not stop in time and was killed; nothing is lost", node.id));
            let _ = node.child.kill();
        }
        let _ = node.child.wait();
    }
}
