//! History as people use it: the commands, a mount of the past, and recovery from ransomware.

use std::fs;
use std::io::{ErrorKind, Write as _};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::Versions;
use kepler_protocol::time::UnixMillis;
use kepler_tests::cluster::{API_TOKEN, Cluster, Node, binary, client, random_bytes};
use kepler_tests::command::{text, user};
use kepler_tests::mount::Mount;
use kepler_tests::programs::demand;
use kepler_tests::waits::{eventually, instant};

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_list_fetch_restore_and_purge_earlier_versions() -> Result<()> {
    let (cluster, folder) = (Cluster::start(3).await?, tempfile::tempdir()?);
    let (writer, user) = (&cluster.nodes[0], user(&cluster.nodes[1], folder.path()));
    let run = |code, line: &str| {
        let out = user.exits(code, &line.split(' ').collect::<Vec<_>>())?;
        anyhow::Ok(text(if code == 0 { &out.stdout } else { &out.stderr }).to_owned())
    };
    let large = random_bytes(1, 5 << 20);
    writer.put("d/a", "one").await?;
    writer.put("d/sub/large", large.clone()).await?;
    let then = instant();
    writer.put("d/a", "two!").await?;
    run(0, "snapshot create d second")?;
    writer.put("d/new", "new").await?;
    run(0, "rm -r d/sub")?;

    let log = run(0, "log d/a")?;
    ensure!(log.lines().count() == 3 && log.contains("current") && log.contains("replaced"), "{log}");
    ensure!(run(0, "--json log d/a --limit 1")?.lines().count() == 1);
    ensure!(
        run(0, "ls --deleted d")? == "d/sub/\n" && run(0, "ls --deleted d/sub/large")? == "d/sub/large\n"
    );
    ensure!(run(0, &format!("ls -r d --at {then}"))? == "d/a\nd/sub/large\n");
    ensure!(
        run(0, &format!("get d/a - --at {then}"))? == "one" && run(0, "get d/a - --at second")? == "two!"
    );
    run(0, &format!("get -r d old --at {then}"))?;
    ensure!(
        fs::read(folder.path().join("old/sub/large"))? == large && !folder.path().join("old/new").exists()
    );
    let du = run(0, "du d --history --depth 1")?;
    ensure!(du.matches("(+ 5.0 MiB of history)\n").count() == 2 && du.contains("7 B"), "{du}");
    ensure!(run(0, "du d --depth 1")?.trim_start() == "7 B          2  d/\n");
    ensure!(run(3, "du d/sub")?.contains("5.0 MiB") && run(0, "du d/sub --history")?.contains("5.0 MiB"));
    ensure!(run(1, "ls d --at 2020-01-01")?.contains("reaches back to"));
    ensure!(run(3, "restore d")?.contains("add -r") && run(3, "log d")?.contains("is a folder"));

    let preview = run(0, &format!("restore -r d --at {then} --dry-run"))?;
    ensure!(preview.contains("would delete d/new") && preview.contains("would replace d/a"), "{preview}");
    run(0, "restore d/a")?;
    run(0, "restore -r d")?;
    ensure!(writer.get("d/a").await? == "one" && writer.get("d/sub/large").await? == large);
    run(0, "restore -r d --at second --to e")?;
    ensure!(run(0, "ls -r e")? == "e/a\ne/sub/large\n" && writer.get("e/a").await? == "two!");

    ensure!(
        run(0, "history d --keep 30d")?.contains("30 days") && run(0, "snapshot list")?.contains("second")
    );
    ensure!(run(0, "history --keep 9d --min 3d d/sub")?.contains("9 days, and 3 days"));
    ensure!(run(0, "history --inherit d/sub")?.contains("30 days"));
    writer.put("e/a", "three").await?;
    run(0, "rm --purge --keep-current e/a")?;
    ensure!(run(0, "--json log e/a")?.lines().count() == 1 && writer.get("e/a").await? == "three");
    ensure!(run(1, "rm --purge -r d")?.contains("second"), "a snapshot protects its versions");
    run(0, "snapshot delete d second")?;
    user.exits(2, &["rm", "--purge", "-r", ""])?;
    run(0, "rm --purge -r d")?;
    run(3, "log d/a")?;
    ensure!(run(0, "ls -r --deleted d")?.is_empty() && writer.get("e/sub/large").await? == large);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_folder_is_restored_to_a_local_time_and_the_printed_time_undoes_that() -> Result<()> {
    let (cluster, folder) = (Cluster::start(1).await?, tempfile::tempdir()?);
    let (node, user) = (&cluster.nodes[0], user(&cluster.nodes[0], folder.path()));
    let five_hours_east = |args: &[&str]| {
        let out = user.command(args).env("TZ", "EAST-5").output()?;
        ensure!(out.status.success(), "{args:?}: {}", text(&out.stderr));
        Ok(out)
    };
    node.put("d/a", "one").await?;
    let local = UnixMillis(instant().parse::<UnixMillis>()?.0 + 5 * 3_600_000).to_string().replace('Z', "");
    node.put("d/a", "two").await?;
    user.exits(0, &["snapshot", "create", "d", "monday"])?;
    user.exits(0, &["rm", "-r", "d"])?;
    ensure!(five_hours_east(&["get", "d/a", "-", "--at", &local])?.stdout == b"one");
    ensure!(five_hours_east(&["get", "d/a", "-", "--at", "monday"])?.stdout == b"two");

    let restored = five_hours_east(&["restore", "-r", "d", "--at", &local])?;
    ensure!(node.get("d/a").await? == "one");
    let (_, undo) = text(&restored.stderr).trim_end().rsplit_once("--at ").context("no advice on undoing")?;
    five_hours_east(&["restore", "-r", "d", "--at", undo])?;
    ensure!(node.list().await?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_say_what_is_missing_and_what_to_type_instead() -> Result<()> {
    let (mut cluster, folder) = (Cluster::start(3).await?, tempfile::tempdir()?);
    let node = &cluster.nodes[0];
    let old = node.put("d/a", "one").await?.version;
    for name in ["d/a", "d/cache/c", "gone/a", "moved", "out/other"] {
        node.put(name, "two").await?;
    }
    let says = |node: &Node, code, line: &str, part: &str| {
        let out = user(node, folder.path()).exits(code, &line.split(' ').collect::<Vec<_>>())?;
        let said = format!("{}{}", text(&out.stdout), text(&out.stderr));
        ensure!(said.contains(part), "kepler {line}: {said}");
        anyhow::Ok(())
    };
    for (code, line, part) in [
        (0, "history d/cache --keep off", "off"),
        (0, &*format!("ls -r d --at {}", instant()), "files of d/cache/ may be missing"),
        (0, "history typo --keep forever", "there is no folder typo/"),
        (0, "restore d/a --to out", "restored out/a"),
        (3, &*format!("rm d/a --version {old}"), "--purge destroys an earlier one"),
        (3, "rm --purge --deleted d/a", "not in the trash"),
        (0, "rm -r gone", "gone"),
        (3, "undelete gone", "add -r"),
        (3, "log gone", "ls --deleted"),
        (0, "mv moved there", "there"),
        (3, "restore moved", "was moved"),
    ] {
        says(node, code, line, part)?;
    }
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    says(&cluster.nodes[0], 5, "restore d/a", "when more nodes are up")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_is_asked_before_history_is_shortened_or_a_snapshot_is_deleted() -> Result<()> {
    demand("script")?;
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    node.put("d/a", "one").await?;
    node.put("d/a", "two").await?;
    // `script` gives the command a terminal.
    for (line, answer, is_asked, is_done) in [
        ("history d --keep 90d", "n", false, true),
        ("history d --keep 0", "n", true, false),
        ("history d --inherit", "n", true, false),
        ("history d --keep 20d", "y", true, true),
        ("history d --keep 10d --force", "n", false, true),
        ("snapshot create d first", "n", false, true),
        ("snapshot delete d first", "n", true, false),
        ("snapshot delete d first --force", "n", false, true),
    ] {
        let mut script = Command::new("script");
        script.args(["-qec", &format!("\"$KEPLER\" {line}"), "/dev/null"]);
        script.env("KEPLER", binary("kepler")).env("KEPLER_URL", node.url()).env_remove("KEPLER_TOKEN");
        let mut script = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        writeln!(script.stdin.as_mut().context("it is piped")?, "{answer}")?;
        let out = script.wait_with_output()?;
        let said = text(&out.stdout);
        ensure!((said.contains("[y/N]"), out.status.success()) == (is_asked, is_done), "{line}: {said}");
    }
    Ok(())
}

/// With one replica, the node that is asked holds none of most chunks, and has to ask their holders.
#[tokio::test(flavor = "multi_thread")]
async fn no_node_gives_anonymous_readers_a_chunk_that_only_history_holds() -> Result<()> {
    let settings = [("ANONYMOUS", "read"), ("API_TOKEN", API_TOKEN), ("REPLICATION_FACTOR", "1")];
    let settings = [&settings[..], &[("HISTORY_DAYS", "7"), ("GC_GRACE_SECS", "0")]].concat();
    let cluster = Cluster::start_with(2, &settings).await?;
    let old = cluster.nodes[0].put("a", "secret").await?.cid;
    let new = cluster.nodes[0].put("a", "redacted").await?.cid;
    for node in &cluster.nodes {
        let status = async |cid| {
            let response = client().get(format!("{}/v1/chunks/{cid}", node.url())).send().await;
            response.map_or(0, |response| response.status().as_u16())
        };
        eventually("the old chunk is hidden", async || status(old).await == 404).await?;
        ensure!(status(new).await == 200);
        node.client().get(format!("{}/v1/chunks/{old}", node.url())).send().await?.error_for_status()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_follow_renames_and_name_the_files_that_are_not_exact() -> Result<()> {
    let (cluster, folder) = (Cluster::start(1).await?, tempfile::tempdir()?);
    let (node, user) = (&cluster.nodes[0], user(&cluster.nodes[0], folder.path()));
    let run = |code, line: &str| {
        let out = user.exits(code, &line.split(' ').collect::<Vec<_>>())?;
        anyhow::Ok(format!("{}{}", text(&out.stdout), text(&out.stderr)))
    };
    node.put("d/a", "draft").await?;
    node.put("d/a", "lost").await?;
    let (lost, then) =
        (node.json::<Versions>("/v1/versions/d/a").await?.versions.remove(0).version, instant());
    node.put("d/a", "damaged").await?;
    run(0, &format!("rm --purge d/a --version {lost}"))?;
    for (code, command) in
        [(0, "ls d"), (0, "get d/a -"), (0, "get -r d old"), (1, "restore d/a -n"), (1, "restore -r d")]
    {
        let said = run(code, &format!("{command} --at {then}"))?;
        ensure!(
            said.matches("d/a: its version of that time was thinned out").count() == 1,
            "{command}: {said}"
        );
    }
    ensure!(run(0, &format!("--json get d/a copy --at {then}"))?.contains(r#""type":"inexact""#));
    run(0, "mv d e")?;
    ensure!(run(0, "log e/a")?.contains("as d/a, moved to e/a"));
    ensure!(run(0, "restore e/a")?.contains("restored e/a") && node.get("e/a").await? == "damaged");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mount_shows_a_folder_as_it_was_and_is_read_only() -> Result<()> {
    let (cluster, folder) = (Cluster::start(1).await?, tempfile::tempdir()?);
    let (node, large) = (&cluster.nodes[0], random_bytes(2, 5 << 20));
    node.put("d/a", "old").await?;
    node.put("d/sub/large", large.clone()).await?;
    let then = instant();
    node.put("d/a", "newer").await?;
    node.put("d/new/b", "").await?;
    user(node, folder.path()).exits(0, &["rm", "-r", "d/sub"])?;

    let mount = Mount::new(&node.url(), &["d", "--at", &then])?;
    let names: Vec<_> =
        fs::read_dir(mount.path(""))?.map(|entry| Ok(entry?.file_name())).collect::<Result<_>>()?;
    ensure!(names == ["a", "sub"] && !mount.path("new").exists(), "{names:?}");
    ensure!(fs::read(mount.path("a"))? == b"old" && fs::read(mount.path("sub/large"))? == large);
    let refused = fs::write(mount.path("a"), "x").map_err(|error| error.kind());
    ensure!(refused == Err(ErrorKind::ReadOnlyFilesystem), "{refused:?}");
    mount.terminate()
}
