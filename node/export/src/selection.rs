//! The folders that an export is limited to.

use std::collections::BTreeSet;

use kepler_types::name::Name;

/// Some folders, or the whole store.
pub struct Selection {
    /// Each ends in a slash. Empty for the whole store.
    folders: BTreeSet<String>,
    /// Those in which no name was found yet.
    unseen: BTreeSet<String>,
}

impl Selection {
    pub fn new(typed: &[String]) -> Self {
        let mut folders: BTreeSet<String> =
            typed.iter().map(|folder| format!("{}/", folder.trim_matches('/'))).collect();
        if folders.contains("/") {
            folders.clear();
        }
        Self { unseen: folders.clone(), folders }
    }

    pub fn is_everything(&self) -> bool {
        self.folders.is_empty()
    }

    /// Whether a name is exported. The folders above a selected one are, so that they keep their modes.
    pub fn contains(&self, name: &Name) -> bool {
        let is_related = |folder: &String| {
            name.as_str().starts_with(folder) || name.is_folder() && folder.starts_with(name.as_str())
        };
        self.is_everything() || self.folders.iter().any(is_related)
    }

    /// Notes that the store has this name.
    pub fn note(&mut self, name: &Name) {
        self.unseen.retain(|folder| !name.as_str().starts_with(folder));
    }

    /// A folder that has none of the noted names.
    pub fn missing(&self) -> Option<&String> {
        self.unseen.first()
    }
}
