//! Moves: a file is under one of its names at any time, the client is told what was done, and a delete affects only its own name.

use std::time::Duration;

use anyhow::{Result, ensure};
use kepler_protocol::api::{Durability, Receipt, Upload};
use kepler_tests::cluster::{Cluster, Node, full_or, random_bytes};
use kepler_tests::waits::{PROBES, eventually, try_eventually, until_counted, until_dead};
use reqwest::{Method, Response, StatusCode};

async fn shift(node: &Node, from: &str, to: &str, durability: &str) -> Result<Response> {
    let body = serde_json::json!({"from": from, "to": to, "durability": durability});
    let request = node.client().post(format!("{}/v1/move", node.url()));
    Ok(request.header("Kepler-Client", "test").body(body.to_string()).send().await?)
}

async fn status(node: &Node, name: &str) -> Result<StatusCode> {
    Ok(node.try_get(name).await?.status())
}

#[tokio::test]
async fn a_file_that_was_moved_fast_outlives_the_node_that_moved_it() -> Result<()> {
    let mut cluster = Cluster::start_with(3, &[("CHUNK_SIZE_MB", "1")]).await?;
    let body = random_bytes(41, full_or(9 << 20, (1 << 20) + 1));
    for round in 0..6 {
        let (from, to) = (format!("before/{round}"), format!("after/{round}"));
        cluster.nodes[0].put(&from, body.clone()).await?;
        let moved = shift(&cluster.nodes[0], &from, &to, "fast").await?;
        ensure!(moved.status() == StatusCode::OK, "{moved:?}");
        let receipt: Receipt = serde_json::from_slice(&moved.bytes().await?)?;
        ensure!(receipt.durability == Durability::Quorum, "{receipt:?}");
        for node in &cluster.nodes[1..] {
            let seen = (status(node, &from).await?, status(node, &to).await?);
            ensure!(seen == (StatusCode::NOT_FOUND, StatusCode::OK), "round {round}, {}: {seen:?}", node.id);
        }
    }
    let last = shift(&cluster.nodes[0], "after/0", "at last", "fast").await?;
    ensure!(last.status() == StatusCode::OK, "{last:?}");
    cluster.nodes[0].kill();
    std::fs::remove_dir_all(&cluster.nodes[0].data)?;
    for node in &cluster.nodes[1..] {
        ensure!(node.get("at last").await? == body, "{}: other bytes", node.id);
        ensure!(node.get("after/5").await? == body, "{}: other bytes", node.id);
    }
    println!("7 fast moves seen through the others at once, and read without the node that made them");
    Ok(())
}

#[tokio::test]
async fn a_move_that_fails_says_what_it_has_done() -> Result<()> {
    let mut cluster = Cluster::start(4).await?;
    let names = 12;
    for name in 0..names {
        cluster.nodes[0].put(&format!("from/{name}"), format!("file {name}")).await?;
    }
    cluster.nodes[2].kill();
    cluster.nodes[3].kill();
    let (mut moved, mut refused, mut unknown) = (0, 0, 0);
    for name in 0..names {
        let (from, to) = (format!("from/{name}"), format!("to/{name}"));
        let answer = shift(&cluster.nodes[0], &from, &to, "quorum").await?;
        let (code, version) = (answer.status(), answer.headers().get("kepler-version").cloned());
        let problem: serde_json::Value = serde_json::from_slice(&answer.bytes().await?)?;
        // What is left of the name's home replicas may be no majority: then what this node knows is shown.
        let (old, new) = (status(&cluster.nodes[0], &from).await?, status(&cluster.nodes[0], &to).await?);
        match code {
            StatusCode::OK => {
                moved += 1;
                ensure!(old != StatusCode::OK && new == StatusCode::OK, "{name} moved: {old}, {new}");
            }
            _ if problem["type"] == "unknown" => {
                unknown += 1;
                ensure!(version.is_some(), "{name}: {problem} without a version");
                ensure!((old == StatusCode::OK) != (new == StatusCode::OK), "{name}: {old}, {new}");
            }
            _ => {
                refused += 1;
                ensure!(code == StatusCode::SERVICE_UNAVAILABLE, "{name}: {code}, {problem}");
                ensure!(
                    old == StatusCode::OK && new != StatusCode::OK,
                    "{name}: {problem}, but {old}, {new}"
                );
            }
        }
    }
    println!(
        "of {names} moves with two of four dead {moved} were done, {refused} refused without a trace, {unknown} of unknown outcome"
    );
    ensure!(moved + unknown > 0 && refused + unknown > 0, "the names are all alike");
    for node in [2, 3] {
        cluster.nodes[node].start()?;
    }
    cluster.settle().await?;
    for name in 0..names {
        let (from, to) = (format!("from/{name}"), format!("to/{name}"));
        // A move that was done stays done; any other can be made again.
        if status(&cluster.nodes[1], &from).await? == StatusCode::OK {
            let again = shift(&cluster.nodes[1], &from, &to, "quorum").await?;
            ensure!(again.status() == StatusCode::OK, "{name} again: {again:?}");
        }
        for node in &cluster.nodes {
            ensure!(node.get(&to).await? == format!("file {name}"), "{}: {to}", node.id);
            ensure!(
                status(node, &from).await? == StatusCode::NOT_FOUND,
                "{}: {from} is still there",
                node.id
            );
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_node_alone_lists_what_it_knows() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    for name in 0..20 {
        cluster.nodes[0].put(&format!("kept/{name}"), format!("file {name}")).await?;
    }
    eventually("every node lists all", async || {
        let lists = cluster.nodes.iter().map(|node| node.list());
        futures::future::join_all(lists).await.into_iter().all(|list| list.is_ok_and(|list| list.len() == 20))
    })
    .await?;
    for node in &mut cluster.nodes {
        node.kill();
    }
    cluster.nodes[1].start()?;
    let node = &cluster.nodes[1];
    eventually("the node alone lists what it knows", async || {
        node.list().await.is_ok_and(|listed| listed.len() == 20)
    })
    .await?;
    ensure!(!node.is_ready().await, "one of three has no majority");
    ensure!(node.get("kept/7").await? == "file 7", "it is read where it is");
    Ok(())
}

#[tokio::test]
async fn a_delete_that_races_with_a_move_never_removes_the_target() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let (mut both, mut expected) = (0, Vec::new());
    let rounds: u64 = full_or(60, 20);
    for round in 0..rounds {
        let (from, to) = (format!("from/{round}"), format!("to/{round}"));
        cluster.nodes[0].put(&to, "old").await?;
        cluster.nodes[0].put(&from, "new").await?;
        let delete = async {
            // The move takes about as long as this varies.
            tokio::time::sleep(Duration::from_millis(round % 20)).await;
            let request = cluster.nodes[2].client().delete(cluster.nodes[2].file_url(&from));
            anyhow::Ok(request.header("Kepler-Client", "test").send().await?.status())
        };
        let (shifted, deleted) = tokio::try_join!(shift(&cluster.nodes[1], &from, &to, "quorum"), delete)?;
        let is_deleted = deleted == StatusCode::NO_CONTENT;
        both += usize::from(is_deleted && shifted.status() == StatusCode::OK);
        expected.push((from, to, if shifted.status() == StatusCode::OK { "new" } else { "old" }));
    }
    for ((from, to, content), node) in expected.iter().zip(cluster.nodes.iter().cycle()) {
        ensure!(status(node, from).await? == StatusCode::NOT_FOUND, "{from} is still there");
        ensure!(node.get(to).await? == content, "{to} is not the {content} file");
    }
    println!("of {rounds} files that were moved and deleted at once, both requests succeeded for {both}");
    Ok(())
}

#[tokio::test]
async fn an_abort_beside_a_frozen_completion_leaves_the_old_file_or_the_new_one() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let call = async |node: &Node, method: Method, path: String, body: String| {
        let request = node.client().request(method, format!("{}{path}", node.url()));
        request.header("Kepler-Client", "test").body(body).send().await
    };
    let (mut given_up, mut completed) = (0, 0);
    for round in (0..6_u64).step_by(full_or(1, 2)) {
        cluster.nodes[0].put(&format!("up/{round}"), "old").await?;
        let name = format!("{{\"name\": \"up/{round}\"}}");
        let begun = call(&cluster.nodes[0], Method::POST, "/v1/uploads".into(), name).await?;
        let upload: Upload = serde_json::from_slice(&begun.bytes().await?)?;
        let path = format!("/v1/uploads/{}", upload.id);
        call(&cluster.nodes[0], Method::PUT, format!("{path}/1"), "part".into()).await?;
        let complete =
            call(&cluster.nodes[1], Method::POST, format!("{path}/complete"), "{\"parts\": 1}".into());
        let meanwhile = async {
            tokio::time::sleep(Duration::from_millis(5 * round)).await;
            cluster.nodes[1].signal("STOP")?;
            let abort = async || {
                anyhow::Ok(
                    call(&cluster.nodes[2], Method::DELETE, path.clone(), String::new()).await?.status(),
                )
            };
            let mut aborted = abort().await?;
            until_dead(&cluster.nodes[2], &cluster.nodes[1]).await?;
            cluster.nodes[1].signal("CONT")?;
            // Both requests may have been refused. A client repeats its own after a 503.
            try_eventually("the abort is decided", async || {
                if aborted == StatusCode::SERVICE_UNAVAILABLE {
                    aborted = abort().await?;
                }
                Ok(aborted != StatusCode::SERVICE_UNAVAILABLE)
            })
            .await?;
            anyhow::Ok(aborted)
        };
        let (_, aborted) = tokio::join!(complete, meanwhile);
        let is_given_up = aborted? == StatusCode::NO_CONTENT;
        given_up += usize::from(is_given_up);
        completed += usize::from(!is_given_up);
        cluster.settle().await?;
        until_counted(&cluster.nodes[1], PROBES, 4).await?;
        let there = cluster.nodes[0].get(&format!("up/{round}")).await?;
        ensure!(
            there == "part" || there == "old" && is_given_up,
            "round {round}: {there:?}, aborted: {is_given_up}"
        );
    }
    println!(
        "{given_up} uploads were given up while their node stood still, {completed} were complete by then"
    );
    Ok(())
}
