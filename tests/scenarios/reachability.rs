//! Three homes: members behind NATs, relays, hole punching, port forwarding, and addresses that change.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use kepler_protocol::api::{self, LinkPath};
use kepler_tests::cluster::{API_TOKEN, Cluster, Node, binary, full_or, is_full, random_bytes};
use kepler_tests::homes::{Homes, Router};
use kepler_tests::mount::Mount;
use kepler_tests::signed;
use kepler_tests::waits::{PROBES, eventually, until_counted};
use reqwest::{Method, StatusCode};
use tokio::task::JoinHandle;

const MIB: usize = 1 << 20;

async fn start(cluster: &mut Cluster) -> Result<()> {
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    cluster.settle().await
}

async fn member(at: &Node, id: &str) -> Option<api::MemberInfo> {
    let cluster: api::Cluster = at.json("/v1/cluster").await.ok()?;
    cluster.members.into_iter().find(|member| member.id.as_str() == id)
}

/// Runs `kepler` against a node, and returns what it prints.
fn kepler(node: &Node, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new(binary("kepler"));
    let output =
        command.env("KEPLER_URL", node.url()).env("KEPLER_TOKEN", API_TOKEN).args(arguments).output()?;
    ensure!(output.status.success(), "kepler {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Waits until the API, the metrics and `kepler cluster status` of the second node show this path to the third.
async fn await_path(cluster: &Cluster, path: LinkPath) -> Result<()> {
    let node = &cluster.nodes[1];
    let (word, gauge) = if path == LinkPath::Relayed { ("relayed", 1.0) } else { ("direct", 0.0) };
    let is_row = |row: &str| row.starts_with("node-c") && row.contains(word);
    eventually(&format!("the link is {word}"), async || {
        member(node, "node-c").await.is_some_and(|other| other.path == Some(path) && other.relays.len() == 1)
            && node.metric("kepler_link_relayed", "node-c").await.is_ok_and(|value| value == gauge)
            && kepler(node, &["cluster", "status"]).is_ok_and(|table| table.lines().any(is_row))
    })
    .await
    .inspect_err(|_| cluster.print_logs())
}

/// Waits until each running node has accepted a write at this durability.
async fn await_writes(cluster: &Cluster, durability: &str) -> Result<()> {
    let query = format!("?durability={durability}");
    for node in cluster.nodes.iter().filter(|node| node.pid().is_some()) {
        eventually(&format!("{} accepts a write at {durability}", node.id), async || {
            let response = node.try_put("probe", &query, random_bytes(fastrand::u64(..), 100_000)).await;
            response.is_ok_and(|response| response.status() == StatusCode::OK)
        })
        .await
        .inspect_err(|_| cluster.print_logs())?;
    }
    Ok(())
}

/// Clients that write through every node while things go wrong, and remember what was acknowledged.
struct Writers {
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<Vec<u64>>>,
}

impl Writers {
    fn start(cluster: &Cluster) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let spawn = |(node, first): (&Node, u64)| {
            let (client, folder, stop) = (node.client().clone(), node.file_url("written"), stop.clone());
            tokio::spawn(async move {
                let mut acknowledged = Vec::new();
                for number in (first << 32..).take_while(|_| !stop.load(Ordering::Relaxed)) {
                    let response =
                        client.put(format!("{folder}/{number}")).body(Self::body(number)).send().await;
                    acknowledged
                        .extend(response.is_ok_and(|r| r.status() == StatusCode::OK).then_some(number));
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
                acknowledged
            })
        };
        let tasks = cluster.nodes.iter().zip(0..).map(spawn).collect();
        Self { stop, tasks }
    }

    fn body(number: u64) -> Bytes {
        random_bytes(number, [100_000, 1_000][number as usize % 2])
    }

    /// Stops them, and reads every acknowledged file through every node.
    async fn verify(self, cluster: &Cluster) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        let acknowledged = futures::future::try_join_all(self.tasks).await?.concat();
        ensure!(!acknowledged.is_empty(), "no write was acknowledged");
        for node in &cluster.nodes {
            for number in &acknowledged {
                ensure!(
                    node.get(&format!("written/{number}")).await? == Self::body(*number),
                    "{number} differs"
                );
            }
        }
        println!("{} acknowledged files were read through every node", acknowledged.len());
        Ok(())
    }
}

/// Stores mixed files through the second node, a third each by `kepler`, S3 and a mount, and reads all of them through
/// the third node in all three ways. Returns their size: 1 GiB with `FULL=1`.
async fn exchange_files(cluster: &Cluster) -> Result<u64> {
    let (writer, reader) = (&cluster.nodes[1], &cluster.nodes[2]);
    let mut sizes = vec![0, 1_000, 70_000, 2 * MIB];
    if is_full() {
        sizes.extend([200 * MIB].into_iter().chain([9 * MIB; 12]).chain([MIB / 2; 62]).chain([4_000; 100]));
    }
    let key = signed::Key { id: "root".into(), secret: API_TOKEN.into() };
    let s3 = |node: &Node, method, name: &str| {
        signed::request(node.client(), method, &node.url(), &format!("/homes/{name}"), "", &key)
    };
    let local = tempfile::tempdir()?;
    let text = |path: &Path| path.display().to_string();
    kepler(writer, &["mkdir", "homes"])?;
    let mount = Mount::new(&writer.url(), &["--token", API_TOKEN])?;
    let mut files = BTreeMap::new();
    for (seed, (size, way)) in
        (0..).zip(sizes.iter().flat_map(|size| ["cli", "s3", "mount"].map(|way| (*size, way))))
    {
        let (name, bytes) = (format!("{way}-{seed}"), random_bytes(seed, size));
        match way {
            "cli" => {
                let file = local.path().join("upload");
                fs::write(&file, bytes)?;
                kepler(writer, &["put", &text(&file), &format!("homes/{name}")])?;
            }
            "s3" => drop(s3(writer, Method::PUT, &name).body(bytes).send().await?.error_for_status()?),
            _ => fs::write(mount.path(&format!("homes/{name}")), bytes)?,
        }
        files.insert(name, (seed, size));
    }
    mount.end()?;

    let downloads = local.path().join("downloads");
    kepler(reader, &["get", "-r", "homes", &text(&downloads)])?;
    let mount = Mount::new(&reader.url(), &["--token", API_TOKEN])?;
    for (name, (seed, size)) in &files {
        let bytes = random_bytes(*seed, *size);
        ensure!(fs::read(downloads.join(name))? == bytes, "{name} by kepler");
        ensure!(s3(reader, Method::GET, name).send().await?.bytes().await? == bytes, "{name} by S3");
        ensure!(fs::read(mount.path(&format!("homes/{name}")))? == bytes, "{name} on a mount");
    }
    mount.end()?;
    Ok(files.values().map(|(_, size)| *size as u64).sum())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_homes_connect_directly_by_hole_punching_and_outlast_their_relay() -> Result<()> {
    let homes = Homes::new(&[Router::PortForwarding, Router::Nat, Router::Nat])?;
    let mut cluster = homes.cluster(&[]).await?;
    start(&mut cluster).await?;
    await_path(&cluster, LinkPath::Direct).await?;
    let before = homes.uplink_bytes(0)?;
    let size = exchange_files(&cluster).await?;
    let relayed = homes.uplink_bytes(0)? - before;
    println!("{size} bytes were stored, and the relay sent {relayed}");
    ensure!(relayed < size * 3 / 4, "the relay sent {relayed} bytes for files of {size}");

    let writers = Writers::start(&cluster);
    cluster.nodes[0].kill();
    eventually("the relay is dead", async || {
        cluster.nodes[1].sees("node-a").await == Some(api::Status::Dead)
    })
    .await?;
    await_writes(&cluster, "quorum").await?;
    cluster.nodes[0].start()?;
    await_writes(&cluster, "all").await?;
    writers.verify(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn two_homes_that_defeat_hole_punching_use_the_relay_also_after_its_return() -> Result<()> {
    let homes = Homes::new(&[Router::None, Router::SymmetricNat, Router::SymmetricNat])?;
    let mut cluster = homes.cluster(&[]).await?;
    start(&mut cluster).await?;
    await_path(&cluster, LinkPath::Relayed).await?;
    eventually("health names the only relay", async || {
        let warns = |reason: &String| reason.contains("node-a is the only relay for node-b, node-c");
        let health = cluster.nodes[1].json::<api::Health>("/v1/health").await;
        health.is_ok_and(|health| health.reasons.iter().any(warns))
    })
    .await?;
    let before = homes.uplink_bytes(0)?;
    let size = exchange_files(&cluster).await?;
    eventually("a copy of everything has passed the relay", async || {
        homes.uplink_bytes(0).is_ok_and(|sent| sent - before > size)
    })
    .await?;

    let writers = Writers::start(&cluster);
    await_writes(&cluster, "all").await?;
    cluster.nodes[0].kill();
    eventually("the two have lost each other", async || {
        cluster.nodes[1].sees("node-c").await == Some(api::Status::Dead)
    })
    .await?;
    cluster.nodes[0].start()?;
    await_writes(&cluster, "all").await?;
    await_path(&cluster, LinkPath::Relayed).await?;
    writers.verify(&cluster).await
}

#[tokio::test]
async fn members_behind_firewalls_find_that_they_need_a_relay_and_punch_holes() -> Result<()> {
    let homes = Homes::new(&[Router::None, Router::Firewall, Router::Firewall])?;
    let mut cluster = homes.cluster(&[]).await?;
    start(&mut cluster).await?;
    await_path(&cluster, LinkPath::Direct).await?;
    await_writes(&cluster, "all").await
}

#[tokio::test]
async fn a_relay_whose_clock_is_years_behind_serves_members_that_are_told_to_use_one() -> Result<()> {
    let homes = Homes::new(&[Router::None, Router::SymmetricNat, Router::SymmetricNat])?;
    let mut cluster = homes.cluster(&[("USE_RELAY", "always")]).await?;
    for (name, value) in faked_clock("-700d")? {
        cluster.nodes[0].set(name, &value);
    }
    start(&mut cluster).await?;
    await_writes(&cluster, "all").await
}

/// The variables that give a node a clock with this offset, such as `-2h`.
pub fn faked_clock(offset: &str) -> Result<[(&'static str, String); 3]> {
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    ensure!(fs::exists(&library)?, "{}", kepler_tests::not_here("libfaketime"));
    Ok([("LD_PRELOAD", library), ("FAKETIME", offset.into()), ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into())])
}

/// Changes the address of one home (with `FULL=1` of each in turn), and then of all at once.
/// Only the first home announces a host name.
async fn change_addresses(routers: [Router; 3], path: Option<LinkPath>) -> Result<()> {
    let mut homes = Homes::new(&routers)?;
    let mut cluster = homes.cluster(&[]).await?;
    start(&mut cluster).await?;
    let writers = Writers::start(&cluster);
    await_writes(&cluster, "all").await?;
    let changes: [&[usize]; 4] = [&[2], &[1], &[0], &[0, 1, 2]];
    for changing in changes.into_iter().step_by(full_or(1, 3)) {
        let started = std::time::Instant::now();
        homes.renumber(changing)?;
        await_writes(&cluster, "all")
            .await
            .with_context(|| format!("{routers:?}, after {changing:?} moved"))?;
        println!("{routers:?}: all nodes wrote to all {:?} after {changing:?} moved", started.elapsed());
        if let Some(path) = path {
            await_path(&cluster, path).await.with_context(|| format!("after {changing:?} moved"))?;
            println!("{routers:?}: the link was {path:?} after {:?}", started.elapsed());
        }
    }
    let announced = member(&cluster.nodes[2], "node-a").await.context("node-a is unknown")?;
    ensure!(announced.addr == homes.public_address(0).to_string(), "{announced:?}");
    ensure!(announced.host == Some(Homes::host_name(0)), "{announced:?}");
    writers.verify(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn homes_behind_nats_change_their_addresses_one_by_one_and_all_at_once() -> Result<()> {
    change_addresses([Router::PortForwarding, Router::Nat, Router::Nat], Some(LinkPath::Direct)).await?;
    if is_full() {
        let routers = [Router::None, Router::SymmetricNat, Router::SymmetricNat];
        change_addresses(routers, Some(LinkPath::Relayed)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs with FULL=1; homes behind NATs change their addresses in every run"]
async fn servers_change_their_addresses_one_by_one_and_all_at_once() -> Result<()> {
    change_addresses([Router::None; 3], None).await
}

#[tokio::test]
async fn upnp_makes_a_home_reachable_and_is_used_only_when_asked_for() -> Result<()> {
    let mut homes = Homes::new(&[Router::Nat, Router::SymmetricNat, Router::SymmetricNat])?;
    homes.offer_upnp(0, &["ppp", "permanent", "lossy"])?;
    homes.offer_upnp(1, &[])?;
    let mut cluster = homes.cluster(&[]).await?;
    cluster.nodes[0].unset("ADVERTISE_ADDR");
    cluster.nodes[0].set("UPNP", "on");
    cluster.nodes[2].set("UPNP", "on");
    start(&mut cluster).await?;
    await_writes(&cluster, "all").await?;

    let announced = member(&cluster.nodes[1], "node-a").await.context("node-a is unknown")?;
    ensure!(announced.addr == homes.public_address(0).to_string(), "{announced:?}");
    let forwarded = homes.forwarded_by_upnp(0)?;
    ensure!(forwarded == ["tcp dport 5000", "udp dport 4000"], "{forwarded:?}");
    ensure!(homes.forwarded_by_upnp(1)?.is_empty(), "UPnP is off by default");
    eventually("the node whose router has no UPnP says so", async || {
        cluster.nodes[2].log().contains("UPNP: cannot forward this node's ports: no router answers")
    })
    .await
}

#[tokio::test]
#[ignore = "waits for the router's timeout and for a renewal"]
async fn upnp_reports_a_taken_port_and_follows_the_routers_address() -> Result<()> {
    let mut homes = Homes::new(&[Router::None, Router::Nat, Router::Nat])?;
    homes.offer_upnp(1, &[])?;
    homes.offer_upnp(2, &["5000"])?;
    let mut cluster = homes.cluster(&[("UPNP", "on")]).await?;
    start(&mut cluster).await?;
    for _ in 0..2 {
        homes.renumber(&[1])?;
        let public = homes.public_address(1).to_string();
        eventually("the router's address is announced", async || {
            member(&cluster.nodes[0], "node-b").await.is_some_and(|member| member.addr == public)
        })
        .await?;
    }
    ensure!(cluster.nodes[0].log().contains("this machine has no private IPv4 address"));
    ensure!(cluster.nodes[2].log().contains("the router refuses"), "{}", cluster.nodes[2].log());
    await_writes(&cluster, "all").await
}

#[tokio::test]
async fn any_two_of_three_accept_writes_however_long_the_third_was_off() -> Result<()> {
    let mut cluster = Cluster::start_with(3, &[("FORGET_AFTER_SECS", "1")]).await?;
    cluster.nodes[1].terminate().await?;
    eventually("health says that it stays a member", async || {
        let names_command = |reason: &String| reason.ends_with("kepler cluster forget node-b");
        let health = cluster.nodes[0].json::<api::Health>("/v1/health").await;
        health.is_ok_and(|health| health.reasons.iter().any(names_command))
    })
    .await?;
    // The probes take five times `FORGET_AFTER_SECS`.
    until_counted(&cluster.nodes[0], PROBES, 10).await?;
    cluster.nodes[0].put("meanwhile", "kept").await?;
    cluster.nodes[2].terminate().await?;
    cluster.nodes[1].start()?;
    await_writes(&cluster, "quorum").await?;
    ensure!(cluster.nodes[1].get("meanwhile").await? == "kept");
    Ok(())
}
