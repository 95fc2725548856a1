//! Conditional writes race through all nodes while they are upgraded.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::join_all;
use kepler_tests::cluster::{Cluster, Node, binary};
use kepler_tests::repository::latest_release;
use reqwest::header::{ETAG, HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use tokio::sync::watch;

/// How many races must have a winner in each state of the cluster.
const RACES: usize = 100;

/// Sends the same conditional write to every node at once, and returns the ETag of the one that succeeded, if any did.
async fn race(
    client: &reqwest::Client,
    urls: &[String],
    name: &str,
    (header, value): (HeaderName, HeaderValue),
) -> Result<Option<HeaderValue>> {
    let writes = urls.iter().map(|url| {
        let request = client.put(format!("{url}/v1/files/{name}")).header(&header, &value);
        request.body(format!("{url} {value:?}")).send()
    });
    let answers = join_all(writes).await.into_iter().flatten();
    let mut winners: Vec<_> = answers.filter(|answer| answer.status().is_success()).collect();
    ensure!(winners.len() <= 1, "{name} has {} winners with {header}: {value:?}", winners.len());
    Ok(winners.pop().map(|winner| winner.headers()[ETAG].clone()))
}

/// Races to create a file and then to replace it, and counts the races that were won, until nobody watches the count.
async fn keep_racing(urls: Vec<String>, won: watch::Sender<usize>) -> Result<()> {
    let client = reqwest::Client::builder().no_proxy().build()?;
    for name in (0_u64..).map(|number| format!("race/{number}")).take_while(|_| !won.is_closed()) {
        let created = race(&client, &urls, &name, (IF_NONE_MATCH, HeaderValue::from_static("*"))).await?;
        let Some(etag) = created else {
            tokio::time::sleep(Duration::from_millis(20)).await;
            continue;
        };
        let replaced = race(&client, &urls, &name, (IF_MATCH, etag)).await?;
        won.send_modify(|count| *count += 1 + usize::from(replaced.is_some()));
    }
    Ok(())
}

async fn more_races(won: &mut watch::Receiver<usize>) -> Result<()> {
    let before = *won.borrow();
    won.wait_for(|count| *count >= before + RACES).await?;
    Ok(())
}

async fn upgrade(cluster: &mut Cluster, mut won: watch::Receiver<usize>) -> Result<()> {
    for index in 0..3 {
        more_races(&mut won).await?;
        cluster.nodes[index].terminate().await?;
        more_races(&mut won).await?;
        cluster.nodes[index].program = binary("kepler-node");
        cluster.nodes[index].start()?;
        cluster.settle().await?;
    }
    more_races(&mut won).await?;
    println!("races: {} had one winner, and none had two", *won.borrow());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the latest release"]
async fn no_race_has_two_winners_while_a_cluster_is_upgraded() -> Result<()> {
    let previous = latest_release()?;
    let mut cluster = Cluster::start(0).await?;
    for _ in 0..3 {
        let node = cluster.prepare()?;
        node.program.clone_from(&previous);
        node.start()?;
    }
    cluster.settle().await?;
    let (count, won) = watch::channel(0);
    let races = keep_racing(cluster.nodes.iter().map(Node::url).collect(), count);
    let (raced, upgraded) = tokio::join!(races, upgrade(&mut cluster, won));
    raced.and(upgraded)
}
