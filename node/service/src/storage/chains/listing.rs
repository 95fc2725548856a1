//! Lists the versions of all names under a prefix.
//!
//! Most past versions are no S3 versions, and a common prefix is listed only if a version is below it. So names are read
//! without a delimiter, and the rest of a prefix is skipped once it is listed.

use kepler_records::history::object_version::{Entry, Part, VersionId, Versioning};
use kepler_records::sharing::history_access::HistoryAccess;
use kepler_store::Select;
use kepler_types::name::Name;

use super::Chains;
use crate::storage::VisiblePast;
use crate::{ListQuery, ReadError};

/// Names that are read from the database at a time.
const NAMES_AT_ONCE: usize = 100;

#[derive(Clone, Debug)]
pub struct VersionQuery {
    /// The names, and the most rows.
    pub names: ListQuery,
    /// Also the versions of the name `names.after` that follow this one.
    pub after_id: Option<VersionId>,
}

#[derive(Clone, Debug)]
pub enum VersionRow {
    /// A version or delete marker of a name.
    Entry(Name, Box<Entry>),
    /// A common prefix.
    Prefix(String),
}

/// Rows in the order of names, and the versions of each name from the latest.
#[derive(Debug, Default)]
pub struct VersionPage {
    pub rows: Vec<VersionRow>,
    /// The `after` and `after_id` of the next page, if there may be one.
    pub next: Option<(String, Option<VersionId>)>,
}

impl VersionQuery {
    /// The common prefix that a name folds into, or else the name.
    fn fold<'a>(&self, name: &'a str) -> (&'a str, bool) {
        let ListQuery { prefix, delimiter, .. } = &self.names;
        let end = delimiter.as_deref().and_then(|delimiter| {
            Some(prefix.len() + name.strip_prefix(prefix)?.find(delimiter)? + delimiter.len())
        });
        (&name[..end.unwrap_or(name.len())], end.is_some())
    }
}

impl VersionPage {
    /// Adds rows until there is one more than `limit`, which shows that the page is not the last.
    fn extend(&mut self, name: &Name, entries: &[Entry], limit: usize) {
        let room = (limit + 1).saturating_sub(self.rows.len());
        let row = |entry: &Entry| VersionRow::Entry(name.clone(), Box::new(entry.clone()));
        self.rows.extend(entries.iter().take(room).map(row));
    }

    fn cut(mut self, limit: usize) -> Self {
        if self.rows.len() > limit {
            self.rows.truncate(limit);
            self.next = self.rows.last().map(|row| match row {
                VersionRow::Entry(name, entry) => (name.to_string(), Some(entry.id)),
                VersionRow::Prefix(prefix) => (prefix.clone(), None),
            });
        }
        self
    }
}

impl Chains {
    /// A page of the names that begin with one of `ranges`, which are sorted, and that `may_list` accepts. The versions of a name
    /// end before the first that `access` does not see.
    pub async fn list(
        &self,
        query: &VersionQuery,
        versioning: &Versioning,
        ranges: &[&str],
        may_list: impl Fn(&Name) -> bool,
        access: &HistoryAccess,
    ) -> Result<VersionPage, ReadError> {
        self.sync().await?;
        let mut page = VersionPage::default();
        let limit = query.names.limit;
        // Nothing up to this name or prefix is listed any more.
        let mut listed = query.names.after.clone().unwrap_or_default();
        if let (Some(id), Ok(name)) = (query.after_id, listed.parse::<Name>())
            && listed.starts_with(&query.names.prefix)
            && !query.fold(&listed).1
            && may_list(&name)
        {
            let chain = self.local_chain(&name, versioning, Part { ids: &[id], length: limit + 1 }).await?;
            page.extend(&name, leading(&name, chain.after(id), self.past.visible_to(access)).await?, limit);
        }
        let mut cursor = listed.clone();
        let mut examined = 0;
        let mut previous = (String::new(), None);
        for range in ranges {
            while page.rows.len() <= limit {
                if let (prefix, true) = query.fold(&cursor)
                    && prefix <= listed.as_str()
                {
                    cursor = cursor.clone().max(format!("{prefix}{}", char::MAX));
                }
                let after = Some(cursor.clone()).filter(|after| after.as_str() >= *range);
                let names =
                    ListQuery { prefix: (*range).to_owned(), delimiter: None, after, limit: NAMES_AT_ONCE };
                let found = self.past.list(names, Select::All).await?;
                for history in found.names {
                    let name = history.name.clone();
                    name.as_str().clone_into(&mut cursor);
                    let (row, is_folded) = query.fold(name.as_str());
                    if row <= listed.as_str() || !may_list(&name) || page.rows.len() > limit {
                        continue;
                    }
                    // The next page skips the prefix that it begins in, so a page never ends inside one.
                    if examined >= self.limits.names_examined && row != previous.0 {
                        page.next = Some(previous);
                        return Ok(page);
                    }
                    examined += 1;
                    let states = self.local_states(&name).await?;
                    let part = Part { ids: &[], length: if is_folded { 1 } else { limit + 1 } };
                    let chain = self.chain_of(history, &states, versioning, part).await?;
                    previous = (row.to_owned(), chain.entries().last().map(|entry| entry.id));
                    let entries = leading(&name, chain.entries(), self.past.visible_to(access)).await?;
                    if !is_folded {
                        page.extend(&name, entries, limit);
                    } else if !entries.is_empty() {
                        page.rows.push(VersionRow::Prefix(row.to_owned()));
                        row.clone_into(&mut listed);
                    }
                }
                let Some(next) = found.next else { break };
                cursor = next;
            }
        }
        Ok(page.cut(limit))
    }
}

/// The entries before the first that is not `visible`.
async fn leading<'a>(
    name: &Name,
    entries: &'a [Entry],
    mut visible: VisiblePast<'_>,
) -> Result<&'a [Entry], ReadError> {
    for (at, entry) in entries.iter().enumerate() {
        if !visible.shows_above(name, entry, entries.get(at + 1)).await? {
            return Ok(&entries[..at]);
        }
    }
    Ok(entries)
}
