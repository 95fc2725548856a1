//! Finds the state that a restore to a time or snapshot gives each name of a folder.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use kepler_catalog::history::{PastVersion, Why};
use kepler_records::history::Folder;
use kepler_records::history::as_of::{Doubt, State};
use kepler_records::history::folder_moves::{FolderMoves, FormerPrefix};
use kepler_records::history::undo::{NameVersions, Undo, UndoVerdict};
use kepler_records::sharing::history_access::HistoryAccess;
use kepler_store::{NameHistory, Select};
use kepler_types::access::CallerId;
use kepler_types::name::Name;
use kepler_types::version::{Version, head};
use tokio::sync::OnceCell;

use crate::ReadError;
use crate::history::reader::{HistoryReader, Moment};
use crate::storage::Past;

/// The names or past versions that are read at a time.
const PAGE: usize = 256;

/// The most past versions of one name that an undo walks back through.
const MAX_UNDONE_VERSIONS: usize = 4_096;

/// What a name is to become.
pub(super) enum Wanted {
    State(Box<State>),
    /// It stays, and there is nothing to say.
    AsItIs,
    /// It stays, because someone else has changed it after the actor.
    Kept,
}

/// The undo of one actor's changes.
pub(super) struct ActorUndo {
    pub undo: Undo,
    pub removes_added: bool,
}

pub(super) struct WantedStates {
    pub past: Arc<Past>,
    pub reader: Arc<HistoryReader>,
    pub access: Arc<HistoryAccess>,
    pub folder: Folder,
    pub moment: Moment,
    /// The names that the folder has had since then, newest first.
    pub former: Vec<FormerPrefix>,
    pub moves: Arc<FolderMoves>,
    pub actor: Option<ActorUndo>,
    /// Whether the restore deletes files. A copy elsewhere does not.
    pub is_in_place: bool,
    /// See [`content_key`]. It is read when the first file would be deleted.
    pub deleted_elsewhere: OnceCell<BTreeSet<u64>>,
}

impl WantedStates {
    /// The names after `after` that the folder has or had, under their present names.
    pub fn names(&self, after: Option<String>) -> BoxStream<'_, Result<NameHistory, ReadError>> {
        if self.former.is_empty() {
            return self.reader.names(self.folder.as_str(), after, Select::All).boxed();
        }
        let pages = stream::try_unfold(after, move |after| async move {
            let names = self.next_names(after.as_deref()).await?;
            let next = names.last().map(Name::to_string);
            Ok::<_, ReadError>(next.map(|next| (stream::iter(names).map(Ok), Some(next))))
        });
        pages.try_flatten().and_then(move |name| async move { self.history_of(&name).await }).boxed()
    }

    async fn next_names(&self, after: Option<&str>) -> Result<Vec<Name>, ReadError> {
        let own = FormerPrefix::unmoved(self.folder.as_str());
        let mut names = BTreeSet::new();
        for location in std::iter::once(&own).chain(&self.former) {
            let found = self.reader.names(&location.stored, location.stored_cursor(after), Select::All);
            let found: Vec<NameHistory> = found.take(PAGE).try_collect().await?;
            let present = found.iter().filter_map(|history| location.to_present(history.name.as_str()));
            names.extend(present.filter_map(|name| name.parse::<Name>().ok()));
        }
        Ok(names.into_iter().take(PAGE).collect())
    }

    pub async fn of(&self, history: &NameHistory) -> Result<Wanted, ReadError> {
        let mut state = match &self.actor {
            None => self.state_then(history).await?,
            Some(actor) => match self.verdict(&actor.undo, history).await? {
                UndoVerdict::Restore(state) => *state,
                UndoVerdict::Renamed => State::default(),
                UndoVerdict::Added if actor.removes_added => {
                    let is_misdated = self.state_then(history).await?.doubt == Some(Doubt::MisdatedFile);
                    State { version: None, doubt: is_misdated.then_some(Doubt::MisdatedFile) }
                }
                UndoVerdict::Added | UndoVerdict::Untouched => return Ok(Wanted::AsItIs),
                UndoVerdict::ChangedSince => return Ok(Wanted::Kept),
            },
        };
        if state.is_absent() && self.is_in_place && !history.live.is_empty() {
            state.doubt = self.doubt_about_deleting(history).await?;
        }
        Ok(Wanted::State(Box::new(state)))
    }

    async fn state_then(&self, history: &NameHistory) -> Result<State, ReadError> {
        match self.former.last().and_then(|oldest| stored_name(oldest, &history.name)) {
            Some(name) => self.reader.state_at(&name, &self.moment).await,
            None => self.reader.select(history, &self.moment).await,
        }
    }

    async fn verdict(&self, undo: &Undo, history: &NameHistory) -> Result<UndoVerdict, ReadError> {
        let versions = self.versions_since(history.clone()).await?;
        let verdict = undo.verdict(&versions, &[]);
        if verdict != UndoVerdict::Added {
            return Ok(verdict);
        }
        let trail = self.past.visible_to(&self.access).trail(&history.name).await?;
        let earlier: BTreeSet<Name> =
            trail.versions().filter_map(|it| self.present_name(&it.version.name)).collect();
        let mut sources = Vec::new();
        for name in earlier {
            sources.push(self.versions_since(self.history_of(&name).await?).await?);
        }
        Ok(undo.verdict(&versions, &sources))
    }

    /// The versions of a name back to the moment, as far as the caller sees them.
    async fn versions_since(&self, mut history: NameHistory) -> Result<NameVersions, ReadError> {
        let name = history.name.clone();
        let mut versions = NameVersions { live: std::mem::take(&mut history.live), past: Vec::new() };
        self.add_past(history, &mut versions.past).await?;
        for stored in self.former.iter().filter_map(|former| stored_name(former, &name)) {
            let mut earlier = Vec::new();
            self.add_past(self.history_of(&stored).await?, &mut earlier).await?;
            // Another folder may have the old name by now.
            let is_before_move = |past: &PastVersion| self.moves.present_name(past).as_ref() == Some(&name);
            versions.past.extend(earlier.into_iter().filter(is_before_move));
        }
        versions.past = self.past.visible_to(&self.access).filter(versions.past).await?;
        Ok(versions)
    }

    async fn add_past(&self, mut history: NameHistory, past: &mut Vec<PastVersion>) -> Result<(), ReadError> {
        loop {
            past.append(&mut history.past);
            let Some(last) = past.last().filter(|last| last.version.created_at > self.moment.as_of.time)
            else {
                return Ok(());
            };
            if !history.more || past.len() >= MAX_UNDONE_VERSIONS {
                return Ok(());
            }
            history = self.past.of_name(&history.name, Select::All, Some(last.position()), PAGE).await?;
        }
    }

    /// Why a file must stay although its name had none at that time.
    async fn doubt_about_deleting(&self, history: &NameHistory) -> Result<Option<Doubt>, ReadError> {
        let NameHistory { name, live, past, more, .. } = history;
        let point = &self.moment.point;
        let folder = &self.folder_then();
        let trail = self.past.trail(name, |_| true).await?;
        let first = match head(live) {
            Some(head) if *more => self.past.get(name, head.file()).await?,
            _ => None,
        };
        let own = || live.iter().chain(past.iter().chain(&first).map(|past| &past.version));
        let unknown = trail.doubt_about_origin(own(), folder, point);
        if let Some(doubt) = trail.doubt_about_deleting(folder, point).or(unknown) {
            return Ok(Some(doubt));
        }
        // The restore does not bring the file back under a name whose history the caller does not see.
        if trail.names_at(point).next().is_some() {
            let hidden = self.past.visible_to(&self.access).hidden_in(&trail).await?;
            let is_hidden = |earlier: &PastVersion| {
                earlier.ended_at() > self.moment.as_of.time && hidden.contains(&earlier.dot())
            };
            if trail.versions().any(is_hidden) {
                return Ok(Some(Doubt::MovedIn));
            }
        }
        if self.folder == Folder::ROOT {
            return Ok(None);
        }
        // An S3 client moves a file by copying and deleting it.
        let deleted = self.deleted_elsewhere.get_or_try_init(|| self.find_deleted_elsewhere()).await?;
        let versions = own().chain(trail.versions().map(|earlier| &earlier.version));
        let mut keys = versions.filter_map(|version| content_key(version, version.by.as_ref()));
        Ok(keys.any(|key| deleted.contains(&key)).then_some(Doubt::MovedIn))
    }

    /// The files that existed at that time outside the folder, and were deleted since.
    async fn find_deleted_elsewhere(&self) -> Result<BTreeSet<u64>, ReadError> {
        let time = self.moment.as_of.time;
        let mut found = BTreeSet::new();
        let mut position = (time, None);
        loop {
            let page = self.past.oldest(position.0, position.1, PAGE).await?;
            for past in &page {
                let version = &past.version;
                if let Some(end) = past.end().filter(|end| end.why == Why::Deleted)
                    && (version.created_at <= time || version.first.is_some())
                    && self.present_name(&version.name).is_none()
                {
                    found.extend(content_key(version, end.by.as_ref()));
                }
            }
            let Some(last) = page.last() else { break };
            position = (last.ended_at(), Some(last.dot()));
        }
        Ok(found)
    }

    fn folder_then(&self) -> Folder {
        let oldest = self.former.last().and_then(|oldest| oldest.stored.parse().ok());
        oldest.unwrap_or_else(|| self.folder.clone())
    }

    /// The name in the folder for one that lies in it, or under one of its earlier names.
    fn present_name(&self, name: &Name) -> Option<Name> {
        if self.folder.contains(name.as_str()) {
            return Some(name.clone());
        }
        self.former.iter().find_map(|former| former.to_present(name.as_str()))?.parse().ok()
    }

    async fn history_of(&self, name: &Name) -> Result<NameHistory, ReadError> {
        self.past.of_name(name, Select::All, None, PAGE).await
    }
}

fn stored_name(former: &FormerPrefix, name: &Name) -> Option<Name> {
    former.to_stored(name.as_str())?.parse().ok()
}

/// A hash of a file's content and a caller. With the caller in it, a restore reveals no content that others have deleted.
fn content_key(version: &Version, by: Option<&CallerId>) -> Option<u64> {
    let content = version.content.as_ref().filter(|content| content.size > 0)?;
    Some(BuildHasherDefault::<DefaultHasher>::default().hash_one((content.root, by.map(CallerId::as_str))))
}
