//! The parts of the store's folder that the key may list and write. A user's permissions can change at any time.

use anyhow::{Result, ensure};
use kepler_protocol::access::{Caller, Right};
use kepler_protocol::api::endpoint::GetMe;
use kepler_protocol::api::{Me, scope_digest};
use kepler_protocol::name::Name;
use kepler_requests::{Client, Failure};
use serde::{Deserialize, Serialize};

/// What the key may do in one folder.
#[derive(Clone)]
pub struct Access {
    prefix: String,
    caller: Caller,
    /// The path of the user's home, if that is in the folder.
    home: Option<String>,
    pub scope: Scope,
}

/// The paths that the key may list. The default is the whole folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// What nodes send with each page that covers these paths; `None` for the whole folder.
    pub digest: Option<String>,
    /// The folders and files, unless it is the whole folder.
    parts: Vec<String>,
}

impl Access {
    /// Asks a node. It fails if the key may list nothing in the folder.
    pub async fn of(client: &Client, prefix: &str) -> Result<Self> {
        let Me { grants, user, .. } = client.call(GetMe).send().await?;
        let home = user.and_then(|user| user.home.as_str().strip_prefix(prefix).map(str::to_owned));
        let caller = Caller { grants, ..Caller::root() };
        let mut scope = Scope { digest: scope_digest(&caller, prefix), parts: Vec::new() };
        if scope.digest.is_some() {
            let parts = caller.reads_below(prefix).into_iter().filter_map(|on| on.strip_prefix(prefix));
            scope.parts = parts.map(str::to_owned).collect();
            ensure!(!scope.parts.is_empty(), not_listable(prefix));
        }
        Ok(Self { prefix: prefix.to_owned(), caller, home, scope })
    }

    /// Whether the key may list and write the whole folder, so that no further permission can change anything.
    pub fn is_full(&self) -> bool {
        self.scope.digest.is_none() && self.caller.may_all(Right::Write, &self.prefix)
    }

    /// Whether the key may write anywhere in the folder.
    pub fn writes_anywhere(&self) -> bool {
        let mut writes =
            self.caller.grants.iter().filter(|it| matches!(it.right, Right::Write | Right::Admin));
        self.caller.may_all(Right::Write, &self.prefix) || writes.any(|it| it.on.starts_with(&self.prefix))
    }

    /// Why a local file outside the scope is not sent, and what to do.
    pub fn why_not_stored(&self) -> String {
        let why = "you may not store files here, so it exists only on this machine";
        match self
            .home
            .iter()
            .chain(self.scope.parts())
            .find(|part| part.ends_with('/') && self.may_write(part))
        {
            Some(folder) => format!("{why}: move it into one of your folders, such as {folder}"),
            None => format!("{why}: move it out of this folder, or exclude it"),
        }
    }

    pub fn is_own_home(&self, path: &str) -> bool {
        self.home.as_deref() == Some(path)
    }

    pub fn may_write(&self, path: &str) -> bool {
        let name = format!("{}{path}", self.prefix);
        self.caller.may_all(Right::Write, &name)
            || name.parse::<Name>().is_ok_and(|name| self.caller.may(Right::Write, &name))
    }
}

impl Scope {
    /// The folders and files, unless it is the whole folder.
    pub fn parts(&self) -> impl Iterator<Item = &String> {
        self.parts.iter()
    }

    /// The outermost folder around `path` that the key may list.
    pub fn outermost_folder(&self, path: &str) -> Option<&str> {
        if self.digest.is_none() {
            return Some("");
        }
        self.parts
            .iter()
            .map(String::as_str)
            .filter(|part| part.ends_with('/') && path.starts_with(part))
            .min()
    }

    /// Whether the key may list this path. Of any other, the store's state is unknown.
    pub fn contains(&self, path: &str) -> bool {
        let covers = |part: &String| path == part || part.ends_with('/') && path.starts_with(part);
        self.digest.is_none() || self.parts.iter().any(covers)
    }
}

fn not_listable(prefix: &str) -> Failure {
    Failure::Usage(format!(
        "this key may not list kepler:{prefix}, which may have been renamed or unshared: \
         look for it with `kepler ls`, or log in with a key for that folder"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_has_its_folders_and_files_and_nothing_beside_or_above_them() {
        let scope = Scope { digest: Some(String::new()), parts: vec!["a/b/".to_owned(), "c".to_owned()] };
        for path in ["a/b/", "a/b/c/d", "c"] {
            assert!(scope.contains(path), "{path}");
        }
        for path in ["a/", "a/b", "a/bc/d", "c/d", "cd"] {
            assert!(!scope.contains(path) && Scope::default().contains(path), "{path}");
        }
    }
}
