//! Three homes, two behind NATs: from `kepler init` to equal files at the other end. `FULL=1` sends 1 GiB.

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use kepler_tests::cluster::{is_full, random_bytes};
use kepler_tests::homes::{Homes, Router};
use kepler_tests::machine::Machine;
use kepler_tests::programs::{demand, demand_device};
use kepler_tests::waits::eventually;

/// Each way in for a third of the files, and the way out for all of them. `aws` signs with the API token.
const DOORS: [(&str, &str, &str); 3] = [
    ("kepler", "kepler put -q -r in/kepler shared/kepler", "kepler get -q -r shared out"),
    (
        "s3",
        "aws s3 cp --quiet --recursive in/s3 s3://shared/s3",
        "aws s3 cp --quiet --recursive s3://shared out",
    ),
    ("mount", "mounted cp -r in/mount at/shared/", "mounted cp -r at/shared out"),
];

/// The mount lives in the shell's own mount namespace, and ends with it.
const PRELUDE: &str = r#"
set -eu
. .config/kepler/kepler.env
export AWS_ENDPOINT_URL=http://127.0.0.1:3000 AWS_DEFAULT_REGION=us-east-1 AWS_EC2_METADATA_DISABLED=true
export AWS_ACCESS_KEY_ID=root AWS_SECRET_ACCESS_KEY=$API_TOKEN
mounted() { mkdir -p at; kepler mount at; status=0; "$@" || status=$?; umount at; return $status; }
"#;

fn shell(machine: &Machine, line: &str) -> Result<String> {
    machine.succeeds(machine.command("bash").args(["-c", &format!("{PRELUDE}{line}")]))
}

/// Writes empty, small and large files with odd names; returns their bytes.
fn write_files(folder: &Path, seed: u64) -> Result<usize> {
    let (small, large): (usize, &[usize]) =
        if is_full() { (200, &[200 << 20, 100 << 20, (33 << 20) + 1]) } else { (6, &[(4 << 20) + 1]) };
    let sizes = (0..small).map(|number| number * 467).chain(large.iter().copied());
    fs::create_dir_all(folder.join("sub folder"))?;
    let mut total = 0;
    for (number, size) in sizes.enumerate() {
        let name =
            if number % 2 == 0 { format!("{number}.bin") } else { format!("sub folder/é+{number} %.txt") };
        fs::write(folder.join(name), random_bytes(seed << 32 | number as u64, size))?;
        total += size;
    }
    Ok(total)
}

async fn three_homes(nat: Router, path: &str) -> Result<()> {
    demand("aws")?;
    demand_device("/dev/fuse")?;
    let homes = Homes::new(&[Router::PortForwarding, nat, nat])?;
    let [reachable, writer, reader] = Machine::all(&homes)?;
    // With two replicas, about a third of the chunks are not on the reader, and must come over its links.
    reachable.run(&["init", "--address", &Homes::host_name(0), "--set", "REPLICATION_FACTOR=2"])?;
    writer.run(&["join", &reachable.invite(&[])?, "--name", "writer"])?;
    // An invitation from behind a NAT, in a cluster of two.
    reader.run(&["join", &writer.invite(&[])?, "--name", "reader"])?;
    shell(&reader, "date | kepler put -q - first.txt")?;

    eventually(&format!("the link between the NATs is {path}"), async || {
        let Ok(serde_json::Value::Array(members)) = writer.json(&["cluster", "members"]) else {
            return false;
        };

        members.iter().any(|member| member["id"] == "reader" && member["path"] == path)
    })
    .await?;

    let mut total = 0;
    for (seed, (door, upload, _)) in DOORS.iter().enumerate() {
        let bytes = write_files(&writer.path(&format!("in/{door}")), seed as u64)?;
        let begun = Instant::now();
        shell(&writer, upload)?;
        println!("{path}: {} MiB in by {door} in {:.1?}", bytes >> 20, begun.elapsed());
        total += bytes;
    }
    for (door, _, download) in DOORS {
        let begun = Instant::now();
        shell(&reader, download)?;
        println!("{path}: {} MiB out by {door} in {:.1?}", total >> 20, begun.elapsed());
        shell(&reader, &format!("diff -r out '{}' && rm -r out", writer.path("in").display()))?;
    }
    if nat == Router::SymmetricNat {
        reachable.run(&["stop"])?;
        let findings = String::from_utf8(writer.spawn(&["doctor"])?.wait_with_output()?.stdout)?;
        ensure!(findings.contains("only lack its relay"), "{findings}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "runs with FULL=1; `reachability` sends files through punched holes in every run"]
async fn files_cross_from_one_nat_to_the_other_by_hole_punching() -> Result<()> {
    three_homes(Router::Nat, "direct").await
}

#[tokio::test]
async fn files_cross_by_a_relay_where_nats_defeat_hole_punching() -> Result<()> {
    three_homes(Router::SymmetricNat, "relayed").await
}
