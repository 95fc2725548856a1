//! Read-ahead for lookups. Programs such as `rm -r`, `ls -l` and `du` list a folder and then visit its files in order, for longer
//! than the kernel trusts the listing. One page of the folder then confirms the next files, which would cost a request each.
//!
//! A page only confirms a version that is already known here. It answers each name once, and only while it is [`CACHE_TTL`].
//!
//! A page answers only the thread that scans. FUSE does not say whether a lookup precedes an exclusive create, and another
//! program must not be refused a lock file that was deleted since the page was read.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use hashlink::LruCache;
use kepler_local::paths::split;

use super::inode::CACHE_TTL;

/// The number of ascending lookups that triggers a prefetch, and the minimum between two. Random access rarely reaches it.
const MIN_RUN: u16 = 8;

/// Bounds on the page size, which is twice the number of lookups since the last page.
const SMALLEST_PAGE: u16 = 32;
const LARGEST_PAGE: u16 = 1000;

/// The maximum number of tracked scans. Each pair of thread and folder is one.
const MAX_SCANS: usize = 16;

/// The entity tags of the files that a majority listed, by path.
pub struct Page {
    /// When the request was sent.
    pub asked: Instant,
    pub etags: HashMap<String, String>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum LookupAction {
    /// The known version is current, and the kernel may cache it for this long.
    Confirmed(Duration),
    /// Ask the store.
    Ask,
    /// Ask the store, and prefetch a page of this many following names.
    AskAhead(u16),
}

#[derive(Default)]
struct Scan {
    /// The path that was looked up last.
    last: String,
    /// Lookups in ascending order since the last page was requested.
    run: u16,
    page: Option<Page>,
}

/// The latest lookups of known files, by thread and folder.
pub struct Scans(LruCache<(u32, String), Scan>);

impl Default for Scans {
    fn default() -> Self {
        Self(LruCache::new(MAX_SCANS))
    }
}

impl Scans {
    /// Notes a thread's lookup of a file whose known version has this entity tag.
    pub fn follow(&mut self, thread: u32, path: &str, etag: &str, now: Instant) -> LookupAction {
        let key = (thread, split(path).0.to_owned());
        let mut scan = self.0.remove(&key).unwrap_or_default();
        let answer = scan.follow(path, etag, now);
        self.0.insert(key, scan);
        answer
    }

    /// Keeps the page that was requested at a thread's lookup of `path`.
    pub fn keep(&mut self, thread: u32, path: &str, page: Page) {
        if let Some(scan) = self.0.get_mut(&(thread, split(path).0.to_owned())) {
            scan.page = Some(page);
        }
    }
}

impl Scan {
    fn follow(&mut self, path: &str, etag: &str, now: Instant) -> LookupAction {
        self.run = if path > self.last.as_str() { self.run.saturating_add(1) } else { 1 };
        path.clone_into(&mut self.last);
        if let Some(page) = &mut self.page
            && page.etags.remove(path).is_some_and(|listed| listed == etag)
            && now < page.asked + CACHE_TTL
        {
            return LookupAction::Confirmed(page.asked + CACHE_TTL - now);
        }
        if self.run < MIN_RUN {
            return LookupAction::Ask;
        }
        LookupAction::AskAhead(
            std::mem::take(&mut self.run).saturating_mul(2).clamp(SMALLEST_PAGE, LARGEST_PAGE),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREAD: u32 = 7;

    fn path(number: u32) -> String {
        format!("folder/{number:05}")
    }

    /// Looks up these files, one every `step`; how many lookups and how many pages the store was asked for.
    fn requests(numbers: impl IntoIterator<Item = u32>, step: Duration) -> (u32, u32) {
        let (mut scans, mut now, mut lookups, mut pages) = (Scans::default(), Instant::now(), 0, 0);
        for number in numbers {
            now += step;
            let answer = scans.follow(THREAD, &path(number), "same", now);
            lookups += u32::from(!matches!(answer, LookupAction::Confirmed(_)));
            if let LookupAction::AskAhead(names) = answer {
                let etags = (1..=names).map(|next| (path(number + u32::from(next)), "same".to_owned()));
                scans.keep(THREAD, &path(number), Page { asked: now, etags: etags.collect() });
                pages += 1;
            }
        }
        (lookups, pages)
    }

    #[test]
    fn a_scan_costs_a_page_a_second_and_another_order_next_to_no_pages() {
        let step = Duration::from_millis(5);
        assert_eq!(requests(0..10_000, step), (59, 52), "in 50 seconds");
        let mut shuffled: Vec<u32> = (0..10_000).collect();
        fastrand::Rng::with_seed(1).shuffle(&mut shuffled);
        assert!(requests(shuffled, step).1 < 5);
        assert_eq!(requests([7; 100], step), (100, 0));
        assert_eq!(requests(0..80, CACHE_TTL), (80, 10), "pages that do not help stay rare");
    }

    #[test]
    fn a_page_confirms_only_the_listed_version_once_and_within_its_second() {
        let (mut scans, asked) = (Scans::default(), Instant::now());
        assert_eq!(scans.follow(THREAD, &path(0), "old", asked), LookupAction::Ask);
        let etags = (1..=3).map(|number| (path(number), "old".to_owned())).collect();
        scans.keep(THREAD, &path(0), Page { asked, etags });
        let later = asked + CACHE_TTL / 4;
        assert_eq!(scans.follow(THREAD, &path(1), "old", later), LookupAction::Confirmed(CACHE_TTL * 3 / 4));
        assert_eq!(
            scans.follow(THREAD, &path(1), "old", later),
            LookupAction::Ask,
            "a program that retries a lock"
        );
        assert_eq!(scans.follow(THREAD, &path(2), "new", later), LookupAction::Ask);
        assert_eq!(scans.follow(THREAD, &path(3), "old", asked + CACHE_TTL), LookupAction::Ask);
        assert_eq!(scans.follow(THREAD, &path(4), "old", later), LookupAction::Ask);
    }

    /// Looks up `folder/a`, and keeps a page that lists `folder/b`.
    fn begin(scans: &mut Scans, folder: usize, asked: Instant) {
        let first = format!("{folder}/a");
        scans.follow(THREAD, &first, "same", asked);
        let etags = HashMap::from([(format!("{folder}/b"), "same".to_owned())]);
        scans.keep(THREAD, &first, Page { asked, etags });
    }

    #[test]
    fn a_page_answers_only_the_thread_that_scans() {
        let (mut scans, now) = (Scans::default(), Instant::now());
        begin(&mut scans, 0, now);
        assert_eq!(scans.follow(THREAD + 1, "0/b", "same", now), LookupAction::Ask);
        assert_eq!(scans.follow(THREAD, "0/b", "same", now), LookupAction::Confirmed(CACHE_TTL));
    }

    #[test]
    fn past_the_limit_the_least_recently_used_folder_asks_the_store_again() {
        let (mut scans, now) = (Scans::default(), Instant::now());
        (0..MAX_SCANS).for_each(|folder| begin(&mut scans, folder, now));
        scans.follow(THREAD, "0/a", "same", now);
        begin(&mut scans, MAX_SCANS, now);
        // The page of the dropped folder arrives late.
        scans.keep(THREAD, "1/a", Page { asked: now, etags: [("1/b".to_owned(), "same".to_owned())].into() });
        assert_eq!(scans.0.len(), MAX_SCANS);
        for folder in (0..=MAX_SCANS).filter(|folder| *folder != 1) {
            assert_eq!(
                scans.follow(THREAD, &format!("{folder}/b"), "same", now),
                LookupAction::Confirmed(CACHE_TTL)
            );
        }
        assert_eq!(scans.follow(THREAD, "1/b", "same", now), LookupAction::Ask);
    }
}
