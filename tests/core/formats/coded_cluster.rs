//! Today's nodes serve the recorded data of a coded cluster. `tests/vectors/record.sh` shows how it was written.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::{self, DiskState, NodeDisks};
use kepler_tests::cluster::{Cluster, Node, random_bytes};
use kepler_tests::command::{User, text, user};
use kepler_tests::repository::sh;
use kepler_tests::signed::{self, Key};
use reqwest::{Method, Response, StatusCode};
use serde_json::Value;

use super::content;

/// The current files: name, the text that fills the file, size.
const FILES: [(&str, &str, usize); 16] = [
    ("album/added", "album/added", 100),
    ("album/changed", "after", 100),
    ("coded/1", "coded/1", 300_000),
    ("coded/2", "coded/2", 300_000),
    ("coded/3", "coded/3", 300_000),
    ("coded/4", "coded/4", 300_000),
    ("coded/5", "coded/5", 300_000),
    ("coded/6", "coded/6", 300_000),
    ("coded/three-chunks", "coded/three-chunks", 2_500_000),
    ("copied", "copied", 100_000),
    ("history/overwritten", "second", 100),
    ("locked/both", "both", 300_000),
    ("locked/held", "held", 100),
    ("locked/retained", "retained", 100),
    ("packed", "packed", 20_000),
    ("small", "small", 100),
];

/// The unpacked cluster.
struct Recorded {
    cluster: Cluster,
    /// The folder that holds the nodes' directories.
    root: PathBuf,
    /// The version ids that the release gave its S3 client, by the text that fills the version.
    version_ids: BTreeMap<String, String>,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recorded_cluster_keeps_its_shards_history_snapshot_versions_locks_and_second_disk() -> Result<()> {
    serve("cluster-1.tar.gz").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recorded_cluster_with_compressed_chunks_and_shards_keeps_them_too() -> Result<()> {
    serve("cluster-2.tar.gz").await
}

async fn serve(archive: &str) -> Result<()> {
    let mut recorded = Recorded::unpack(archive).await?;
    let shard_files = recorded.shard_files()?;
    recorded.cluster.nodes.iter_mut().try_for_each(Node::start)?;
    recorded.cluster.settle().await?;
    let checked = recorded.check().await;
    checked.inspect_err(|_| recorded.cluster.print_logs())?;
    // Repair would hide a shard that was not recognized.
    ensure!(recorded.shard_files()? == shard_files, "shard files were moved or replaced");

    // Without the third node, every read needs the first node's shard, on either of its disks.
    recorded.cluster.nodes[2].terminate().await?;
    let reader = &recorded.cluster.nodes[1];
    check_files(reader).await?;
    recorded.check_history(reader).await?;
    check_snapshot(reader)?;
    recorded.check_s3_versions(reader).await?;

    recorded.cluster.nodes[2].start()?;
    recorded.cluster.settle().await?;
    recorded.check_writes().await
}

impl Recorded {
    async fn unpack(archive: &str) -> Result<Self> {
        let mut cluster = Cluster::start(0).await?;
        (0..3).try_for_each(|_| cluster.prepare().map(drop))?;
        let root = cluster.nodes[0].data.parent().context("the cluster's folder")?.to_owned();
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("vectors").join(archive);
        sh(&format!("tar --no-same-owner -xzf '{}' -C '{}'", archive.display(), root.display()))?;
        // `disks.json` has another path. The node finds the disk by its marker file.
        cluster.nodes[0].set("CHUNK_DIRS", &root.join("node-a.disk").display().to_string());
        let ids = std::fs::read_to_string(root.join("version-ids.txt"))?;
        let ids = ids.lines().filter_map(|line| line.split_once(' '));
        let version_ids = ids.map(|(text, id)| (text.to_owned(), id.to_owned())).collect();
        Ok(Self { cluster, root, version_ids })
    }

    /// The path and inode of each shard file.
    fn shard_files(&self) -> Result<BTreeSet<String>> {
        let mut find = Command::new("find");
        let found = find.arg(&self.root).args(["-name", "*.2-1.?", "-printf", "%P %i\n"]).output()?;
        Ok(text(&found.stdout).lines().map(str::to_owned).collect())
    }

    fn user(&self, node: &Node) -> User<'_> {
        user(node, &self.root)
    }

    async fn check(&self) -> Result<()> {
        self.check_second_disk().await?;
        for node in &self.cluster.nodes {
            check_files(node).await?;
            self.check_history(node).await?;
            check_snapshot(node)?;
            self.check_s3_versions(node).await?;
            self.check_locks(node).await?;
        }
        let verified = self.user(&self.cluster.nodes[0]).exits(0, &["verify", "--all"])?;
        ensure!(text(&verified.stdout).contains(" 42 shards "), "{}", text(&verified.stdout));
        Ok(())
    }

    async fn check_second_disk(&self) -> Result<()> {
        let disks = self.cluster.nodes[0].json::<NodeDisks>("/v1/disks").await?.disks;
        let shards = self.shard_files()?.iter().filter(|path| path.starts_with("node-a.disk/")).count();
        ensure!(disks.len() == 2 && disks.iter().all(|disk| disk.state == DiskState::Ok), "{disks:?}");
        let files =
            Command::new("find").arg(self.root.join("node-a.disk/chunks")).args(["-type", "f"]).output()?;
        let files = text(&files.stdout).lines().count();
        ensure!(
            shards > 0 && disks[1].chunks == files as u64,
            "{shards} of {files} files are shards: {disks:?}"
        );
        Ok(())
    }

    async fn check_history(&self, node: &Node) -> Result<()> {
        let user = self.user(node);
        let log = json_lines(&user, &["log", "history/overwritten"])?;
        ensure!(log.len() == 2 && log[1]["ended"]["reason"] == "replaced", "{log:?}");
        ensure!(get_version(node, &log[1]).await? == content("first", 300_000));

        ensure!(node.try_get("history/deleted").await?.status() == StatusCode::NOT_FOUND);
        let trash = listed(&user, &["ls", "-r", "--deleted", "history"])?;
        ensure!(trash.len() == 1 && trash[0]["name"] == "history/deleted", "{trash:?}");
        ensure!(get_version(node, &trash[0]).await? == content("history/deleted", 300_000));

        // `forever` is a hundred years.
        for (folder, keep_secs) in [("history", 3_155_760_000_u64), ("album", 0)] {
            let policy = json_lines(&user, &["history", folder])?;
            ensure!(policy.len() == 1 && policy[0]["keep_secs"] == keep_secs, "{policy:?}");
        }
        Ok(())
    }

    async fn check_s3_versions(&self, node: &Node) -> Result<()> {
        let listing = s3(node, Method::GET, "/versioned", "versions=").await?.text().await?;
        let ids = listing.split("<VersionId>").skip(1).filter_map(|rest| rest.split('<').next());
        let expected = ["marker", "newer", "older"].map(|version| self.version_ids[version].as_str());
        ensure!(ids.eq(expected) && listing.matches("<DeleteMarker>").count() == 1, "{listing}");

        let hidden = s3(node, Method::GET, "/versioned/object", "").await?;
        ensure!(hidden.status() == StatusCode::NOT_FOUND, "{hidden:?}");
        ensure!(header(&hidden, "x-amz-delete-marker") == Some("true"), "{hidden:?}");
        for (version, size) in [("older", 300_000), ("newer", 100)] {
            let answer = s3(node, Method::GET, "/versioned/object", &self.version_query(version)).await?;
            ensure!(answer.error_for_status()?.bytes().await? == content(version, size), "{version}");
        }
        Ok(())
    }

    async fn check_locks(&self, node: &Node) -> Result<()> {
        let retention = (Some("COMPLIANCE"), Some("2120-01-01T00:00:00.000Z"));
        for (object, retention, hold) in [
            ("retained", retention, None),
            ("held", (None, None), Some("ON")),
            ("both", retention, Some("ON")),
        ] {
            let (path, query) = (format!("/locked/{object}"), self.version_query(object));
            let refused = s3(node, Method::DELETE, &path, &query).await?;
            ensure!(refused.status() == StatusCode::FORBIDDEN, "{object}: {refused:?}");
            let purge = self.user(node).exits(1, &["rm", "--purge", "--force", &path[1..]])?;
            let reason = text(&purge.stderr);
            ensure!(reason.contains("legal hold") || reason.contains("2120"), "{reason}");

            let head = s3(node, Method::HEAD, &path, &query).await?.error_for_status()?;
            let lock = |field: &str| header(&head, &format!("x-amz-object-lock-{field}"));
            ensure!((lock("mode"), lock("retain-until-date")) == retention, "{object}: {head:?}");
            ensure!(lock("legal-hold") == hold, "{object}: {head:?}");
        }
        Ok(())
    }

    /// The cluster goes on from the recorded state.
    async fn check_writes(&self) -> Result<()> {
        let (writer, reader) = (&self.cluster.nodes[2], &self.cluster.nodes[0]);
        writer.put("new", random_bytes(1, 300_000)).await?;
        ensure!(reader.get("new").await? == random_bytes(1, 300_000));
        self.user(writer).exits(0, &["restore", "history/deleted"])?;
        ensure!(reader.get("history/deleted").await? == content("history/deleted", 300_000));
        s3(writer, Method::DELETE, "/versioned/object", &self.version_query("marker"))
            .await?
            .error_for_status()?;
        ensure!(reader.get("versioned/object").await? == content("newer", 100));
        Ok(())
    }

    fn version_query(&self, version: &str) -> String {
        format!("versionId={}", self.version_ids[version])
    }
}

async fn check_files(node: &Node) -> Result<()> {
    let roster = node.json::<api::Cluster>("/v1/cluster").await?.roster.context("no roster")?;
    ensure!(roster.redundancy.to_string() == "2+1" && roster.members.len() == 3, "{roster:?}");
    let listed = node.list().await?;
    // The two buckets are folders.
    let names: Vec<&str> =
        listed.iter().map(|file| file.name.as_str()).filter(|name| !name.ends_with('/')).collect();
    ensure!(names == FILES.map(|(name, ..)| name), "{} lists {names:?}", node.id);
    for (name, text, size) in FILES {
        ensure!(node.get(name).await? == content(text, size), "{name} through {}", node.id);
    }
    Ok(())
}

fn check_snapshot(node: &Node) -> Result<()> {
    let folder = tempfile::tempdir()?;
    user(node, folder.path()).exits(0, &["get", "-r", "--at", "recorded", "album", "album"])?;
    let album = folder.path().join("album");
    ensure!(std::fs::read_dir(&album)?.count() == 2, "the snapshot shows a later file");
    ensure!(std::fs::read(album.join("changed"))? == content("before", 300_000));
    ensure!(std::fs::read(album.join("removed"))? == content("album/removed", 100));
    Ok(())
}

/// The bytes of a version that `kepler log` or `kepler ls --deleted` printed.
async fn get_version(node: &Node, entry: &Value) -> Result<bytes::Bytes> {
    let (name, version) = entry["name"].as_str().zip(entry["version"].as_str()).context("not a version")?;
    node.get(&format!("{name}?version={version}")).await
}

fn json_lines(user: &User<'_>, args: &[&str]) -> Result<Vec<Value>> {
    let printed = user.exits(0, &[&["--json"], args].concat())?;
    text(&printed.stdout).lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

/// The files on all pages of a listing.
fn listed(user: &User<'_>, args: &[&str]) -> Result<Vec<Value>> {
    Ok(json_lines(user, args)?
        .iter()
        .filter_map(|page| page["files"].as_array())
        .flatten()
        .cloned()
        .collect())
}

async fn s3(node: &Node, method: Method, path: &str, query: &str) -> Result<Response> {
    let key = Key { id: "root".to_owned(), secret: "kepler".to_owned() };
    Ok(signed::request(node.client(), method, &node.url(), path, query, &key).send().await?)
}

fn header<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}
