//! Quotas: how much a folder holds.

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::{Problem, Quotas, Receipt};
use kepler_tests::cluster::{Cluster, Node, full_or, random_bytes};
use kepler_tests::command::{text, user};
use kepler_tests::waits::eventually;
use reqwest::{Response, StatusCode};
use serde_json::json;

const MIB: usize = 1 << 20;

async fn over_quota(answer: Response) -> Result<Problem> {
    let (status, text) = (answer.status(), answer.text().await?);
    ensure!(status == StatusCode::INSUFFICIENT_STORAGE, "{status} {text}");
    let problem: Problem = serde_json::from_str(&text)?;
    ensure!(problem.kind == "quota-exceeded", "{problem:?}");
    Ok(problem)
}

async fn used(node: &Node, folder: &str) -> Result<Option<u64>> {
    let known: Quotas = node.json("/v1/quotas").await?;
    Ok(known.quotas.into_iter().find(|quota| quota.folder.as_str() == folder).map(|quota| quota.used))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_holds_no_more_than_its_quota_however_it_is_written() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let folder = tempfile::tempdir()?;
    let [a, b, c] = [0, 1, 2].map(|node| &cluster.nodes[node]);
    let size = |mib: usize| random_bytes(mib as u64, mib * MIB);
    a.put("box/old", size(2)).await?;
    a.put("outside", size(4)).await?;
    let person = user(b, folder.path());
    person.exits(0, &["quota", "box", "10MiB"])?;
    person.exits(0, &["mkdir", "box/inner", "--quota", "3MiB"])?;
    ensure!(text(&person.exits(0, &["quota"])?.stdout).contains("box/inner/"), "it is not listed");
    for node in &cluster.nodes {
        ensure!(used(node, "box/").await? == Some(2 * MIB as u64), "{}", node.id);
    }

    // What is announced is refused before it is sent: nothing of this body ever comes.
    let silent = reqwest::Body::wrap_stream(futures::stream::pending::<std::io::Result<Vec<u8>>>());
    let put = c.client().put(c.file_url("box/large")).header("Content-Length", 9 * MIB).body(silent);
    let problem = over_quota(put.send().await?).await?;
    let quota = problem.quota.context("the quota")?;
    ensure!((quota.bytes, quota.used) == (10 * MIB as u64, 2 * MIB as u64), "{quota:?}");
    // What is not announced is refused once it is too much.
    let pieces = (0..40).map(|_| Ok::<_, std::io::Error>(random_bytes(1, MIB)));
    let stream = reqwest::Body::wrap_stream(futures::stream::iter(pieces));
    over_quota(c.try_put("box/endless", "", stream).await?).await?;
    over_quota(b.try_put("box/inner/a", "", size(4)).await?).await?;

    let post = async |node: &Node, path: &str, body: serde_json::Value| -> Result<Response> {
        let post = node.client().post(format!("{}{path}", node.url())).header("Kepler-Client", "test");
        Ok(post.json(&body).send().await?)
    };
    let copy = |to: &str| json!({"from": "outside", "to": to});
    ensure!(post(a, "/v1/copy", copy("box/copy")).await?.status() == StatusCode::OK);
    over_quota(post(a, "/v1/copy", copy("box/inner/copy")).await?).await?;
    // 6 of 10 MiB are used.
    over_quota(a.try_put("box/more", "", size(5)).await?).await?;
    a.put("box/copy", size(8)).await.context("it replaces one, so that 10 are used")?;
    over_quota(post(b, "/v1/move", copy("box/moved")).await?).await?;
    over_quota(post(b, "/v1/compose", json!({"to": "box/x", "pieces": [{"from": "outside"}]})).await?)
        .await?;
    over_quota(post(b, "/v1/uploads", json!({"name": "box/parts", "size": 1})).await?).await?;
    let append = b.client().patch(b.file_url("box/old")).body("x").send().await?;
    over_quota(append).await?;
    // Within the folder a file may move, and a smaller one take the place of another.
    let within = post(c, "/v1/move", json!({"from": "box/copy", "to": "box/moved"})).await?;
    ensure!(within.status() == StatusCode::OK, "{}", within.text().await?);
    a.put("outside-folder/a", size(1)).await?;
    over_quota(post(a, "/v1/folders/copy", json!({"from": "outside-folder/", "to": "box/f/"})).await?)
        .await?;
    a.put("box/moved", size(5)).await?;

    // An upload of which nobody said how large it is is refused at the part that does not fit.
    let begun =
        post(a, "/v1/uploads", json!({"name": "box/parts"})).await?.json::<serde_json::Value>().await?;
    let id = begun["id"].as_str().context("an id")?.to_owned();
    let send_part =
        async || a.client().put(format!("{}/v1/uploads/{id}/1", a.url())).body(size(4)).send().await;
    over_quota(send_part().await?).await?;
    // The overwritten files take 12 MiB.
    person.exits(0, &["quota", "box", "12MiB"])?;
    eventually("every node knows of the larger quota", async || {
        if !send_part().await.is_ok_and(|answer| answer.status() == StatusCode::OK) {
            return false;
        }
        let done = post(c, &format!("/v1/uploads/{id}/complete"), json!({"parts": 1})).await;
        done.is_ok_and(|answer| answer.status() == StatusCode::OK)
    })
    .await?;
    person.exits(0, &["quota", "box", "none"])?;
    ensure!(used(c, "box/").await?.is_none(), "it is gone");
    let receipt: Receipt = c.put("box/any", size(20)).await?;
    println!("a quota held against 11 ways to write; without it {} bytes were taken", receipt.size);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn many_clients_fill_a_quota_through_one_node_and_not_beyond() -> Result<()> {
    const FILES: usize = 400;
    const SIZE: usize = 1_000;
    const ROOM: u64 = 100 * SIZE as u64;
    let cluster = Cluster::start(3).await?;
    let folder = tempfile::tempdir()?;
    user(&cluster.nodes[0], folder.path()).exits(0, &["quota", "box", &ROOM.to_string()])?;
    let fill = async |nodes: &[Node], prefix: &str| -> Result<usize> {
        let writing = (0..16).map(async |client: usize| {
            let mut taken = 0;
            for number in (client..FILES).step_by(16) {
                let node = &nodes[number % nodes.len()];
                let answer = node.try_put(&format!("{prefix}{number}"), "", random_bytes(1, SIZE)).await?;
                if answer.status() == StatusCode::OK {
                    taken += 1;
                } else {
                    over_quota(answer).await?;
                }
            }
            anyhow::Ok(taken)
        });
        Ok(futures::future::try_join_all(writing).await?.into_iter().sum())
    };
    let taken = fill(&cluster.nodes[..1], "box/").await?;
    ensure!(taken == 100, "{taken} of 100 files were taken");
    ensure!(used(&cluster.nodes[0], "box/").await? == Some(ROOM));
    // Through all at once each may give away what was left.
    user(&cluster.nodes[0], folder.path()).exits(0, &["quota", "all", &ROOM.to_string()])?;
    for node in &cluster.nodes {
        ensure!(used(node, "all/").await? == Some(0));
    }
    let through_all = fill(&cluster.nodes, "all/").await?;
    ensure!((100..=300).contains(&through_all), "{through_all} files were taken");
    println!("a quota of 100 files took {taken} through one node, {through_all} through three at once");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn many_writes_of_one_name_at_once_do_not_pass_for_one() -> Result<()> {
    const SIZE: usize = 100_000;
    let cluster = Cluster::start(3).await?;
    let node = &cluster.nodes[0];
    let quota =
        node.client().put(format!("{}/v1/quotas/same/", node.url())).json(&json!({ "bytes": 3 * SIZE }));
    quota.send().await?.error_for_status()?;
    for round in 0..full_or(8, 3) {
        let name = format!("same/{round}");
        let puts = (0..16).map(|seed| node.try_put(&name, "", random_bytes(round * 16 + seed, SIZE)));
        for answer in futures::future::try_join_all(puts).await? {
            ensure!([200, 507].contains(&answer.status().as_u16()), "{}", answer.status());
        }
        let used = used(node, "same/").await?.context("the quota")?;
        ensure!(used <= 3 * SIZE as u64, "{used} bytes in a folder that may hold {}", 3 * SIZE);
        // All versions, where some were kept beside each other.
        eventually("the folder is empty", async || {
            let _ = node.client().delete(node.file_url(&name)).send().await;
            self::used(node, "same/").await.is_ok_and(|used| used == Some(0))
        })
        .await?;
    }
    Ok(())
}
