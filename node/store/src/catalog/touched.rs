//! The latest names whose live or past versions have changed, for background work that follows changes.
//!
//! Unlike the change feed, it is in memory, and includes records and past versions.

use std::collections::VecDeque;
use std::sync::Arc;

use kepler_types::name::Name;
use parking_lot::Mutex;
use tokio::sync::Notify;

const MAX_NAMES: usize = 16_384;

/// The names of committed changes; clones share them.
#[derive(Clone, Debug, Default)]
pub struct TouchedNames(Arc<Mutex<Latest>>);

#[derive(Debug, Default)]
struct Latest {
    names: VecDeque<Name>,
    /// How many names were dropped from the front.
    dropped: u64,
    /// See [`TouchedNames::watch`].
    watchers: Vec<(String, Arc<Notify>)>,
}

impl TouchedNames {
    /// The names from `position` on, which starts at 0 and is advanced. `None` if some of them were dropped already.
    pub fn since(&self, position: &mut u64) -> Option<Vec<Name>> {
        let latest = self.0.lock();
        let first = std::mem::replace(position, latest.dropped + latest.names.len() as u64);
        let skipped = usize::try_from(first.checked_sub(latest.dropped)?).ok()?;
        Some(latest.names.iter().skip(skipped).cloned().collect())
    }

    /// Is notified after each commit that changes a name with this prefix. A watch lasts as long as the store.
    pub fn watch(&self, prefix: String) -> Arc<Notify> {
        let changed = Arc::new(Notify::new());
        self.0.lock().watchers.push((prefix, changed.clone()));
        changed
    }

    pub(crate) fn extend(&self, mut names: Vec<Name>) {
        names.dedup();
        let mut latest = self.0.lock();
        for (prefix, changed) in &latest.watchers {
            if names.iter().any(|name| name.as_str().starts_with(prefix)) {
                changed.notify_one();
            }
        }
        for name in names {
            if latest.names.len() == MAX_NAMES {
                latest.names.pop_front();
                latest.dropped += 1;
            }
            latest.names.push_back(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_that_falls_behind_is_told_so_once() {
        let touched = TouchedNames::default();
        let mut position = 0;
        for count in [2, MAX_NAMES, MAX_NAMES + 1, 1, 0] {
            let names: Vec<Name> = (0..count).map(|number| number.to_string().parse().unwrap()).collect();
            touched.extend(names.clone());
            assert_eq!(touched.since(&mut position), (count <= MAX_NAMES).then_some(names));
        }
    }

    #[test]
    fn a_watch_is_notified_only_of_its_prefix_and_also_between_two_waits() {
        let touched = TouchedNames::default();
        let changed = touched.watch("a/".to_owned());
        for (name, is_watched) in [("b/1", false), ("a/1", true), ("a", false)] {
            touched.extend(vec!["c".parse().unwrap(), name.parse().unwrap()]);
            assert_eq!(futures::FutureExt::now_or_never(changed.notified()).is_some(), is_watched, "{name}");
        }
    }
}
