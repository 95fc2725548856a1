//! Permissions for reading history and restoring from it. [`HistoryAccess`] says which versions a caller sees.

use std::sync::Arc;

use futures::FutureExt as _;
use kepler_api as api;
use kepler_catalog::command::Consistency;
use kepler_catalog::history::{PastVersion, Position, Why};
use kepler_records::history::Folder;
use kepler_records::history::as_of::{Doubt, State};
use kepler_records::history::snapshot::{Snapshot, SnapshotId};
use kepler_records::previewed::PreviewedWrites;
use kepler_records::sharing::history_access::HistoryAccess;
use kepler_types::access::{CallerId, Key, Right};
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::record::StoredRecord;
use kepler_types::version::Dot;
use parking_lot::Mutex;

use super::{GuardedServices, listing};
use crate::history::Preview;
use crate::history::reader::{Moment, describe};
use crate::history::restore::RestoreContext;
use crate::history::trash::{Trash, TrashedFile};
use crate::storage::Freshness;
use crate::{
    ContentPiece, HistoryError, ListQuery, MissingResource, OpenFile, Page, ReadError, Restore,
    RestoreStream, Services, Source, Subject, WriteError,
};

impl GuardedServices {
    pub(super) fn check_history(&self) -> Result<(), WriteError> {
        if self.caller.sees_history() {
            return Ok(());
        }
        Err(WriteError::Denied(self.refusal("see history: that needs an access key")))
    }

    /// The caller's part of history.
    pub(super) async fn history_access(&self) -> Result<Arc<HistoryAccess>, ReadError> {
        if !self.caller.knows_cluster {
            return Ok(Arc::new(self.guest_history_access().boxed().await?));
        }
        let by_name = HistoryAccess::by_name(self.caller.clone());
        if !by_name.is_complete()
            && let Some(key) = self.own_key().boxed().await?
        {
            return Ok(Arc::new(self.key_history_access(&key).boxed().await?));
        }
        Ok(Arc::new(by_name))
    }

    async fn key_history_access(&self, key: &Key) -> Result<HistoryAccess, ReadError> {
        let Services { keys, folder_moves, .. } = &*self.services;
        let caller = self.caller.clone();
        let access = match &key.owner {
            Some(owner) => {
                let person = keys.shared_folders.person(owner).await?;
                let person =
                    person.ok_or_else(|| ReadError::NotFound(MissingResource::Key(owner.id.clone())))?;
                HistoryAccess::of(&person, caller, owner.is_device)
            }
            None => HistoryAccess::by_name(caller),
        };
        Ok(access.without_earlier_moves(key, folder_moves.all().await?))
    }

    async fn guest_history_access(&self) -> Result<HistoryAccess, ReadError> {
        let authenticator = &self.services.keys.authenticator;
        let caller = self.caller.clone();
        Ok(match self.caller.id.key() {
            Some(link) => HistoryAccess::of_guest(caller, authenticator.presented(link).await?.as_deref()),
            None => HistoryAccess::of_guest(caller, authenticator.public_keys().await?.iter()),
        })
    }

    /// Fails unless a version is live and readable, or in the caller's part of history.
    async fn check_visible(&self, name: &Name, dot: Dot) -> Result<(), ReadError> {
        let Services { names, past, .. } = &*self.services;
        // Each range of a download names the head, and the caller's part of history takes several reads to find.
        if self.caller.may(Right::Read, name)
            && (self.caller.may_all(Right::Read, "")
                || names.local_head(name).await?.is_some_and(|head| head.dot == dot))
        {
            return Ok(());
        }
        let access = self.history_access().await?;
        let is_visible = match past.get(name, dot).await? {
            Some(version) => past.visible_to(&access).sees(&version).await?,
            None if !access.reads(name) => false,
            None if access.sees_all(name) => true,
            None => match names.version(name, dot, Consistency::Local).await {
                Ok(_) => true,
                Err(error) => {
                    let replaced = past.replaced(name).await?.into_iter().find(|one| one.dot == dot);
                    access.reaches(name, replaced.ok_or(error)?.gone_at)
                }
            },
        };
        is_visible.then_some(()).ok_or_else(|| ReadError::NotFound(name.into()))
    }

    /// Fails if the caller may not read this version of a name. A share link or a public folder gives only the head. With
    /// `ANONYMOUS=read`, a client also gets conflicts, and replaced versions within their grace period.
    pub(super) async fn check_version(&self, name: &Name, dot: Dot) -> Result<(), ReadError> {
        let Services { names, past, .. } = &*self.services;
        if self.caller.sees_history() {
            return self.check_visible(name, dot).boxed().await;
        }
        self.check_read(name)?;
        if !self.caller.knows_cluster {
            let is_head = names.look_up(name, Freshness::Acknowledged).await?.0.dot == dot;
            return if is_head { Ok(()) } else { Err(ReadError::NotFound(name.into())) };
        }
        match names.survivor(name, Some(dot), Consistency::Local).await {
            Err(ReadError::NotFound(_))
                if past.within_grace(name).await?.iter().any(|one| one.dot == dot) =>
            {
                Ok(())
            }
            found => found.map(drop),
        }
    }

    /// Fails if only history has this chunk, and the caller may not see history.
    pub(super) async fn check_chunk(&self, id: ChunkId) -> Result<(), ReadError> {
        if self.caller.sees_history() || self.services.past.is_chunk_within_grace(id).await? {
            return Ok(());
        }
        Err(ReadError::NotFound(MissingResource::Chunk(id)))
    }

    /// Fails if a write would copy from history that the caller does not see.
    pub(super) async fn check_sources(&self, sources: Vec<Source>) -> Result<(), ReadError> {
        for source in sources {
            match source {
                Source::Name(name, Some(dot)) if self.caller.sees_history() => {
                    self.check_visible(&name, dot).boxed().await?;
                }
                Source::Name(name, Some(dot)) => {
                    self.services.names.survivor(&name, Some(dot), Consistency::Majority).await?;
                }
                Source::Root(id) => self.check_chunk(id).await?,
                // The version was checked when it was opened.
                Source::Name(_, None) | Source::Version(_) => {}
            }
        }
        Ok(())
    }

    /// The latest replaced and deleted versions of a name, as far as [`GuardedServices::check_version`] admits them.
    pub async fn earlier(&self, name: &Name) -> Result<api::Earlier, ReadError> {
        self.check_read(name)?;
        if !self.caller.knows_cluster {
            return Ok(api::Earlier { name: name.clone(), versions: Vec::new() });
        }
        let Services { past, files, .. } = &*self.services;
        self.services.names.check_caught_up()?;
        let replaced = if self.caller.sees_history() {
            past.replaced(name).await?
        } else {
            past.within_grace(name).await?
        };
        let access = self.history_access().await?;
        let mut visible = past.visible_to(&access);
        let mut shown = Vec::new();
        for one in replaced {
            if !visible.hides(name, one.dot, one.gone_at).await? {
                shown.push(one);
            }
        }
        files.earlier(name, shown).await
    }

    /// Checks that the caller has anything to do with the names that begin with `prefix`, and catches up.
    async fn enter_history(&self, prefix: &str) -> Result<Consistency, HistoryError> {
        self.check_history()?;
        if !self.caller.touches(prefix) {
            return Err(ReadError::NotFound(MissingResource::Prefix(prefix.to_owned())).into());
        }
        Ok(self.services.history_reader.sync().await?)
    }

    /// A page of the current and earlier versions of a name, newest first. It may `follow` renames to names that the caller may read.
    pub async fn versions(
        &self,
        name: &Name,
        after: Option<Position>,
        limit: usize,
        follow: bool,
    ) -> Result<api::Versions, HistoryError> {
        self.check_read(name)?;
        let consistency = self.enter_history(name.as_str()).await?;
        let stored = self.name_before_move(name, None).boxed().await?;
        let name = stored.as_ref().unwrap_or(name);
        let reader = &self.services.history_reader;
        let access = self.history_access().await?;
        let trail = match follow {
            true => Some(self.services.past.visible_to(&access).trail(name).await?),
            false => None,
        };
        let mut page = match reader.versions(name, after, limit, trail.as_ref(), &access).await {
            // This node may have missed the file.
            Err(ReadError::NotFound(_)) if consistency == Consistency::Local => {
                return Err(self.services.names.no_quorum().into());
            }
            page => page?,
        };
        for end in page.versions.iter_mut().filter_map(|version| version.ended.as_mut()) {
            end.moved_to.take_if(|to| !access.sees_arrival(to, end.at));
        }
        Ok(page)
    }

    /// Opens the version that a name had at a time or in a snapshot. The doubt says that an older one stands in.
    pub async fn open_as_of(
        &self,
        name: &Name,
        as_of: &str,
    ) -> Result<(OpenFile, Option<Doubt>), HistoryError> {
        self.check_read(name)?;
        let consistency = self.enter_history(name.as_str()).await?;
        let reader = &self.services.history_reader;
        let is_sure = consistency == Consistency::Majority;
        let moment = self.resolve(name.as_str(), as_of, consistency).await?;
        let former = reader.former_prefixes(name.as_str(), &moment).boxed().await?.pop();
        let stored = former.and_then(|former| former.stored.parse::<Name>().ok());
        let State { version, doubt } = reader.state_at(stored.as_ref().unwrap_or(name), &moment).await?;
        match version {
            Some(version) => {
                let mut file = self.services.files.open(&version.name, Some(version.dot)).await?;
                file.consistency = if is_sure { file.consistency } else { consistency };
                self.confirm_read(Some(&file.version), file.consistency).await?;
                Ok((self.file_while_permitted(file), doubt))
            }
            None if is_sure || reader.has_all_of(&moment.point).await? => {
                let token = moment.as_of.token;
                Err(HistoryError::Nothing(match doubt {
                    Some(doubt) => format!("no version of {name} is kept as of {token}: {doubt}"),
                    None => format!("there is no file {name} as of {token}"),
                }))
            }
            None => Err(self.services.names.no_quorum().into()),
        }
    }

    /// The time or snapshot that `text` names. A node that is not caught up may have missed the snapshot.
    async fn resolve(
        &self,
        prefix: &str,
        text: &str,
        consistency: Consistency,
    ) -> Result<Moment, HistoryError> {
        match self.services.history_reader.resolve(prefix, text, self.history_access().await?).await {
            Err(HistoryError::NoSuchPoint { .. }) if consistency == Consistency::Local => {
                Err(self.services.names.no_quorum().into())
            }
            resolved => resolved,
        }
    }

    /// A page of the names that existed at a time or in a snapshot, and those whose state then is not known exactly.
    pub async fn list_as_of(
        &self,
        query: ListQuery,
        as_of: &str,
    ) -> Result<(Page, Vec<api::Inexact>, Consistency), HistoryError> {
        self.check_history()?;
        if !self.caller.touches(&query.prefix) {
            return Ok((Page::default(), Vec::new(), Consistency::Majority));
        }
        let reader = &self.services.history_reader;
        let consistency = reader.sync().await?;
        let moment = &self.resolve(&query.prefix, as_of, consistency).await?;
        let doubts = &Mutex::new(Vec::new());
        let list = |part| async move {
            let (page, found) = reader.list(part, moment).await?;
            doubts.lock().extend(found);
            Ok((page, consistency))
        };
        let (page, consistency) =
            listing::list(&self.caller, query, list, |listed| &listed.head.name, |_| false).await?;
        let doubts =
            std::mem::take(&mut *doubts.lock()).into_iter().filter(|(name, _)| self.caller.may_list(name));
        let inexact = doubts.map(|(name, doubt)| api::Inexact { name, problem: doubt.to_string() });
        Ok((page, inexact.collect(), consistency))
    }

    /// Whether a folder that does not exist is shown to the caller as empty, because its key was made for it. History has to
    /// prove that the key never saw a file there: a mirror of a moved folder would otherwise delete its own copies.
    pub async fn implies_folder(&self, folder: &str) -> Result<bool, ReadError> {
        let Some(id) = self.caller.id.key().filter(|_| self.caller.has_folder(folder)) else {
            return Ok(false);
        };
        let Some(rights) = self.services.keys.authenticator.rights(id).await? else { return Ok(false) };
        let readable = if self.caller.may_all(Right::Read, folder) {
            vec![folder]
        } else {
            self.caller.reads_below(folder)
        };
        for prefix in readable {
            if !self.services.history_reader.is_unused_since(prefix, rights.stored().created_at).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A page of the files that were deleted, or moved out of the caller's sight.
    pub async fn trash(&self, query: ListQuery) -> Result<(api::Trash, Consistency), HistoryError> {
        self.check_history()?;
        let reader = &self.services.history_reader;
        let consistency = reader.sync().await?;
        if !reader.is_on().await? {
            return Err(HistoryError::Off);
        }
        let access = self.history_access().await?;
        let moves = Arc::new(self.services.folder_moves.all().await?);
        let trash = &Trash::new(reader.clone(), &query.prefix, moves, access.clone());
        let list = |part| async move { Ok((trash.page(part).boxed().await?, consistency)) };
        let (page, _) =
            listing::list(&access.with_former_names(), query, list, |deleted| &deleted.name, |_| false)
                .await?;
        let files = page.files.into_iter().filter_map(|TrashedFile { name, mut last }| {
            // The caller must not learn where a file was moved.
            last.ends.iter_mut().for_each(|end| end.why = Why::Deleted);
            Some(api::HistoryVersion { name, ..describe(last, false)? })
        });
        Ok((api::Trash { files: files.collect(), prefixes: page.prefixes, next: page.next }, consistency))
    }

    /// The name under which history stores a version of `name`, if its folder was renamed after it. Without a version, the
    /// same for a name that has none of its own, and is in the trash.
    pub(super) async fn name_before_move(
        &self,
        name: &Name,
        version: Option<Dot>,
    ) -> Result<Option<Name>, ReadError> {
        if !self.caller.sees_history() || !self.caller.may(Right::Read, name) {
            return Ok(None);
        }
        let Services { past, folder_moves, history_reader, .. } = &*self.services;
        let moves = Arc::new(folder_moves.all().await?);
        if moves.former_prefixes(name.as_str()).is_empty() {
            return Ok(None);
        }
        let access = self.history_access().await?;
        let found = match version {
            Some(dot) => {
                let is_of_name = |past: &PastVersion| moves.present_name(past).as_ref() == Some(name);
                past.by_dot(dot).await?.filter(|past| is_of_name(past) && access.sees(past))
            }
            None => {
                // A file sorts first among the names that begin with its own.
                let first = ListQuery { prefix: name.to_string(), delimiter: None, after: None, limit: 1 };
                let trash = Trash::new(history_reader.clone(), name.as_str(), moves, access);
                trash.page(first).await?.files.pop().filter(|file| file.name == *name).map(|file| file.last)
            }
        };
        Ok(found.map(|past| past.version.name).filter(|stored| stored != name))
    }

    /// The folders that were renamed just now, as far as the caller knows both their names.
    pub async fn recent_folder_moves(&self) -> Result<api::RecentFolderMoves, HistoryError> {
        self.check_history()?;
        let recent = self.services.folder_moves.recent().await?;
        let mut list = api::RecentFolderMoves::default();
        if recent.is_empty() {
            return Ok(list);
        }
        let access = self.history_access().await?;
        for StoredRecord { key, value: one, .. } in recent {
            let parts = match self.caller.may_all(Right::Read, one.to.as_str()) {
                true => vec![one.to.as_str()],
                false => self.caller.reads_below(one.to.as_str()),
            };
            for part in parts {
                if let (Ok(to), Some(Ok(from))) = (part.parse(), one.old_name(part).map(|from| from.parse()))
                    && (access.reads(&from) || access.had(&from, one.at, one.at))
                {
                    list.moves.push(api::RecentFolderMove { id: key.clone(), from, to });
                }
            }
        }
        Ok(list)
    }

    /// The mass deletions in the folders of which the caller sees all files and their history.
    pub async fn mass_deletions(&self) -> Result<api::MassDeletions, HistoryError> {
        self.check_history()?;
        let access = self.history_access().await?;
        let is_visible = |folder: &str, since| {
            access.is_complete()
                || self.caller.may_all(Right::Read, folder)
                    && folder.parse().is_ok_and(|name| access.reaches(&name, since))
        };
        let mut list = api::MassDeletions::default();
        list.deletions = self.services.mass_deletions.list(is_visible).boxed().await?;
        if !access.is_complete() {
            // It may have begun in a folder that the caller does not see.
            for deletion in &mut list.deletions {
                deletion.began_at =
                    deletion.folders.iter().map(|part| part.restore_to).min().unwrap_or_default();
            }
        }
        Ok(list)
    }

    /// The policy of a folder, how far back its history reaches, and what `as_of` means there.
    pub async fn folder_history(
        &self,
        folder: &Folder,
        as_of: Option<&str>,
    ) -> Result<api::FolderHistory, HistoryError> {
        // A key for one file names that file as the folder.
        let prefix = folder.as_str();
        let file = prefix.strip_suffix('/').filter(|_| !self.caller.touches(prefix));
        let consistency = self.enter_history(file.unwrap_or(prefix)).await?;
        let reader = &self.services.history_reader;
        let (as_of, mut incomplete, may_be_stale) = match as_of {
            Some(text) => {
                let moment = self.resolve(prefix, text, consistency).await?;
                let is_sure =
                    consistency == Consistency::Majority || reader.has_all_of(&moment.point).await?;
                (Some(moment.as_of), reader.incomplete(folder, &moment.point).await?, !is_sure)
            }
            None => (None, Vec::new(), false),
        };
        incomplete.retain(|below| self.caller.touches(below.as_str()));
        let policy = self.services.history.policies.effective(folder).await?;
        Ok(api::FolderHistory {
            folder: folder.to_string(),
            keep_secs: policy.keep.keep.as_secs(),
            min_secs: policy.keep.minimum.as_secs(),
            set_on: policy.set_on.map(|folder| folder.to_string()),
            reaches_back_to: reader.is_on().await?.then_some(policy.reach),
            as_of,
            incomplete: incomplete.iter().map(Folder::to_string).collect(),
            may_be_stale,
        })
    }

    /// The snapshots on, above and below a folder.
    pub async fn visible_snapshots(
        &self,
        folder: &Folder,
    ) -> Result<Vec<(SnapshotId, Snapshot)>, HistoryError> {
        self.check_history()?;
        let access = self.history_access().await?;
        let mut snapshots = self.snapshots(folder).await?;
        snapshots.retain(|(id, snapshot)| {
            !id.folder.as_str().parse().is_ok_and(|name| access.begins_after(&name, snapshot.created_at))
        });
        Ok(snapshots)
    }

    /// The space that history takes in a folder, and in its subfolders down to `depth`.
    pub async fn history_usage(
        &self,
        folder: &Folder,
        depth: usize,
    ) -> Result<Vec<api::FolderUsage>, HistoryError> {
        let prefix = folder.as_str();
        self.enter_history(prefix).await?;
        let scopes = if self.caller.may_all(Right::Read, prefix) {
            vec![prefix]
        } else {
            self.caller.reads_below(prefix)
        };
        let access = self.history_access().await?;
        let is_visible = |past: &PastVersion| self.caller.may_list(&past.version.name) && access.sees(past);
        self.services.history_reader.usage(folder, depth, &scopes, is_visible).await
    }

    /// Restores a file or folder. It takes the permissions of a copy.
    pub async fn restore(&self, mut restore: Restore) -> Result<RestoreStream, HistoryError> {
        self.check_not_revoked().await.map_err(WriteError::from)?;
        self.check_history()?;
        let access = self.history_access().await?;
        let prefix = restore.subject.prefix().to_owned();
        // The trash of a folder that was moved or deleted is under a name that the caller no longer has.
        let successor = match &restore.subject {
            _ if restore.as_of.is_some() => None,
            Subject::File(name, _) if !access.reads(name) => access.successor_of(name.as_str()),
            Subject::Folder(folder, _) if !self.caller.may_all(Right::Read, folder.as_str()) => {
                access.successor_of(folder.as_str())
            }
            Subject::File(..) | Subject::Folder(..) => None,
        };
        let is_vacated = successor.is_some();
        restore.to = restore.to.or(successor);
        match &restore.subject {
            Subject::File(name, _) => {
                if !is_vacated {
                    self.check_read(name)?;
                }
                self.check_write(restore.to.as_ref().unwrap_or(name))?;
            }
            Subject::Folder(folder, _) => {
                if !is_vacated && !self.caller.may_all(Right::Read, folder.as_str()) {
                    let denied = self.refusal(&format!("read all of {folder}"));
                    return Err(match self.caller.touches(folder.as_str()) {
                        true => WriteError::Denied(denied).into(),
                        false => {
                            ReadError::NotFound(MissingResource::Prefix(folder.as_str().to_owned())).into()
                        }
                    });
                }
                match &restore.to {
                    Some(to) => self.check_write_below(to)?,
                    None if self.caller.may_all(Right::Write, folder.as_str()) => {}
                    None => {
                        return Err(WriteError::Denied(self.refusal(&format!("write {folder}"))).into());
                    }
                }
            }
        }
        let preview = match restore.unchanged_since {
            Some(cursor) => self.previewed(&prefix, cursor).await?,
            // It needs a majority: a node that lacks a past version would take its file for a new one.
            None => Preview {
                writes: PreviewedWrites::new(self.services.past.seen().await?),
                moves: self.services.folder_moves.all().await?,
            },
        };
        let stored_name = match &restore.subject {
            Subject::File(name, version) => self.name_before_move(name, *version).boxed().await?,
            Subject::Folder(..) => None,
        };
        let actor_keys = match &restore.actor {
            Some(actor) => Some(self.keys_of_actor(&actor.name).boxed().await?),
            None => None,
        };
        let context = RestoreContext { access, by: self.by.clone(), preview, stored_name, actor_keys };
        let started = self.services.restorer.restore(restore, context).boxed().await;
        started.map_err(|error| match error {
            HistoryError::Write(error) => self.redact_error(error).into(),
            error => error,
        })
    }

    /// The keys that a client means by a user's name, a key's name, or ids.
    async fn keys_of_actor(&self, text: &str) -> Result<Vec<CallerId>, HistoryError> {
        if let Ok(ids) = text.split(',').map(|id| id.trim().parse()).collect() {
            return Ok(ids);
        }
        let keys = &self.services.keys;
        if let Ok(name) = text.parse()
            && let Some(user) = keys.users.id_of(&name).await?
        {
            return Ok(keys.key_records.all_ids_of(&user).await?.into_iter().map(CallerId::Key).collect());
        }
        let text: String = text.chars().take(100).collect();
        match &keys.key_records.ids_named(&text).await?[..] {
            [only] => Ok(vec![CallerId::Key(only.clone())]),
            [] => Err(HistoryError::Nothing(format!(
                "there is no user or key {text:?}: `kepler log FILE` shows who changed a file"
            ))),
            _ => Err(HistoryError::Ambiguous(format!(
                "several keys have the name {text:?}: give the id of one, which `kepler log FILE --json` shows"
            ))),
        }
    }
}

/// The stored files that these pieces copy from.
pub(super) fn sources_of<'a>(pieces: impl IntoIterator<Item = &'a ContentPiece>) -> Vec<Source> {
    let sources = pieces.into_iter().filter_map(|piece| match piece {
        ContentPiece::Whole(from) | ContentPiece::Part { from, .. } => Some(from.clone()),
        ContentPiece::Bytes(_) | ContentPiece::Announced(..) => None,
    });
    sources.collect()
}
