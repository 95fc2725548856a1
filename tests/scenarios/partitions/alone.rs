//! What a node says that has lost all others.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use kepler_tests::cluster::{Cluster, Node, is_full};
use kepler_tests::network::Traffic;
use kepler_tests::waits::eventually;
use reqwest::{Method, StatusCode};

/// A request, whose method may be followed by a header, and the status of its answer.
type Asked = (&'static str, String, &'static str, StatusCode);

async fn ask(node: &Node, (method, path, body, expected): &Asked) -> Result<()> {
    let (verb, header) = method.split_once(' ').unwrap_or((*method, "Accept: */*"));
    let (header, value) = header.split_once(": ").context("a header")?;
    let request = node.client().request(verb.parse::<Method>()?, format!("{}/v1/{path}", node.url()));
    let started = Instant::now();
    let answer = request.header("Kepler-Client", "test").header(header, value).body(*body).send().await?;
    let (status, took) = (answer.status(), started.elapsed());
    let text = answer.text().await?;
    println!("{method} {path}: {status} after {took:?}: {}", &text[..text.len().min(200)]);
    ensure!(status == *expected, "{method} {path}: {status}, not {expected}: {text}");
    // The guarantee names a time, which can be judged only where no other test runs.
    ensure!(!is_full() || took < Duration::from_secs(10), "{method} {path} took {took:?}");
    if text.contains("0 of the 1") || text.contains("1 of the 1") {
        bail!("{method} {path}: one node was never enough: {text}");
    }
    Ok(())
}

#[tokio::test]
async fn partitions_leave_a_node_that_answers_and_says_what_is_missing() -> Result<()> {
    const REFUSED: StatusCode = StatusCode::SERVICE_UNAVAILABLE;
    let mut cluster = Cluster::start_apart(3, &[]).await?;
    for i in 0..4 {
        cluster.nodes[0].put(&format!("alone/{i}"), format!("file {i}")).await?;
    }
    // Gossip still comes through at first: nobody is taken for dead.
    for other in [0, 1] {
        cluster.network().cut_both(2, other, Traffic::Tcp)?;
    }
    for (silent, restarted) in [(false, false), (true, false), (true, true)] {
        if silent {
            cluster.network().split(&[&[2], &[0, 1]])?;
        }
        if restarted {
            cluster.nodes[2].terminate().await?;
            cluster.nodes[2].start()?;
        }
        let node = &cluster.nodes[2];
        eventually("it listens", async || node.list().await.is_ok()).await?;
        let asked: Vec<Asked> = vec![
            ("GET", "stat/alone/0".into(), "", StatusCode::OK),
            ("GET", "earlier/alone/0".into(), "", StatusCode::OK),
            ("GET", "files/alone/1".into(), "", StatusCode::OK),
            ("GET", "locate/alone/1".into(), "", StatusCode::OK),
            ("GET", "health".into(), "", StatusCode::OK),
            ("GET", "recent?all=1".into(), "", StatusCode::OK),
            ("PUT", format!("files/new/{silent}/{restarted}?durability=fast"), "new", StatusCode::OK),
            ("PUT", format!("files/new/{silent}/{restarted}?durability=quorum"), "new", REFUSED),
            ("PUT", format!("files/new/{silent}/{restarted}?durability=all"), "new", REFUSED),
            ("DELETE", "files/alone/1".into(), "", REFUSED),
            // What this node remembers decides nothing.
            ("PUT If-Match: *", "files/alone/1".into(), "new", REFUSED),
            (r#"PUT If-Match: "a.1.1", "a.1.2""#, "files/alone/1".into(), "new", REFUSED),
            (
                "DELETE If-Unmodified-Since: Tue, 29 Feb 2000 12:34:56 GMT",
                "files/alone/1".into(),
                "",
                REFUSED,
            ),
            ("POST", "copy".into(), r#"{"from": "alone/2", "to": "copied"}"#, REFUSED),
            ("POST", "move".into(), r#"{"from": "alone/3", "to": "moved"}"#, REFUSED),
        ];
        futures::future::try_join_all(asked.iter().map(|one| ask(node, one))).await?;
    }
    Ok(())
}
