//! Other projects' WebDAV clients.

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::Cluster;
use kepler_tests::programs::demand;
use kepler_tests::relay::Relay;
use tokio::process::Command;

/// What litmus has in version 0.13.
const TESTS: u32 = 104;

/// Runs all of litmus at an address.
async fn litmus(url: &str) -> Result<()> {
    demand("litmus")?;
    let place = tempfile::tempdir()?;
    let mut litmus = Command::new("litmus");
    litmus.args(["-k", &format!("{url}/dav/"), "root", "kepler"]).current_dir(place.path());
    let said = litmus.output().await?.stdout;
    let said = String::from_utf8_lossy(&said);
    let passed = said.lines().filter_map(|line| {
        let (_, counted) = line.strip_prefix("<- summary for")?.split_once("tests run: ")?;
        counted.split_once(" passed")?.0.trim().parse::<u32>().ok()
    });
    let passed: u32 = passed.sum();
    let failures: Vec<&str> = said.lines().filter(|line| line.contains("FAIL")).collect();
    ensure!(passed == TESTS, "{url}: {passed} of {TESTS} passed: {failures:#?}");
    Ok(())
}

#[tokio::test]
async fn litmus_finds_no_fault_where_each_request_goes_to_the_next_node() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let relay = Relay::start(&cluster.nodes).await?;
    litmus(&relay.url).await?;
    ensure!(relay.requests() > 2 * TESTS as usize, "only {} requests were told apart", relay.requests());
    println!(
        "{TESTS} of {TESTS} tests of litmus passed, by {} requests to 3 nodes in turn",
        relay.requests()
    );
    Ok(())
}

/// With the address that docs/guide/DRIVE.md gives.
#[tokio::test]
async fn rclone_copies_times_and_edits_that_keep_the_size() -> Result<()> {
    demand("rclone")?;
    let (cluster, place) = (Cluster::start(1).await?, tempfile::tempdir()?);
    let (node, file) = (&cluster.nodes[0], place.path().join("file"));
    for (text, year) in [("one", 2011), ("two", 2012)] {
        let date = format!("{year}-01-01T12:00:00Z");
        std::fs::write(&file, text)?;
        ensure!(Command::new("touch").args(["-d", &date]).arg(&file).status().await?.success());
        let remote = format!(":webdav,url='{}/dav',vendor=owncloud:photos", node.url());
        let mut rclone = Command::new("rclone");
        rclone.args(["--config", "", "copy"]).arg(place.path()).arg(remote).env("NO_PROXY", "*");
        ensure!(rclone.status().await?.success() && node.get("photos/file").await? == text);
        let stored = node.list().await?.pop().context("it is listed")?;
        ensure!(stored.attributes.get("mtime") == Some(date.as_bytes()), "{stored:?}");
    }
    Ok(())
}
