//! `kepler put`: which files are stored under which names.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, ensure};
use futures::StreamExt as _;
use indicatif::ProgressBar;
use kepler_folder_sync::ignore_files::IgnoreFiles;
use kepler_folder_sync::walk_for_put;
use kepler_local::boundary::Boundary;
use kepler_local::item::{Item, Kind, SkipReason};
use kepler_local::paths::join;
use kepler_local::platform::{names, wildcards};
use kepler_protocol::access::{Grant, Right};
use kepler_protocol::api::endpoint::GetMe;
use kepler_protocol::api::{Me, Receipt, Replicas};
use kepler_protocol::name::Name;
use kepler_requests::given::{in_store, parse};
use kepler_requests::step::FileStep;
use kepler_requests::{Cause, Client, Failure};
use kepler_terminal::confirm::{Confirm, Policy, require_yes};
use kepler_terminal::output::{Output, count, is_terminal, list, literal, size};
use kepler_terminal::report::{LINES, Report, ends_all};
use kepler_terminal::warnings::{Warning, Warnings};
use kepler_transfer::upload::{self, Condition, EmptyPipeError, PAGED_UPLOADS, Pages, Reuse, Source, Upload};
use kepler_transfer::{TRANSFERS, head_of};

use super::target::{explain_no_clobber, is_folder};
use crate::args::Put;

/// What is stored, and under which name.
struct Job {
    source: Source,
    name: Name,
}

/// What there is to store, and what cannot be.
#[derive(Default)]
struct Jobs {
    jobs: Vec<Job>,
    bad: Vec<anyhow::Error>,
    warnings: Warnings,
}

/// Stores files and prints a line for each.
///
/// # Errors
/// That of a single file; of several, that some were not stored. The others were.
pub async fn run(client: &Client, output: &Output, mut put: Put) -> Result<()> {
    let confirm = Confirm::new(put.replace, output.is_json());
    if let [only] = put.paths.as_slice()
        && only != "-"
        && let Some(home) = default_home(client, only).await?
    {
        put.paths.push(format!("kepler:{home}"));
    }
    expand_sources(&mut put.paths);
    resolve_target(client, &confirm, &mut put).await?;
    let Jobs { mut jobs, mut bad, warnings } = jobs(output, &put)?;
    if !put.quiet {
        warnings.note(output);
    }
    let client = &client.limited(put.transfer.bwlimit);
    if jobs.len() + bad.len() == 1 {
        let Some(job) = jobs.pop() else { return bad.pop().map_or(Ok(()), Err) };
        let length = match &job.source {
            Source::File(path) => std::fs::metadata(path).ok().map(|file| file.len()).filter(|len| *len > 0),
            Source::Bytes(_) | Source::Stdin | Source::Piped(_) => None,
        };
        // A bar would erase the line that a person is typing.
        let is_typed = matches!(job.source, Source::Stdin) && std::io::stdin().is_terminal();
        let bar = match length {
            Some(_) => output.progress(job.name.as_str(), length),
            None if is_typed => ProgressBar::hidden(),
            None => output.stream_progress(job.name.as_str()),
        };
        let stored = store_or_leave(client, &confirm, upload(&put, job), &bar).await;
        bar.finish_and_clear();
        return match stored? {
            Some(receipt) if !put.quiet => output.print(&receipt, describe),
            _ => Ok(()),
        };
    }
    let mut report = Report::new(output, "stored", put.quiet, jobs.len() > LINES);
    bad.iter().for_each(|error| report.failed(error));
    let bar = report.bar.clone();
    let pages = Pages::start(client, put.durability.into(), TRANSFERS);
    let mut running = futures::stream::iter(jobs)
        .map(async |job| {
            let upload = Upload { turn: Some(pages.turn().await), ..upload(&put, job) };
            Box::pin(store_or_leave(client, &confirm, upload, &bar)).await
        })
        .buffer_unordered(PAGED_UPLOADS);
    while let Some(stored) = running.next().await {
        match stored {
            Ok(Some(receipt)) => report.done(receipt.size, &receipt, describe)?,
            Ok(None) => report.left(),
            // So it was asked for.
            Err(error) if put.replace.no_clobber && Cause::of(&error) == Cause::PreconditionFailed => {
                report.left()
            }
            Err(error) if ends_all(&error) => return Err(report.stop(error)),
            Err(error) => report.failed(&error),
        }
    }
    report.finish()
}

/// The folder for a `source` without a target, if the caller is a user who may not store it at the top.
async fn default_home(client: &Client, source: &str) -> Result<Option<Name>> {
    // A user's device has an access key, ID.SECRET.
    let has_key = client.login().token.as_ref().is_some_and(|token| token.contains('.'));
    if !has_key {
        return Ok(None);
    }
    let Me { grants, user, .. } = client.call(GetMe).send().await?;
    let Some(user) = user else { return Ok(None) };
    let path = Path::new(source);
    // The upload reports a source that has no name.
    let name = base_name(path).unwrap_or_default();
    let folder = format!("{name}/");
    let covers_source = |grant: &Grant| match path.is_dir() {
        true => grant.on.starts_with(&folder),
        false => grant.on == name,
    };
    let mut writable =
        grants.iter().filter(|grant| matches!(grant.right, Right::Write | Right::Add | Right::Admin));
    let fits_at_top = writable.any(|grant| grant.on.is_empty() || covers_source(grant));
    Ok(if fits_at_top { None } else { Some(user.home) })
}

/// Expands the wildcards that the shell has left. A lone pattern gets a target, so that its last match is not taken for one.
fn expand_sources(paths: &mut Vec<String>) {
    let target = if paths.len() > 1 { paths.pop() } else { None };
    *paths = paths.iter().flat_map(|path| wildcards::expand(path)).collect();
    let target = target.or_else(|| (paths.len() > 1).then(|| "/".to_owned()));
    paths.extend(target);
}

/// Rewrites the last path as a plain name of the store, with a slash at its end if a single file goes into an existing folder.
async fn resolve_target(client: &Client, confirm: &Confirm, put: &mut Put) -> Result<()> {
    let [sources @ .., source, target] = put.paths.as_mut_slice() else { return Ok(()) };
    let local = |path: &str| Path::new(path).canonicalize().ok().filter(|path| path.is_file());
    match in_store(target) {
        Some(name) => *target = if name.is_empty() { "/" } else { name }.to_owned(),
        // A shell pattern such as *.jpg without a target makes its last match the target.
        None if confirm.policy() == Policy::Ask
            && source != "-"
            && wildcards::expand(target)
                .last()
                .and_then(|last| local(last))
                .is_some_and(|file| Some(file) != local(source)) =>
        {
            let what = match sources.len() {
                0 => format!("{source} under the name"),
                more => format!("{} files in the folder", more + 1),
            };
            require_yes(&format!(
                "{target} is a local file, but the last argument is the target; store {what} {target}?"
            ))
            .await?;
        }
        None => {}
    }
    let is_file = source == "-" || Path::new(source).metadata().is_ok_and(|found| !found.is_dir());
    if sources.is_empty()
        && is_file
        && !target.ends_with('/')
        && put.if_match.is_none()
        && is_folder(client, &parse(target)?).await?
    {
        target.push('/');
    }
    Ok(())
}

/// A file above this, in bytes, is not sent only to hear that there is one.
const LOOK_FIRST: u64 = 1 << 20;

/// Stores a file; nothing, where a person wants to keep what is there. What they were not asked about is never replaced.
async fn store_or_leave(
    client: &Client,
    confirm: &Confirm,
    mut upload: Upload,
    bar: &ProgressBar,
) -> Result<Option<Receipt>> {
    let store = async |upload: &Upload| match upload::store(client, upload, bar).await {
        Err(error) if error.is::<EmptyPipeError>() => Box::pin(store_empty(client, upload, bar)).await,
        stored => stored,
    };
    if upload.condition == Condition::Absent {
        return store(&upload).await.map(Some).map_err(|error| explain_no_clobber(error, &upload.name));
    }
    if upload.condition != Condition::None || confirm.policy() != Policy::Ask {
        return store(&upload).await.map(Some);
    }
    upload.condition = Condition::Absent;
    let large = matches!(&upload.source, Source::File(path) if path.metadata().is_ok_and(|file| file.len() > LOOK_FIRST));
    let mut ask = large;
    loop {
        if ask {
            match condition(client, confirm, &upload.name).await? {
                Some(condition) => upload.condition = condition,
                None => return Ok(None),
            }
        }
        match store(&upload).await {
            Err(error) if Cause::of(&error) == Cause::PreconditionFailed => ask = true,
            stored => return stored.map(Some),
        }
    }
}

/// Stores an empty file for an empty pipe, unless that would replace content: the program before the pipe has probably failed.
async fn store_empty(client: &Client, piped: &Upload, bar: &ProgressBar) -> Result<Receipt> {
    let mut upload = Upload { source: Source::NOTHING, ..piped.clone() };
    if piped.condition == Condition::None {
        upload.condition = Condition::Absent;
        match upload::store(client, &upload, bar).await {
            Err(error) if Cause::of(&error) == Cause::PreconditionFailed => {}
            stored => return stored,
        }
    }
    if piped.condition != Condition::Absent {
        let Upload { name, source, .. } = piped;
        let refusal =
            || format!("{source} is empty, so {name} was not replaced: add --allow-empty to replace it");
        if let Some(stored) = head_of(client, name).await.with_context(refusal)? {
            ensure!(stored.size == 0, refusal());
            if piped.condition == Condition::None {
                upload.condition = Condition::Is(stored.version.context("the node returned no version")?);
            }
        }
    }
    upload::store(client, &upload, bar).await
}

/// Under which condition a person wants a name written; none, if what is there is to stay.
pub async fn condition(client: &Client, confirm: &Confirm, name: &Name) -> Result<Option<Condition>> {
    let Some(there) = head_of(client, name).await? else { return Ok(Some(Condition::Absent)) };
    let version = there.version.context("the node returned no version")?;
    let replace = confirm.replace(&format!("{name} ({})", size(there.size))).await?;
    Ok(replace.then_some(Condition::Is(version)))
}

fn upload(put: &Put, job: Job) -> Upload {
    let condition = match &put.if_match {
        Some(version) => Condition::Is(version.clone()),
        None if put.replace.no_clobber => Condition::Absent,
        None => Condition::None,
    };
    Upload {
        content_type: put.content_type.clone(),
        durability: put.durability.into(),
        condition,
        reuse: Reuse::Invisibly,
        refuses_empty_pipe: !put.allow_empty,
        ..Upload::new(job.source, job.name)
    }
}

fn jobs(output: &Output, put: &Put) -> Result<Jobs> {
    let usage = |message: &str| Err(Failure::Usage(message.to_owned()).into());
    let (target, sources) = match put.paths.as_slice() {
        [only] if only == "-" => return usage("standard input needs a name: kepler put - NAME"),
        // Into the folder at the top, where it keeps its name.
        [only] => ("/", std::slice::from_ref(only)),
        [sources @ .., target] => (target.as_str(), sources),
        [] => return usage("name a file"),
    };
    let prefix = target.trim_end_matches('/');
    let into = target.ends_with('/') || sources.len() > 1;
    let mut found = Jobs::default();
    for source in sources {
        if source == "-" {
            if into || put.recursive {
                return usage("standard input needs a name, not a folder");
            }
            found.jobs.push(Job { source: Source::Stdin, name: parse(target)? });
            continue;
        }
        let path = Path::new(source);
        let metadata = match std::fs::metadata(path).with_context(|| format!("read metadata of {source}")) {
            Ok(metadata) => metadata,
            Err(_) if in_store(source).is_some() => {
                return usage(&format!(
                    "{source} is in the store: use `kepler get` to fetch it or `kepler cp` to copy it"
                ));
            }
            Err(error) => {
                found.bad.push(error);
                continue;
            }
        };
        if metadata.is_dir() && !put.recursive {
            return usage(&format!("{source} is a folder: add -r to upload its contents"));
        }
        // As with `cp`: one folder becomes NAME, several (or any into NAME/) keep their own names.
        let name = if into { join(prefix, &base_name(path)?) } else { target.to_owned() };
        if metadata.is_dir() {
            add_folder(output, put, path, name.trim_end_matches('/'), &mut found);
        } else {
            found.jobs.push(Job { source: Source::File(path.to_owned()), name: parse(&name)? });
        }
    }
    let mut seen = BTreeMap::new();
    for job in &found.jobs {
        if let Some(other) = seen.insert(&job.name, &job.source) {
            let name = &job.name;
            let this = &job.source;
            return usage(&format!("{other} and {this} would both become {name}: rename one"));
        }
    }
    Ok(found)
}

/// Adds every file below `folder`, which becomes `root`. Prints a note for what is neither a file nor a folder.
fn add_folder(output: &Output, put: &Put, folder: &Path, root: &str, found: &mut Jobs) {
    let boundary = Boundary::new(folder, put.transfer.one_file_system);
    let rules = (!put.no_keplerignore).then(|| Arc::new(IgnoreFiles::new(false)));
    walk_for_put(folder, rules.clone(), boundary, |item| {
        // Only an unreadable item can have a name that is invalid on this system.
        let path = names::below(folder, &item.path).unwrap_or_else(|_| folder.join(item.name()));
        let shown = path.display();
        match &item.kind {
            Kind::File { .. } => match name_below(root, &item, &path) {
                Ok(name) => found.jobs.push(Job { name, source: Source::File(path) }),
                Err(error) => found.bad.push(error),
            },
            Kind::Folder => {}
            Kind::Skipped(SkipReason::Excluded) => found.warnings.add(Warning::Ignored, &shown.to_string()),
            Kind::Skipped(SkipReason::Mount(stop)) => output.note(&format!("left out {shown}: {stop}")),
            Kind::Link(_) | Kind::Special => {
                output.note(&format!("skipped {shown}: neither a file nor a folder"))
            }
            Kind::Unreadable(_) if path.is_symlink() && !path.exists() => {
                output.note(&format!("skipped {shown}: a dangling symbolic link"));
            }
            Kind::Unreadable(why) => found.bad.push(anyhow!("{why}").context(FileStep::new("walk", &shown))),
        }
    });
    for (rules, problem) in rules.iter().flat_map(|rules| rules.problems()) {
        output.note(&format!("warning: {rules}: {problem}"));
    }
}

/// The name under `root` of the file at `path`.
fn name_below(root: &str, file: &Item, path: &Path) -> Result<Name> {
    let relative =
        file.text().map_err(|_| anyhow!("{}: the name is not UTF-8: rename it", path.display()))?;
    parse(&join(root, relative))
}

/// The last part of a path; of `.` and `..` too.
fn base_name(path: &Path) -> Result<String> {
    let whole = match path.file_name() {
        Some(_) => path.to_owned(),
        None => path.canonicalize().with_context(|| format!("read metadata of {}", path.display()))?,
    };
    let base = whole.file_name().and_then(|base| names::stored_path(Path::new(base)));
    let error = || Failure::Usage(format!("{}: its name is not UTF-8", path.display()));
    Ok(base.ok_or_else(error)?)
}

/// The receipt of an upload as text.
pub fn describe(receipt: &Receipt) -> String {
    describe_as("stored", receipt)
}

/// A pipe gets the CID and the holders. A terminal gets `verb`, and the holders only if the file still lacks a majority of
/// its copies or has some queued.
pub fn describe_as(verb: &str, receipt: &Receipt) -> String {
    let replicas = &receipt.replicas;
    if is_terminal() && replicas.acked > replicas.wanted / 2 && replicas.queued.is_empty() {
        return format!("{verb} {} ({})", literal(&receipt.name), size(receipt.size));
    }
    let form = match replicas.coded {
        Some(scheme) => format!(
            "{scheme} shards that survive {},",
            count(replicas.acked.saturating_sub(1) as u64, "lost disk")
        ),
        None => format!("{} of {} copies", replicas.acked, replicas.wanted),
    };
    let file = if is_terminal() {
        format!("{verb} {}", literal(&receipt.name))
    } else {
        format!("{}  {} ", receipt.cid, receipt.name)
    };
    let mut text = format!("{file} ({}, {form} durable", size(receipt.size));
    // An upload link is not told the nodes.
    let holders = holders(replicas);
    if !holders.is_empty() {
        text.push_str(&format!(" on {holders}"));
    }
    for queued in &replicas.queued {
        text.push_str(&format!("; {} still queued for {}", count(queued.chunks, "chunk"), queued.node));
    }
    text.push(')');
    text
}

/// The nodes of a receipt. In a larger cluster each chunk has its own owners, so they can be more than its copies or shards.
fn holders(replicas: &Replicas) -> String {
    let pieces =
        replicas.coded.and_then(|form| form.scheme()).map_or(replicas.wanted, |scheme| scheme.width());
    let spread = if replicas.nodes.len() > pieces { "nodes that vary by chunk: " } else { "" };
    format!("{spread}{}", list(&replicas.nodes))
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Durability, Replace};

    fn names(sources: &[&Path], target: &str, recursive: bool) -> Result<Vec<String>> {
        let found = found(sources, Some(target), recursive)?;
        assert!(found.bad.is_empty(), "{:?}", found.bad);
        Ok(found.jobs.into_iter().map(|job| job.name.to_string()).collect())
    }

    #[test]
    fn a_receipt_explains_why_it_lists_more_nodes_than_copies() {
        let described = |nodes: &[&str], coded: Option<&str>| {
            let replicas =
                serde_json::json!({"wanted": 3, "acked": 3, "nodes": nodes, "queued": [], "coded": coded});
            holders(&serde_json::from_value(replicas).unwrap())
        };
        assert_eq!(described(&["a", "b", "c"], None), "a, b, c");
        assert_eq!(described(&["a", "b", "c", "d"], None), "nodes that vary by chunk: a, b, c, d");
        assert_eq!(described(&["a", "b", "c", "d", "e", "f"], Some("4+2")), "a, b, c, d, e, f");
    }

    fn found(sources: &[&Path], target: Option<&str>, recursive: bool) -> Result<Jobs> {
        let mut paths: Vec<String> = sources.iter().map(|p| p.display().to_string()).collect();
        paths.extend(target.map(str::to_owned));
        let put = Put {
            paths,
            recursive,
            keplerignore: false,
            no_keplerignore: false,
            allow_empty: false,
            quiet: false,
            durability: Durability::default(),
            if_match: None,
            replace: Replace::default(),
            content_type: None,
            transfer: Default::default(),
        };
        jobs(&Output::new(true), &put)
    }

    #[test]
    fn without_a_name_a_file_keeps_its_own_and_a_bad_one_stops_no_other() {
        let root = tempfile::tempdir().expect("a folder");
        let (file, folder) = (root.path().join("f"), root.path().join("d"));
        std::fs::write(&file, "text").expect("written");
        std::fs::create_dir(&folder).expect("made");
        std::fs::write(folder.join("good"), "text").expect("written");
        std::fs::write(folder.join("line\nbreak"), "text").expect("written");
        let of = |found: &Jobs| found.jobs.iter().map(|job| job.name.to_string()).collect::<Vec<_>>();
        assert_eq!(of(&found(&[&file], None, false).expect("jobs")), ["f"]);
        let both = found(&[&folder], None, true).expect("jobs");
        assert_eq!((of(&both), both.bad.len()), (vec!["d/good".to_owned()], 1), "{:?}", both.bad);
        let both = found(&[&root.path().join("missing"), &file], Some("to"), false).expect("jobs");
        assert_eq!((of(&both), both.bad.len()), (vec!["to/f".to_owned()], 1), "{:?}", both.bad);
        assert!(found(&[Path::new("-")], None, false).is_err(), "standard input has no name");
    }

    #[test]
    fn links_to_folders_are_followed_unless_they_form_a_loop() -> Result<()> {
        let root = tempfile::tempdir()?;
        std::fs::create_dir(root.path().join("a"))?;
        std::fs::write(root.path().join("a/x"), "text")?;
        std::os::unix::fs::symlink("a", root.path().join("b"))?;
        assert_eq!(names(&[root.path()], "to", true)?, ["to/a/x", "to/b/x"]);
        std::os::unix::fs::symlink("..", root.path().join("a/up"))?;
        let found = found(&[root.path()], Some("to"), true)?;
        assert_eq!((found.jobs.len(), found.bad.len()), (2, 2), "{:?}", found.bad);
        Ok(())
    }

    #[test]
    fn one_folder_becomes_the_name_and_several_keep_their_own() {
        let root = tempfile::tempdir().expect("a folder");
        let (a, b) = (root.path().join("a"), root.path().join("b"));
        for file in [a.join("x"), a.join("deep/y"), b.join("x")] {
            std::fs::create_dir_all(file.parent().expect("below a folder")).expect("made");
            std::fs::write(file, "text").expect("written");
        }
        std::os::unix::fs::symlink(b.join("x"), a.join("link")).expect("linked");
        assert_eq!(names(&[&a], "to", true).expect("jobs"), ["to/deep/y", "to/link", "to/x"]);
        assert_eq!(names(&[&b], "to/", true).expect("jobs"), ["to/b/x"]);
        assert_eq!(
            names(&[&a, &b], "to", true).expect("jobs"),
            ["to/a/deep/y", "to/a/link", "to/a/x", "to/b/x"]
        );
        std::os::unix::fs::symlink("nothing", b.join("dangling")).expect("linked");
        assert_eq!(names(&[&b], "to", true).expect("jobs"), ["to/x"], "what is there is stored");
        for recursive in [false, true] {
            assert_eq!(names(&[&b.join("x")], "to", recursive).expect("jobs"), ["to"]);
        }
        assert_eq!(names(&[&b.join("x")], "to/", false).expect("jobs"), ["to/x"]);
        let clash = names(&[&a.join("x"), &b.join("x")], "to", false).expect_err("both become to/x");
        assert!(clash.to_string().contains("to/x"), "{clash}");
        let folder = names(&[&a], "to", false).expect_err("a folder without -r");
        assert!(folder.to_string().contains("-r"), "{folder}");
    }
}
