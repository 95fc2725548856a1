//! What an owner and a member read in `kepler status` while machines stop and crash.

use anyhow::{Result, ensure};
use kepler_protocol::api::{FilesState, MachineState, SavingState, Summary, SummaryReport};
use kepler_tests::cluster::{Node, SECRETS, binary};
use kepler_tests::command::user;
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
