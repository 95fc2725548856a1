//! The files that a running sync has seen appear within the deletion window. Deleting them is no accident, but the end of
//! a build or of a temporary file.

use std::time::Instant;

use hashlink::LruCache;
use kepler_sync::DELETION_WINDOW;

/// The most files that are remembered. The deletion of an earlier one counts like any other.
const MAX_FILES: usize = 50_000;

pub struct RecentlyCreatedFiles(LruCache<String, Instant>);

impl Default for RecentlyCreatedFiles {
    fn default() -> Self {
        Self(LruCache::new(MAX_FILES))
    }
}

impl RecentlyCreatedFiles {
    pub fn add(&mut self, path: &str) {
        self.0.insert(path.to_owned(), Instant::now());
    }

    pub fn contains(&self, path: &str) -> bool {
        self.0.peek(path).is_some_and(|created| created.elapsed() < DELETION_WINDOW)
    }

    /// Frees the memory of files that are no longer young.
    pub fn expire(&mut self) {
        while self.0.iter().next().is_some_and(|(_, created)| created.elapsed() >= DELETION_WINDOW) {
            self.0.remove_lru();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_the_cap_the_oldest_file_counts_as_old() {
        let mut young = RecentlyCreatedFiles::default();
        (0..=MAX_FILES).for_each(|number| young.add(&number.to_string()));
        young.expire();
        assert_eq!([young.contains("0"), young.contains("1")], [false, true]);
    }
}
