//! Machines that join beside the founder, boot before the nodes, are reinstalled, and leave.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use kepler_tests::homes::{Homes, Router};
use kepler_tests::machine::Machine;
use kepler_tests::programs::{demand, demand_device};
use kepler_tests::waits::eventually;

use super::founded;

async fn writes_to_all(machine: &Machine<'_>) -> Result<()> {
    let put = || machine.shell("head -c 100000 /dev/urandom | kepler put -q --durability all - probe");
    eventually("a write reaches every member", async || put().is_ok()).await.or_else(|_| put().map(drop))
}

#[tokio::test]
async fn a_machine_joins_beside_the_founder_without_nat_loopback_and_is_reached_from_another_home()
-> Result<()> {
    let homes = Homes::new(&[Router::PortForwarding, Router::OfFirstHome, Router::SymmetricNat])?;
    let [founder, beside, away] = Machine::all(&homes)?;
    founder.run(&["init", "--name", "founder", "--address", &Homes::host_name(0)])?;
    away.run(&["join", &founder.invite(&[])?, "--name", "away"])?;
    beside.run(&["join", &away.invite(&[])?, "--name", "beside"])?;
    for machine in [&beside, &away, &founder] {
        machine.shell("kepler stop; kepler start")?;
        writes_to_all(machine).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_machine_that_has_left_stays_off_until_it_joins_again_or_is_reset() -> Result<()> {
    let homes = Homes::new(&[Router::None, Router::Nat])?;
    let [first, flat] = founded(&homes)?;
    fs::create_dir(flat.path("disk"))?;
    let disk = format!("CHUNK_DIRS={}", flat.path("disk").display());
    flat.run(&["join", &first.invite(&[])?, "--name", "flat", "--set", &disk])?;
    writes_to_all(&flat).await?;
    flat.fails(4, "has not left", &["reset"])?;
    let leave = async || {
        // The first machine's HTTP port is closed, so only the node itself can confirm it.
        ensure!(flat.json(&["cluster", "leave", "--fewer-copies"])?["left"] == true);
        flat.run(&["stop"])?;
        flat.fails(4, "has left its cluster", &["start"])?;
        flat.fails(4, "has left its cluster", &["init"])
    };
    leave().await?;
    let joined = flat.json(&["join", &first.invite(&[])?])?;
    ensure!(joined["node"] == "flat" && joined["members"] == 2, "{joined}");
    writes_to_all(&flat).await?;
    leave().await?;

    flat.shell("echo mine > disk/notes; mv disk away")?;
    flat.fails(4, "is not mounted", &["reset"])?;
    let said = flat.shell("mv away disk; kepler reset")?;
    ensure!(said.contains("rotate the cluster key") && said.contains("disk/notes"), "{said}");
    let rest = flat.shell("find disk .config .local/share -mindepth 1 ! -name kepler")?;
    ensure!(rest == "disk/notes\n", "{rest}");
    ensure!(first.shell("kepler cat probe | wc -c")? == "100000\n");
    Ok(())
}

#[tokio::test]
async fn a_reinstalled_machine_is_offered_its_old_place() -> Result<()> {
    demand("script")?;
    let homes = Homes::new(&[Router::None; 3])?;
    let [first, second, third] = founded(&homes)?;
    second.run(&["join", &first.invite(&[])?, "--name", "second"])?;
    third.run(&["join", &first.invite(&[])?])?;
    let name = third.setting("NODE_ID")?;
    let reinstall = async || {
        third.run(&["reset", "--force"])?;
        let is_dead =
            async || first.run(&["status"]).is_ok_and(|said| said.contains(&format!("{name} is dead")));
        eventually("it is dead", is_dead).await?;
        first.invite(&[])
    };
    let invitation = reinstall().await?;
    let said = third.shell(&format!(
        "echo y | script -qec 'stty cols 200 rows 24; kepler join {invitation}' /dev/null"
    ))?;
    ensure!(said.contains("take its place?") && third.setting("NODE_ID")? == name, "{said}");
    writes_to_all(&third).await?;

    let invitation = reinstall().await?;
    let said = third.shell(&format!("kepler join {invitation} 2>&1"))?;
    ensure!(said.contains(&format!("kepler cluster forget {name}")), "{said}");
    ensure!(third.setting("NODE_ID")? == format!("{name}-2"), "a script never takes a place by accident");
    first.run(&["cluster", "forget", &name])?;
    let is_well = async || first.run(&["doctor"]).is_ok();
    eventually("doctor no longer misses the forgotten member", is_well).await
}

#[test]
fn start_names_mistyped_settings_and_status_shows_the_cluster() -> Result<()> {
    let homes = Homes::new(&[Router::None])?;
    let [machine] = founded(&homes)?;
    let said =
        machine.shell("kepler stop; printf 'capacity=500GB\\nZONE: attic\\n' >> $ENV; kepler start 2>&1")?;
    ensure!(said.contains("did you mean CAPACITY?") && said.contains("write ZONE=VALUE"), "{said}");
    let log = fs::read_to_string(machine.path(".local/state/kepler/node.log"))?;
    ensure!(log.contains("capacity: is no setting and has no effect; did you mean CAPACITY?"), "{log}");

    let said = machine.shell("until echo x | kepler put -q - x; do sleep 0.1; done; kepler status")?;
    for part in ["health  at risk", "files   1 file", " used, ", "first  alive"] {
        ensure!(said.contains(part), "{part:?} in {said}");
    }

    let said = machine.shell("kepler doctor | head -n 1")?;
    ensure!(said.contains("CAPACITY") || said.contains("ZONE"), "a lone node's usual risk leads: {said}");

    // The gateway of a machine with a public address listens on loopback alone.
    let check = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/healthcheck");
    let check = format!("BIND_ADDR={} {}", homes.public_address(0), check.display());
    machine.shell(&format!("HTTP_BIND_ADDR=127.0.0.1 {check}; if {check}; then exit 1; fi"))?;

    let journal = "kepler stop >/dev/null; set -a; . <(grep -v ZONE $ENV); : > journal; JOURNAL_STREAM=$(stat -c %d:%i journal)";
    let log =
        machine.shell(&format!("{journal}; BIND_ADDR=192.0.2.7 kepler-node 2>>journal || cat journal"))?;
    ensure!(
        log.starts_with("<4>") && log.lines().last().is_some_and(|line| line.starts_with("<3>")),
        "{log}"
    );
    Ok(())
}

#[test]
fn start_and_reset_report_a_taken_port_and_a_missing_data_directory() -> Result<()> {
    let homes = Homes::new(&[Router::None])?;
    let [machine] = founded(&homes)?;
    let said = machine.shell(
        "kepler stop; python3 -m http.server 3000 >/dev/null 2>&1 & trap \"kill $!; wait\" EXIT
         until ss -lnt | grep -q :3000; do sleep 0.1; done
         kepler start 2>&1 || echo start: $?; kepler doctor || echo doctor: $?",
    )?;
    ensure!(["HTTP_PORT: listen", "start: 1", "doctor: 5"].iter().all(|part| said.contains(part)), "{said}");

    let said = machine
        .shell("mv .local/share/kepler disk; kepler start 2>&1; kepler stop; rm -r .local/share/kepler")?;
    ensure!(said.contains("mount the disk"), "{said}");
    let report = machine.json(&["reset", "--force"])?;
    let lists_data = |list: &str| report[list].to_string().contains(".local/share/kepler");
    ensure!(lists_data("kept") && !lists_data("removed"), "{report}");
    Ok(())
}

#[test]
fn a_line_of_fstab_mounts_before_any_node_is_up() -> Result<()> {
    demand_device("/dev/fuse")?;
    let homes = Homes::new(&[Router::None])?;
    let [machine] = founded(&homes)?;
    machine.shell("echo kept | kepler put -q - photos/f; kepler stop; mkdir at")?;
    machine.fails(5, "no response", &["mount", "at"])?;
    machine.succeeds(machine.command("sh").args([
        "-c",
        "kepler mount \"$0\" at && umount at",
        "--offline",
    ]))?;
    let script = "kepler kepler:photos at -o rw,_netdev,nofail; trap 'umount at' EXIT; mountpoint -q at
                  cat at/f > read & kepler start >/dev/null; wait $!; cat read";
    ensure!(machine.shell(script)? == "kept\n");
    Ok(())
}
