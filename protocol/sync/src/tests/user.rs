//! What a user and their machine do to a folder. The test's judge knows from this which contents must survive.

use std::collections::BTreeSet;
use std::time::Duration;

use fastrand::Rng;
use kepler_types::chunk::{ChunkId, Codec};

use super::client::Client;
use super::file;
use super::store::Store;
use crate::Content;

/// `a` and `A` are one name on some disks, and `y` is a file or a folder.
pub const NAMES: [&str; 9] = ["a", "A", "b", "y", "x/c", "x/d", "x/z/c", "x/z/e", "y/c"];
const FOLDERS: [&str; 5] = ["x/", "x/z/", "y/", "y/z/", "w/"];

/// What the users expect of the store.
#[derive(Default)]
pub struct ExpectedContents {
    /// Saved, and neither replaced nor deleted by a user.
    pub needed: BTreeSet<Content>,
    /// What files held while programs were still writing them.
    pub unfinished: BTreeSet<Content>,
    /// What the last edit replaced or deleted.
    pub removed: Option<(String, Content)>,
}

pub struct User<'a> {
    pub client: &'a mut Client,
    pub expected: &'a mut ExpectedContents,
    pub rng: &'a mut Rng,
    pub now: Duration,
}

impl User<'_> {
    /// Saves, deletes or renames a file or a folder.
    pub fn edit(&mut self) {
        self.close();
        match self.rng.u32(..12) {
            0..2 => self.rename(),
            2..4 => self.delete(),
            4..6 => self.rename_folder(),
            6 => self.delete_folder(),
            7 => self.save(true),
            _ => self.save(false),
        }
    }

    /// Brings back what the last edit removed.
    pub fn undo(&mut self) {
        self.close();
        if let Some((path, content)) = self.expected.removed.take().filter(|(path, _)| self.is_free(path)) {
            self.expected.needed.insert(content.clone());
            self.put(&path, content);
            self.expected.removed = None;
        }
    }

    /// The program that has a file open writes the rest, and closes it.
    pub fn close(&mut self) {
        let Some(half) = self.client.disk.open.take() else { return };
        let whole = self.new_content();
        self.expected.needed.insert(whole.clone());
        self.client.hints.extend(self.client.disk.rewrite(&half, whole));
    }

    /// A program opened a file just before a download replaced it, and now writes to it.
    pub fn write_late(&mut self) {
        let Some((old, _)) = self.client.disk.trash.pop_if(|(then, now)| then == now) else { return };
        let content = self.new_content();
        self.expected.needed.insert(content.clone());
        self.client.disk.trash.push((old, content));
    }

    /// The power fails, and the files in the page cache get other bytes. Only a save that never left this machine may be lost.
    pub fn cut_power(&mut self, store: &Store) {
        self.close();
        for content in std::mem::take(&mut self.client.disk.unflushed) {
            let damaged = file(self.rng.u64(..));
            if self.client.disk.rewrite(&content, damaged.clone()).is_some() && !store.has_held(&content) {
                self.expected.needed.remove(&content);
                self.expected.needed.insert(damaged);
            }
        }
        self.client.restart();
    }

    /// Restores the folder with its state but without some of the files that the store has.
    pub fn restore_partly(&mut self, store: &Store) {
        self.close();
        let is_stored =
            |path: &str, content: &Content| store.head(path).is_some_and(|head| head.content == *content);
        let names = &mut self.client.disk.names;
        names.retain(|path, content| {
            *content == Content::Folder || !is_stored(path, content) || self.rng.bool()
        });
        self.client.become_copy(self.rng.bool());
    }

    fn save(&mut self, stays_open: bool) {
        let path = self.pick_file();
        if !self.is_free(&path) {
            return;
        }
        let content = self.new_content();
        if stays_open {
            self.expected.unfinished.insert(content.clone());
            self.client.disk.open = Some(content.clone());
        } else {
            self.expected.needed.insert(content.clone());
        }
        self.put(&path, content);
    }

    fn delete(&mut self) {
        let path = self.pick_file();
        let old = self.client.disk.names.remove(&path);
        self.note_removed(&path, old);
    }

    fn rename(&mut self) {
        let from = self.pick_file();
        let to = self.pick_file();
        if (self.is_free(&to) || from.eq_ignore_ascii_case(&to))
            && let Some(content) = self.client.disk.names.remove(&from)
        {
            self.put(&to, content);
            self.hint(&from);
        }
    }

    fn rename_folder(&mut self) {
        let [from, to] = [(); 2].map(|()| FOLDERS[self.rng.usize(..FOLDERS.len())]);
        self.client.disk.rename_folder(from, to);
        self.hint(from);
        self.hint(to);
    }

    fn delete_folder(&mut self) {
        let folder = FOLDERS[self.rng.usize(..FOLDERS.len())];
        for (_, content) in self.client.disk.remove_tree(folder) {
            self.expected.needed.remove(&content);
        }
        self.hint(folder);
    }

    /// One of the usual names, or a file that a folder's move has taken elsewhere.
    fn pick_file(&mut self) -> String {
        let is_moved = |path: &&String| path.contains('/') && !path.ends_with('/');
        let present = self.client.disk.names.keys().filter(is_moved).map(String::as_str);
        let names: Vec<&str> = present.chain(NAMES).collect();
        names[self.rng.usize(..names.len())].to_owned()
    }

    fn is_free(&self, path: &str) -> bool {
        !self.client.disk.has_twin(path) && !self.client.disk.is_blocked(path)
    }

    fn new_content(&mut self) -> Content {
        // The sizes fall into all of the scheduler's lanes.
        let size = 1 << (10 * self.rng.u32(1..4) + 1);
        let content = Content::File { cid: ChunkId::of(Codec::Raw, &self.rng.u64(..).to_le_bytes()), size };
        self.client.disk.unflushed.insert(content.clone());
        self.client.disk.saved_at.insert(content.clone(), self.now);
        content
    }

    fn put(&mut self, path: &str, content: Content) {
        let old = self.client.disk.put(path, content);
        self.note_removed(path, old);
    }

    fn note_removed(&mut self, path: &str, old: Option<Content>) {
        if let Some(old) = old {
            self.expected.needed.remove(&old);
            self.expected.removed = Some((path.to_owned(), old));
        }
        self.hint(path);
    }

    /// Some events are lost.
    fn hint(&mut self, path: &str) {
        if self.rng.u32(..5) > 0 {
            self.client.hints.insert(path.to_owned());
        }
    }
}
