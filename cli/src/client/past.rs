//! The point in history that a client reads, and its warnings about files that history does not have exactly.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use kepler_protocol::api::Inexact;
use kepler_protocol::name::Name;
use serde_json::json;

use crate::output::Output;

/// The most names that are remembered. Further ones may be warned of twice.
const MAX_WARNED: usize = 10_000;

/// A time or snapshot.
pub struct Past {
    /// The value of the parameter `as_of`.
    pub token: String,
    output: Output,
    warned: Mutex<BTreeSet<Name>>,
}

impl Past {
    pub const fn new(token: String, output: Output) -> Self {
        Self { token, output, warned: Mutex::new(BTreeSet::new()) }
    }

    /// Says once for each name that it is shown with an older version, or may be missing.
    pub fn warn(&self, Inexact { name, problem }: &Inexact) {
        if self.is_news(name) {
            let line = json!({ "type": "inexact", "name": name, "problem": problem });
            self.output.warn(&line, &format!("{name}: {problem}"));
        }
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
        let past = Past::new(String::new(), Output::new(false));
        let is_news = |number: usize| past.is_news(&number.to_string().parse().unwrap());
        assert!((0..=MAX_WARNED).all(is_news));
        assert_eq!([0, MAX_WARNED].map(is_news), [false, true]);
    }
}
