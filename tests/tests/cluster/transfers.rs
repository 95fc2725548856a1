//! What the transfer engine gives every command: only changed chunks are sent, and a lost answer is settled.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::chunk::{ChunkId, Codec};
use kepler_tests::cluster::{Cluster, SECRETS, random_bytes};
use kepler_tests::relay::{Loss, Relay};
use kepler_tests::situations::{for_member, sign_in};

use crate::cli::{User, text, user};

const MIB: usize = 1 << 20;

/// Runs a command that must succeed, and keeps a sync's state in the test's folder. Returns its output.
fn succeeds(user: &User<'_>, args: &str) -> Result<Vec<u8>> {
    let mut command = user.command(&args.split(' ').collect::<Vec<_>>());
    let out = command.env("XDG_STATE_HOME", user.folder.join("state")).output()?;
    ensure!(out.status.success(), "kepler {args}: {}", text(&out.stderr));
    Ok(out.stdout)
}

/// One node with small chunks, and a member.
async fn small_chunks() -> Result<Cluster> {
    let mut cluster = Cluster::start_with(1, &[&SECRETS[..], &[("CHUNK_SIZE_MB", "1")]].concat()).await?;
    sign_in(&mut cluster, &[]).await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_command_moves_only_the_chunks_that_changed() -> Result<()> {
    let cluster = small_chunks().await?;
    let node = &cluster.nodes[0];
    let proxy = Relay::start(&cluster.nodes).await?;
    let folder = tempfile::tempdir()?;
    let anna = User { url: proxy.only(), ..user(node, folder.path()) };
    let commands = [
        "put source/mailbox anna/put",
        "get anna/put fetched",
        "sync source kepler:anna/synced",
        "sync kepler:anna/synced mirror",
    ];
    fs::create_dir(folder.path().join("source"))?;
    let mut mailbox = random_bytes(1, 9 * MIB + 100).to_vec();
    for is_first in [true, false] {
        fs::write(folder.path().join("source/mailbox"), &mailbox)?;
        for command in commands {
            succeeds(&anna, command)?;
            let (sent, received) = proxy.take_bytes();
            ensure!(is_first || sent + received < 3 * MIB as u64, "{command}: {sent} and {received} bytes");
        }
        for copy in ["fetched", "mirror/mailbox"] {
            ensure!(fs::read(folder.path().join(copy))? == mailbox, "{copy}");
        }
        let whole = node.put("whole", mailbox.clone()).await?;
        ensure!(
            node.list().await?.iter().filter(|file| file.cid == whole.cid).count() == 3,
            "the CIDs differ"
        );
        mailbox[4 * MIB + 7] ^= 1;
        mailbox.extend(random_bytes(2, MIB));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_salvages_a_damaged_file_and_put_repairs_it() -> Result<()> {
    let cluster = small_chunks().await?;
    let node = &cluster.nodes[0];
    let folder = tempfile::tempdir()?;
    let anna = user(node, folder.path());
    let mut film = random_bytes(3, 9 * MIB).to_vec();
    fs::write(folder.path().join("film"), &film)?;
    anna.exits(0, &["put", "film", "anna/film"])?;
    let lost = 2 * MIB..3 * MIB;
    let id = ChunkId::of(Codec::Raw, &film[lost.clone()]).to_string();
    fs::remove_file(node.chunk_files().get(&id).context("the chunk has a file")?)?;

    let failed = anna.exits(5, &["get", "anna/film", "rest"])?;
    ensure!(text(&failed.stderr).contains("--salvage"), "{}", text(&failed.stderr));
    anna.exits(1, &["get", "--salvage", "anna/film", "rest"])?;
    let mut rest = film.clone();
    rest[lost].fill(0);
    ensure!(fs::read(folder.path().join("rest.incomplete"))? == rest);

    // The lost chunk is among the unchanged ones.
    film[0] ^= 1;
    fs::write(folder.path().join("film"), &film)?;
    anna.exits(0, &["put", "film", "anna/film"])?;
    ensure!(node.get("film").await? == film);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn behind_one_proxy_address_each_write_happens_once() -> Result<()> {
    let cluster = for_member(1).await?;
    let node = &cluster.nodes[0];
    let proxy = Relay::start(&cluster.nodes).await?;
    for (loss, place) in [(Loss::BadGateway, "502"), (Loss::GatewayTimeout, "504")] {
        let folder = tempfile::tempdir()?;
        let anna = User { url: proxy.url.clone(), ..user(node, folder.path()) };
        fs::create_dir(folder.path().join("source"))?;
        fs::write(folder.path().join("source/f"), "line\n")?;
        let run = |method, args: &str| {
            let args = args.replace("PLACE", &format!("anna/{place}"));
            proxy.losing(method, loss, || succeeds(&anna, &args))?
        };
        run("PUT", "put source/f PLACE/put")?;
        run("PUT", "put --no-clobber source/f PLACE/new")?;
        run("PUT", "append source/f PLACE/log")?;
        run("PATCH", "append source/f PLACE/log")?;
        run("PUT", "sync source kepler:PLACE/one-way")?;
        run("PUT", "sync --two-way source kepler:PLACE/two-way")?;
        ensure!(run("GET", "cat PLACE/log")? == b"line\nline\n");
        for name in ["put", "new", "one-way/f", "two-way/f"] {
            ensure!(node.get(&format!("{place}/{name}")).await? == "line\n", "{name} after {place}");
        }
    }
    ensure!(node.list().await?.iter().all(|file| file.conflicts == 0));
    Ok(())
}
