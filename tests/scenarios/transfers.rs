//! What the transfer engine gives every command: only changed chunks are sent, and a lost answer is settled.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::chunk::{ChunkId, Codec};
use kepler_tests::cluster::{API_TOKEN, Cluster, SECRETS, random_bytes};
use kepler_tests::command::{User, text, user};
use kepler_tests::relay::{Loss, Relay};
use kepler_tests::situations::{for_member, sign_in};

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
async fn known_content_is_not_sent_again() -> Result<()> {
    let cluster = small_chunks().await?;
    let node = &cluster.nodes[0];
    let proxy = Relay::start(&cluster.nodes).await?;
    let folder = tempfile::tempdir()?;
    let anna = User { url: proxy.only(), ..user(node, folder.path()) };
    let path = |name: &str| folder.path().join("d").join(name);
    let film = random_bytes(1, 9 * MIB);
    let sends_little = async |command: &str, name: &str| {
        proxy.take_bytes();
        succeeds(&anna, command)?;
        let sent = proxy.take_bytes().0;
        ensure!(sent < 9 * MIB as u64 / 4, "{command}: {sent} bytes");
        ensure!(node.get(&format!("d/{name}")).await? == fs::read(path(name))?, "{command}");
        Ok(())
    };
    let sync = "sync --delete d kepler:anna/d";
    fs::create_dir(path(""))?;
    fs::write(path("m"), &film)?;
    succeeds(&anna, sync)?;
    sends_little("put d/m anna/d/m", "m").await?;
    for (from, to) in [("m", "z"), ("z", "a")] {
        fs::rename(path(from), path(to))?;
        sends_little(sync, to).await?;
        ensure!(node.try_get(&format!("d/{from}")).await?.status() == 404);
    }
    fs::copy(path("a"), path("copy"))?;
    sends_little(sync, "copy").await?;

    // The size of a stored file, with other bytes. It is sent whole, and then patched.
    let mut image = vec![0; film.len()];
    for step in 0..2 {
        for at in (step..image.len()).step_by(MIB).take(8) {
            image[at] = 1;
        }
        fs::write(path("image"), &image)?;
        sends_little(sync, "image").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sync_deletes_a_large_file_early_if_a_write_needs_its_room() -> Result<()> {
    let cluster = small_chunks().await?;
    let node = &cluster.nodes[0];
    let folder = tempfile::tempdir()?;
    let anna = user(node, folder.path());
    let admin = User { key: Some(API_TOKEN.to_owned()), ..user(node, folder.path()) };
    succeeds(&admin, "quota anna 12MiB")?;
    let film = random_bytes(1, 9 * MIB);
    fs::create_dir(folder.path().join("d"))?;
    fs::write(folder.path().join("d/a"), &film)?;
    succeeds(&anna, "sync d kepler:anna/d")?;
    fs::rename(folder.path().join("d/a"), folder.path().join("d/z"))?;
    let report = succeeds(&anna, "sync --delete d kepler:anna/d")?;
    ensure!(text(&report).contains("deleted a"), "{}", text(&report));
    ensure!(node.get("d/z").await? == film && node.try_get("d/a").await?.status() == 404);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn put_of_an_identical_file_repairs_a_chunk_whose_copies_have_all_rotted() -> Result<()> {
    let cluster = Cluster::start_with(2, &[("CHUNK_SIZE_MB", "1")]).await?;
    let folder = tempfile::tempdir()?;
    let user = user(&cluster.nodes[0], folder.path());
    let film = random_bytes(4, 9 * MIB);
    fs::write(folder.path().join("film"), &film)?;
    succeeds(&user, "put film film --durability all")?;
    let id = ChunkId::of(Codec::Raw, &film[MIB..2 * MIB]).to_string();
    for node in &cluster.nodes {
        fs::write(node.chunk_files().get(&id).context("the chunk has a file")?, &film[..MIB])?;
    }
    succeeds(&user, "put film film")?;
    ensure!(cluster.nodes[1].get("film").await? == film);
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

/// Each command that stores `source/f`: the request that it does so with, and the name that it writes.
const WRITES: [(&str, &str, &str); 6] = [
    ("PUT", "put source/f PLACE/put", "put"),
    ("PUT", "put --no-clobber source/f PLACE/new", "new"),
    ("PUT", "append source/f PLACE/log", "log"),
    ("PATCH", "append source/f PLACE/empty", "empty"),
    ("PUT", "sync source kepler:PLACE/one-way", "one-way/f"),
    ("PUT", "sync --two-way source kepler:PLACE/two-way", "two-way/f"),
];

/// Each command that fetches a file, and where it puts it. `cat` has no such place.
const READS: [(&str, &str); 4] = [
    ("cat PLACE/put", "nowhere"),
    ("get PLACE/put got", "got"),
    ("sync kepler:PLACE/one-way mirror", "mirror/f"),
    ("sync --two-way second kepler:PLACE/two-way", "second/f"),
];

const TEXT: &str = "a line of text";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_survives_every_fault_with_every_key() -> Result<()> {
    let cluster = for_member(1).await?;
    let node = &cluster.nodes[0];
    let proxy = Relay::start(&cluster.nodes).await?;
    let keys = [("token", Some(API_TOKEN)), ("member", node.member_key())];
    for (who, key) in keys {
        for loss in [Loss::Answer, Loss::BadGateway, Loss::GatewayTimeout, Loss::Delayed] {
            let place = format!("{who}-{loss:?}");
            let at_place = |args: &str| args.replace("PLACE", &format!("anna/{place}"));
            let is_proxy_error = matches!(loss, Loss::BadGateway | Loss::GatewayTimeout);
            let url = if is_proxy_error { proxy.url.clone() } else { proxy.only() };
            let folder = tempfile::tempdir()?;
            let user = User { url, key: key.map(str::to_owned), folder: folder.path() };
            fs::create_dir(folder.path().join("source"))?;
            fs::create_dir(folder.path().join("second"))?;
            fs::write(folder.path().join("source/f"), TEXT)?;
            node.put(&format!("{place}/empty"), "").await?;

            for (request, args, name) in WRITES {
                proxy.losing(request, loss, || succeeds(&user, &at_place(args)))??;
                if loss == Loss::Delayed {
                    proxy.deliver().await?;
                }
                ensure!(node.get(&format!("{place}/{name}")).await? == TEXT, "{place}: {args}");
            }
            for (args, copy) in READS {
                let args = at_place(args);
                let copy = folder.path().join(copy);
                let mut command = user.command(&args.split(' ').collect::<Vec<_>>());
                let damaged = proxy.damaging(TEXT, || command.output())??;
                let delivered = fs::read(&copy).unwrap_or(damaged.stdout);
                ensure!(
                    !text(&delivered).contains("a line") || delivered == TEXT.as_bytes(),
                    "{place}: {args}"
                );
                ensure!(!damaged.status.success() || delivered == TEXT.as_bytes(), "{place}: {args}");

                let printed = proxy.losing("GET", loss, || succeeds(&user, &args))??;
                ensure!(fs::read(&copy).unwrap_or(printed) == TEXT.as_bytes(), "{place}: {args}");
            }
        }
    }
    ensure!(node.list().await?.iter().all(|file| file.conflicts == 0));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_upload_of_a_two_way_sync_does_not_bring_a_deleted_file_back() -> Result<()> {
    let cluster = for_member(1).await?;
    let node = &cluster.nodes[0];
    let proxy = Relay::start(&cluster.nodes).await?;
    let folder = tempfile::tempdir()?;
    let anna = User { url: proxy.only(), ..user(node, folder.path()) };
    let sync = || succeeds(&anna, "sync --two-way docs kepler:anna/docs");
    let draft = folder.path().join("docs/draft");
    fs::create_dir(folder.path().join("docs"))?;
    fs::write(folder.path().join("docs/other"), "other")?;
    sync()?;
    fs::write(&draft, TEXT)?;
    proxy.losing("PUT", Loss::Delayed, sync)??;
    fs::remove_file(&draft)?;
    sync()?;

    ensure!(proxy.deliver().await?.starts_with("HTTP/1.1 200"), "the store did not take the late upload");
    sync()?;
    ensure!(!draft.exists() && node.try_get("docs/draft").await?.status() == 404);

    succeeds(&anna, "restore anna/docs/draft")?;
    sync()?;
    ensure!(fs::read_to_string(&draft)? == TEXT, "a file that the user restores stays");
    Ok(())
}
