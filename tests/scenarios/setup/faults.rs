//! Three homes that break in one way at a time. `kepler doctor` names the true cause first, and its fix mends it.

use anyhow::{Context as _, Result, ensure};
use kepler_tests::homes::{Homes, Router};
use kepler_tests::machine::Machine;
use kepler_tests::waits::eventually;
use serde_json::Value;

use crate::reachability::faked_clock;

const RESTART: &str = "kepler stop; kepler start";

/// The first has forwarded ports, and the others are behind NATs.
fn three_homes() -> Result<Homes> {
    Homes::new(&[Router::PortForwarding, Router::SymmetricNat, Router::SymmetricNat])
}

async fn set_up(homes: &Homes) -> Result<[Machine<'_>; 3]> {
    let machines: [Machine; 3] = Machine::all(homes)?;
    machines[0].run(&["init", "--name", "nas", "--address", &Homes::host_name(0)])?;
    for (machine, name) in machines[1..].iter().zip(["flat", "attic"]) {
        // On one kernel and with one private address, they would count as one machine.
        machine.run(&["join", &machines[0].invite(&[])?, "--name", name, "--set", "ZONE=homes"])?;
    }
    is_mended(&machines[2]).await?;
    Ok(machines)
}

fn doctor(machine: &Machine) -> Result<(Option<i32>, Value)> {
    let output = machine.spawn(&["doctor", "--json"])?.wait_with_output()?;
    Ok((output.status.code(), serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))?))
}

/// Waits until the leading cause has these words in its problem and its fix.
async fn finds(machine: &Machine<'_>, problem: &str, fix: &str) -> Result<()> {
    let has = |text: &Value, words| text.as_str().is_some_and(|text| text.contains(words));
    let leads = async || {
        doctor(machine).is_ok_and(|(code, report)| {
            code != Some(0) && has(&report["cause"]["problem"], problem) && has(&report["cause"]["fix"], fix)
        })
    };
    eventually(problem, leads).await.with_context(|| format!("{:?}", doctor(machine)))
}

async fn is_mended(machine: &Machine<'_>) -> Result<()> {
    let is_well = async || {
        doctor(machine).is_ok_and(|(code, report)| code == Some(0) && report["cause"].is_null())
            && machine.run(&["health"]).is_ok()
            && machine.shell("date | kepler put -q --durability all - probe").is_ok()
    };
    eventually("all is well", is_well).await.with_context(|| format!("{:?}", doctor(machine)))
}

#[tokio::test]
async fn doctor_finds_why_a_node_does_not_run() -> Result<()> {
    let homes = three_homes()?;
    let [_nas, flat, _attic] = set_up(&homes).await?;
    let occupy = "python3 -m http.server 5000 >/dev/null 2>&1 & echo $! > pid; until ss -lnt | grep -q :5000; do sleep 0.1; done";
    let free = "kill $(cat pid); while ss -lnt | grep -q :5000; do sleep 0.1; done";
    let other_cluster = format!("echo CLUSTER_ID={} >> $ENV; ! kepler start", "1".repeat(32));
    for (fault, problem, fix, mend) in [
        (":", "node is not running", "`kepler start`", ":"),
        ("echo CAPACITY=plenty >> $ENV", "CAPACITY", "kepler.env", "sed -i '$d' $ENV"),
        (occupy, "cannot listen on port 5000", "stop the program", free),
        ("mv .local/share/kepler disk", "holds no node", "mount its disk", "mv disk .local/share/kepler"),
        (&other_cluster, "has exited: CLUSTER_ID is 1111", "`kepler start`", "sed -i '$d' $ENV"),
    ] {
        flat.shell(&format!("kepler stop; {fault}"))?;
        let output = flat.spawn(&["doctor"])?.wait_with_output()?;
        let said = String::from_utf8(output.stdout)?;
        let lines: Vec<&str> = said.lines().collect();
        ensure!(
            output.status.code() == Some(5) && lines[0].contains(problem) && lines[1].contains(fix),
            "{said}"
        );
        flat.shell(&format!("{mend}; kepler start"))?;
        is_mended(&flat).await.context(problem)?;
    }
    Ok(())
}

#[tokio::test]
async fn doctor_finds_the_wrong_setting_of_a_running_node() -> Result<()> {
    let homes = three_homes()?;
    let [_nas, _flat, attic] = set_up(&homes).await?;
    let settings = std::fs::read_to_string(attic.settings_file())?;
    let wrong_clock = faked_clock("-3h")?.map(|(name, value)| format!("{name}={value}")).join("\n");
    for (lines, problem, fix) in [
        ("HISTORY_DAY=30", "did you mean HISTORY_DAYS?", "kepler.env"),
        (
            &format!("CLUSTER_KEY={}", "a7".repeat(32)),
            "CLUSTER_KEY is not the key",
            "copy it from another member",
        ),
        ("API_TOKEN=a-token-of-this-machine", "different API tokens", "the same API_TOKEN"),
        ("MIN_FREE_MB=100000000", "attic is full", "add a disk"),
        (&wrong_clock, "the clock of attic is 3 hours behind", "time synchronization"),
    ] {
        std::fs::write(attic.settings_file(), format!("{settings}{lines}\n"))?;
        attic.shell(RESTART)?;
        finds(&attic, problem, fix).await?;
        std::fs::write(attic.settings_file(), &settings)?;
        attic.shell(RESTART)?;
        is_mended(&attic).await.context(problem)?;
    }
    Ok(())
}

#[tokio::test]
async fn doctor_finds_the_broken_part_of_the_network() -> Result<()> {
    let homes = three_homes()?;
    let [nas, flat, attic] = set_up(&homes).await?;

    homes.stop_forwarding(0, &["tcp dport 5000", "udp dport 4000"])?;
    nas.shell(RESTART)?;
    finds(&nas, "no member reaches nas", "forwards TCP 5000 and UDP 4000 to 192.168.1.2").await?;
    finds(&flat, "nas cannot be reached at home-0.test", "on the machine of nas").await?;
    let report = doctor(&nas)?.1.to_string();
    ensure!(!report.contains("flat does not answer"), "a healthy machine is blamed: {report}");

    homes.stop_forwarding(0, &["udp dport 4000"])?;
    flat.shell(RESTART)?;
    finds(&flat, "does not answer on UDP 4000", "forward and open UDP 4000").await?;
    homes.stop_forwarding(0, &[])?;
    is_mended(&flat).await?;

    // A node also starts without a network, and without its name.
    attic.shell(&format!("ip route del default; {RESTART}"))?;
    finds(&attic, "this machine has no network", "cable").await?;
    ensure!(!attic.run(&["cat", "probe"])?.is_empty(), "its files can be read at home");
    attic.shell("ip route add default via 192.168.1.1")?;
    is_mended(&attic).await?;

    homes.withdraw_names()?;
    nas.shell(RESTART)?;
    finds(&nas, "own name home-0.test does not resolve", "DNS").await?;
    ensure!(!nas.run(&["cat", "probe"])?.is_empty(), "its files can be read at home");
    homes.publish_names()?;
    is_mended(&nas).await
}

#[tokio::test]
async fn doctor_finds_a_stale_forward_although_a_machine_in_the_same_home_answers() -> Result<()> {
    let homes = Homes::new(&[
        Router::PortForwarding,
        Router::OfFirstHome,
        Router::SymmetricNat,
        Router::SymmetricNat,
    ])?;
    let machines: [Machine; 4] = Machine::all(&homes)?;
    let nas = &machines[0];
    nas.run(&["init", "--name", "nas", "--address", &Homes::host_name(0)])?;
    for (machine, name) in machines[1..].iter().zip(["desk", "flat", "attic"]) {
        machine.run(&["join", &nas.invite(&[])?, "--name", name, "--set", "ZONE=homes"])?;
    }
    homes.stop_forwarding(0, &["tcp dport 5000", "udp dport 4000"])?;
    nas.shell(RESTART)?;
    finds(nas, "no member outside this home reaches nas", "restart the router").await
}
