//! What history costs: overwrites and deletes, a restore, listings beside many past versions, and a database on a mount.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_protocol::api::{FolderUsage, Health, HistoryUsages, Listing};
use kepler_protocol::time::UnixMillis;
use kepler_tests::cluster::{Cluster, binary, random_bytes};
use kepler_tests::mount::Mount;
use kepler_tests::programs::demand;

use crate::meter::{Meter, Spent, peak_mib};
use crate::{CLIENTS, quantiles};

/// Live files in the folder that is listed, and in each folder that is copied.
const LISTED: usize = 10_000;

/// Thinning counts as finished when the number of versions has not changed for this long.
const THINNED_AFTER: Duration = Duration::from_secs(15);

/// How much is measured. A part whose size is 0 is left out.
pub struct Sizes {
    /// How often overwrites and deletes are measured.
    pub rounds: usize,
    /// Files that are overwritten and deleted in each round.
    pub changed: usize,
    /// Files that are restored.
    pub restored: usize,
    /// Past versions beside which names are listed.
    pub records: usize,
    /// SQLite's transactions on a mount.
    pub transactions: usize,
}

/// Prints a table.
pub async fn measure(Sizes { rounds, changed, restored, records, transactions }: Sizes) -> Result<()> {
    println!("\n## History\n");
    println!("| what | figure | aim | CPU s, nodes | peak memory of a node |");
    println!("| --- | --- | --- | --- | --- |");
    if changed > 0 {
        writes(rounds, changed).await?;
    }
    if restored > 0 {
        restore(restored).await?;
    }
    if records > 0 {
        listings(records).await?;
    }
    if transactions > 0 {
        database(transactions).await?;
    }
    Ok(())
}

/// Alternates between clusters without and with history, so that both meet the same conditions.
async fn writes(rounds: usize, changed: usize) -> Result<()> {
    // By operation, then without and with history.
    let mut rates: [[Vec<f64>; 2]; 2] = Default::default();
    for round in 1..=rounds {
        for (setting, (days, label)) in [("0", "without"), ("30", "with")].into_iter().enumerate() {
            let cluster = Cluster::start_with(3, &[("HISTORY_DAYS", days)]).await?;
            put_all(&cluster, "d", changed, 0).await?;
            for (operation, verb) in ["overwrite", "delete"].into_iter().enumerate() {
                let meter = Meter::start(&cluster).await?;
                match verb {
                    "overwrite" => put_all(&cluster, "d", changed, 1).await?,
                    _ => delete_all(&cluster, "d", changed).await?,
                }
                let spent = meter.stop(&cluster).await?;
                let rate = changed as f64 / spent.elapsed.as_secs_f64();
                rates[operation][setting].push(rate);
                let what = format!("{verb} 4 KiB {label} history, {CLIENTS} clients, run {round}");
                row(&cluster, &what, &format!("{rate:.0}/s"), "", Some(&spent))?;
            }
        }
    }
    for (verb, [without, with]) in ["overwrites", "deletes"].into_iter().zip(rates) {
        let share = 100.0 * median(with)? / median(without)?;
        println!("| {verb} with history, median rate | {share:.0} % of that without | 90 % | | |");
    }
    Ok(())
}

async fn restore(files: usize) -> Result<()> {
    let cluster = Cluster::start(3).await?;
    put_all(&cluster, "d", files, 0).await?;
    let before = UnixMillis::from(SystemTime::now()).to_string();
    kepler(&cluster, &["rm", "-r", "d"])?;
    let meter = Meter::start(&cluster).await?;
    kepler(&cluster, &["restore", "-r", "d", "--at", &before])?;
    let spent = meter.stop(&cluster).await?;
    ensure!(cluster.nodes[1].list().await?.len() == files, "not all files are back");
    let rate = format!("{:.0} names/s", files as f64 / spent.elapsed.as_secs_f64());
    row(&cluster, &format!("restore -r --at, {files} deleted files"), &rate, "2,000/s", Some(&spent))
}

/// On one node, since every node has all records. They sort between the live names.
async fn listings(records: usize) -> Result<()> {
    let cluster = Cluster::start(1).await?;
    put_all(&cluster, "d", LISTED, 0).await?;
    kepler(&cluster, &["cp", "-r", "d", "seed"])?;
    let what = format!("list a page of 1,000 of {LISTED} live names");
    row(&cluster, &format!("{what}, no history"), &time_listings(&cluster).await?, "", None)?;
    for copy in 0..records.div_ceil(LISTED) {
        let folder = format!("d/{}-gone/", copy * 97 % LISTED);
        kepler(&cluster, &["cp", "-r", "seed", &format!("{folder}{copy}")])?;
        kepler(&cluster, &["rm", "-r", &folder])?;
    }
    let health: Health = cluster.nodes[0].json("/v1/health").await?;
    let kept = health.history.context("history is on")?.versions;
    ensure!(kept >= records as u64, "only {kept} past versions are kept");
    let what = format!("{what}, beside {kept} past versions");
    row(&cluster, &what, &time_listings(&cluster).await?, "no slower; 200 MiB", None)
}

async fn time_listings(cluster: &Cluster) -> Result<String> {
    let (mut times, mut after) = (Vec::new(), String::new());
    for _ in 0..300 {
        let started = Instant::now();
        let page: Listing = cluster.nodes[0].json(&format!("/v1/files?prefix=d/&after={after}")).await?;
        times.push(started.elapsed());
        after = page.next.unwrap_or_default();
    }
    Ok(quantiles(&mut times))
}

async fn database(transactions: usize) -> Result<()> {
    let what = format!("history of SQLite on a mount after {transactions} transactions");
    let mut mount = match demand("sqlite3").and_then(|()| Mount::prepare()) {
        Ok(mount) => mount,
        Err(missing) => {
            println!("| {what} | {missing} | | | |");
            return Ok(());
        }
    };
    let cluster = Cluster::start(3).await?;
    mount.start(&cluster.nodes[0].url(), &[])?;
    let script = tempfile::NamedTempFile::new()?;
    let inserts = "INSERT INTO log VALUES (hex(randomblob(50)));\n".repeat(transactions);
    std::fs::write(&script, format!("CREATE TABLE log (note);\n{inserts}"))?;
    let (mut sqlite, started) = (mount.command("sqlite3"), Instant::now());
    ensure!(sqlite.arg("-bail").arg(mount.path("log.db")).stdin(script.reopen()?).status()?.success());
    let minutes = started.elapsed().as_secs_f64() / 60.0;
    mount.terminate()?;
    let mut last = usage(&cluster).await?.versions;
    let FolderUsage { versions, bytes, .. } = loop {
        tokio::time::sleep(THINNED_AFTER).await;
        let now = usage(&cluster).await?;
        if std::mem::replace(&mut last, now.versions) == now.versions {
            break now;
        }
    };
    let figure = format!("{versions} versions, {:.1} MB, of {minutes:.1} minutes", bytes as f64 / 1e6);
    row(&cluster, &what, &figure, "a few a minute", None)
}

async fn put_all(cluster: &Cluster, folder: &str, files: usize, round: u64) -> Result<()> {
    let put = async |number: usize| {
        let node = &cluster.nodes[number % cluster.nodes.len()];
        node.put(&format!("{folder}/{number}"), random_bytes(round << 32 | number as u64, 4096))
            .await
            .map(drop)
    };
    stream::iter(0..files).map(put).buffer_unordered(CLIENTS).try_collect().await
}

async fn delete_all(cluster: &Cluster, folder: &str, files: usize) -> Result<()> {
    let delete = async |number: usize| {
        let node = &cluster.nodes[number % cluster.nodes.len()];
        node.client()
            .delete(node.file_url(&format!("{folder}/{number}")))
            .send()
            .await?
            .error_for_status()?;
        anyhow::Ok(())
    };
    stream::iter(0..files).map(delete).buffer_unordered(CLIENTS).try_collect().await
}

async fn usage(cluster: &Cluster) -> Result<FolderUsage> {
    let usages: HistoryUsages = cluster.nodes[0].json("/v1/history/usage").await?;
    usages.folders.into_iter().next().context("the usage of the whole store")
}

fn kepler(cluster: &Cluster, args: &[&str]) -> Result<()> {
    let mut command = Command::new(binary("kepler"));
    command.args(["--url", &cluster.nodes[0].url()]).args(args).env_remove("KEPLER_TOKEN");
    ensure!(command.stdin(Stdio::null()).stdout(Stdio::null()).status()?.success(), "kepler {args:?}");
    Ok(())
}

fn median(mut values: Vec<f64>) -> Result<f64> {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().context("no round was measured")
}

fn row(cluster: &Cluster, what: &str, figure: &str, aim: &str, spent: Option<&Spent>) -> Result<()> {
    let cpu = spent.map_or_else(String::new, |spent| format!("{:.1}", spent.user + spent.system));
    println!("| {what} | {figure} | {aim} | {cpu} | {} MiB |", peak_mib(cluster)?);
    Ok(())
}
