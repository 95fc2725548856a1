//! Files that have lost chunks for good.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::chunk::{ChunkId, Codec};
use kepler_tests::cluster::{Cluster, random_bytes};
use kepler_tests::command::{text, user};
use kepler_tests::files::MIB;
use kepler_tests::settings::with;
use serde_json::{Value, json};

use super::Operator;

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_file_is_salvaged_and_a_sync_sends_it_again() -> Result<()> {
    let cluster = Cluster::start_with(1, &with(&[("REPLICATION_FACTOR", "1")])).await?;
    let (node, film) = (&cluster.nodes[0], random_bytes(1, 5 * MIB));
    let operator = Operator::of(node)?;
    fs::create_dir(operator.path("photos"))?;
    fs::write(operator.path("photos/film.mp4"), &film)?;
    operator.run(0, "echo intact > photos/note; : > photos/empty; kepler sync photos kepler:photos")?;
    let mut left = film.to_vec();
    let mut lose = async |numbers: &[usize]| {
        for range in numbers.iter().map(|number| number * MIB..(number + 1) * MIB) {
            let id = ChunkId::of(Codec::Raw, &film[range.clone()]).to_string();
            fs::remove_file(node.chunk_files().get(&id).context("a chunk file")?)?;
            left[range].fill(0);
        }
        operator.run(5, "kepler verify --all")?;
        anyhow::Ok(left.clone())
    };

    let left = lose(&[1, 2, 4]).await?;
    let plain = operator.run(0, "! kepler get photos/film.mp4")?;
    ensure!(text(&plain.stderr).contains("`kepler get --salvage`"), "{plain:?}");
    for number in 2..=1_000 {
        fs::write(operator.path(&format!("crowded.{number}.incomplete")), "")?;
    }
    let crowded = operator.run(1, ": > crowded.incomplete; kepler get --salvage photos/film.mp4 crowded")?;
    ensure!(text(&crowded.stderr).contains("numbered successors exist: remove some"), "{crowded:?}");
    fs::write(operator.path("film.mp4"), "the last good copy")?;
    let out = operator.follow(1, "salvage_the_rest", &[])?;
    ensure!(text(&out.stdout).contains("at bytes 1048576-3145727, 4194304-5242879"), "{out:?}");
    ensure!(fs::read(operator.path("film.mp4.incomplete"))? == left);
    ensure!(fs::read(operator.path("film.mp4"))? == b"the last good copy");

    let left = lose(&[0]).await?;
    let line: Value =
        serde_json::from_slice(&operator.run(1, "kepler get --salvage --json photos/film.mp4")?.stdout)?;
    let holes = json!([{"offset": 0, "length": 3 * MIB}, {"offset": 4 * MIB, "length": MIB}]);
    ensure!(line["holes"] == holes && line["missing"] == 4 * MIB, "{line}");
    ensure!(fs::read(operator.path("film.mp4.2.incomplete"))? == left);
    ensure!(operator.run(1, "kepler get --salvage photos/film.mp4 -")?.stdout == left);
    user(node, operator.folder.path()).exits(1, &["get", "-r", "--salvage", "photos", "all"])?;
    ensure!(fs::read(operator.path("all/film.mp4.incomplete"))? == left);
    ensure!(fs::read(operator.path("all/note"))? == b"intact\n");

    let out = operator.follow(0, "sync_again", &[])?;
    ensure!(
        text(&out.stdout).contains("1 file sent") && node.get("photos/film.mp4").await? == film,
        "{out:?}"
    );
    lose(&[3]).await?;
    let out = operator.run(0, "kepler sync -c photos kepler:photos")?;
    ensure!(text(&out.stdout).contains("1 file sent"), "{out:?}");
    operator.run(0, "kepler get --salvage photos/film.mp4 whole; cmp whole photos/film.mp4").map(drop)
}
