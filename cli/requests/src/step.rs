//! The context of an error that concerns one file.

use std::fmt;

/// Shows as "put NAME". A report of many files reads the name from it.
#[derive(Debug)]
pub struct FileStep {
    verb: &'static str,
    /// The file's name in the store.
    pub name: String,
}

impl FileStep {
    /// `verb` is an imperative, such as "put".
    pub fn new(verb: &'static str, name: &impl ToString) -> Self {
        Self { verb, name: name.to_string() }
    }
}

impl fmt::Display for FileStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.verb, self.name)
    }
}
