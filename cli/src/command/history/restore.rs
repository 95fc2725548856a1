//! `kepler restore`.
//!
//! A node restores for as long as the request is open, and its progress lines say how far it has come. If it fails, the
//! request is repeated from there on the next node. That is safe because a restore skips names that are already as wanted.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use indicatif::ProgressBar;
use kepler_protocol::access::CallerId;
use kepler_protocol::api::endpoint::RestoreFiles;
use kepler_protocol::api::{RestoreAction, RestoreCounts, RestoreLine, RestoreRequest};
use kepler_protocol::time::UnixMillis;
use kepler_requests::given::{as_folder, in_folder, parse};
use kepler_requests::{Cause, Client, Effect, ErrorExt as _, Failure};
use kepler_terminal::output::{Output, count, literal, size};
use serde_json::json;

use super::authors::Authors;
use super::{explain_any_folder, folder_parameter, in_local_zone, resolve};
use crate::args::Restore;
use crate::command::caller;
use crate::command::target::{is_folder, last_segment};

/// A restore that has started is given up after this long without progress.
const PATIENCE: Duration = Duration::from_secs(60);

/// The pause before the next node is asked.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Restores a file or a folder, or lists what that would change.
///
/// # Errors
/// There is nothing to restore, some names did not get their exact state, or no node could finish.
pub async fn run(client: &Client, output: &Output, flags: Restore) -> Result<()> {
    let Restore { name, recursive, version, at, to, by, remove_added, dry_run } = flags;
    let client = &client.clone().with_members().await.with_watchdog()?;
    let mut request = RestoreRequest { version, dry_run, by, remove_added, ..RestoreRequest::default() };
    if recursive {
        let mut is_complete = true;
        if let Some(at) = at {
            let (as_of, incomplete) = resolve(client, output, &name, &at).await?;
            (request.as_of, is_complete) = (Some(as_of.token), incomplete.is_empty());
        }
        request.name = folder_parameter(&name)?;
        request.to = to.as_deref().map(as_folder).transpose()?;
        Run::new(client, output, request).finish().await?;
        return if is_complete { Ok(()) } else { Err(Failure::AlreadyReported(1).into()) };
    }
    if name.is_empty() || name.ends_with('/') {
        return Err(Failure::Usage(format!("{name:?} is a folder: add -r to restore its contents")).into());
    }
    let file = parse(&name)?;
    request.name = file.to_string();
    if let Some(at) = at {
        request.as_of = Some(in_local_zone(client, output, file.as_str(), &at).await?);
    }
    if let Some(to) = to {
        request.to = Some(match to.ends_with('/') || is_folder(client, &parse(&to)?).await? {
            true => parse(&format!("{}{}", in_folder(&to), last_segment(&name)))?,
            false => parse(&to)?,
        });
    }
    let restored = async {
        if request.version.is_none() && request.as_of.is_none() && !dry_run {
            request.version = previous_version(client, &request).await?;
        }
        Run::new(client, output, request).finish().await
    };
    match restored.await {
        Err(error) => Err(explain_any_folder(client, error, &file, "add -r to restore its contents").await),
        done => done,
    }
}

/// The version that a request without a version or time means. It is looked up first, because after a lost answer the
/// same request would mean the version that the first attempt replaced.
async fn previous_version(client: &Client, request: &RestoreRequest) -> Result<Option<String>> {
    let preview = RestoreRequest { dry_run: true, ..request.clone() };
    let mut previous = None;
    let each = |line| {
        if let RestoreLine::Change { version, .. } = line {
            previous = Some(version);
        }
        Ok(())
    };
    client.call_with(RestoreFiles, &preview).for_each(each).await?;
    Ok(previous)
}

/// One restore, over all the requests that it takes.
struct Run<'a> {
    client: &'a Client,
    output: &'a Output,
    bar: ProgressBar,
    /// What to ask next: the time is pinned and `after` advances.
    request: RestoreRequest,
    /// When the first node began, by its clock.
    started_at: Option<UnixMillis>,
    progressed_at: Instant,
    /// What happened to the names up to `request.after`.
    counts: RestoreCounts,
    /// The keys whose changes a dry run has listed.
    keys: Vec<CallerId>,
}

impl<'a> Run<'a> {
    fn new(client: &'a Client, output: &'a Output, request: RestoreRequest) -> Self {
        let bar = output.counter("names");
        let counts = RestoreCounts::default();
        Self {
            client,
            output,
            bar,
            request,
            started_at: None,
            progressed_at: Instant::now(),
            counts,
            keys: Vec::new(),
        }
    }

    async fn finish(mut self) -> Result<()> {
        let ended = self.repeat_until_done().await;
        self.bar.finish_and_clear();
        if self.started_at.is_none() || self.request.dry_run && ended.is_err() {
            return ended;
        }
        let Self { client, output, request, counts, started_at, keys, .. } = self;
        let name = &request.name;
        ended.with_context(|| format!("{name} was only partly restored: {}", how_to_resume(&request)))?;
        let total = json!({
            "type": "total", "name": name, "as_of": request.as_of, "dry_run": request.dry_run,
            "started_at": started_at, "counts": counts,
        });
        let has_changes = counts.created + counts.replaced + counts.deleted > 0;
        let is_folder = name.ends_with('/');
        output.print(&total, |_| match is_folder || !has_changes && counts.failed == 0 {
            true => summary(&request, counts),
            false => String::new(),
        })?;
        if request.by.is_some() && !keys.is_empty() {
            let authors = Authors::of(client, keys.iter()).await;
            let named: Vec<String> =
                keys.iter().map(|key| format!("{key} ({})", authors.name(Some(key)))).collect();
            output.note(&format!("these are the changes of {}", named.join(", ")));
        }
        if counts.older > 0 && is_folder {
            output.note(&format!("warning: an older version stands in for {}", count(counts.older, "file")));
        }
        if let Some(at) =
            started_at.filter(|_| is_folder && has_changes && request.to.is_none() && !request.dry_run)
        {
            let only_this = match request.by {
                Some(_) => format!(" --by {} --remove-added", caller::of(client).await.id),
                None => String::new(),
            };
            output.note(&format!("to undo this, restore the folder with --at {at}{only_this}"));
        }
        if counts.failed + counts.older + counts.kept == 0 {
            Ok(())
        } else {
            Err(Failure::AlreadyReported(1).into())
        }
    }

    async fn repeat_until_done(&mut self) -> Result<()> {
        loop {
            let node = self.client.nodes.current();
            let Err(error) = self.attempt().await else { return Ok(()) };
            let may_have_begun = self.started_at.is_some() || error.effect() != Effect::NotApplied;
            // A repeated dry run would print some names twice.
            if Cause::of(&error) != Cause::Unavailable
                || !may_have_begun
                || self.request.dry_run
                || self.progressed_at.elapsed() > PATIENCE
            {
                return Err(error);
            }
            self.client.nodes.pass_over(node);
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    /// Sends the request once and reads the answer to its last line.
    async fn attempt(&mut self) -> Result<()> {
        let lines = self.client.call_with(RestoreFiles, &self.request).open().await?;
        let before = self.counts;
        let examined = self.bar.position();
        let each = |line: RestoreLine| {
            match &line {
                RestoreLine::Started { at, as_of } => {
                    self.started_at.get_or_insert(*at);
                    self.request.as_of.clone_from(as_of);
                }
                RestoreLine::Change { action, name, version, size: bytes, by } => {
                    self.keys.extend(by.clone().filter(|key| !self.keys.contains(key)));
                    let verb = verb(*action, self.request.dry_run);
                    let text =
                        |_: &_| format!("{verb} {} ({}, version {version})", literal(name), size(*bytes));
                    self.output.print(&line, text)?;
                }
                RestoreLine::Progress { done, total, after, counts } => {
                    if *after > self.request.after {
                        self.request.after.clone_from(after);
                        (self.counts, self.progressed_at) = (before + *counts, Instant::now());
                    }
                    self.bar.set_length(*total);
                    self.bar.set_position(examined.saturating_add(*done).min(*total));
                }
                RestoreLine::Failed { name, problem, .. } => {
                    self.output.error(&anyhow::anyhow!("{name}: {problem}"));
                }
                RestoreLine::Kept { name } => {
                    self.output.print(&line, |_| {
                        format!("kept {}: someone else has changed it since", literal(name))
                    })?;
                }
                RestoreLine::Stopped { problem, .. } => {
                    return Err(Failure::Unavailable(problem.clone()).into());
                }
                RestoreLine::Total { counts } => return Ok(Some(*counts)),
            }
            Ok(None)
        };
        self.counts = before + lines.until_total(each).await?;
        Ok(())
    }
}

const fn verb(action: RestoreAction, dry_run: bool) -> &'static str {
    match (action, dry_run) {
        (RestoreAction::Create, true) => "would create",
        (RestoreAction::Replace, true) => "would replace",
        (RestoreAction::Delete, true) => "would delete",
        (RestoreAction::Create | RestoreAction::Replace, false) => "restored",
        (RestoreAction::Delete, false) => "deleted",
    }
}

fn summary(request: &RestoreRequest, counts: RestoreCounts) -> String {
    let RestoreCounts { created, replaced, deleted, unchanged, failed, bytes, kept, .. } = counts;
    let name = request.to.as_ref().map_or(request.name.as_str(), |to| to.as_str());
    let as_of = match (&request.by, &request.as_of) {
        (Some(by), Some(since)) => format!(" without the changes of {} since {since}", literal(by)),
        (None, Some(as_of)) => format!(" as of {as_of}"),
        (_, None) => String::new(),
    };
    if created + replaced + deleted + failed + kept == 0 {
        return format!("{name}{as_of}: nothing to change");
    }
    let kept = if kept == 0 { String::new() } else { format!(", {kept} kept") };
    let dry_run = if request.dry_run { " (dry run)" } else { "" };
    let failed = if failed == 0 { String::new() } else { format!(", {failed} failed") };
    format!(
        "{name}{as_of}{dry_run}: {} restored ({}), {deleted} deleted, {unchanged} unchanged{kept}{failed}",
        count(created + replaced, "name"),
        size(bytes),
    )
}

fn how_to_resume(request: &RestoreRequest) -> String {
    match (&request.as_of, &request.version) {
        (Some(as_of), _) => format!("repeat the command with --at {as_of}"),
        (_, Some(version)) => format!("repeat the command with --version {version}"),
        _ => "repeat the command".to_owned(),
    }
}
