//! What an owner and a member read in `kepler status` while machines stop, crash and fail to write.

use std::fs;

use anyhow::{Result, ensure};
use kepler_protocol::api::{
    FilesState, MachineState, SavingState, Status, Summary, SummaryReport, SummaryTone,
};
use kepler_tests::cluster::{Cluster, Node, SECRETS, binary, random_bytes};
use kepler_tests::command::{until_it_says, user};
use kepler_tests::situations::for_member;
use kepler_tests::terminal::Screen;
use kepler_tests::waits::eventually;

async fn until(node: &Node, what: &str, holds: impl Fn(&Summary) -> bool) -> Result<()> {
    eventually(what, async || {
        node.json::<SummaryReport>("/v1/summary").await.is_ok_and(|it| holds(&it.summary))
    })
    .await
}

/// Waits until the owner's screen has all of these.
async fn until_shown(node: &Node, texts: &[&str]) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut owner = user(node, folder.path()).command(&[]);
    owner.envs(SECRETS).env("kepler", binary("kepler"));
    eventually(&format!("status shows {texts:?}"), async || {
        let screen = Screen::after("KEPLER_TOKEN=$API_TOKEN $kepler status", "", &owner);
        screen.is_ok_and(|screen| {
            texts.iter().all(|text| screen.lines().iter().any(|line| line.contains(text)))
        })
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_tells_a_clean_stop_from_a_crash_and_says_whether_saving_works() -> Result<()> {
    let mut cluster = for_member(3).await?;
    let [a, b, c] = &mut cluster.nodes[..] else { unreachable!() };
    a.put("first", "text").await?;
    until_shown(a, &["Your files are safe.", "free for files", "kepler backup add"]).await?;

    let of_member: SummaryReport =
        a.client().get(format!("{}/v1/summary", a.url())).send().await?.json().await?;
    let Summary { room, files, remedies, .. } = of_member.summary;
    ensure!(room.free_bytes.is_none() && remedies.is_empty() && !files.text.contains("backup"));

    c.terminate().await?;
    until_shown(a, &["node-c was switched off", "Saving works.", "switched off since"]).await?;
    until(a, "two copies are safe", |it| it.files.state == FilesState::Safe).await?;
    a.put("second", "text").await?;

    b.kill();
    until_shown(a, &["Saving does not work.", "unreachable since", "kepler doctor"]).await?;
    ensure!(a.try_put("third", "", "text").await?.status() == 503);

    c.start()?;
    until(a, "saving works again", |it| it.saving.state == SavingState::Works).await?;
    c.kill();
    until(a, "the earlier stop is forgotten", |it| it.machines[2].state == MachineState::Unreachable).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_summary_follows_failing_writes_and_a_small_third_machine() -> Result<()> {
    const SMALL: u64 = 20 << 20;
    let mut cluster = Cluster::start_with(2, &[("CAPACITY", "200MiB")]).await?;
    let [a, b] = &cluster.nodes[..] else { unreachable!() };
    // Permissions would not stop root.
    fs::rename(b.data.join("chunks"), b.data.join("away"))?;
    ensure!(!a.try_put("photo", "", random_bytes(1, 1 << 20)).await?.status().is_success());
    let saving = a.json::<SummaryReport>("/v1/summary").await?.summary.saving;
    ensure!(saving.state == SavingState::Stopped, "{saving:?}");
    fs::rename(b.data.join("away"), b.data.join("chunks"))?;
    until(a, "saving works again", |it| it.saving.state == SavingState::Works).await?;
    a.put("photo", random_bytes(1, 1 << 20)).await?;

    let small = cluster.prepare()?;
    small.set("CAPACITY", &SMALL.to_string());
    small.start()?;
    cluster.settle().await?;
    let a = &cluster.nodes[0];
    until(a, "the room is a warning", |it| it.room.tone == SummaryTone::Warn).await?;
    until_shown(a, &["Keep two copies of every file"]).await?;
    until_it_says(a, 0, "cluster redundancy 2", "2 copies").await?;
    until(a, "the room is back", |it| it.room.tone == SummaryTone::Good && it.room.free_bytes > Some(SMALL))
        .await?;

    // With a large machine off, the small one limits the room. It still does once it is off too.
    let [a, b, c] = &mut cluster.nodes[..] else { unreachable!() };
    for machine in [b, c] {
        machine.terminate().await?;
        eventually("it is away", async || a.sees(&machine.id).await == Some(Status::Dead)).await?;
        let room = a.json::<SummaryReport>("/v1/summary").await?.summary.room;
        ensure!(room.free_bytes.is_some_and(|free| free <= SMALL), "{room:?}");
    }
    Ok(())
}
