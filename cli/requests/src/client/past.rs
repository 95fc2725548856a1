//! The point in history that a client reads, and its warnings about files that history does not have exactly.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use kepler_protocol::name::Name;

use super::Client;
use crate::notice::Notice;

/// The most names that are remembered. Further ones may be warned of twice.
const MAX_WARNED: usize = 10_000;

/// A time or snapshot.
pub struct Past {
    /// The value of the parameter `as_of`.
    pub token: String,
    warned: Mutex<BTreeSet<Name>>,
}

impl Client {
    /// Warns once for each name that it is shown with an older version, or may be missing.
    pub fn warn_inexact(&self, name: &Name, problem: &str) {
        if self.as_of.as_ref().is_some_and(|past| past.is_news(name)) {
            (self.listener)(&Notice::Inexact { name: name.clone(), problem: problem.to_owned() });
        }
    }
}

impl Past {
    pub const fn new(token: String) -> Self {
        Self { token, warned: Mutex::new(BTreeSet::new()) }
    }

    fn is_news(&self, name: &Name) -> bool {
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.len() < MAX_WARNED { warned.insert(name.clone()) } else { !warned.contains(name) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_warning_is_lost_beyond_the_names_that_are_remembered() {
        let past = Past::new(String::new());
        let is_news = |number: usize| past.is_news(&number.to_string().parse().unwrap());
        assert!((0..=MAX_WARNED).all(is_news));
        assert_eq!([0, MAX_WARNED].map(is_news), [false, true]);
    }
}
