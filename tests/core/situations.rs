//! A member's everyday commands, in each situation of the test kit.

use std::fs;

use anyhow::{Result, ensure};
use kepler_tests::cluster::random_bytes;
use kepler_tests::command::{User, text, user};
use kepler_tests::relay::{Loss, Relay};
use kepler_tests::situations::{Shape, assert_independent_of_names, for_member};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_stores_moves_and_fetches_a_file_on_every_shape() -> Result<()> {
    let film = random_bytes(100, 5 << 20);
    for shape in [Shape::Equal(1), Shape::Equal(2), Shape::OneTiny, Shape::OneFull, Shape::StandingWarning] {
        println!("{shape:?}");
        let mut cluster = shape.start().await?;
        cluster.nodes.retain(|node| node.pid().is_some());
        let proxy = Relay::start(&cluster.nodes).await?;
        let folder = tempfile::tempdir()?;
        let anna = User { url: proxy.only(), ..user(&cluster.nodes[0], folder.path()) };
        fs::write(folder.path().join("film"), &film)?;
        anna.exits(0, &["put", "film", "anna/film"])?;
        anna.exits(0, &["mv", "anna/film", "anna/moved"])?;
        ensure!(text(&anna.exits(0, &["ls", "anna"])?.stdout) == "anna/moved\n");
        ensure!(anna.exits(0, &["cat", "anna/moved"])?.stdout == film);
        anna.exits(0, &["rm", "anna/moved"])?;
        anna.exits(3, &["cat", "anna/moved"])?;
        anna.exits(1, &["mkdir", "outside"])?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_an_error_of_the_proxy_success_still_means_stored() -> Result<()> {
    let cluster = for_member(1).await?;
    let node = &cluster.nodes[0];
    let proxy = Relay::start(&cluster.nodes).await?;
    let folder = tempfile::tempdir()?;
    let anna = User { url: proxy.only(), ..user(node, folder.path()) };
    for (loss, status) in [(Loss::BadGateway, "502"), (Loss::GatewayTimeout, "504")] {
        fs::write(folder.path().join("f"), status)?;
        proxy.losing("PUT", loss, || anna.exits(0, &["put", "f", "anna/f"]))??;
        ensure!(node.get("f").await? == status);
        let files = node.list().await?;
        ensure!(files.len() == 1 && files[0].conflicts == 0, "{files:?}");
    }
    Ok(())
}

#[tokio::test]
async fn saving_reading_and_listing_a_folder_do_not_read_other_names() -> Result<()> {
    let cluster = for_member(1).await?;
    let node = &cluster.nodes[0];
    let mut saves = 0;
    assert_independent_of_names(node, async || {
        saves += 1;
        let name = format!("notes/{saves}/today");
        node.put(&name, name.clone()).await?;
        ensure!(node.get(&name).await? == name);
        let home = format!("{}/v1/files?prefix=anna/&delimiter=/", node.url());
        node.client().get(home).send().await?.error_for_status()?;
        Ok(())
    })
    .await
}

#[tokio::test]
async fn work_that_grows_with_the_names_is_noticed() -> Result<()> {
    let cluster = for_member(1).await?;
    let node = &cluster.nodes[0];
    let verdict = assert_independent_of_names(node, async || node.list().await.map(drop)).await;
    ensure!(verdict.as_ref().is_err_and(|error| error.to_string().contains("the work grows")), "{verdict:?}");
    Ok(())
}
