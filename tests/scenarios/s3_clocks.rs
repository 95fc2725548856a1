//! History, object lock and lifecycle rules on nodes whose clocks libfaketime sets.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, Node};
use kepler_tests::signed::{self, Key};
use kepler_tests::waits::eventually;
use reqwest::{Method, Response, StatusCode};

const DAY: Duration = Duration::from_secs(86_400);

const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
                    <Mode>COMPLIANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status>\
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>\
    <AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>\
    </Rule></LifecycleConfiguration>";

/// An S3 client of one node, whose clock it sets and shares.
struct Clocked<'a> {
    node: &'a Node,
    days_ahead: i32,
}

fn clock_file(node: &Node) -> PathBuf {
    node.data.with_extension("clock")
}

fn write_clock(node: &Node, days_ahead: i32) -> Result<()> {
    let new = node.data.with_extension("new-clock");
    fs::write(&new, format!("{days_ahead:+}d"))?;
    Ok(fs::rename(new, clock_file(node))?)
}

impl<'a> Clocked<'a> {
    /// libfaketime notices a new time within a second. Until then the node refuses the client's signatures.
    async fn set(node: &'a Node, days_ahead: i32) -> Result<Self> {
        write_clock(node, days_ahead)?;
        let client = Self { node, days_ahead };
        let is_set = async || {
            client
                .send(Method::HEAD, "", "")
                .await
                .is_ok_and(|answer| answer.status() != StatusCode::FORBIDDEN)
        };
        eventually("the node has its new time", is_set).await?;
        Ok(client)
    }

    /// `target` is a path below the bucket `b`, with at most one parameter.
    async fn send(&self, method: Method, target: &str, body: &'static str) -> Result<Response> {
        let offset = DAY * self.days_ahead.unsigned_abs();
        let now = if self.days_ahead < 0 { SystemTime::now() - offset } else { SystemTime::now() + offset };
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let (url, path) = (self.node.url(), format!("/b{path}"));
        let root = Key { id: "root".to_owned(), secret: "kepler".to_owned() };
        let request = signed::request_at(now, self.node.client(), method, &url, &path, query, &root);
        Ok(request.body(body).send().await?)
    }

    async fn ok(&self, method: Method, target: &str, body: &'static str) -> Result<String> {
        let answer = self.send(method, target, body).await?;
        let (status, text) = (answer.status(), answer.text().await?);
        ensure!(status.is_success(), "{target}: {status} {text}");
        Ok(text)
    }

    /// Writes an object, and returns the target of the new version.
    async fn put(&self, key: &str, body: &'static str) -> Result<String> {
        let answer = self.send(Method::PUT, key, body).await?.error_for_status()?;
        let id = answer.headers().get("x-amz-version-id").context("no version id")?.to_str()?;
        Ok(format!("{key}?versionId={id}"))
    }
}

async fn faked_cluster(nodes: usize) -> Result<Cluster> {
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    ensure!(fs::exists(&library)?, "{}", kepler_tests::not_here("libfaketime"));
    let faked = [
        ("LD_PRELOAD", library.as_str()),
        ("FAKETIME_CACHE_DURATION", "0"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    let mut cluster = Cluster::start_with(0, &faked).await?;
    for _ in 0..nodes {
        let node = cluster.prepare()?;
        write_clock(node, 0)?;
        let file = clock_file(node).display().to_string();
        node.set("FAKETIME_TIMESTAMP_FILE", &file);
        node.start()?;
    }
    cluster.settle().await?;
    Ok(cluster)
}

#[tokio::test]
async fn one_wrong_clock_ends_no_lock_and_lifecycle_rules_follow_the_majority() -> Result<()> {
    let cluster = faked_cluster(3).await?;
    let s3 = Clocked::set(&cluster.nodes[0], 0).await?;
    s3.ok(Method::PUT, "", "").await?;
    s3.ok(Method::PUT, "?versioning=", VERSIONING).await?;
    let unlocked = s3.put("/plain", "old").await?;
    s3.put("/plain", "new").await?;
    s3.ok(Method::POST, "/unfinished?uploads=", "").await?;
    s3.ok(Method::PUT, "?lifecycle=", LIFECYCLE).await?;

    // The other node has just used the settings without a lock, and its clock would give a retention that has ended.
    let behind = Clocked::set(&cluster.nodes[2], -100).await?;
    behind.put("/early", "").await?;
    s3.ok(Method::PUT, "?object-lock=", LOCK).await?;
    let locked = format!("/locked?versionId={}", behind.node.put("b/locked", "evidence").await?.version);
    s3.put("/locked", "newer").await?;
    let ahead = Clocked::set(&cluster.nodes[2], 100).await?;
    for client in [&s3, &ahead] {
        ensure!(client.send(Method::DELETE, &locked, "").await?.status() == StatusCode::FORBIDDEN);
    }
    ensure!(s3.ok(Method::GET, &unlocked, "").await? == "old");

    for node in &cluster.nodes {
        write_clock(node, 2)?;
    }
    let s3 = Clocked::set(&cluster.nodes[1], 2).await?;
    let is_aborted =
        async || s3.ok(Method::GET, "?uploads=", "").await.is_ok_and(|xml| !xml.contains("unfinished"));
    eventually("the upload is aborted", is_aborted).await.inspect_err(|_| cluster.print_logs())?;
    let has_expired = async || {
        s3.send(Method::GET, &unlocked, "").await.is_ok_and(|read| read.status() == StatusCode::NOT_FOUND)
    };
    eventually("the noncurrent version has expired", has_expired).await?;
    ensure!(s3.ok(Method::GET, "/plain", "").await? == "new");
    ensure!(s3.ok(Method::GET, &locked, "").await? == "evidence");
    Ok(())
}

#[tokio::test]
async fn a_lone_node_keeps_its_history_when_its_clock_jumps_a_year_ahead_or_starts_there() -> Result<()> {
    let mut cluster = faked_cluster(1).await?;
    cluster.nodes[0].put("report", "old").await?;
    cluster.nodes[0].put("report", "new").await?;
    let has_refused_a_sweep = async |node: &Node| {
        let metrics =
            async { node.client().get(format!("{}/metrics", node.url())).send().await?.text().await };
        let failed =
            |line: &str| line.starts_with("kepler_history_failed_sweeps_total ") && !line.ends_with(" 0");
        metrics.await.is_ok_and(|text| text.lines().any(failed))
    };
    write_clock(&cluster.nodes[0], 365)?;
    eventually("the sweep is refused", async || has_refused_a_sweep(&cluster.nodes[0]).await).await?;
    cluster.nodes[0].kill();
    cluster.nodes[0].start()?;
    cluster.settle().await?;
    let node = &cluster.nodes[0];
    eventually("the sweep is refused after a restart", async || has_refused_a_sweep(node).await).await?;
    let health: kepler_protocol::api::Health = node.json("/v1/health").await?;
    ensure!(health.problems.iter().any(|note| note.text.contains("expiry of history waits")), "{health:?}");
    write_clock(node, 0)?;
    let history: kepler_protocol::api::HistoryUsages = node.json("/v1/history/usage").await?;
    ensure!(history.folders[0].versions == 1, "{history:?}");
    Ok(())
}
