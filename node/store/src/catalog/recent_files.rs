//! The files that were saved lately, found by reading the [log of changes](super::changes) backwards.
//!
//! The log says only which names to look at. Times and authors come from their versions, because a move or a node's first
//! exchange also appends old files. So a page examines one whole *window* of the log, and returns its latest saves.
//!
//! Windows are counted from the log's end, which lets any node continue a listing. New rows only push a name into a later
//! window: a client may get it twice, but does not miss it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use kepler_catalog::history::{InvalidPosition, PastVersion, Position, Why};
use kepler_catalog::identity::is_moved_in;
use kepler_catalog::storage::Survivor;
use kepler_types::file_meta::{FileMeta, modified};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Version};
use rusqlite::{Connection, params};

use super::queries::{CatalogTables, LiveName, listed};
use super::{history, survivors};
use crate::database::columns::{all, decode, name_at, saturate};
use crate::database::schema::in_snapshot;
use crate::error::DatabaseError;

/// The most names under which a file is followed back.
const MAX_NAMES: usize = 16;

const WINDOW: &str = "SELECT name, tombstone FROM changes
    WHERE number <= (SELECT max(number) FROM changes) - ?1 ORDER BY number DESC LIMIT ?2";

/// A move ends its source when it writes its target. If clocks differ it does so later, and other moves can come between.
const MOVED_SINCE: &str = "SELECT record FROM past INDEXED BY past_moved
    WHERE moved_to = ?1 AND ended_at >= ?2 ORDER BY ended_at LIMIT 8";

const PREVIOUS: &str = "SELECT record FROM past INDEXED BY past_by_time
    WHERE name = ?1 AND created_at < ?2 ORDER BY created_at DESC LIMIT 1";

/// Where a page of recent files begins. The default is the first page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecentCursor {
    /// The number of windows between this one and the log's end.
    window: u16,
    /// The last file that was returned from this window.
    after: Option<Position>,
}

impl fmt::Display for RecentCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.after {
            Some(after) => write!(f, "{}-{after}", self.window),
            None => write!(f, "{}", self.window),
        }
    }
}

impl FromStr for RecentCursor {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Self, InvalidPosition> {
        let (window, after) = match text.split_once('-') {
            Some((window, after)) => (window, Some(after.parse()?)),
            None => (text, None),
        };
        Ok(Self { window: window.parse().map_err(|_| InvalidPosition)?, after })
    }
}

pub struct RecentQuery {
    /// Where to begin.
    pub cursor: RecentCursor,
    /// The most files; at least 1.
    pub limit: usize,
    /// The rows of a window; at least 1.
    pub window_rows: usize,
    /// Earlier saves are left out.
    pub since: UnixMillis,
    /// Whether the caller may list a name.
    pub may_list: Arc<dyn Fn(&Name) -> bool + Send + Sync>,
    /// Whether it may see a past version. A move of any other counts as adding the file.
    pub may_see: Arc<dyn Fn(&PastVersion) -> bool + Send + Sync>,
}

/// A live file with the versions that tell its authors. They may have had other names.
#[derive(Debug)]
pub struct SavedFile {
    /// The file.
    pub live: LiveName,
    /// Its last version that no move or undelete wrote.
    pub last_save: Version,
    /// Its first version, if history still has that.
    pub first_save: Option<Version>,
}

#[derive(Debug)]
pub struct RecentPage {
    /// The last saved first.
    pub files: Vec<SavedFile>,
    /// Absent on the last page.
    pub next: Option<RecentCursor>,
}

impl CatalogTables {
    /// A page of the files that were saved lately.
    pub async fn recent_files(&self, query: RecentQuery) -> Result<RecentPage, DatabaseError> {
        self.db.query(move |db| in_snapshot(db, |db| LogWindow::read(db, &query)?.page())).await
    }
}

/// The rows of the log that one page examines.
struct LogWindow<'a> {
    db: &'a Connection,
    query: &'a RecentQuery,
    rows: usize,
    /// The files in them that the caller may list.
    names: BTreeSet<Name>,
    /// The versions that their moves wrote.
    move_targets: BTreeSet<Dot>,
}

/// How a version came to its name, as the caller sees it.
enum Provenance {
    Save,
    /// By a move or an undelete of this version.
    Earlier(Box<Version>),
    /// By a move whose source is not in history, or from a backup.
    Untraced,
}

impl<'a> LogWindow<'a> {
    fn read(db: &'a Connection, query: &'a RecentQuery) -> Result<Self, DatabaseError> {
        let mut window = Self { db, query, rows: 0, names: BTreeSet::new(), move_targets: BTreeSet::new() };
        let newer_rows = usize::from(query.cursor.window) * query.window_rows;
        let mut statement = db.prepare_cached(WINDOW)?;
        let mut rows = statement.query(params![saturate(newer_rows), saturate(query.window_rows)])?;
        while let Some(row) = rows.next()? {
            window.rows += 1;
            // The first row of a log has no name.
            let Ok(name) = name_at(row, 0) else { continue };
            if name.is_folder() || !(query.may_list)(&name) {
                continue;
            }
            if let Ok(tombstone) = decode::<Survivor>(row, 1) {
                window.move_targets.extend(tombstone.version.moved.map(|target| target.dot));
            } else {
                window.names.insert(name);
            }
        }
        Ok(window)
    }

    fn page(&self) -> Result<RecentPage, DatabaseError> {
        let cursor = self.query.cursor;
        let mut latest = BTreeMap::new();
        let mut has_more_files = false;
        for name in &self.names {
            let Some(live) = self.live(name)? else { continue };
            let Some(save) = self.last_save(live.head.clone())? else { continue };
            let position = Position { created_at: save.created_at, dot: live.head.dot };
            if cursor.after.is_none_or(|after| position < after) {
                latest.insert(position, (live, save));
            }
            if latest.len() > self.query.limit {
                latest.pop_first();
                has_more_files = true;
            }
        }
        let next = if has_more_files {
            Some(RecentCursor { after: latest.keys().next().copied(), ..cursor })
        } else if self.rows == self.query.window_rows {
            cursor.window.checked_add(1).map(|window| RecentCursor { window, after: None })
        } else {
            None
        };
        let mut files = Vec::with_capacity(latest.len());
        for (live, last_save) in latest.into_values().rev() {
            let first_save = self.first_save(live.head.clone())?;
            files.push(SavedFile { live, last_save, first_save });
        }
        Ok(RecentPage { files, next })
    }

    fn live(&self, name: &Name) -> Result<Option<LiveName>, DatabaseError> {
        let versions = survivors(self.db, name)?.into_iter().map(|survivor| survivor.version);
        Ok(listed(&mut versions.filter(|version| !version.is_tombstone()).collect()))
    }

    /// The save that `version` has its content from, unless that is too old or unknown.
    fn last_save(&self, mut version: Version) -> Result<Option<Version>, DatabaseError> {
        for _ in 0..MAX_NAMES {
            if version.created_at < self.query.since {
                break;
            }
            match self.provenance(&version)? {
                Provenance::Save => return Ok(Some(version)),
                Provenance::Earlier(source) => version = *source,
                Provenance::Untraced => break,
            }
        }
        Ok(None)
    }

    /// The save that added the file of `version`, unless that is unknown.
    fn first_save(&self, mut version: Version) -> Result<Option<Version>, DatabaseError> {
        for _ in 0..MAX_NAMES {
            if version.file() != version.dot {
                match history::by_dot(self.db, &version.file())? {
                    Some(first) if (self.query.may_see)(&first) => version = first.version,
                    _ => break,
                }
            }
            match self.provenance(&version)? {
                Provenance::Save => return Ok(Some(version)),
                Provenance::Earlier(source) => version = *source,
                Provenance::Untraced => break,
            }
        }
        Ok(None)
    }

    fn provenance(&self, version: &Version) -> Result<Provenance, DatabaseError> {
        let since = params![version.name.as_str(), saturate(version.created_at.0)];
        let moved: Vec<PastVersion> = all(self.db, MOVED_SINCE, since, |row| decode(row, 0))?;
        let this_move = Why::Moved { name: version.name.clone(), dot: version.dot };
        let source = moved.into_iter().find(|past| past.ends.iter().any(|end| end.why == this_move));
        // A move over an existing file is how editors save.
        let is_rename = self.move_targets.contains(&version.dot) && version.file() == version.dot;
        Ok(match source {
            Some(source) if (self.query.may_see)(&source) => Provenance::Earlier(Box::new(source.version)),
            None if is_rename || is_moved_in(version) => Provenance::Untraced,
            Some(_) => Provenance::Save,
            None => match self.undeleted(version)? {
                Some(deleted) => Provenance::Earlier(Box::new(deleted)),
                None if version.by.is_none() => Provenance::Untraced,
                None => Provenance::Save,
            },
        })
    }

    /// The deleted version whose content and date `version` has brought back.
    fn undeleted(&self, version: &Version) -> Result<Option<Version>, DatabaseError> {
        if version.file() != version.dot {
            return Ok(None);
        }
        let Some(mtime) = FileMeta::of_version(version).mtime else { return Ok(None) };
        let before = params![version.name.as_str(), saturate(version.created_at.0)];
        let mut previous: Vec<PastVersion> = all(self.db, PREVIOUS, before, |row| decode(row, 0))?;
        let Some(past) = previous.pop() else { return Ok(None) };
        let root = |version: &Version| version.content.as_ref().map(|content| content.root);
        let is_same = root(&past.version) == root(version) && modified(&past.version) == mtime;
        Ok((is_same && (self.query.may_see)(&past)).then_some(past.version))
    }
}
