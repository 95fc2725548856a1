//! `kepler cluster redundancy`.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use kepler_protocol::api::endpoint::{GetRedundancy, SetRedundancy};
use kepler_protocol::api::{NewRedundancy, Outlook, RedundancyPlan, RedundancyStatus};
use kepler_protocol::shard::Redundancy;
use kepler_requests::{Client, ErrorExt as _, Failure};
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::{Output, count, list, size, table};

use crate::args::Recode;

/// How often a conversion is looked at.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Waiting ends when a conversion has made no progress for this long.
const STALLED_AFTER: Duration = Duration::from_secs(900);

/// Without a progress bar, progress is printed this often.
const NOTE_EVERY: Duration = Duration::from_secs(10);

/// After this long without progress, the likeliest cause is named.
const EXPLAIN_AFTER: Duration = Duration::from_secs(20);

/// How long the node may be away meanwhile, such as for a restart.
const AWAY: Duration = Duration::from_secs(60);

/// Shows the redundancy, or plans and changes it.
pub async fn run(client: &Client, output: &Output, flags: Recode) -> Result<()> {
    let asked = GetRedundancy { fit: flags.fit, ..setting(&flags.scheme)? };
    let mut status = client.call(asked.clone()).send().await?;
    let plan = status.plan.clone();
    let to = asked.to.unwrap_or(status.redundancy);
    if to != status.redundancy
        || plan.as_ref().is_some_and(|plan| plan.outlook.is_some() || plan.refusal.is_some())
    {
        let plan = plan.as_ref().context("the node sent no plan")?;
        // The figures of a refused plan describe no possible cluster.
        let is_shown = if output.is_json() { flags.dry_run } else { plan.refusal.is_none() };
        if is_shown {
            output.print(&status, |status| comparison(status, plan))?;
        }
        if let Some(why) = &plan.refusal {
            bail!("{why}");
        }
        if flags.dry_run {
            return Ok(());
        }
        if !flags.force && is_interactive(output.is_json()) {
            require_yes(&question(&status, plan)).await?;
        }
        let options = SetRedundancy { copies: asked.copies, fit: asked.fit };
        status = client.call_with(options, &NewRedundancy { redundancy: to }).send().await?;
        if let Some(note) = majority_note(&status) {
            output.note(&note);
        }
    }
    status = confirm(client, status).await?;
    if flags.wait {
        status = wait(client, output, status).await?;
    }
    output.print(&RedundancyStatus { plan, ..status }, text)
}

/// The setting that the arguments name. A shell splits `2 + 1` into three.
fn setting(words: &[String]) -> Result<GetRedundancy, Failure> {
    if words.is_empty() {
        return Ok(GetRedundancy::default());
    }
    let text = words.join(" ");
    let lowercase = text.trim().to_lowercase();
    let number =
        ["copies", "copy"].iter().find_map(|unit| lowercase.strip_suffix(unit)).unwrap_or(&lowercase).trim();
    // `+1` is a part of a scheme, and must not mean one copy.
    if let Ok(copies @ 1..) = number.parse::<u32>()
        && !number.starts_with('+')
    {
        return Ok(GetRedundancy { to: Some(Redundancy::Copies), copies: Some(copies), fit: false });
    }
    let invalid =
        |error| Failure::Usage(format!("invalid scheme {text:?}: {error}, or their number: 1, 2 or 3"));
    Ok(GetRedundancy { to: Some(text.parse::<Redundancy>().map_err(invalid)?), ..GetRedundancy::default() })
}

/// A setting in words, such as `2 copies` or `4+2`.
fn label(redundancy: Redundancy, outlook: Option<&Outlook>) -> String {
    let copies = outlook.and_then(|outlook| outlook.setting.parse().ok());
    copies.map_or_else(|| redundancy.to_string(), |copies| count(copies, "copy"))
}

fn question(status: &RedundancyStatus, plan: &RedundancyPlan) -> String {
    let to = label(plan.redundancy, plan.outlook.as_ref());
    if to == label(status.redundancy, status.outlook.as_ref()) {
        return "make this change?".to_owned();
    }
    format!("convert the cluster to {to}?")
}

/// The bytes that are still to be converted, or else copied.
fn bytes_left(status: &RedundancyStatus) -> u64 {
    status.unconverted_bytes.max(status.lacking_bytes)
}

async fn look(client: &Client) -> Result<RedundancyStatus> {
    confirm(client, client.call(GetRedundancy::default()).send().await?).await
}

/// Checks a status that says that everything is coded. It is as old as the members' inventories, and a write may have fallen
/// back to copies since. For a plan they look again.
async fn confirm(client: &Client, status: RedundancyStatus) -> Result<RedundancyStatus> {
    if !status.complete || status.plan.is_some() || status.redundancy == Redundancy::Copies {
        return Ok(status);
    }
    match client.call(GetRedundancy { to: Some(status.redundancy), ..GetRedundancy::default() }).send().await
    {
        // Only an admin gets a plan.
        Err(error) if matches!(error.status(), Some(401 | 403)) => Ok(status),
        planned => planned,
    }
}

/// Follows the conversion until it is complete.
async fn wait(client: &Client, output: &Output, mut status: RedundancyStatus) -> Result<RedundancyStatus> {
    let goal = label(status.redundancy, status.outlook.as_ref());
    let bar = output.progress(&format!("converting to {goal}"), Some(0));
    let mut most = 0;
    let mut answered = Instant::now();
    let mut progressed = Instant::now();
    let mut noted = Instant::now();
    let mut has_explained = false;
    while !status.complete {
        if !has_explained && progressed.elapsed() >= EXPLAIN_AFTER {
            has_explained = true;
            let why = "pieces that were converted or moved lately are kept for about two minutes; \
                       `kepler health` shows other causes of delay";
            output.note(why);
        }
        if bar.is_hidden() && noted.elapsed() >= NOTE_EVERY {
            noted = Instant::now();
            output.note(&format!("converting to {goal}: {} left", size(bytes_left(&status))));
        }
        most = most.max(bytes_left(&status));
        bar.set_length(most);
        bar.set_position(most - bytes_left(&status));
        ensure!(
            progressed.elapsed() < STALLED_AFTER,
            "the conversion has made no progress for {} minutes, and resumes when it can: see `kepler health`",
            STALLED_AFTER.as_secs() / 60
        );
        tokio::time::sleep(LOOK_EVERY).await;
        let next = match look(client).await {
            Err(_) if answered.elapsed() < AWAY => continue,
            other => other?,
        };
        answered = Instant::now();
        let present = label(next.redundancy, next.outlook.as_ref());
        ensure!(present == goal, "the redundancy was changed to {present} meanwhile");
        if next.unconverted_bytes != status.unconverted_bytes || next.lacking_bytes != status.lacking_bytes {
            progressed = answered;
        }
        status = next;
    }
    bar.finish_and_clear();
    Ok(status)
}

/// A scheme can survive more lost nodes than the majority that listings and writes need.
fn majority_note(status: &RedundancyStatus) -> Option<String> {
    let lost = status.tolerates as u64;
    let minority =
        status.outlook.as_ref().map_or(status.copies.saturating_sub(1) / 2, |it| it.may_be_off) as u64;
    (status.redundancy != Redundancy::Copies && lost > minority).then(|| {
        format!(
            "files, snapshots and versions stay readable with {} down; with more than {minority} down, listings may be \
             outdated or refused, and some writes fail",
            count(lost, "node")
        )
    })
}

fn comparison(status: &RedundancyStatus, plan: &RedundancyPlan) -> String {
    let mut rows = vec![
        [
            "redundancy".to_owned(),
            label(status.redundancy, status.outlook.as_ref()),
            label(plan.redundancy, plan.outlook.as_ref()),
        ],
        ["space on all disks".to_owned(), size(plan.bytes_before), size(plan.bytes_after)],
        ["disks that may be lost".to_owned(), status.tolerates.to_string(), plan.tolerates.to_string()],
    ];
    if let (Some(now), Some(after)) = (&status.outlook, &plan.outlook) {
        rows.push([
            "machines that may be off".to_owned(),
            now.may_be_off.to_string(),
            after.may_be_off.to_string(),
        ]);
        rows.push(["usable space".to_owned(), size(now.usable_bytes), size(after.usable_bytes)]);
    }
    let mut lines = vec![table(["", "NOW", "AFTER"], rows)];
    lines.push(format!("about {} will move between the nodes", size(plan.bytes_to_move)));
    lines.extend(plan.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines.join("\n")
}

fn text(status: &RedundancyStatus) -> String {
    let copies = count(status.copies as u64, "copy");
    let disks = count(status.tolerates as u64, "lost disk");
    let form = match status.redundancy {
        Redundancy::Copies => format!("copies: {copies} of every chunk"),
        Redundancy::Coded(scheme) => {
            format!("{scheme}: {} shards of each large chunk, {copies} of small ones", scheme.width())
        }
    };
    let is_short = status.margin.is_some_and(|margin| i64::from(margin) < status.tolerates as i64);
    let progress = match status.unconverted {
        _ if status.complete && is_short => {
            "nothing is left to convert, but the margin is not full: see `kepler health`".to_owned()
        }
        _ if status.complete => "every chunk is stored this way".to_owned(),
        0 if status.lacking_bytes > 0 => {
            format!(
                "{} still to copy; `kepler cluster redundancy --wait` follows it",
                size(status.lacking_bytes)
            )
        }
        0 => "the members have not confirmed yet that every chunk is stored this way: see `kepler health`"
            .to_owned(),
        _ => format!(
            "{} still to convert; `kepler cluster redundancy --wait` follows it",
            size(status.unconverted_bytes)
        ),
    };
    let mut lines = vec![format!("{form}; designed to survive {disks}")];
    if let Some(Outlook { usable_bytes, may_be_off, witnesses, .. }) = &status.outlook {
        lines.push(format!("usable space: {}; machines that may be off: {may_be_off}", size(*usable_bytes)));
        if !witnesses.is_empty() {
            lines.push(format!(
                "witness: {} (votes, and stores data only while another machine is off)",
                list(witnesses)
            ));
        }
    }
    lines.extend(status.advice.iter().map(|advice| format!("tip: {}: {}", advice.reason, advice.text)));
    lines.extend([margin(status.margin), progress]);
    lines.join("\n")
}

/// The margin in words.
pub fn margin(margin: Option<i8>) -> String {
    match margin.map(u64::try_from) {
        None => "margin: not known yet".to_owned(),
        Some(Ok(disks)) => format!("margin: {} may be lost now", count(disks, "disk")),
        Some(Err(_)) => "margin: below zero, so some chunks are unreadable".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::{Args, Cluster, Command};

    fn typed(line: &str) -> Result<Option<String>, String> {
        let words = ["kepler", "cluster", "redundancy"].into_iter().chain(line.split_whitespace());
        let args = Args::try_parse_from(words).map_err(|error| error.to_string())?;
        let Command::Cluster(Cluster::Redundancy(flags)) = args.command else { panic!("another command") };
        let asked = setting(&flags.scheme).map_err(|error| error.to_string())?;
        Ok(asked.copies.map(|copies| copies.to_string()).or(asked.to.map(|to| to.to_string())))
    }

    #[test]
    fn a_conversion_that_ends_with_a_member_down_does_not_sound_like_full_protection() {
        let with_margin = |margin| {
            text(&RedundancyStatus {
                redundancy: "2+1".parse().unwrap(),
                copies: 3,
                tolerates: 1,
                margin: Some(margin),
                unconverted: 0,
                unconverted_bytes: 0,
                complete: true,
                plan: None,
                lacking_bytes: 0,
                outlook: None,
                advice: None,
                fit_advice: None,
            })
        };
        assert!(with_margin(1).ends_with("every chunk is stored this way"));
        assert!(with_margin(0).ends_with("the margin is not full: see `kepler health`"));
    }

    #[test]
    fn a_scheme_that_outlasts_the_majority_says_what_needs_one() {
        let note = |scheme: &str, tolerates| {
            majority_note(&RedundancyStatus {
                redundancy: scheme.parse().unwrap(),
                copies: 3,
                tolerates,
                margin: None,
                unconverted: 0,
                unconverted_bytes: 0,
                complete: false,
                plan: None,
                lacking_bytes: 0,
                outlook: None,
                advice: None,
                fit_advice: None,
            })
        };
        assert!(
            note("4+2", 2).unwrap().contains("readable with 2 nodes down; with more than 1 down, listings")
        );
        assert_eq!((note("2+1", 1), note("copies", 2)), (None, None));
    }

    #[test]
    fn a_scheme_may_be_typed_with_spaces() {
        for line in ["2+1", "2 + 1", "2 +1 --wait", "--dry-run 2+ 1"] {
            assert_eq!(typed(line), Ok(Some("2+1".to_owned())), "{line}");
        }
        for line in ["2", "2 copies", "2Copies --fit"] {
            assert_eq!(typed(line), Ok(Some("2".to_owned())), "{line}");
        }
        assert_eq!(typed("--wait"), Ok(None));
        assert!(typed("--dry-run").is_err());
    }

    #[test]
    fn other_words_are_refused_with_the_schemes_and_the_way_back_to_copies() {
        assert_eq!(typed("Copies"), Ok(Some("copies".to_owned())));
        let advice = "expected 2+1, 4+2 or 8+3 (data+parity shards); for replication without erasure coding, \
                      use `copies`, or their number: 1, 2 or 3";
        for line in
            ["off", "none", "replication", "3x", "4:2", "EC:2", "2 1", "3 + 1", "2+1 copies", "0", "+1"]
        {
            assert_eq!(typed(line), Err(format!("invalid scheme {line:?}: {advice}")));
        }
    }
}
