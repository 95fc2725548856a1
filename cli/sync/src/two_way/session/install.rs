//! `--install` and `--uninstall`. The installed command has no secret: it uses the saved login.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kepler_local::platform::{autostart, desktop, files};
use kepler_protocol::api::Durability;
use kepler_protocol::time::UnixMillis;
use kepler_requests::login::{self, Login, LoginOptions};
use kepler_requests::{Client, Failure};
use kepler_terminal::output::Output;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::locked_folder::Folder;
use crate::flags::{RuleArg, Sync};
use crate::two_way::Config;
use crate::two_way::feed::Access;
use crate::two_way::state::{Home, Settings};
use crate::two_way::status::{Condition, Summary, log};

/// How long the installed sync may take to open the folder.
const MAX_START: Duration = Duration::from_secs(60);

/// Between looks at its status.
const TICK: Duration = Duration::from_millis(500);

pub async fn install(
    client: &Client,
    output: &Output,
    sync: &Sync,
    local: &Path,
    config: &Config,
) -> Result<()> {
    let saved = Login::choose(LoginOptions::default(), Login::load(&login::path()?)?);
    let why =
        "a sync in the background uses the saved login: run `kepler login` with this address and key first";
    ensure!(
        saved.is_for(&client.login().url) && saved.token == client.login().token,
        Failure::Usage(why.to_owned())
    );
    Access::of(&Client::new(&saved)?, &config.prefix).await?;
    if Home::of(local)?.is_running() {
        let home = Home::of(local)?;
        Settings::load(&home)?.check_folder(&home, config)?;
    } else {
        // What would stop the sync is reported here, where the user sees it.
        Folder::open(local, config, output)?.pair(client, config).await?;
    }
    let home = Home::of(local)?;
    let earlier_start = Summary::of(&home)?.status.started_at;
    let mut command = vec![absolute(&std::env::current_exe()?)?];
    command.extend(["sync", "--two-way", "--watch"].map(str::to_owned));
    command.extend([absolute(&home.root)?, format!("kepler:{}", config.prefix)]);
    command.extend(config.bwlimit.map(|rate| format!("--bwlimit={rate}")));
    command.extend((config.durability == Durability::All).then(|| "--durability=all".to_owned()));
    command.extend(config.quiet.then(|| "--quiet".to_owned()));
    for rule in &sync.rules.0 {
        command.push(argument(rule)?);
    }
    let log = log::path(&home)?;
    files::create_private_folder(&log.with_file_name(""))
        .with_context(|| format!("create {}", log.display()))?;
    let log = absolute(&log)?;
    let file = autostart::install(&home.service_name(), &command, &log)
        .context("the sync cannot start at login, so run it with --watch instead")?;
    output.print(&json!({ "installed": file.to_string_lossy(), "log": log }), |_| {
        format!("installed {}; its log is {log}", file.display())
    })?;
    if !desktop::is_graphical() && autostart::ends_at_logout() {
        output.note(
            "warning: the sync runs only while you are logged in; to start it at boot and keep it running, run \
             `sudo loginctl enable-linger $USER`",
        );
    }
    output.note("waiting for the first pass; after Ctrl-C the sync continues in the background");
    let summary =
        await_first_pass(output, &home, earlier_start).await.with_context(|| format!("see {log}"))?;
    ensure!(
        summary.is_healthy(),
        "the sync is installed, but its first pass is incomplete ({}): see `kepler sync --status \"{}\"`",
        summary.activity(),
        local.display()
    );
    output.note(&summary.activity());
    Ok(())
}

pub fn uninstall(output: &Output, local: &Path) -> Result<()> {
    let home = Home::of(local)?;
    let absent = || Failure::NotFound(format!("no sync is installed for {}", local.display()));
    let file = autostart::uninstall(&home.service_name())?.ok_or_else(absent)?;
    let running = home.is_running();
    output.print(&json!({ "uninstalled": file.to_string_lossy(), "running": running }), |_| {
        let rest = if running { "; a sync is still running: close its window to stop it" } else { "" };
        format!("removed {}{rest}", file.display())
    })
}

/// Waits until a sync has started after `earlier_start`, and has ended its first pass or cannot go on.
async fn await_first_pass(
    output: &Output,
    home: &Home,
    earlier_start: Option<UnixMillis>,
) -> Result<Summary> {
    let deadline = Instant::now() + MAX_START;
    let bar = output.progress("synchronized", None);
    let ended = loop {
        sleep(TICK).await;
        let summary = Summary::of(home)?;
        if summary.status.started_at == earlier_start {
            ensure!(
                Instant::now() < deadline,
                "the installed sync has not started, or another one holds the folder"
            );
        } else if summary.status.first_pass_done
            || summary.status.condition != Condition::Working
            || summary.has_exited()
        {
            break summary;
        }
        bar.set_position(summary.status.progress.bytes_done);
    };
    bar.finish_and_clear();
    Ok(ended)
}

fn argument(RuleArg { value, include, is_file }: &RuleArg) -> Result<String> {
    let flag = if *include { "include" } else { "exclude" };
    if !is_file {
        return Ok(format!("--{flag}={value}"));
    }
    let why = format!("with --install, --{flag}-from needs a regular file");
    ensure!(value != "-" && Path::new(value).is_file(), Failure::Usage(why));
    Ok(format!("--{flag}-from={}", absolute(Path::new(value))?))
}

fn absolute(path: &Path) -> Result<String> {
    let path = std::path::absolute(path)?;
    Ok(path.to_str().with_context(|| format!("{} is not UTF-8", path.display()))?.to_owned())
}
