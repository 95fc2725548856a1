//! `kepler get` and `kepler cat`: where what is fetched goes.

mod damaged;
mod target;
mod version;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use futures::StreamExt as _;
use indicatif::ProgressBar;
use kepler_local::boundary::Stop;
use kepler_local::links::{make_folder, refuse_foreign};
use kepler_local::places::Places;
use kepler_local::platform::folder::Folder;
use kepler_local::platform::names::{self, NameTaken};
use kepler_local::platform::terminal::may_reach_screen;
use kepler_local::platform::{files, flush};
use kepler_protocol::api::FileEntry;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::file_meta::{FileMeta, Kind};
use kepler_protocol::name::Name;
use kepler_requests::given::{in_folder, in_store, no_such};
use kepler_requests::step::FileStep;
use kepler_requests::{Client, ErrorExt as _, Failure};
use kepler_terminal::confirm::Confirm;
use kepler_terminal::output::{Output, is_terminal, literal, size};
use kepler_terminal::report::{Report, ends_all};
use kepler_terminal::warnings::{Warning, Warnings};
use kepler_transfer::compare::is_same;
use kepler_transfer::download::{Download, Options, ReplacedVersionError, Source};
use kepler_transfer::stage::{self, stage, sweep};
use kepler_transfer::{REUSED_ABOVE, Remote, TRANSFERS, look_up};
use serde::Serialize;

use self::damaged::{Incomplete, describe_holes};
use self::target::{Place, Target, is_listed};
use super::target::{explain_folder, last_segment};
use crate::args::Get;

/// A file that was fetched, for scripts.
#[derive(Serialize)]
struct DownloadedFile {
    name: Name,
    cid: ChunkId,
    size: u64,
    file: PathBuf,
    resumed: u64,
}

/// Fetches a file or a folder.
///
/// # Errors
/// The failure of a file, or that some of a folder's could not be fetched. A partial file stays beside the target under a
/// hidden name, to be resumed.
pub async fn run(client: &Client, output: &Output, get: Get) -> Result<()> {
    if let Some(file) = get.file.as_deref().and_then(Path::to_str).filter(|file| in_store(file).is_some()) {
        let message = format!(
            "{file} is in the store: use `kepler cp` to copy there, or write ./{file} for a local path"
        );
        return Err(Failure::Usage(message).into());
    }
    if get.recursive {
        return folder(client, output, &get).await;
    }
    let (name, remote) =
        version::of_argument(client, output, &get.name, get.version.as_deref(), get.cid).await?;
    let base = || names::local(last_segment(name.as_str()).as_bytes());
    let target = match &get.file {
        // Only this very word: a file that is called so has a folder before it, be it `./-`.
        Some(file) if file.as_os_str() == "-" => None,
        Some(file) if file.to_string_lossy().ends_with(std::path::is_separator) => {
            make_folder(file)?;
            Some(file.join(base()?))
        }
        Some(file) if file.is_dir() => Some(file.join(base()?)),
        Some(file) => Some(file.clone()),
        None => Some(PathBuf::from(base()?)),
    };
    let client = &client.limited(get.transfer.bwlimit);
    // A bar would erase a line that the file has not ended yet.
    let bar = if target.is_none() && may_reach_screen(std::io::stdout()) {
        ProgressBar::hidden()
    } else {
        output.progress(name.as_str(), Some(remote.size))
    };
    let Some(target) = target else {
        let copied = stream(client, &remote, options(&get), &mut std::io::stdout().lock(), &bar).await;
        bar.finish_and_clear();
        return copied.with_context(|| FileStep::new("get", &name));
    };
    let confirm = Confirm::new(get.replace, output.is_json());
    let warnings = Warnings::default();
    let fetcher =
        Fetcher { client, confirm: &confirm, bar: &bar, warnings: &warnings, options: options(&get) };
    let fetched = fetcher.to_disk(&remote, target.clone(), Part::Single).await;
    bar.finish_and_clear();
    if !get.quiet {
        warnings.note(output);
    }
    match fetched.with_context(|| FileStep::new("get", &name))? {
        GetOutcome::File(done) if !get.quiet => output.print(&done, describe),
        GetOutcome::Incomplete(file) => {
            output.print(&file, Incomplete::describe).and(Err(Failure::AlreadyReported(1).into()))
        }
        GetOutcome::Kept if get.replace.no_clobber => {
            Err(Failure::Exists(format!("{} already exists", target.display())).into())
        }
        GetOutcome::File(_) | GetOutcome::Kept | GetOutcome::NoFile => Ok(()),
    }
}

fn options(get: &Get) -> Options {
    Options { similar: None, salvage: get.salvage }
}

/// Writes a file to standard output, a pipe or a device. Holes can only be reported as an error there.
async fn stream(
    client: &Client,
    remote: &Remote,
    options: Options,
    target: &mut impl Write,
    bar: &ProgressBar,
) -> Result<()> {
    let source = Source::new(client, remote);
    let holes = Download::new(&source, 0, options)?.copy_to(target, bar).await.map_err(damaged::advise)?;
    anyhow::ensure!(holes.missing == 0, "it is incomplete: {}", describe_holes(&holes));
    Ok(())
}

/// Looks a name up whose bytes are wanted. A link has none, and is not made here: the next fetch of the name would follow it to
/// wherever somebody else made it lead.
async fn look_up_file(client: &Client, name: &Name, version: Option<&str>) -> Result<Remote> {
    let remote = match look_up(client, name, version).await {
        Err(error) => {
            return Err(explain_folder(client, error, name, "use `kepler get -r` to fetch it").await);
        }
        Ok(remote) => remote,
    };
    if let Some(to) = remote.meta().link().map(String::from_utf8_lossy) {
        let what = format!("{name} is a symbolic link to {to} and has no content");
        return Err(Failure::Usage(format!(
            "{what}: download its target, or use `kepler sync`, which creates links"
        ))
        .into());
    }
    Ok(remote)
}

/// Fetches all that is in a folder of the store.
async fn folder(client: &Client, output: &Output, get: &Get) -> Result<()> {
    let prefix = in_folder(&get.name);
    let root = get.file.clone().unwrap_or_else(|| PathBuf::from("."));
    if root.as_os_str() == "-" {
        let message = "cannot write a folder to standard output: name a target folder";
        return Err(Failure::Usage(message.to_owned()).into());
    }
    let mut names = pin!(client.files(&prefix).peekable());
    if names.as_mut().peek().await.is_none() {
        return Err(no_such(&get.name));
    }
    let target = RefCell::new(Target::new(&root, get.transfer.one_file_system)?);
    let mut report = Report::new(output, "fetched", get.quiet, false);
    let bar = report.bar.clone();
    let mut places = Places::default();
    let warnings = Warnings::default();
    let confirm = Confirm::new(get.replace, output.is_json());
    let client = client.limited(get.transfer.bwlimit);
    let fetcher = &Fetcher {
        client: &client,
        confirm: &confirm,
        bar: &bar,
        warnings: &warnings,
        options: options(get),
    };
    let note = |text: &str| {
        if !get.quiet {
            output.note(text);
        }
    };
    let jobs = names.map(|file| {
        let planned = file.and_then(|file| {
            // A name has no `.`, `..` or empty segments, so this stays below the root.
            let Some(relative) = file.name.as_str().strip_prefix(&prefix) else {
                return Err(Failure::Untrusted(format!("it listed {} under {prefix}", file.name)).into());
            };
            let place = places.place(&file.name, prefix.len());
            if place != relative {
                note(&format!("{} becomes {place}, because a disk cannot hold its name", file.name));
            }
            Ok((plan(&file, &place, &mut target.borrow_mut(), note), file))
        });
        async move {
            let (planned, file) = planned?;
            let got = match planned {
                Ok(Some((path, part))) => fetcher.one_of_many(&file, path, part).await,
                other => other.map(|_| GetOutcome::NoFile),
            };
            anyhow::Ok(got.with_context(|| FileStep::new("get", &file.name)))
        }
    });
    let mut running = Box::pin(jobs.buffer_unordered(TRANSFERS));
    let mut folders = BTreeSet::new();
    while let Some(got) = running.next().await {
        match got {
            Ok(Ok(GetOutcome::File(done))) => {
                report.done(done.size, &done, describe)?;
                folders.extend(done.file.parent().map(Path::to_owned));
            }
            Ok(Ok(GetOutcome::Incomplete(file))) => {
                output.print(&file, Incomplete::describe)?;
                let step = FileStep::new("get", &file.name);
                report.failed(&anyhow::anyhow!("only a part could be saved").context(step));
            }
            Ok(Ok(GetOutcome::Kept)) => report.left(),
            Ok(Ok(GetOutcome::NoFile)) => {}
            Ok(Err(error)) if !ends_all(&error) => report.failed(&error),
            Ok(Err(error)) | Err(error) => return Err(report.stop(error)),
        }
    }
    drop(running);
    if !report.has_failures() {
        // Everything is fetched, so partial files of other contents are of no use.
        for place in &folders {
            if let Ok(folder) = Folder::open(place) {
                sweep(&folder, |of, _| of.is_empty() || !place.join(of).exists());
            }
        }
    }
    target.into_inner().finish(&warnings).iter().for_each(|error| report.failed(error));
    if !get.quiet {
        warnings.note(output);
    }
    Folder::open(&root)
        .and_then(|root| root.sync_disk())
        .and_then(|()| flush::drive_cache(&root))
        .with_context(|| format!("write {}", root.display()))?;
    report.finish()
}

/// Prepares the `place` of an entry, and returns its path if it is a file to fetch.
fn plan(
    file: &FileEntry,
    place: &str,
    target: &mut Target,
    note: impl Fn(&str),
) -> Result<Option<(PathBuf, Part)>> {
    if let Some(to) = FileMeta::of(&file.attributes).link().map(String::from_utf8_lossy) {
        note(&format!("left out {}: a link to {to}; `kepler sync` creates links", file.name));
        return Ok(None);
    }
    match target.prepare(place)? {
        Place::Beyond(Stop::KeplerMount) if !file.name.is_folder() => {
            anyhow::bail!("it would be written into a KeplerFS mount")
        }
        Place::Beyond(stop) => note(&format!("left out {}: its folder is on {stop}", file.name)),
        Place::Path { .. } if file.name.is_folder() => {
            let meta = FileMeta::of_kind(Kind::Folder, &file.attributes);
            target.restore_later(place, meta.mode, meta.mtime);
        }
        Place::Path { path, is_new } => {
            return Ok(Some((path, if is_new { Part::New } else { Part::Listed })));
        }
    }
    Ok(None)
}

enum GetOutcome {
    File(DownloadedFile),
    /// It was saved with holes, under another name.
    Incomplete(Incomplete),
    /// The local file was kept.
    Kept,
    /// It is a folder, or was left out.
    NoFile,
}

/// The role of a file in a fetch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// The only one: its name is flushed to the disk on its own.
    Single,
    /// One of a folder, and the local folder listed its name.
    Listed,
    /// One of a folder, and the local folder did not list its name.
    New,
}

/// Writes files of the store to the disk.
struct Fetcher<'a> {
    client: &'a Client,
    confirm: &'a Confirm,
    bar: &'a ProgressBar,
    warnings: &'a Warnings,
    options: Options,
}

impl Fetcher<'_> {
    async fn one_of_many(&self, file: &FileEntry, target: PathBuf, part: Part) -> Result<GetOutcome> {
        // A new file needs no lookup, unless its listed version is gone. Salvaging would take that for damage.
        if part == Part::New && !self.options.salvage {
            match self.to_disk(&Remote::listed(file), target.clone(), part).await {
                Err(error) if error.is::<ReplacedVersionError>() || error.status() == Some(404) => {}
                outcome => return outcome,
            }
        }
        // A listing of the past has found the version already; a current file may have changed since.
        let version = self.client.as_of.is_some().then(|| file.etag.trim_matches('"'));
        let remote = look_up_file(self.client, &file.name, version).await?;
        self.to_disk(&remote, target, part).await
    }

    /// Fetches into a partial file beside the target, then renames it.
    async fn to_disk(&self, remote: &Remote, file: PathBuf, part: Part) -> Result<GetOutcome> {
        let Self { client, confirm, bar, warnings, .. } = *self;
        let name = &remote.name;
        let target = file.as_path();
        let done = |resumed| {
            GetOutcome::File(DownloadedFile {
                name: name.clone(),
                cid: remote.root,
                size: remote.size,
                file: file.clone(),
                resumed,
            })
        };
        refuse_foreign(target)?;
        // Windows does not say who made a link.
        anyhow::ensure!(
            !(cfg!(windows) && target.is_symlink()),
            "{} is a link: name the file that it leads to",
            target.display()
        );
        let old = std::fs::metadata(target).ok().filter(|_| part != Part::New);
        // A device or pipe is written to, not replaced.
        if old.as_ref().is_some_and(|found| !found.is_file()) {
            let file = std::fs::File::options().write(true).open(target);
            let mut file = file.with_context(|| format!("open {}", target.display()))?;
            if may_reach_screen(&file) {
                bar.finish_and_clear();
            }
            return stream(client, remote, self.options.clone(), &mut file, bar).await.map(|()| done(0));
        }
        let what = target.display().to_string();
        if old.is_some() && !confirm.replace(&what).await? {
            return Ok(GetOutcome::Kept);
        }
        // A link is followed: its target is replaced, not the link.
        let target =
            old.as_ref().and_then(|_| target.canonicalize().ok()).unwrap_or_else(|| target.to_owned());
        let base = target.file_name().context("the target is not a file name")?;
        let parent =
            target.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let folder = Folder::open(parent).with_context(|| format!("open {}", parent.display()))?;
        // Without a stored mode, a private file that is replaced stays private.
        let FileMeta { mode, mtime, .. } = remote.meta();
        let mode = mode.or(old.as_ref().and_then(files::mode).map(|mode| mode & 0o777));
        let similar = if old.is_some() { self.earlier_version(remote, &folder, base).await } else { None };
        let options = Options { similar, ..self.options.clone() };
        let staging = stage::Target { folder: &folder, base, mode, mtime };
        let source = Source::new(client, remote);
        let fetched = stage(&source, staging, options, bar).await.map_err(damaged::advise)?;
        if !fetched.has_mode {
            warnings.add(Warning::ModeNotSet, &what);
        }
        if part == Part::Single {
            // Partial files of earlier contents of this file.
            sweep(&folder, |of, root| OsStr::new(of) != base || root == remote.root);
        }
        if fetched.holes.missing > 0 {
            let file = damaged::publish(&fetched, &target)?;
            return Ok(GetOutcome::Incomplete(Incomplete {
                name: name.clone(),
                size: remote.size,
                file,
                holes: fetched.holes,
            }));
        }
        if let Some(Ok(replaced)) = old.as_ref().map(|_| folder.read(base)) {
            fetched.inherit(&replaced).context("keep its group and extended attributes")?;
        }
        let mut named = fetched.publish(base, old.is_some());
        if named.as_ref().is_err_and(|error| error.kind() == std::io::ErrorKind::AlreadyExists) {
            if part == Part::New && !is_listed(&target) {
                fetched.give_up()?;
                return Err(NameTaken).with_context(|| format!("create {what}"));
            }
            // It was created meanwhile.
            if !confirm.replace(&what).await? {
                return fetched.give_up().map(|()| GetOutcome::Kept);
            }
            named = fetched.publish(base, true);
        }
        named.with_context(|| format!("rename to {}", target.display()))?;
        if part == Part::Single {
            // The dot lets the folder be a link.
            flush::path(&parent.join("."))
                .and_then(|()| flush::drive_cache(parent))
                .with_context(|| format!("write {what}"))?;
        }
        Ok(done(fetched.resumed))
    }

    /// The local file that is replaced, if its unchanged chunks should be reused. An identical one is not reused, because
    /// people repeat a download to check that the cluster can still serve the file.
    async fn earlier_version(&self, remote: &Remote, folder: &Folder, base: &OsStr) -> Option<Arc<File>> {
        if remote.size <= REUSED_ABOVE {
            return None;
        }
        let local = folder.read(base).ok()?;
        let is_identical = is_same(self.client, remote, local.metadata().ok()?.len(), &local).await.ok()?;
        (!is_identical).then(|| Arc::new(local))
    }
}

fn describe(done: &DownloadedFile) -> String {
    let resumed =
        if done.resumed > 0 { format!(", resumed at {}", size(done.resumed)) } else { String::new() };
    let start = if is_terminal() { "fetched ".to_owned() } else { format!("{}  ", done.cid) };
    format!("{start}{} ({}{resumed})", literal(done.file.display()), size(done.size))
}

/// Prints files to standard output, each chunk only after it was verified.
///
/// # Errors
/// The first failure.
pub async fn cat(client: &Client, output: &Output, names: &[String]) -> Result<()> {
    for argument in names {
        let (name, remote) = version::of_argument(client, output, argument, None, None).await?;
        stream(client, &remote, Options::default(), &mut std::io::stdout().lock(), &ProgressBar::hidden())
            .await
            .with_context(|| format!("cat {name}"))?;
    }
    Ok(())
}
