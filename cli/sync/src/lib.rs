//! `kepler sync`: makes one folder equal to another, like `rsync -a`.
//!
//! Both sides are read in the same order ([`trees`]) and compared ([`merge`]). What differs is sent ([`push`]) or fetched
//! ([`pull`]) while the reading goes on. [`guards`] stop losses that look like an accident. The [`journal`] shows which
//! files have changed since a sync saw them, so that [`local_edits`] and [`stored_edits`] are not replaced. [`two_way`] changes both sides.
//!
//! This crate is internal to KeplerFS: any release may change it.

mod change_time;
mod cids;
mod counted_deletions;
mod damage;
mod exclude;
pub mod flags;
mod focus;
mod guards;
mod held_deletes;
pub mod ignore_files;
mod journal;
mod known_content;
mod local;
mod local_edits;
mod merge;
mod pairing;
mod patterns;
mod pull;
mod push;
mod refused_deletions;
mod remote;
mod rule_files;
mod stored_edits;
mod trees;
mod two_way;
mod unsent_files;

use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use futures::stream::LocalBoxStream;
use futures::{Stream, StreamExt as _};
use kepler_local::boundary::Boundary;
use kepler_local::links::make_folder;
use kepler_local::platform::flush;
use kepler_local::platform::folder::Folder;
use kepler_requests::given::{in_folder, in_store, no_such};
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, literal, size};
use kepler_terminal::report::{Report, ends_all};
use kepler_terminal::warnings::{Warning, Warnings};
use serde::Serialize;

use self::guards::Clearance;
use self::ignore_files::IgnoreFiles;
use self::journal::Journal;
use self::known_content::KnownContent;
pub use self::local::walk_for_put;
use self::local_edits::LocalEdits;
use self::merge::{Action, Options};
use self::pairing::ClusterPairing;
use self::pull::Pull;
use self::push::Push;
use self::push::passes::UploadPasses;
use self::refused_deletions::RefusedDeletions;
use self::stored_edits::StoredEdits;
use self::trees::Trees;
pub use self::two_way::control;
use self::unsent_files::UnsentFiles;
use crate::exclude::Filter;
use crate::flags::Sync;

/// What the guards have let through.
struct Work<'a> {
    actions: LocalBoxStream<'a, Result<Action>>,
    /// Whether `--delete` is in effect.
    deletes: bool,
}

/// What was done with one item.
#[derive(Debug, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Change {
    /// A file, link or folder was created or changed. The size is 0 if only its time or mode changed.
    Written { name: String, size: u64 },
    /// It was not in the source.
    Deleted { name: String },
    /// It was neither copied nor deleted.
    LeftOut { name: String, reason: String },
}

/// Synchronizes two folders, one of them in the store. With `--at`, `client` reads the past, and history does not reach back that
/// far in the `incomplete` folders.
///
/// # Errors
/// Some files could not be synchronized and all others were, or the sync could not go on.
pub async fn run(client: &Client, output: &Output, sync: Sync, incomplete: &[String]) -> Result<()> {
    let source = sync.source.as_deref().unwrap_or_default();
    let target = sync.target.as_deref().unwrap_or_default();
    if sync.target.is_none() && in_store(source).is_none() {
        return Box::pin(two_way::run(client, output, &sync, Path::new(source), None)).await;
    }
    let (local, folder, push) = match (in_store(source), in_store(target)) {
        (Some(folder), None) if sync.target.is_some() => (Path::new(target), folder, false),
        (None, Some(folder)) => (Path::new(source), folder, true),
        _ => {
            let message = "one of SOURCE and TARGET must be kepler:FOLDER, the other a local folder";
            return Err(Failure::Usage(message.to_owned()).into());
        }
    };
    let prefix = in_folder(folder);
    if sync.two_way {
        return Box::pin(two_way::run(client, output, &sync, local, Some(&prefix))).await;
    }
    let filter = Filter::new(&sync.rules.0)?;
    if push {
        let found = std::fs::metadata(local).with_context(|| format!("read {}", local.display()))?;
        anyhow::ensure!(found.is_dir(), "{} is not a folder", local.display());
    }
    let mut filter = two_way::sparing_state(filter, local)?;
    if sync.keplerignore || push && !sync.no_keplerignore {
        filter.ignore_files = Some(Arc::new(IgnoreFiles::new(false)));
    }
    let pairing = ClusterPairing::new(client, local, &prefix).await?;
    let warnings = Warnings::default();
    let boundary = || Boundary::new(local, sync.transfer.one_file_system);
    let pairing = &pairing;
    let warnings = &warnings;
    let prefix = prefix.as_str();
    let mut trees = Trees { client, local, prefix, push, filter, boundary: boundary(), pairing, warnings };
    for (rules, problem) in trees.read_ignore_files().await {
        output.note(&format!("warning: {rules}: {problem}"));
    }
    if sync.delete {
        guards::check_folders(&trees, &sync)?;
        trees.check_history(incomplete.iter().map(String::as_str))?;
    }
    let mismatch = pairing.mismatch()?.filter(|_| !sync.new_cluster);
    if let Some(mismatch) = &mismatch {
        output.note(&format!("warning: {mismatch}; if the change is intended, run once with --new-cluster"));
    }
    // A misspelt folder is not an empty one.
    if !push && client.page(prefix, None, None, 1).await?.0.files.is_empty() {
        return Err(no_such(folder));
    }
    if !push && !sync.dry_run {
        make_folder(local)?;
        trees.boundary = boundary();
    }
    let mut journal = Journal::open(pairing.journal(), sync.dry_run);
    journal.fetches_past = sync.at.is_some();
    let journal = Rc::new(journal);
    let may_have_damage = push
        && damage::is_suspected(client).await.unwrap_or_else(|_| {
            warnings.add(Warning::NotChecked, &format!("kepler:{prefix}"));
            false
        });
    let unsent = if sync.delete && trees.filter.ignore_files.is_none() && !sync.no_keplerignore {
        Some(Rc::new(UnsentFiles::read(local, trees.filter.clone(), boundary()).await))
    } else {
        None
    };
    let mut options = Options {
        unsent,
        delete: sync.delete,
        max_delete: sync.max_delete,
        confirmed: None,
        skips_emptied: false,
        // So that the merge passes on files that look unchanged too.
        checksum: sync.checksum || may_have_damage,
        journal: Some(Rc::clone(&journal)),
        update: sync.update,
        prefix: prefix.to_owned(),
    };
    let refused = RefusedDeletions::beside(pairing.journal().filter(|_| sync.delete));
    let Clearance { plan, refusal } =
        guards::check_losses(&trees, output, &sync, &refused, &mut options).await?;
    if options.delete && !sync.dry_run {
        refused.clear();
    }
    let deletes = options.delete;
    let actions = match plan {
        Some(plan) => futures::stream::iter(plan).map(Ok).boxed_local(),
        None => trees.actions(options).boxed_local(),
    };
    let work = Work { actions, deletes };
    let verb = match (push, sync.dry_run) {
        (true, false) => "sent",
        (true, true) => "to be sent",
        (false, false) => "fetched",
        (false, true) => "to be fetched",
    };
    let mut report = match sync.dry_run {
        true => Report::dry_run(output, verb, sync.quiet).with_total(),
        false => Report::new(output, verb, sync.quiet, false).with_total(),
    };
    let synced = match push {
        true => send(&trees, output, &sync, &journal, work, may_have_damage, &mut report).await,
        false => fetch(&trees, &sync, &journal, work, &mut report).await,
    };
    if !sync.quiet {
        warnings.print(output)?;
    }
    if let Err(error) = synced {
        return Err(report.stop(error));
    }
    // A user without a writable home folder can still synchronize.
    let paired = if mismatch.is_none() && !sync.dry_run { pairing.save() } else { Ok(()) };
    if let Err(error) = paired.and(journal.close())
        && !sync.quiet
    {
        output.note(&format!("warning: {error:#}"));
    }
    let finished = report.finish();
    match refusal {
        Some(error) => Err(error),
        None => finished,
    }
}

async fn send(
    trees: &Trees<'_>,
    output: &Output,
    sync: &Sync,
    journal: &Journal,
    work: Work<'_>,
    may_have_damage: bool,
    report: &mut Report<'_>,
) -> Result<()> {
    let client = &trees.client.limited(sync.transfer.bwlimit);
    let durability = sync.durability.into();
    let push = Push {
        journal,
        known: KnownContent::new(client, trees.prefix),
        edits: StoredEdits { client, journal, durability, force: sync.force },
        checksum: sync.checksum,
        may_have_damage,
        client,
        root: trees.local,
        is_mounted: trees.boundary.mounted_folder().is_some(),
        prefix: trees.prefix,
        durability,
        dry_run: sync.dry_run,
        bar: report.bar.clone(),
        warnings: trees.warnings,
        output: (!sync.quiet).then_some(output),
    };
    UploadPasses::new(push, sync.force).run(work, report).await?;
    if report.has_changes() && !sync.dry_run {
        // The writes may have resolved conflicts and created others.
        trees.find_conflicts().await.context("check for conflicts")?;
    }
    Ok(())
}

async fn fetch(
    trees: &Trees<'_>,
    sync: &Sync,
    journal: &Journal,
    work: Work<'_>,
    report: &mut Report<'_>,
) -> Result<()> {
    let local = trees.local;
    // A dry run never looks into a target that does not exist yet.
    let root = if sync.dry_run && !local.exists() { Path::new(".") } else { local };
    let open = || Folder::open(root).with_context(|| format!("open {}", local.display()));
    let client = trees.client.limited(sync.transfer.bwlimit);
    let edits = LocalEdits::new(&client, local, trees.prefix, journal, sync.force);
    let pull =
        Pull::new(&client, trees.prefix, open()?, &edits, sync.dry_run, report.bar.clone(), trees.warnings);
    let fetched = pull.run(work, report).await;
    pull.finish(fetched.is_ok()).iter().for_each(|error| report.failed(error));
    fetched?;
    if !sync.dry_run {
        open()?
            .sync_disk()
            .and_then(|()| flush::drive_cache(local))
            .with_context(|| format!("write {}", local.display()))?;
    }
    Ok(())
}

/// Reports each change as it happens. The outer error of an item means that a tree could not be read, and ends the sync.
async fn record(
    report: &mut Report<'_>,
    changes: impl Stream<Item = Result<Result<Option<Change>>>>,
) -> Result<()> {
    let mut changes = pin!(changes);
    while let Some(change) = changes.next().await {
        match change? {
            Ok(None) => {}
            Ok(Some(change)) => match &change {
                Change::Written { name, size: 0 } => report.done(0, &change, |_| literal(name))?,
                Change::Written { name, size: bytes } => {
                    report.done(*bytes, &change, |_| format!("{}  ({})", literal(name), size(*bytes)))?;
                }
                Change::Deleted { name } => {
                    report.deleted(&change, |_| format!("deleted {}", literal(name)))?
                }
                Change::LeftOut { name, reason } => {
                    report.line(&change, |_| format!("left out {}: {reason}", literal(name)))?
                }
            },
            Err(error) if ends_all(&error) => return Err(error),
            Err(error) => report.failed(&error),
        }
    }
    Ok(())
}
