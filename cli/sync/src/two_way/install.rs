//! `--install` and `--uninstall`. The installed command has no secret: it uses the saved login.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use kepler_local::links::make_folder;
use kepler_local::platform::autostart;
use kepler_protocol::api::Durability;
use kepler_requests::login::{self, Given, Login};
use kepler_requests::{Client, Failure};
use kepler_terminal::output::Output;
use serde_json::json;

use super::Config;
use super::feed::check_access;
use super::home::Home;
use super::state::State;
use super::status::check_folder;
use crate::flags::{RuleArg, Sync};

pub async fn install(
    client: &Client,
    output: &Output,
    sync: &Sync,
    local: &Path,
    config: &Config,
) -> Result<()> {
    let saved = Login::choose(Given::default(), Login::load(&login::path()?)?);
    let why =
        "a sync in the background uses the saved login: run `kepler login` with this address and key first";
    ensure!(
        saved.is_for(&client.login().url) && saved.token == client.login().token,
        Failure::Usage(why.to_owned())
    );
    check_access(&Client::new(&saved)?, &config.prefix).await?;
    let has_state = Home::of(local)?.has_state()?;
    make_folder(local)?;
    let home = Home::of(local)?;
    if has_state {
        check_folder(&State::open(&home.database())?, &home, &config.prefix)?;
    }
    let mut command = vec![absolute(&std::env::current_exe()?)?];
    command.extend(["sync", "--two-way", "--watch"].map(str::to_owned));
    command.extend([absolute(&home.root)?, format!("kepler:{}", config.prefix)]);
    command.extend(config.bwlimit.map(|rate| format!("--bwlimit={rate}")));
    command.extend((config.durability == Durability::All).then(|| "--durability=all".to_owned()));
    command.extend(config.quiet.then(|| "--quiet".to_owned()));
    for rule in &sync.rules.0 {
        command.push(argument(rule)?);
    }
    let file = autostart::install(&name(&home), &command)
        .context("the sync cannot start at login, so run it with --watch instead")?;
    output.print(&json!({ "installed": file.to_string_lossy() }), |_| {
        format!(
            "installed {}; `kepler sync --status \"{}\"` shows its progress",
            file.display(),
            local.display()
        )
    })
}

pub fn uninstall(output: &Output, local: &Path) -> Result<()> {
    let home = Home::of(local)?;
    let absent = || Failure::NotFound(format!("no sync is installed for {}", local.display()));
    let file = autostart::uninstall(&name(&home))?.ok_or_else(absent)?;
    let running = home.is_running();
    output.print(&json!({ "uninstalled": file.to_string_lossy(), "running": running }), |_| {
        let rest = if running { "; a sync is still running: close its window to stop it" } else { "" };
        format!("removed {}{rest}", file.display())
    })
}

fn name(home: &Home) -> String {
    format!("kepler-sync-{}", home.id())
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
