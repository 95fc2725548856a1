//! Locks, folder jobs and the other records on real nodes, also beside the latest release.

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_protocol::api::{CreatedKey, Receipt, Upload};
use kepler_tests::cluster::{API_TOKEN, CLUSTER_KEY, Cluster, Node, binary};
use kepler_tests::repository::latest_release;
use kepler_tests::waits::eventually;
use reqwest::{Method, Response, StatusCode};
use tokio::process::Command;

const EXCLUSIVE: &str =
    "<lockinfo xmlns='DAV:'><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>";

async fn ask(node: &Node, request: &str, headers: &[(&str, &str)], body: &str) -> Result<Response> {
    let (method, path) = request.split_once(' ').context("a method and a path")?;
    let request =
        node.client().request(Method::from_bytes(method.as_bytes())?, format!("{}{path}", node.url()));
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    Ok(request.header("Kepler-Client", "test").body(body.to_owned()).send().await?)
}

async fn expect(
    node: &Node,
    request: &str,
    headers: &[(&str, &str)],
    body: &str,
    status: u16,
) -> Result<Response> {
    let answer = ask(node, request, headers, body).await?;
    ensure!(
        answer.status() == status,
        "{request} at {}: {} {}",
        node.id,
        answer.status(),
        answer.text().await?
    );
    Ok(answer)
}

/// Locks a path, and returns the `If` header that submits the lock.
async fn lock(node: &Node, path: &str) -> Result<String> {
    let locked = ask(node, &format!("LOCK {path}"), &[], EXCLUSIVE).await?.error_for_status()?;
    Ok(format!("({})", locked.headers().get("lock-token").context("it has a token")?.to_str()?))
}

async fn fill(node: &Node, folder: &str, count: usize) -> Result<()> {
    let writing =
        stream::iter(0..count).map(|file| async move { node.put(&format!("{folder}{file:04}"), "x").await });
    writing.buffer_unordered(16).try_for_each(|_| async { Ok(()) }).await
}

async fn files_in(node: &Node, folder: &str) -> Result<Vec<String>> {
    let names = node.list().await?.into_iter().filter(|file| !file.name.is_folder());
    Ok(names.filter_map(|file| Some(file.name.as_str().strip_prefix(folder)?.to_owned())).collect())
}

#[tokio::test]
async fn concurrent_locks_in_one_folder_are_all_granted_and_a_file_gets_one() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let (nodes, count) = (&cluster.nodes, 150);
    fill(&nodes[0], "notes/", count).await?;
    // Two clients ask for each file, through different nodes.
    let locking = (0..2 * count).map(async |client| {
        anyhow::Ok(
            ask(&nodes[client % 3], &format!("LOCK /dav/notes/{:04}", client / 2), &[], EXCLUSIVE)
                .await?
                .status(),
        )
    });
    for pair in futures::future::try_join_all(locking).await?.chunks_mut(2) {
        pair.sort();
        ensure!(pair == [StatusCode::OK, StatusCode::LOCKED], "{pair:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_lock_that_is_set_while_its_folder_is_deleted_or_moved_keeps_its_file() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    for (request, folder) in [("DELETE /dav/a/", "a/"), ("MOVE /dav/b/", "b/")] {
        fill(node, folder, 600).await?;
        let (first, last) = (format!("{folder}0000"), format!("{folder}0599"));
        let locking = async {
            while node.try_get(&first).await?.status() != StatusCode::NOT_FOUND {}
            anyhow::Ok(ask(node, &format!("LOCK /dav/{last}"), &[], EXCLUSIVE).await?.status())
        };
        let (answer, locked) =
            tokio::try_join!(ask(node, request, &[("destination", "/dav/c/")], ""), locking)?;
        ensure!(
            (locked, answer.status()) == (StatusCode::OK, StatusCode::LOCKED),
            "{request}: {locked}, {answer:?}"
        );
        ensure!(node.get(&last).await? == "x");
    }
    Ok(())
}

#[tokio::test]
async fn a_folder_replaces_another_and_a_retry_keeps_what_was_moved() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    for name in ["new/same", "new/sub/added", "old/same", "old/sub/dropped"] {
        node.put(name, name).await?;
    }
    expect(node, "MOVE /dav/new/", &[("destination", "/dav/old/"), ("overwrite", "F")], "", 412).await?;
    expect(node, "MOVE /dav/new/", &[("destination", "/dav/old/")], "", 204).await?;
    ensure!(
        files_in(node, "").await? == ["old/same", "old/sub/added"]
            && node.get("old/same").await? == "new/same"
    );

    // One name is too long for the target, so the move is partial however often it is repeated.
    let long = format!("old/{}", "x".repeat(1020));
    node.put(&long, "long").await?;
    for _ in 0..2 {
        let answer = ask(node, "MOVE /dav/old/", &[("destination", "/dav/longer/")], "").await?;
        ensure!(!answer.status().is_success(), "{answer:?}");
        ensure!(
            files_in(node, "longer/").await? == ["same", "sub/added"] && node.get(&long).await? == "long"
        );
    }
    Ok(())
}

/// `kepler mv -f` of a folder onto another, through this node.
async fn merge_with_the_cli(node: &Node) -> Result<()> {
    for name in ["from/both", "from/new", "to/both", "to/kept"] {
        node.put(name, name).await?;
    }
    let mut kepler = Command::new(binary("kepler"));
    kepler.args(["mv", "-f", "from/", "to"]).env("KEPLER_URL", node.url()).env("KEPLER_TOKEN", API_TOKEN);
    let output = kepler.output().await?;
    ensure!(output.status.success(), "{output:?}");
    ensure!(
        files_in(node, "to/").await? == ["both", "kept", "new"] && files_in(node, "from/").await?.is_empty()
    );
    ensure!(node.get("to/both").await? == "from/both");
    Ok(())
}

#[tokio::test]
async fn a_folder_overwrites_files_of_the_same_names_only_if_asked() -> Result<()> {
    let cluster = Cluster::start_with(1, &[("API_TOKEN", API_TOKEN)]).await?;
    let node = &cluster.nodes[0];
    for name in ["a/both", "b/both"] {
        node.put(name, name).await?;
    }
    for (overwrite, total, content) in
        [(false, r#""done":0,"failed":1"#, "b/both"), (true, r#""done":1,"failed":0"#, "a/both")]
    {
        let body = format!(r#"{{"from": "a/", "to": "b/", "overwrite": {overwrite}}}"#);
        let lines = expect(node, "POST /v1/folders/copy", &[], &body, 200).await?.text().await?;
        ensure!(lines.contains(total) && node.get("b/both").await? == content, "{lines}");
    }
    merge_with_the_cli(node).await
}

#[tokio::test]
async fn an_intact_version_cannot_be_discarded() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    let version = node.put("file", "x").await?.version;
    let output = Command::new(binary("kepler"))
        .args(["cluster", "discard", &version])
        .env("KEPLER_URL", node.url())
        .output()
        .await?;
    ensure!(output.status.code() == Some(3) && node.get("file").await? == "x", "{output:?}");
    ensure!(String::from_utf8(output.stderr)?.contains("no undecodable record"));
    Ok(())
}

/// What one node has stored as records, for the others to use.
struct Stored {
    folder: String,
    key: String,
    link: String,
    revoked: String,
    lock: String,
    upload: String,
}

impl Stored {
    async fn write(node: &Node, folder: &str) -> Result<Self> {
        node.put(&format!("{folder}/locked"), "locked").await?;
        let create = async |kind: &str| {
            let body = format!(r#"{{"kind": "{kind}", "grants": [{{"right": "read", "on": "{folder}/"}}]}}"#);
            let CreatedKey { id, secret, .. } =
                ask(node, "POST /v1/keys", &[], &body).await?.error_for_status()?.json().await?;
            anyhow::Ok((format!("Bearer {id}.{}", secret.context("it has a secret")?), id))
        };
        let ((key, _), (link, _), (revoked, id)) =
            (create("key").await?, create("link").await?, create("key").await?);
        ask(node, &format!("DELETE /v1/keys/{id}"), &[], "").await?.error_for_status()?;
        expect(node, &format!("PUT /v1/quotas/{folder}/"), &[], r#"{"bytes": 100}"#, 204).await?;
        let body = format!(r#"{{"name": "{folder}/uploaded"}}"#);
        let upload: Upload = expect(node, "POST /v1/uploads", &[], &body, 200).await?.json().await?;
        expect(node, &format!("PUT /v1/uploads/{}/1", upload.id), &[], "one ", 200).await?;
        let lock = lock(node, &format!("/dav/{folder}/locked")).await?;
        Ok(Self { folder: folder.to_owned(), key, link, revoked, lock, upload: upload.id })
    }

    /// Uses all of it through one node. The first node to do so completes the upload.
    async fn check(&self, node: &Node) -> Result<()> {
        let Self { folder, upload, .. } = self;
        for (bearer, status) in [(&self.key, 200), (&self.link, 200), (&self.revoked, 401)] {
            expect(node, &format!("GET /v1/files/{folder}/locked"), &[("authorization", bearer)], "", status)
                .await?;
        }
        expect(node, "GET /v1/quotas", &[], "", 200).await?;
        expect(node, &format!("PUT /v1/files/{folder}/large"), &[], &"x".repeat(101), 507).await?;
        expect(node, &format!("PUT /dav/{folder}/locked"), &[], "other", 423).await?;
        expect(node, &format!("PUT /dav/{folder}/locked"), &[("if", &self.lock)], "mine", 204).await?;
        ask(node, &format!("PUT /v1/uploads/{upload}/2"), &[], "two").await?;
        let complete = format!("POST /v1/uploads/{upload}/complete");
        let receipt: Receipt = expect(node, &complete, &[], r#"{"parts": 2}"#, 200).await?.json().await?;
        ensure!(node.get(receipt.name.as_str()).await? == "one two");
        Ok(())
    }
}

/// Kills a node while it moves a folder, and waits for the others to finish the move.
async fn interrupt_move(cluster: &mut Cluster, victim: usize, from: &str, to: &str) -> Result<()> {
    let (node, count) = (&cluster.nodes[victim], 600);
    fill(node, from, count).await?;
    let body = format!(r#"{{"from": "{from}", "to": "{to}"}}"#);
    let _lines = expect(node, "POST /v1/folders/move", &[], &body, 200).await?;
    cluster.nodes[victim].kill();
    let other = &cluster.nodes[(victim + 1) % 3];
    ensure!(!files_in(other, from).await?.is_empty(), "the move was not interrupted");
    let is_moved = async || files_in(other, to).await.is_ok_and(|files| files.len() == count);
    eventually("another node finishes the move", is_moved).await?;
    ensure!(files_in(other, from).await?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the latest release"]
async fn records_work_across_releases_while_a_cluster_is_upgraded() -> Result<()> {
    let previous = latest_release()?;
    let mut cluster =
        Cluster::start_with(0, &[("API_TOKEN", API_TOKEN), ("CLUSTER_KEY", CLUSTER_KEY)]).await?;
    for _ in 0..3 {
        let node = cluster.prepare()?;
        node.program.clone_from(&previous);
        node.start()?;
    }
    cluster.settle().await?;
    let upgrade = async |cluster: &mut Cluster, index: usize| {
        cluster.nodes[index].kill();
        cluster.nodes[index].program = binary("kepler-node");
        cluster.nodes[index].start()?;
        cluster.settle().await
    };
    let (early, late) =
        (Stored::write(&cluster.nodes[0], "early").await?, Stored::write(&cluster.nodes[0], "late").await?);

    // One new node beside two old ones: each release uses the other's records and finishes its job.
    upgrade(&mut cluster, 0).await?;
    let mixed = Stored::write(&cluster.nodes[0], "mixed").await?;
    for (stored, node) in [(&early, 0), (&early, 1), (&mixed, 2), (&mixed, 0)] {
        stored.check(&cluster.nodes[node]).await?;
    }
    interrupt_move(&mut cluster, 0, "a/", "b/").await?;
    upgrade(&mut cluster, 0).await?;
    upgrade(&mut cluster, 1).await?;
    interrupt_move(&mut cluster, 2, "c/", "d/").await?;

    upgrade(&mut cluster, 2).await?;
    for stored in [&late, &early, &mixed] {
        stored.check(&cluster.nodes[2]).await?;
    }
    Ok(())
}
