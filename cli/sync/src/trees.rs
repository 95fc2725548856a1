//! The two sides of a sync, read and merged into a stream of actions.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::pin::{Pin, pin};
use std::task::Poll;

use anyhow::{Result, ensure};
use futures::stream::LocalBoxStream;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use indicatif::ProgressBar;
use kepler_local::boundary::Boundary;
use kepler_local::item::{Item, Kind, SkipReason};
use kepler_requests::Client;
use kepler_requests::given::no_such;
use kepler_terminal::warnings::{Warning, Warnings};

use super::merge::{Action, Merge, NextSide, Options, empties};
use super::pairing::ClusterPairing;
use super::{local, remote};
use crate::counted_deletions::CountedDeletions;
use crate::exclude::Filter;
use crate::ignore_files::{is_ignore_file, is_metadata};

type Items<'a> = LocalBoxStream<'a, Result<Item>>;

/// The most actions that a survey keeps. With more, the sync reads both sides again.
const MAX_PLANNED: usize = 50_000;

/// The same for writes. A plan that takes long would meet files that have changed since.
const MAX_PLANNED_WRITES: usize = 1_000;

/// A local folder and a folder of the store.
pub struct Trees<'a> {
    pub client: &'a Client,
    pub local: &'a Path,
    /// What the names in the store start with.
    pub prefix: &'a str,
    /// Whether the local folder is the source.
    pub push: bool,
    pub filter: Filter,
    pub boundary: Boundary,
    pub pairing: &'a ClusterPairing<'a>,
    pub warnings: &'a Warnings,
}

/// What a sync would delete or empty.
#[derive(Debug, Default)]
pub struct Survey {
    /// Files and links in the source, without the notes that a file manager leaves even in an empty mount point.
    pub source_files: u64,
    /// Files and links in the target.
    pub target_files: u64,
    /// How many of those would be deleted.
    pub deleted_files: u64,
    /// How many of them would be replaced by empty files.
    pub emptied_files: u64,
    /// All deletions, folders included.
    pub deletions: u64,
    /// Those items.
    pub counted: CountedDeletions,
    /// All actions, unless they are too many.
    pub plan: Option<Vec<Action>>,
}

impl Trees<'_> {
    /// Reads the local ignore files, if the filter uses them, and returns their problems. The store's listing may be ahead of
    /// the local walk, and must not pass a name that is ignored.
    pub async fn read_ignore_files(&self) -> BTreeMap<String, String> {
        let Some(files) = &self.filter.ignore_files else { return BTreeMap::new() };
        local::read_ignore_files(self.local.to_owned(), self.filter.clone(), self.boundary.clone()).await;
        files.problems()
    }

    /// Reads both sides and yields what has to be done, while reading.
    pub fn actions(&self, options: Options) -> impl Stream<Item = Result<Action>> + '_ {
        let (source, target) = self.read(options.delete);
        merge(source, target, Merge::new(options))
    }

    /// Reads both sides and counts the losses, without changing anything. `bar` counts the target's files.
    pub async fn survey(&self, options: Options, bar: &ProgressBar) -> Result<Survey> {
        let is_file = |item: &Item| matches!(item.kind, Kind::File { .. } | Kind::Link(_));
        let source_files = Cell::new(0);
        let target_files = Cell::new(0);
        let has_target_ended = Cell::new(false);
        let deletes = options.delete;
        let (source, target) = self.read(deletes);
        let source = source.inspect_ok(|item| {
            let is_note = item.text().is_ok_and(|path| is_metadata(path) || is_ignore_file(path));
            source_files.set(source_files.get() + u64::from(is_file(item) && !is_note));
        });
        let target = target.inspect_ok(|item| {
            target_files.set(target_files.get() + u64::from(is_file(item)));
            if !bar.is_hidden() {
                bar.set_length(target_files.get());
                bar.set_position(target_files.get());
            }
        });
        let target = target.chain(futures::stream::poll_fn(|_| {
            has_target_ended.set(true);
            Poll::Ready(None)
        }));
        let mut actions = pin!(merge(source, target, Merge::new(Options { max_delete: None, ..options })));
        let mut deleted_files = 0;
        let mut emptied_files = 0;
        let mut deletions = 0;
        let mut counted = CountedDeletions::default();
        let mut writes = 0;
        let mut plan = Some(Vec::new());
        while let Some(action) = actions.try_next().await? {
            match &action {
                Action::Delete(item) if deletes => {
                    deleted_files += u64::from(is_file(item));
                    deletions += 1;
                    counted.insert(item);
                }
                Action::Write { item, over: Some(over), .. } if empties(item, over) => emptied_files += 1,
                _ => {}
            }
            writes += usize::from(matches!(action, Action::Write { .. }));
            match &mut plan {
                Some(planned) if planned.len() < MAX_PLANNED && writes <= MAX_PLANNED_WRITES => {
                    planned.push(action)
                }
                _ => plan = None,
            }
            // The rest of the source is new, so a first sync need not read it twice.
            if !deletes && plan.is_none() && has_target_ended.get() {
                break;
            }
        }
        Ok(Survey {
            source_files: source_files.get(),
            target_files: target_files.get(),
            deleted_files,
            emptied_files,
            deletions,
            counted,
            plan,
        })
    }

    /// Lists the store again, to report the conflicts that it has now.
    pub async fn find_conflicts(&self) -> Result<()> {
        self.stored(false).try_for_each(|_| async { Ok(()) }).await
    }

    /// Refuses `--delete` if history lacks the exact state of one of these files or folders, unless that is excluded. The local
    /// copy may be the last one.
    pub fn check_history<'n>(&self, inexact: impl IntoIterator<Item = &'n str>) -> Result<()> {
        for name in inexact {
            let path = name.strip_prefix(self.prefix).unwrap_or_default();
            let folders = path.match_indices('/').map(|(at, _)| &path[..=at]);
            ensure!(
                folders.chain([path]).any(|part| self.filter.excludes(part.as_bytes())),
                "history is incomplete for {name} at that time, so --delete is refused: exclude it, or leave out --delete"
            );
        }
        Ok(())
    }

    /// The source and the target.
    fn read(&self, delete: bool) -> (Items<'_>, Items<'_>) {
        let on_disk = if self.push || self.local.exists() {
            let mut items = local::walk(self.local.to_owned(), self.filter.clone(), self.boundary.clone());
            self.warnings.clear(Warning::Ignored);
            let items = futures::stream::poll_fn(move |context| items.poll_recv(context));
            items.inspect(|item| self.count_if_ignored(item)).map(Ok).boxed_local()
        } else {
            // A dry run does not create the target.
            futures::stream::empty().boxed_local()
        };
        // A local file is deleted only if a majority of the nodes confirms that the store lacks it.
        if self.push { (on_disk, self.stored(false)) } else { (self.stored(delete), on_disk) }
    }

    fn count_if_ignored(&self, item: &Item) {
        let is_left_out = self.push && item.kind == Kind::Skipped(SkipReason::Excluded);
        if is_left_out && self.filter.ignoring_folder(&item.name()).is_some() {
            self.warnings.add(Warning::Ignored, &item.name());
        }
    }

    /// With `is_exact`, a listing that may lack a name is an error.
    fn stored(&self, is_exact: bool) -> Items<'_> {
        self.warnings.clear(Warning::Conflict);
        let pages = self.client.pages(self.prefix, None, is_exact);
        let pages = pages.and_then(move |page| async move {
            self.pairing.check_failover().await?;
            if is_exact {
                self.check_history(page.inexact.iter().map(|inexact| inexact.name.as_str()))?;
            }
            Ok(page)
        });
        let mut items =
            remote::items(pages, self.prefix, &self.filter, self.warnings).boxed_local().peekable();
        let prefix = self.prefix;
        let is_source = !self.push;
        let checked = async move {
            // A folder that vanished after it was first seen is not an empty source.
            match is_source && Pin::new(&mut items).peek().await.is_none() {
                true => Err(no_such(prefix)),
                false => Ok(items),
            }
        };
        futures::stream::once(checked).try_flatten().boxed_local()
    }
}

/// Drives `merge` over two streams. The first error of either ends it.
fn merge(
    source: impl Stream<Item = Result<Item>> + Unpin,
    target: impl Stream<Item = Result<Item>> + Unpin,
    merge: Merge,
) -> impl Stream<Item = Result<Action>> {
    let state = (source.peekable(), target.peekable(), merge, VecDeque::new(), false);
    futures::stream::try_unfold(state, |(mut source, mut target, mut merge, mut todo, mut over)| async move {
        loop {
            if let Some(action) = todo.pop_front() {
                return Ok(Some((action, (source, target, merge, todo, over))));
            }
            if over {
                return Ok(None);
            }
            let heads = (Pin::new(&mut source).peek().await, Pin::new(&mut target).peek().await);
            let taken = match heads {
                (Some(Err(_)), _) => NextSide::Source,
                (_, Some(Err(_))) => NextSide::Target,
                (a, b) => {
                    let [a, b] = [a, b].map(|head| head.and_then(|item| item.as_ref().ok()));
                    match merge.step(a, b, &mut todo) {
                        Some(taken) => taken,
                        None => {
                            over = true;
                            continue;
                        }
                    }
                }
            };
            if taken != NextSide::Target {
                source.try_next().await?;
            }
            if taken != NextSide::Source {
                target.try_next().await?;
            }
        }
    })
}
