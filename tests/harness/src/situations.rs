//! The situations that users are in. A feature's tests use each that applies.
//!
//! | instead of | also | with |
//! | --- | --- | --- |
//! | the API token | a member's device key | [`for_member`], [`sign_in`] |
//! | three equal, healthy nodes | one, two, a tiny one, a full one, a standing warning | [`Shape`] |
//! | a direct connection | a proxy that alternates between nodes, and answers 502 and 504 | [`crate::relay`] |
//! | once | interrupted again and again | [`interrupt_repeatedly`] |
//! | an empty store | N and 10 N names | [`assert_independent_of_names`] |

use std::ops::Range;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use reqwest::StatusCode;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Node, SECRETS, full_or, random_bytes};
use crate::waits::{PATIENCE, eventually};

/// The member's name, which is also that of their home folder.
pub const MEMBER: &str = "anna";

/// The `CAPACITY` of a tiny node.
const TINY_MIB: u64 = 8;

/// The machines that a cluster consists of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// So many equal nodes.
    Equal(usize),
    /// Two large nodes, and a third that holds 8 MiB.
    OneTiny,
    /// The same, where the third has no room for another chunk of 1 MiB.
    OneFull,
    /// Three nodes, of which the third is dead. Health has a warning that does not end.
    StandingWarning,
}

impl Shape {
    /// Starts such a cluster, and [signs a member in](sign_in).
    pub async fn start(self) -> Result<Cluster> {
        let large_nodes = match self {
            Self::Equal(count) => count,
            Self::OneTiny | Self::OneFull => 2,
            Self::StandingWarning => 3,
        };
        let mut cluster = Cluster::start_with(large_nodes, &SECRETS).await?;
        match self {
            Self::Equal(_) => {}
            Self::OneTiny => add_tiny_node(&mut cluster).await?,
            Self::OneFull => {
                add_tiny_node(&mut cluster).await?;
                fill_tiny_node(&cluster.nodes[0]).await?;
            }
            Self::StandingWarning => {
                cluster.nodes[2].kill();
                eventually("health names the dead node", async || {
                    let health = cluster.nodes[0].json::<Value>("/v1/health").await;
                    health.is_ok_and(|health| health["reasons"].to_string().contains("node-c is dead"))
                })
                .await?;
            }
        }
        sign_in(&mut cluster, &[]).await?;
        Ok(cluster)
    }
}

/// Starts `count` equal nodes, and [signs a member in](sign_in). This is the default for tests of files.
pub async fn for_member(count: usize) -> Result<Cluster> {
    Shape::Equal(count).start().await
}

/// Adds the user [`MEMBER`], who may also read and write `shared`, and signs a device in.
///
/// From then on, the nodes' file operations use that device's key, and take names relative to the member's home.
pub async fn sign_in(cluster: &mut Cluster, shared: &[&str]) -> Result<()> {
    let node = &cluster.nodes[0];
    let grants =
        shared.iter().flat_map(|on| ["read", "write"].map(|right| json!({ "right": right, "on": on })));
    let welcome =
        post(node, "/v1/users", json!({ "name": MEMBER, "grants": grants.collect::<Vec<_>>() })).await?;
    let credentials =
        json!({ "user": MEMBER, "password": "correct horse", "device": "laptop", "code": welcome["code"] });
    let session = post(node, "/v1/sessions", credentials).await?;
    let key = session["token"].as_str().context("the session has no token")?;
    for node in &mut cluster.nodes {
        node.act_as(key, &format!("{MEMBER}/"));
    }
    Ok(())
}

/// Starts a command so many `times`, and kills it each time as soon as `progress` has grown.
pub async fn interrupt_repeatedly(
    times: usize,
    command: &mut Command,
    mut progress: impl AsyncFnMut() -> Result<u64>,
) -> Result<()> {
    for attempt in 1..=times {
        let before = progress().await?;
        let started = Instant::now();
        let mut child = command.spawn()?;
        while progress().await? <= before && child.try_wait()?.is_none() && started.elapsed() < PATIENCE {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        child.kill()?;
        let status = child.wait()?;
        ensure!(status.code().is_none(), "attempt {attempt} ended by itself: {status}");
        ensure!(progress().await? > before, "attempt {attempt} made no progress");
    }
    Ok(())
}

/// Fails if `operation` makes the node's database work more with 10 N other names than with N.
pub async fn assert_independent_of_names(
    node: &Node,
    mut operation: impl AsyncFnMut() -> Result<()>,
) -> Result<()> {
    let few = full_or(10_000, 60);
    store_names(node, 0..few).await?;
    let with_few = fewest_steps(node, &mut operation).await?;
    store_names(node, few..10 * few).await?;
    let with_many = fewest_steps(node, &mut operation).await?;
    // A scan takes at least three steps for each row: read, compare and advance.
    let allowance = f64::from(2 * 9 * few);
    ensure!(
        with_many <= with_few + allowance,
        "the work grows: {with_few} steps with {few} names, and {with_many} with ten times as many"
    );
    Ok(())
}

async fn store_names(node: &Node, numbers: Range<u32>) -> Result<()> {
    node.put_many(numbers.map(|number| (format!("others/{number}"), number.to_string()))).await
}

/// The database steps of the cheapest of several runs, since background work can only add to them.
async fn fewest_steps(node: &Node, operation: &mut impl AsyncFnMut() -> Result<()>) -> Result<f64> {
    let mut fewest = f64::INFINITY;
    for _ in 0..15 {
        let before = node.metric("kepler_database_steps_total", "").await?;
        operation().await?;
        fewest = fewest.min(node.metric("kepler_database_steps_total", "").await? - before);
    }
    Ok(fewest)
}

async fn add_tiny_node(cluster: &mut Cluster) -> Result<()> {
    let tiny = cluster.prepare()?;
    tiny.set("CAPACITY", &format!("{TINY_MIB}MiB"));
    tiny.start()?;
    cluster.settle().await
}

/// Stores files on all nodes until one has no room.
async fn fill_tiny_node(through: &Node) -> Result<()> {
    for number in 0..=TINY_MIB {
        let answer = through
            .try_put(&format!("filler/{number}"), "?durability=all", random_bytes(number, 1 << 20))
            .await?;
        if answer.status() == StatusCode::INSUFFICIENT_STORAGE {
            return Ok(());
        }
        answer.error_for_status()?;
    }
    anyhow::bail!("the tiny node took more than its capacity")
}

async fn post(node: &Node, path: &str, body: Value) -> Result<Value> {
    let answer = node.operator().post(format!("{}{path}", node.url())).json(&body).send().await?;
    ensure!(answer.status().is_success(), "{path}: {}", answer.text().await?);
    Ok(answer.json().await?)
}
