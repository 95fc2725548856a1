//! Permissions for reading history and restoring from it. A caller sees the history of the names that it may read.

use kepler_protocol::access::{CallerId, Right};
use kepler_protocol::api;
use kepler_protocol::catalog::command::Consistency;
use kepler_protocol::history::Folder;
use kepler_protocol::history::snapshot::{Snapshot, SnapshotId};
use kepler_protocol::name::Name;
use kepler_protocol::past::Position;
use kepler_protocol::version::Dot;

use super::{Guarded, listing};
use crate::service::{
    HistoryError, ListQuery, OpenFile, Page, Piece, ReadError, Restore, RestoreStream, Source, Subject,
    WriteError,
};

impl Guarded {
    /// Share links and anonymous clients get current files only: deleting a file must take it away from them.
    fn check_history(&self) -> Result<(), WriteError> {
        if self.caller.knows_cluster && self.caller.id != CallerId::Anyone {
            return Ok(());
        }
        Err(WriteError::Denied(format!("{} may not see history: that needs an access key", self.caller.id)))
    }

    /// The versions that these pieces name, if the caller may copy only current ones.
    pub(super) fn named_versions<'a>(&self, pieces: impl IntoIterator<Item = &'a Piece>) -> Vec<(Name, Dot)> {
        let named =
            pieces.into_iter().filter(|_| !self.caller.knows_cluster).filter_map(|piece| match piece {
                Piece::Whole(Source::Name(name, dot)) | Piece::Part { from: Source::Name(name, dot), .. } => {
                    Some((name.clone(), (*dot)?))
                }
                _ => None,
            });
        named.collect()
    }

    /// Fails unless all of these versions survive.
    pub(super) async fn check_current(&self, versions: Vec<(Name, Dot)>) -> Result<(), ReadError> {
        for (name, dot) in versions {
            self.services.names.survivor(&name, Some(dot), Consistency::Majority).await?;
        }
        Ok(())
    }

    /// Checks that the caller has anything to do with the names that begin with `prefix`, and catches up.
    async fn enter_history(&self, prefix: &str) -> Result<Consistency, HistoryError> {
        self.check_history()?;
        if !self.caller.touches(prefix) {
            return Err(HistoryError::Nothing(format!("there is no file or folder {prefix}")));
        }
        Ok(self.services.history_reader.sync().await?)
    }

    /// A page of the current and earlier versions of a name, newest first.
    pub async fn versions(
        &self,
        name: &Name,
        after: Option<Position>,
        limit: usize,
    ) -> Result<api::Versions, HistoryError> {
        self.check_read(name)?;
        self.enter_history(name.as_str()).await?;
        let mut page = self.services.history_reader.versions(name, after, limit).await?;
        for end in page.versions.iter_mut().filter_map(|version| version.ended.as_mut()) {
            end.moved_to.take_if(|to| !self.caller.may_list(to));
        }
        Ok(page)
    }

    /// Opens the version that a name had at a time or in a snapshot.
    pub async fn open_as_of(&self, name: &Name, as_of: &str) -> Result<OpenFile, HistoryError> {
        self.check_read(name)?;
        self.enter_history(name.as_str()).await?;
        let reader = &self.services.history_reader;
        let moment = reader.resolve(name.as_str(), as_of).await?;
        match reader.version_at(name, &moment.point).await? {
            Some(version) => Ok(self.services.files.open(name, Some(version.dot)).await?),
            None => {
                Err(HistoryError::Nothing(format!("there is no file {name} as of {}", moment.as_of.token)))
            }
        }
    }

    /// A page of the names that existed at a time or in a snapshot.
    pub async fn list_as_of(
        &self,
        query: ListQuery,
        as_of: &str,
    ) -> Result<(Page, Consistency), HistoryError> {
        self.check_history()?;
        if !self.caller.touches(&query.prefix) {
            return Ok((Page::default(), Consistency::Majority));
        }
        let reader = &self.services.history_reader;
        let consistency = reader.sync().await?;
        let point = &reader.resolve(&query.prefix, as_of).await?.point;
        let list = |part| async move { Ok((reader.list(part, point).await?, consistency)) };
        Ok(listing::list(&self.caller, query, list, |listed| &listed.head.name).await?)
    }

    /// A page of deleted files.
    pub async fn trash(&self, query: ListQuery) -> Result<(api::Trash, Consistency), HistoryError> {
        self.check_history()?;
        let reader = &self.services.history_reader;
        let consistency = reader.sync().await?;
        if !reader.is_on().await? {
            return Err(HistoryError::Off);
        }
        let list = |part| async move { Ok((reader.trash(part).await?, consistency)) };
        let (page, _) = listing::list(&self.caller, query, list, |deleted| &deleted.name).await?;
        Ok((api::Trash { files: page.files, prefixes: page.prefixes, next: page.next }, consistency))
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
        self.enter_history(file.unwrap_or(prefix)).await?;
        let reader = &self.services.history_reader;
        let as_of = match as_of {
            Some(text) => Some(reader.resolve(prefix, text).await?.as_of),
            None => None,
        };
        let policy = self.services.history.policies.effective(folder).await?;
        Ok(api::FolderHistory {
            folder: folder.to_string(),
            keep_secs: policy.keep.keep.as_secs(),
            min_secs: policy.keep.minimum.as_secs(),
            set_on: policy.set_on.map(|folder| folder.to_string()),
            reaches_back_to: reader.is_on().await?.then_some(policy.reach),
            as_of,
        })
    }

    /// The snapshots on, above and below a folder.
    pub async fn visible_snapshots(
        &self,
        folder: &Folder,
    ) -> Result<Vec<(SnapshotId, Snapshot)>, HistoryError> {
        self.check_history()?;
        Ok(self.snapshots(folder).await?)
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
        self.services.history_reader.usage(folder, depth, &scopes, |name| self.caller.may_list(name)).await
    }

    /// Restores a file or folder. It takes the permissions of a copy.
    pub async fn restore(&self, restore: Restore) -> Result<RestoreStream, HistoryError> {
        self.check_not_revoked().await.map_err(WriteError::from)?;
        self.check_history()?;
        match &restore.subject {
            Subject::File(name, _) => {
                self.check_read(name)?;
                self.check_write(restore.to.as_ref().unwrap_or(name))?;
            }
            Subject::Folder(folder, _) => {
                if !self.caller.may_all(Right::Read, folder.as_str()) {
                    let denied = format!("{} may not read all of {folder}", self.caller.id);
                    return Err(match self.caller.touches(folder.as_str()) {
                        true => WriteError::Denied(denied).into(),
                        false => ReadError::NotFound(folder.to_string()).into(),
                    });
                }
                match &restore.to {
                    Some(to) => self.check_write_below(to)?,
                    None if self.caller.may_all(Right::Write, folder.as_str()) => {}
                    None => {
                        return Err(
                            WriteError::Denied(format!("{} may not write {folder}", self.caller.id)).into()
                        );
                    }
                }
            }
        }
        let started = self.services.restorer.restore(restore, self.by.clone()).await;
        started.map_err(|error| match error {
            HistoryError::Write(error) => self.redact_error(error).into(),
            error => error,
        })
    }
}
