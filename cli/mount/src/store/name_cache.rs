//! The store's names as pages of listings have shown them, kept current by the change feed.
//!
//! Invariant: within the *covered* ranges of names, the cache has every entry as of the feed's cursor or later. It says nothing
//! about other names. The caller decides whether that cursor is recent enough.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kepler_protocol::api::{FileEntry, Listing};
use rangemap::RangeSet;

use super::{Entry, FolderPage, PAGE_NAMES, StoreItem};

/// Beyond this estimate of its memory, the cache starts again. It then has about 40,000 names.
const MAX_BYTES: usize = 48 << 20;

/// What an entry or a range takes besides its text.
const OVERHEAD_BYTES: usize = 1000;

/// How long a change is kept for pages that are on their way, and may lack it. A page that takes longer is not recorded.
const REPLAY_FOR: Duration = Duration::from_secs(5);

/// A listing that ends at an uncovered name is returned only if it has this many items.
const SHORTEST_PAGE: usize = 100;

/// The request for a page.
#[derive(Clone, Copy)]
pub struct PageQuery<'a> {
    pub prefix: &'a str,
    /// With a slash, the page has only the prefixes of subfolders.
    pub delimiter: Option<&'a str>,
    pub after: Option<&'a str>,
    pub limit: u16,
}

/// The first name that an answer needs, and that is not covered.
#[derive(Debug, PartialEq, Eq)]
pub struct UncoveredName(pub String);

pub struct NameCache {
    entries: BTreeMap<String, Entry>,
    covered: RangeSet<String>,
    /// The latest changes, with the times of their arrival.
    recent: BTreeMap<String, (Instant, Option<Entry>)>,
    /// `recent` has all changes since then.
    recent_since: Instant,
    /// The estimated size of `entries` and `covered`. Ranges are never subtracted.
    bytes: usize,
}

impl NameCache {
    /// An empty cache, which takes no page that was requested before `now`.
    pub fn new(now: Instant) -> Self {
        Self {
            entries: BTreeMap::new(),
            covered: RangeSet::new(),
            recent: BTreeMap::new(),
            recent_since: now,
            bytes: 0,
        }
    }

    /// Records a page that a majority has confirmed, and that was requested at `asked`.
    pub fn record(&mut self, query: PageQuery<'_>, page: &Listing, asked: Instant) {
        if asked < self.recent_since {
            return;
        }
        self.clear_if_full();
        let ranges = covered_by(query, page);
        for range in ranges.iter() {
            let before: Vec<String> =
                self.entries.range(range.clone()).map(|(name, _)| name.clone()).collect();
            before.iter().for_each(|name| self.set(name, None));
            if self.covered.gaps(range).next().is_some() {
                self.bytes += OVERHEAD_BYTES + range.start.len() + range.end.len();
                self.covered.insert(range.clone());
            }
        }
        for file in &page.files {
            self.set(file.name.as_str(), Some(Arc::new(file.clone())));
        }
        // If the page is newer than one of these, the feed will report that name again.
        let missed = ranges.iter().flat_map(|range| self.recent.range(range.clone()));
        let missed: Vec<_> = missed.map(|(name, (_, entry))| (name.clone(), entry.clone())).collect();
        missed.into_iter().for_each(|(name, entry)| self.set(&name, entry));
    }

    /// Applies the feed's next page: names, each with its entry unless it is deleted.
    pub fn apply(&mut self, changes: Vec<(String, Option<Entry>)>, now: Instant) {
        if let Some(oldest) = now.checked_sub(REPLAY_FOR) {
            self.recent.retain(|_, (at, _)| *at >= oldest);
            self.recent_since = self.recent_since.max(oldest);
        }
        for (name, entry) in changes {
            self.set(&name, entry.clone());
            self.recent.insert(name, (now, entry));
        }
        if self.recent.len() * OVERHEAD_BYTES > MAX_BYTES / 4 {
            self.recent.clear();
            self.recent_since = now;
        }
        self.clear_if_full();
    }

    /// The file or folder of this name. A folder hides a file.
    pub fn item(&self, name: &str) -> Result<Option<StoreItem>, UncoveredName> {
        let folder = format!("{name}/");
        if let Some(first) = self.first(folder.clone()..end_of(&folder))? {
            return Ok(Some(StoreItem::Folder(marker_of(&folder, first))));
        }
        Ok(self.first(name.to_owned()..successor(name))?.cloned().map(StoreItem::File))
    }

    /// A page of the folder with this prefix. `after` is the `next` of an earlier page, from here or from a node.
    pub fn list(&self, prefix: &str, after: Option<&str>) -> Result<FolderPage, UncoveredName> {
        let end = end_of(prefix);
        let mut page = FolderPage { has_markers: true, ..FolderPage::default() };
        let mut last = after.map(str::to_owned);
        loop {
            let start = match &last {
                Some(folder) if subfolder(prefix, folder).is_some() => end_of(folder),
                Some(file) => successor(file),
                None => prefix.to_owned(),
            };
            let count = page.files.len() + page.folders.len();
            let entry = match self.first(start..end.clone()) {
                Ok(None) => return Ok(page),
                Ok(Some(entry)) if count < PAGE_NAMES.into() => entry,
                Err(uncovered) if count < SHORTEST_PAGE => return Err(uncovered),
                Ok(Some(_)) | Err(_) => return Ok(FolderPage { next: last, ..page }),
            };
            let folder = subfolder(prefix, entry.name.as_str());
            match folder {
                Some(folder) => page.folders.push((folder.to_owned(), marker_of(folder, entry))),
                None => page.files.push(Arc::clone(entry)),
            }
            last = Some(folder.unwrap_or(entry.name.as_str()).to_owned());
        }
    }

    /// The first entry in a range of names.
    fn first(&self, names: Range<String>) -> Result<Option<&Entry>, UncoveredName> {
        let Some(covered) = self.covered.get(&names.start) else { return Err(UncoveredName(names.start)) };
        match self.entries.range::<String, _>(&names.start..(&names.end).min(&covered.end)).next() {
            Some((_, entry)) => Ok(Some(entry)),
            None if covered.end >= names.end => Ok(None),
            None => Err(UncoveredName(covered.end.clone())),
        }
    }

    /// Stores or removes an entry, if its name is covered.
    fn set(&mut self, name: &str, entry: Option<Entry>) {
        let name = name.to_owned();
        self.bytes -= self.entries.remove(&name).map_or(0, |old| bytes_of(&old));
        if let Some(entry) = entry
            && self.covered.contains(&name)
        {
            self.bytes += bytes_of(&entry);
            self.entries.insert(name, entry);
        }
    }

    fn clear_if_full(&mut self) {
        if self.bytes > MAX_BYTES {
            self.entries.clear();
            self.covered.clear();
            self.bytes = 0;
        }
    }
}

/// The names about which a page is complete.
fn covered_by(PageQuery { prefix, delimiter, after, .. }: PageQuery<'_>, page: &Listing) -> RangeSet<String> {
    let start = after.filter(|after| *after >= prefix).map_or_else(|| prefix.to_owned(), successor);
    let end = page.next.as_deref().map_or_else(|| end_of(prefix), successor);
    let mut ranges = RangeSet::new();
    if start < end {
        ranges.insert(start..end);
    }
    if delimiter.is_some() {
        let passed = after.and_then(|after| subfolder(prefix, after));
        for folder in page.prefixes.iter().map(String::as_str).chain(passed) {
            ranges.remove(folder.to_owned()..end_of(folder));
        }
    }
    ranges
}

/// The start of `name` up to its first slash after `prefix`.
fn subfolder<'a>(prefix: &str, name: &'a str) -> Option<&'a str> {
    let slash = name.strip_prefix(prefix)?.find('/')?;
    Some(&name[..=prefix.len() + slash])
}

/// A folder's marker, given the first entry in the folder.
fn marker_of(folder: &str, first: &Entry) -> Option<Entry> {
    (first.name.as_str() == folder).then(|| Arc::clone(first))
}

fn bytes_of(entry: &FileEntry) -> usize {
    let attributes: usize = entry.attributes.iter().map(|(key, value)| key.len() + value.len()).sum();
    OVERHEAD_BYTES + 2 * entry.name.as_str().len() + attributes
}

/// The text that directly follows a name.
fn successor(name: &str) -> String {
    format!("{name}\0")
}

/// A text just before `start`, as the `after` of a page that begins there.
pub fn predecessor(start: &str) -> String {
    let mut before = start.to_owned();
    if let Some(lower) = before.pop().and_then(|last| ('\0'..last).next_back()) {
        before.extend([lower, char::MAX]);
    }
    before
}

/// The first text after all names with this prefix.
fn end_of(prefix: &str) -> String {
    let mut end = prefix.to_owned();
    while let Some(last) = end.pop() {
        if let Some(higher) = (last..=char::MAX).nth(1) {
            end.push(higher);
            return end;
        }
    }
    // Longer than any name.
    char::MAX.to_string().repeat(super::MAX_NAME_BYTES / char::MAX.len_utf8() + 1)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::spool::tests::entry;

    /// The size of each file by its name, which stands for its version.
    type Names = BTreeMap<String, u64>;

    /// What a node answers.
    fn page_of(names: &Names, PageQuery { prefix, delimiter, after, limit }: PageQuery<'_>) -> Listing {
        let fold = |name| subfolder(prefix, name).filter(|_| delimiter.is_some()).unwrap_or(name);
        let items: BTreeSet<&str> =
            names.keys().filter(|name| name.starts_with(prefix)).map(|name| fold(name)).collect();
        let items: Vec<&str> =
            items.into_iter().filter(|item| after.is_none_or(|after| *item > after)).collect();
        let shown = &items[..items.len().min(limit.into())];
        let is_folded = |item: &str| delimiter.is_some() && subfolder(prefix, item).is_some();
        Listing {
            files: shown
                .iter()
                .filter(|item| !is_folded(item))
                .map(|name| entry(name, names[*name]))
                .collect(),
            prefixes: shown.iter().filter(|item| is_folded(item)).map(|item| item.to_string()).collect(),
            next: shown.last().filter(|_| shown.len() < items.len()).map(|item| item.to_string()),
            ..Listing::default()
        }
    }

    fn change(name: &str, size: Option<u64>) -> Vec<(String, Option<Entry>)> {
        vec![(name.to_owned(), size.map(|size| Arc::new(entry(name, size))))]
    }

    fn random_path(rng: &mut fastrand::Rng) -> String {
        let parts: Vec<_> = (0..rng.usize(1..=3)).map(|_| ["a", "a.c", "a0", "é"][rng.usize(..4)]).collect();
        parts.join("/")
    }

    fn flat(prefix: &str) -> PageQuery<'_> {
        PageQuery { prefix, delimiter: None, after: None, limit: u16::MAX }
    }

    #[test]
    fn every_answer_is_the_stores_whatever_pages_and_changes_cross() {
        let mut answers = 0;
        for seed in 0..60 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let now = Instant::now();
            let mut cache = NameCache::new(now);
            let mut names = Names::new();
            for version in 0..80 {
                let path = random_path(&mut rng);
                let prefix = [String::new(), format!("{path}/"), path][rng.usize(..3)].clone();
                let after = random_path(&mut rng) + ["", "/"][rng.usize(..2)];
                let query = PageQuery {
                    prefix: &prefix,
                    delimiter: rng.bool().then_some("/"),
                    after: rng.bool().then_some(&after),
                    limit: rng.u16(1..8),
                };
                let page = page_of(&names, query);

                // The feed overtakes the page.
                let name = random_path(&mut rng) + ["", "/"][rng.usize(..2)];
                let size = (rng.u8(..3) > 0).then_some(version);
                names.remove(&name);
                names.extend(size.map(|size| (name.clone(), size)));
                cache.apply(change(&name, size), now + REPLAY_FOR * (version as u32 * 2));
                cache.record(query, &page, now + REPLAY_FOR * (version as u32 * 2));

                let path = random_path(&mut rng);
                let folder = format!("{path}/");
                let is_folder = names.keys().any(|name| name.starts_with(&folder));
                match cache.item(&path) {
                    Ok(Some(StoreItem::Folder(marker))) => {
                        assert!(
                            is_folder && marker.map(|it| it.size) == names.get(&folder).copied(),
                            "seed {seed}"
                        )
                    }
                    Ok(Some(StoreItem::File(file))) => {
                        assert!(!is_folder && names[&path] == file.size, "seed {seed}")
                    }
                    Ok(None) => assert!(!is_folder && !names.contains_key(&path), "seed {seed}"),
                    Err(_) => {}
                }
                if let Ok(listed) = cache.list(&folder, None) {
                    let expected = page_of(&names, PageQuery { delimiter: Some("/"), ..flat(&folder) });
                    assert!(listed.files.iter().map(|file| &**file).eq(&expected.files), "seed {seed}");
                    assert!(
                        listed.folders.iter().map(|(name, _)| name).eq(&expected.prefixes),
                        "seed {seed}"
                    );
                    answers += usize::from(is_folder);
                }
            }
        }
        assert!(answers > 100, "{answers}");
    }

    #[test]
    fn a_page_that_may_lack_a_forgotten_change_is_not_recorded() {
        let asked = Instant::now();
        let mut cache = NameCache::new(asked);
        cache.apply(change("a", None), asked);
        cache.apply(Vec::new(), asked + 2 * REPLAY_FOR);
        cache.record(flat(""), &page_of(&[("a".to_owned(), 1)].into(), flat("")), asked);
        assert!(cache.item("a").is_err());
    }

    #[test]
    fn a_large_folder_is_read_page_by_page_within_the_cap() {
        let now = Instant::now();
        let mut cache = NameCache::new(now);
        let mut after = None;
        for first in (0..MAX_BYTES / OVERHEAD_BYTES + 1000).step_by(1000) {
            let Err(UncoveredName(start)) = cache.list("d/", after.as_deref()) else {
                panic!("it is not read yet")
            };
            let files: Vec<_> =
                (first..first + 1000).map(|number| entry(&format!("d/{number:06}"), 0)).collect();
            let page = Listing { next: Some(files[999].name.to_string()), files, ..Listing::default() };
            cache.record(PageQuery { after: Some(&predecessor(&start)), ..flat("d/") }, &page, now);
            let listed = cache.list("d/", after.as_deref()).unwrap();
            assert_eq!((listed.files.len(), &listed.next), (1000, &page.next));
            after = listed.next;
        }
        assert!(cache.entries.len() < MAX_BYTES / OVERHEAD_BYTES);
    }
}
