//! A model of the cluster: conditional writes, concurrent versions, a feed and history.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;

use super::{quota, remote};
use crate::{Content, Expect, Remote};

#[derive(Clone, Default)]
pub struct Store {
    /// The surviving versions of each name, the head first.
    pub names: BTreeMap<String, Vec<Remote>>,
    /// The versions that history shows as ended.
    pub ended: BTreeSet<String>,
    /// Changed names with their cursors.
    pub log: Vec<(u64, String)>,
    /// Every content that was ever stored. Only the test's judge knows this.
    held: BTreeSet<Content>,
    /// The content of each version that history has.
    pub contents: BTreeMap<String, Content>,
    /// The folders of a running move.
    pub moving: BTreeSet<String>,
    /// For the cursor of each moved marker, its new name and the version that has ended.
    moved: BTreeMap<u64, (String, String)>,
    /// Whether its feed has no moves, as for a key that may not see their other end.
    pub hides_moves: bool,
    /// The bytes that [`quota::FOLDER`] may hold.
    pub quota: Option<u64>,
    /// The bytes of the versions that have lately ended there.
    pub protected_history: u64,
    /// Whether a quota that no client can see refuses every upload of a file.
    pub is_full: bool,
    /// A content that no download can fetch.
    pub damaged: Option<Content>,
    /// The present name of each shared folder, by id.
    pub shared_folders: Vec<String>,
    /// The folder that the clients' user shares with others. Its members follow its move, and end with its marker.
    pub owned_share: Option<String>,
    /// A folder of another owner, into which no shared folder may move.
    pub foreign_folder: Option<String>,
    /// How many of the next requests to move a folder never arrive.
    pub lost_requests: u32,
}

impl Store {
    pub fn head(&self, path: &str) -> Option<Remote> {
        let versions = self.names.get(path)?;
        Some(Remote { has_conflicts: versions.len() > 1, ..versions[0].clone() })
    }

    pub fn has_folder(&self, folder: &str) -> bool {
        self.names.keys().any(|path| path.starts_with(folder))
    }

    pub fn has_held(&self, content: &Content) -> bool {
        self.held.contains(content)
    }

    pub fn restore(&mut self, backup: &Self) {
        *self = Self { held: std::mem::take(&mut self.held), ..backup.clone() };
    }

    /// Moves a name that has no conflicts to one that is free.
    pub fn rename(&mut self, from: &str, to: &str, rng: &mut Rng) -> Option<Remote> {
        let head = self.head(from)?;
        if head.has_conflicts || self.names.contains_key(to) {
            return None;
        }
        self.write(from, None, rng);
        if from.ends_with('/') && !self.hides_moves {
            self.moved.insert(self.cursor()?, (to.to_owned(), head.version));
        }
        self.write(to, Some(&head.content), rng)
    }

    pub fn refuses_move(&self, from: &str, to: &str) -> bool {
        self.owned_share.as_ref().is_some_and(|shared| shared.starts_with(from))
            && self.foreign_folder.as_ref().is_some_and(|foreign| to.starts_with(foreign))
    }

    /// The first step of a folder's move.
    pub fn move_members(&mut self, from: &str, to: &str, rng: &mut Rng) {
        let Some(old) = self.owned_share.take_if(|shared| shared.starts_with(from)) else { return };
        let new = format!("{to}{}", &old[from.len()..]);
        self.rename(&old, &new, rng);
        self.owned_share = Some(new);
    }

    pub fn meets(&self, path: &str, expect: &Expect) -> bool {
        let found = self.head(path).map_or(Expect::Absent, |head| Expect::Version(head.version));
        *expect == found || *expect == Expect::Anything
    }

    /// Replaces or deletes the head. A conditional write leaves concurrent versions alone.
    pub fn write(&mut self, path: &str, content: Option<&Content>, rng: &mut Rng) -> Option<Remote> {
        if path.starts_with(quota::FOLDER) {
            self.protected_history += self.head(path).map_or(0, |old| quota::size(&old.content));
        }
        self.owned_share.take_if(|shared| shared == path && content.is_none());
        let mut versions = self.names.remove(path).unwrap_or_default().into_iter();
        self.ended.extend(versions.next().map(|old| old.version));
        let new = content.map(|content| remote(content, rng.u64(..)));
        self.set(path, new.clone().into_iter().chain(versions).collect(), rng);
        new
    }

    /// A write from the other side of a partition, which supersedes nothing.
    pub fn write_concurrently(&mut self, path: &str, content: &Content, rng: &mut Rng) {
        let mut versions = self.names.remove(path).unwrap_or_default();
        versions.insert(rng.usize(..=versions.len()), remote(content, rng.u64(..)));
        self.set(path, versions, rng);
    }

    pub fn split(&mut self, path: &str, rng: &mut Rng) {
        let Some(mut versions) = self.names.remove(path) else { return };
        for other in versions.split_off(1) {
            self.write(&format!("conflict {}", other.version), Some(&other.content), rng);
            self.ended.insert(other.version);
        }
        self.set(path, versions, rng);
    }

    /// Sixty days pass.
    pub fn expire(&mut self, rng: &mut Rng) {
        self.ended.clear();
        self.log = vec![(rng.u64(..), String::new())];
    }

    pub fn cursor(&self) -> Option<u64> {
        self.log.last().map(|(cursor, _)| *cursor)
    }

    /// `None` stands for 410.
    pub fn changes(&self, cursor: Option<u64>) -> Option<Vec<String>> {
        let at = self.log.iter().position(|(known, _)| Some(*known) == cursor)?;
        Some(self.log[at + 1..].iter().map(|(_, path)| path.clone()).collect())
    }

    /// The markers that were moved after a valid cursor: the old name, the new name, and the version that has ended.
    pub fn moved_since(&self, cursor: Option<u64>) -> Vec<(&str, &str, &str)> {
        let later = self.log.iter().skip_while(|(known, _)| Some(*known) != cursor).skip(1);
        let moved = later.filter_map(|(cursor, from)| Some((from, self.moved.get(cursor)?)));
        moved.map(|(from, (to, version))| (from.as_str(), to.as_str(), version.as_str())).collect()
    }

    fn set(&mut self, path: &str, versions: Vec<Remote>, rng: &mut Rng) {
        self.held.extend(versions.iter().map(|version| version.content.clone()));
        self.contents.extend(versions.iter().map(|it| (it.version.clone(), it.content.clone())));
        if !versions.is_empty() {
            self.names.insert(path.to_owned(), versions);
        }
        self.log.push((rng.u64(..), path.to_owned()));
    }
}
