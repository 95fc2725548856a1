//! The trash of a folder, with the files that were deleted while it had another name.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use futures::{Stream, TryStreamExt as _, stream};
use kepler_catalog::history::PastVersion;
use kepler_records::history::folder_moves::{FolderMoves, FormerPrefix};
use kepler_records::sharing::history_access::HistoryAccess;
use kepler_store::Select;
use kepler_types::name::Name;

use super::reader::{Entry, HistoryReader};
use crate::{ListQuery, Page, ReadError};

/// The files that a scan of the whole trash reads at a time.
const PAGE: usize = 512;

/// A file in the trash.
pub struct TrashedFile {
    /// Its name in the trash, to which it is restored.
    pub name: Name,
    /// Its last version, under the name that it had.
    pub last: PastVersion,
}

/// One caller's view of the trash below a prefix: what was deleted, or moved to where the caller cannot look.
#[derive(Clone)]
pub struct Trash {
    reader: Arc<HistoryReader>,
    prefix: Arc<str>,
    moves: Arc<FolderMoves>,
    access: Arc<HistoryAccess>,
}

/// The entries of a page by their keys. A common prefix has no file.
type Entries = BTreeMap<String, Option<TrashedFile>>;

impl Trash {
    pub fn new(
        reader: Arc<HistoryReader>,
        prefix: &str,
        moves: Arc<FolderMoves>,
        access: Arc<HistoryAccess>,
    ) -> Self {
        Self { reader, prefix: prefix.into(), moves, access }
    }

    /// A page of the trash, or of a part of it.
    pub async fn page(&self, query: ListQuery) -> Result<Page<TrashedFile>, ReadError> {
        let mut entries = self.own_entries(&query).await?;
        for former in self.moves.former_prefixes(&query.prefix) {
            self.add_former(&former, &query, &mut entries).await?;
        }
        let has_more = entries.len() > query.limit;
        let mut page = Page::default();
        for (key, file) in entries.into_iter().take(query.limit) {
            page.next = has_more.then(|| key.clone());
            match file {
                Some(file) => page.files.push(file),
                None => page.prefixes.push(key),
            }
        }
        Ok(page)
    }

    /// All files after a name, in order.
    pub fn files(&self, after: Option<String>) -> impl Stream<Item = Result<TrashedFile, ReadError>> + Send {
        let first = ListQuery { prefix: self.prefix.to_string(), delimiter: None, after, limit: PAGE };
        let pages = stream::try_unfold(Some(first), move |query| async move {
            let Some(query) = query else { return Ok::<_, ReadError>(None) };
            let page = self.page(query.clone()).await?;
            let next = page.next.map(|after| ListQuery { after: Some(after), ..query });
            Ok(Some((stream::iter(page.files.into_iter().map(Ok)), next)))
        });
        pages.try_flatten()
    }

    /// The entries that are stored under the query's prefix: one more than its limit, if there are more.
    async fn own_entries(&self, query: &ListQuery) -> Result<Entries, ReadError> {
        let ListQuery { prefix, delimiter, after, limit } = query.clone();
        let select = self.select(FormerPrefix::unmoved(&prefix));
        let mut found = pin!(self.reader.entries(prefix, delimiter, after, select));
        let mut entries = Entries::new();
        while entries.len() <= limit
            && let Some(entry) = found.try_next().await?
        {
            let key = entry.key().to_owned();
            let file = match entry {
                Entry::Name(mut history) => {
                    history.past.pop().map(|last| TrashedFile { name: history.name, last })
                }
                Entry::Folded(_) => None,
            };
            entries.insert(key, file);
        }
        Ok(entries)
    }

    /// Adds the entries that are stored under an earlier prefix, as far as they belong on the page.
    async fn add_former(
        &self,
        former: &FormerPrefix,
        query: &ListQuery,
        entries: &mut Entries,
    ) -> Result<(), ReadError> {
        let mut after = query.after.clone();
        'scan: loop {
            let cursor = former.stored_cursor(after.as_deref());
            let mut found = pin!(self.reader.names(&former.stored, cursor, self.select(former.clone())));
            while let Some(last) = found.try_next().await?.and_then(|mut history| history.past.pop()) {
                let name = self.shown_name(&last);
                let folded = fold(name.as_str(), query).map(str::to_owned);
                let key = folded.clone().unwrap_or_else(|| name.to_string());
                if entries.len() > query.limit && entries.last_key_value().is_some_and(|(end, _)| *end < key)
                {
                    return Ok(());
                }
                if query.after.as_ref().is_none_or(|after| *after < key) {
                    if self.is_outdated(&name, &last).await? {
                        continue;
                    }
                    let file = folded.is_none().then_some(TrashedFile { name, last });
                    add(entries, key, file, query.limit + 1);
                }
                if let Some(folder) = folded {
                    after = Some(format!("{folder}{}", char::MAX));
                    continue 'scan;
                }
            }
            return Ok(());
        }
    }

    /// Whether the present name has had a file since, such as the restored one.
    async fn is_outdated(&self, name: &Name, last: &PastVersion) -> Result<bool, ReadError> {
        let own = self.reader.newest(name).await?;
        Ok(!own.live.is_empty() || own.past.iter().any(|past| past.ended_at() > last.ended_at()))
    }

    /// Selects the lost files that are stored under one prefix and shown under another, or under the same.
    fn select(&self, location: FormerPrefix) -> Select {
        let is_complete = self.access.is_complete();
        if is_complete && self.moves.0.is_empty() {
            return Select::Deleted;
        }
        let this = self.clone();
        let belongs = move |last: &PastVersion| {
            (is_complete || this.access.has_lost(last))
                && location.to_stored(this.shown_name(last).as_str()).as_deref()
                    == Some(last.version.name.as_str())
        };
        if is_complete { Select::deleted_if(belongs) } else { Select::gone(belongs) }
    }

    /// A file stays under its folder's old name only for a caller who cannot look where the folder went.
    fn shown_name(&self, last: &PastVersion) -> Name {
        let present = self.moves.present_name(last);
        present.filter(|name| self.access.reads(name)).unwrap_or_else(|| last.version.name.clone())
    }
}

/// Adds an entry unless a later deletion has its key, and keeps only the first `most`.
fn add(entries: &mut Entries, key: String, file: Option<TrashedFile>, most: usize) {
    let ended_at = |file: &Option<TrashedFile>| file.as_ref().map(|file| file.last.ended_at());
    if entries.get(&key).is_none_or(|known| ended_at(known) < ended_at(&file)) {
        entries.insert(key, file);
    }
    if entries.len() > most {
        entries.pop_last();
    }
}

fn fold<'a>(name: &'a str, query: &ListQuery) -> Option<&'a str> {
    kepler_store::fold(name, &query.prefix, query.delimiter.as_deref().filter(|it| !it.is_empty()))
}
