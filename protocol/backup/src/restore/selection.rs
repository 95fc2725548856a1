//! Which names of a snapshot are restored, and which names they get.

use kepler_types::name::{InvalidName, Name};

/// A part of a snapshot, and its destination. The default is every file under its own name.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The path, unless it can only be a folder.
    file: Option<String>,
    /// The path as a prefix: empty, or with a slash at its end.
    folder: String,
    /// Empty for the top folder.
    to: Option<String>,
    /// Whether subfolders stay unread.
    pub(super) is_listing: bool,
}

impl Selection {
    /// Selects the file or folder `path`, which gets the name `to`. A file goes into a `to` that ends with a slash.
    ///
    /// # Errors
    /// `to` is neither a name nor `/`.
    pub fn new(path: Option<&Name>, to: Option<&str>) -> Result<Self, InvalidName> {
        let to = match to {
            None => None,
            Some("/") => Some(String::new()),
            Some(to) => Some(to.trim_start_matches('/').parse::<Name>()?.to_string()),
        };
        let file = path.filter(|path| !path.is_folder()).map(Name::to_string);
        Ok(Self { file, folder: as_prefix(path.map_or("", Name::as_str)), to, is_listing: false })
    }

    /// Selects the entries of a folder, whose path is empty or ends with a slash.
    pub(super) fn listing(folder: &str) -> Self {
        Self { folder: folder.to_owned(), is_listing: true, ..Self::default() }
    }

    /// Whether it is every file under its own name.
    pub fn is_whole(&self) -> bool {
        self.takes_all() && self.to.is_none()
    }

    /// The folder, and the file if there can be one, that a restore writes to.
    pub fn destinations(&self) -> impl Iterator<Item = String> {
        self.file.iter().chain([&self.folder]).filter_map(|name| self.destination(name))
    }

    pub(super) fn takes_all(&self) -> bool {
        self.folder.is_empty() && !self.is_listing
    }

    /// Whether the tree of a folder that it [reaches](Self::reaches) is read.
    pub(super) fn opens(&self, folder: &str) -> bool {
        !self.is_listing || self.folder.starts_with(folder)
    }

    /// Whether a name may be selected, or be a folder that holds selected names.
    pub(super) fn reaches(&self, name: &str) -> bool {
        self.folder.starts_with(name) || name.starts_with(&self.folder)
    }

    /// The name that a selected name gets.
    pub(super) fn destination(&self, name: &str) -> Option<String> {
        if self.file.as_deref() != Some(name) {
            let below = name.strip_prefix(&self.folder)?;
            return Some(as_prefix(self.to.as_ref().unwrap_or(&self.folder)) + below);
        }
        Some(match &self.to {
            None => name.to_owned(),
            Some(to) if *to == as_prefix(to) => format!("{to}{}", name.rsplit('/').next()?),
            Some(to) => to.clone(),
        })
    }
}

pub(super) fn as_prefix(path: &str) -> String {
    if path.is_empty() || path.ends_with('/') { path.to_owned() } else { format!("{path}/") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_selects_whole_segments_and_gets_its_new_name() {
        for (path, to, name, expected) in [
            ("", None, "a/b", Some("a/b")),
            ("", Some("old"), "a/b", Some("old/a/b")),
            ("a", None, "ab", None),
            ("a/", None, "a", None),
            ("a/b", None, "a/", None),
            ("a", Some("/c"), "a/b", Some("c/b")),
            ("a", Some("c/"), "a/", Some("c/")),
            ("a/b", Some("c"), "a/b", Some("c")),
            ("a/b", Some("c/"), "a/b", Some("c/b")),
            ("a/b", Some("/"), "a/b", Some("b")),
        ] {
            let selection = Selection::new(path.parse().ok().as_ref(), to).unwrap();
            assert_eq!(selection.destination(name).as_deref(), expected, "{path} {to:?} {name}");
        }
        assert!(Selection::new(None, Some("")).is_err() && Selection::new(None, Some("a/../b")).is_err());
    }
}
