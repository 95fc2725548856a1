//! Tells which threads walk a tree, as `ls -lR`, `find` and `git status` do. Only those get answers from the name cache, and
//! only as of the start of their walk or later.
//!
//! FUSE does not say whether a lookup precedes an exclusive create. Another program must not be refused a lock file that was
//! deleted a moment ago.

use std::time::Instant;

use hashlink::LruCache;
use kepler_local::paths::is_within;

use super::inode::CACHE_TTL;

/// The number of lookups that makes a walk, and the number of uncached ones before each read-ahead.
const MIN_RUN: u32 = 8;

/// The maximum number of tracked threads.
const MAX_WALKS: usize = 256;

/// The requests of one thread, since it last paused or repeated one.
struct Walk {
    began: Instant,
    last_at: Instant,
    /// The folder that it listed first.
    root: Option<String>,
    last_listed: Option<String>,
    last_lookup: String,
    lookups: u32,
    /// The value of `lookups` at the last read-ahead of the following names.
    read_ahead_at: Option<u32>,
    /// The lookups that the cache could not answer since the last read-ahead, and how many of the latest were ascending.
    misses: u32,
    ascending_misses: u32,
    last_miss: String,
}

impl Walk {
    const fn new(now: Instant) -> Self {
        Self {
            began: now,
            last_at: now,
            root: None,
            last_listed: None,
            last_lookup: String::new(),
            lookups: 0,
            read_ahead_at: None,
            misses: 0,
            ascending_misses: 0,
            last_miss: String::new(),
        }
    }
}

/// Which names to read after a lookup that the cache could not answer.
#[derive(Debug, PartialEq, Eq)]
pub enum ReadAhead {
    /// Those that follow it.
    Following,
    /// Those of its folder.
    Folder,
}

pub struct Walks(LruCache<u32, Walk>);

impl Default for Walks {
    fn default() -> Self {
        Self(LruCache::new(MAX_WALKS))
    }
}

impl Walks {
    /// Notes the request for a page of a folder. Returns when the thread's walk began, and in which folder.
    pub fn note_listing(
        &mut self,
        thread: u32,
        path: &str,
        is_first_page: bool,
        now: Instant,
    ) -> (Instant, String) {
        let walk = self.of(thread, now);
        let is_below =
            walk.root.as_ref().is_some_and(|root| root != path && (root.is_empty() || is_within(path, root)));
        if is_first_page && (!is_below || walk.last_listed.as_deref() == Some(path)) {
            *walk = Walk::new(now);
        }
        walk.last_listed = Some(path.to_owned());
        let root = walk.root.take().filter(|_| is_below).unwrap_or_else(|| path.to_owned());
        (walk.began, walk.root.insert(root).clone())
    }

    /// Notes a lookup. Returns when the thread's walk began, if it is in one.
    pub fn note_lookup(&mut self, thread: u32, path: &str, now: Instant) -> Option<Instant> {
        let walk = self.of(thread, now);
        if walk.last_lookup == path {
            // As when a program waits for a lock.
            *walk = Walk::new(now);
        }
        path.clone_into(&mut walk.last_lookup);
        walk.lookups = walk.lookups.saturating_add(1);
        (walk.root.is_some() || walk.lookups >= MIN_RUN).then_some(walk.began)
    }

    /// Notes a lookup that the cache could not answer. Random access rarely gives [`ReadAhead::Following`].
    pub fn note_miss(&mut self, thread: u32, path: &str, now: Instant) -> Option<ReadAhead> {
        let walk = self.of(thread, now);
        let is_ascending = path > walk.last_miss.as_str();
        walk.ascending_misses = if is_ascending { walk.ascending_misses + 1 } else { 1 };
        walk.misses += 1;
        path.clone_into(&mut walk.last_miss);
        // The walk has come to the end of a page that served it.
        let continues = walk.misses == 1
            && is_ascending
            && walk.read_ahead_at.is_some_and(|at| walk.lookups - at >= MIN_RUN);
        if continues || walk.ascending_misses >= MIN_RUN {
            walk.read_ahead_at = Some(walk.lookups);
            (walk.misses, walk.ascending_misses) = (0, 0);
            Some(ReadAhead::Following)
        } else if walk.misses >= MIN_RUN {
            walk.misses = 0;
            Some(ReadAhead::Folder)
        } else {
            None
        }
    }

    fn of(&mut self, thread: u32, now: Instant) -> &mut Walk {
        let known = self.0.remove(&thread).filter(|walk| now.duration_since(walk.last_at) < CACHE_TTL);
        self.0.insert(thread, Walk { last_at: now, ..known.unwrap_or(Walk::new(now)) });
        self.0.get_mut(&thread).expect("it was just inserted")
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const THREAD: u32 = 7;
    const STEP: Duration = Duration::from_millis(1);

    #[test]
    fn a_walk_ends_with_a_pause_or_a_repeated_lookup_and_is_one_threads() {
        let mut walks = Walks::default();
        let began = Instant::now();
        let walking = (0..10)
            .filter_map(|number| walks.note_lookup(THREAD, &number.to_string(), began + number * STEP));
        assert_eq!(walking.collect::<Vec<_>>(), [began; 3]);
        assert_eq!(walks.note_lookup(THREAD + 1, "lock", began), None);
        assert_eq!(walks.note_lookup(THREAD, "9", began), None);
        walks.note_listing(THREAD, "a", true, began);
        assert_eq!(walks.note_lookup(THREAD, "a/b", began + STEP), Some(began));
        assert_eq!(walks.note_lookup(THREAD, "a/c", began + 2 * CACHE_TTL), None);
    }

    #[test]
    fn only_a_listing_of_a_further_subfolder_continues_a_walk() {
        let mut walks = Walks::default();
        let start = Instant::now();
        let steps = [
            ("a", 0, "a"),
            ("a/b", 0, "a"),
            ("a/c", 0, "a"),
            ("a/c", 3, "a/c"),
            ("a", 4, "a"),
            ("ab", 5, "ab"),
        ];
        for (number, (path, began, root)) in (0..).zip(steps) {
            let walk = walks.note_listing(THREAD, path, true, start + number * STEP);
            assert_eq!(walk, (start + began * STEP, root.to_owned()), "{number}");
        }
        assert_eq!(walks.note_listing(THREAD, "ab", false, start + 6 * STEP).0, start + 5 * STEP);
    }

    #[test]
    fn a_walk_that_has_used_up_a_page_gets_the_next_at_once() {
        let mut walks = Walks::default();
        let now = Instant::now();
        let mut covered = 0..0;
        let mut misses = 0;
        for number in 0..1_000 {
            let path = format!("{number:04}");
            walks.note_lookup(THREAD, &path, now);
            if !covered.contains(&number) {
                misses += 1;
                if walks.note_miss(THREAD, &path, now) == Some(ReadAhead::Following) {
                    covered = number..number + 100;
                }
            }
        }
        assert_eq!(misses, MIN_RUN + 9);
    }

    #[test]
    fn only_ascending_misses_read_the_following_names() {
        let reads = |numbers: &[u32]| {
            let mut walks = Walks::default();
            let reads =
                numbers.iter().map(|number| walks.note_miss(THREAD, &format!("{number:05}"), Instant::now()));
            reads.filter(|read| *read == Some(ReadAhead::Following)).count()
        };
        let mut numbers: Vec<u32> = (0..8_000).collect();
        assert_eq!(reads(&numbers), 1_000);
        fastrand::Rng::with_seed(1).shuffle(&mut numbers);
        assert!(reads(&numbers) < 5);
    }
}
