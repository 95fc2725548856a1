//! The library `kepler-client`, with a member's key.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::TryStreamExt as _;
use kepler_client::{Client, Effect, ErrorKind, PutOptions};
use kepler_tests::cluster::{Node, random_bytes};
use kepler_tests::command::text;
use kepler_tests::relay::Relay;
use kepler_tests::situations::for_member;

fn client(node: &Node) -> Result<Client> {
    Ok(Client::builder(node.url()).token(node.member_key().context("a member is signed in")?).build()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_adds_to_a_note() -> Result<()> {
    let cluster = for_member(1).await?;
    let node = &cluster.nodes[0];
    let mut example = Command::new(env!("CARGO_BIN_EXE_notes-example"));
    example
        .arg("anna")
        .env("KEPLER_URL", node.url())
        .envs(node.member_key().map(|key| ("KEPLER_TOKEN", key)));
    for size in [5, 10] {
        let out = example.output()?;
        let expected = format!("anna/shopping.txt has {size} bytes");
        ensure!(text(&out.stdout).contains(&expected), "{}{}", text(&out.stdout), text(&out.stderr));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_go_both_ways_in_a_spawned_task() -> Result<()> {
    let cluster = for_member(1).await?;
    let client = client(&cluster.nodes[0])?;
    let work = async move {
        let folder = tempfile::tempdir()?;
        let film = random_bytes(1, 5 << 20);
        fs::write(folder.path().join("film"), &film)?;
        let stored = client.put_file("anna/film", folder.path().join("film"), PutOptions::new()).await?;
        ensure!(client.stat("anna/film").await? == Some(stored.clone()));
        ensure!(client.list("anna/f").try_collect::<Vec<_>>().await? == [stored.clone()]);

        let page = client.put("anna/page.html", "text", PutOptions::new()).await?;
        let listed = client.list("anna/p").try_collect::<Vec<_>>().await?.remove(0);
        ensure!(listed.modified == page.modified && page.modified >= stored.modified);
        let looked_up = client.stat("anna/page.html").await?.context("it exists")?;
        ensure!(looked_up.modified + Duration::from_secs(1) > page.modified);
        ensure!([page, listed, looked_up].iter().all(|file| file.content_type == "text/html"));

        let mut fetched = Vec::new();
        ensure!(client.get("anna/film", &mut fetched).await? == stored && fetched == film);
        fs::write(folder.path().join("copy"), "older")?;
        client.get_file("anna/film", folder.path().join("copy")).await?;
        ensure!(fs::read(folder.path().join("copy"))? == film);

        client.delete("anna/film").await?;
        ensure!(client.stat("anna/film").await?.is_none());
        Ok(())
    };
    tokio::spawn(work).await?
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_says_what_to_do_and_whether_anything_changed() -> Result<()> {
    let mut cluster = for_member(1).await?;
    let client = client(&cluster.nodes[0])?;
    let refusal = async |name: &str, options| match client.put(name, "text", options).await {
        Ok(_) => None,
        Err(error) => Some((error.kind(), error.effect())),
    };
    let refused = |kind| Some((kind, Effect::NotApplied));
    assert_eq!(refusal("anna/f", PutOptions::new().if_absent()).await, None);
    assert_eq!(
        refusal("anna/f", PutOptions::new().if_absent()).await,
        refused(ErrorKind::PreconditionFailed)
    );
    assert_eq!(refusal("outside", PutOptions::new()).await, refused(ErrorKind::PermissionDenied));
    assert_eq!(refusal("anna/../f", PutOptions::new()).await, refused(ErrorKind::InvalidInput));
    let missing = client.get("anna/missing", &mut Vec::new()).await;
    ensure!(missing.is_err_and(|error| error.kind() == ErrorKind::NotFound));
    ensure!(Client::builder("").build().is_err_and(|error| error.kind() == ErrorKind::InvalidInput));

    cluster.nodes[0].kill();
    let unreachable = Client::builder(cluster.nodes[0].url()).build()?.delete("anna/f").await;
    assert_eq!(
        unreachable.err().map(|error| (error.kind(), error.effect())),
        refused(ErrorKind::Unavailable)
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_that_a_proxy_refuses_go_in_parts() -> Result<()> {
    let cluster = for_member(1).await?;
    let relay = Relay::start(&cluster.nodes).await?;
    relay.limit_bodies(32 << 20);
    let key = cluster.nodes[0].member_key().context("a member is signed in")?;
    let proxied = Client::builder(relay.url.clone()).token(key).build()?;
    let mut film = vec![1_u8; 32 << 20];
    film.extend(b"the end");
    proxied.put("anna/film", film.clone(), PutOptions::new()).await?;
    let mut stored: Vec<u8> = Vec::new();
    proxied.get("anna/film", &mut stored).await?;
    ensure!(stored == film);
    Ok(())
}

#[tokio::test]
async fn a_call_ends_at_its_timeout() -> Result<()> {
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    let client = Client::builder(format!("http://{}", silent.local_addr()?)).build()?;
    let client = client.with_timeout(Duration::from_millis(50));
    for (error, effect) in [
        (client.put("f", "text", PutOptions::new()).await.err(), Effect::Unknown),
        (client.stat("f").await.err(), Effect::NotApplied),
        (client.list("").try_next().await.err(), Effect::NotApplied),
    ] {
        let error = error.context("the call fails")?;
        ensure!(error.to_string().contains("timed out after 50ms"), "{error}");
        assert_eq!((error.kind(), error.effect()), (ErrorKind::Unavailable, effect));
    }
    Ok(())
}
