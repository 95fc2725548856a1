//! Situations that random edits of a few names do not reach. Each begins with clients that agree.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Answer, Client, Content, Store, Violation, World, ensure};
use kepler_types::chunk::{ChunkId, Codec};

impl World {
    /// They need many files, so only some seeds have one.
    pub(super) fn play_episode(&mut self) -> Result<(), Violation> {
        match self.rng.u32(..16) {
            0 => self.keep_after_accident(),
            1 => self.rename_around_nested_folder(),
            2 => self.save_beside_stalled_work(),
            3..6 => self.save_during_move(),
            6 => self.replace_implied_folder(),
            _ => Ok(()),
        }
    }

    /// The sync sees the start of an `rm -rf` before the rest, and the user answers `keep`.
    fn keep_after_accident(&mut self) -> Result<(), Violation> {
        let paths = self.add_most_files()?;
        let (early, late) = paths.split_at(self.rng.usize(..10));
        for part in [early, late] {
            self.clients[0].disk.names.retain(|path, _| !part.contains(path));
            self.run_first_client(Answer::Keep);
        }
        self.settle(3, Answer::Keep)?;
        ensure(paths.iter().all(|path| self.store.head(path).is_some()), Violation::Lost)
    }

    /// A subfolder has its own sync with another store, and a second machine renames what it sees of that subfolder.
    fn rename_around_nested_folder(&mut self) -> Result<(), Violation> {
        let mut inner = Client::default();
        let mut inner_store = Store::default();
        self.clients[0].disk.nested = Some("inner/".to_owned());
        self.save("inner/file", 1);
        for _ in 0..8 {
            let outer = self.clients[0].disk.names.iter().filter(|(_, content)| **content != Content::Folder);
            inner.disk.names = outer
                .filter_map(|(path, content)| {
                    Some((path.strip_prefix("inner/")?.to_owned(), content.clone()))
                })
                .collect();
            inner.hints.insert(String::new());
            inner.run_round(&mut inner_store, &mut self.rng, self.now, Answer::Apply);
            self.clients[1].disk.rename_folder("inner/", "elsewhere/");
            for client in &mut self.clients {
                client.hints.insert(String::new());
                client.run_round(&mut self.store, &mut self.rng, self.now, Answer::Apply);
            }
        }
        ensure(inner_store.head("file").is_some(), Violation::Lost)
    }

    /// A save reaches the store whatever other paths are waiting for.
    fn save_beside_stalled_work(&mut self) -> Result<(), Violation> {
        self.add_files("album/", 2)?;
        self.add_files("notes/", 1)?;
        self.add_most_files()?;
        self.clients[0].is_stalled = true;
        for _ in 0..4 {
            match self.rng.u32(..4) {
                0 => drop(self.clients[0].disk.remove_tree("many/")),
                1 => _ = self.clients[0].disk.rename_folder("album/", "moving/"),
                2 => {
                    for number in 0..5 {
                        self.save(&format!("film {number}"), 1 << 30);
                    }
                }
                _ => {
                    let half = self.save("open", 1);
                    self.clients[0].disk.saved_at.insert(half.clone(), self.now);
                    self.clients[0].disk.open = Some(half);
                }
            }
            let path = ["notes/0", "notes/new", "fresh/new"][self.rng.usize(..3)];
            let content = self.save(path, 1);
            self.run_first_client(Answer::Keep);
            self.run_first_client(Answer::Keep);
            ensure(self.store.head(path).is_some_and(|head| head.content == content), Violation::HeldUp)?;
        }
        Ok(())
    }

    /// The store moves a folder at any speed, while a user saves files in it.
    fn save_during_move(&mut self) -> Result<(), Violation> {
        const FILES: usize = 24;
        self.add_files("old/", FILES)?;
        if self.rng.bool() {
            // Otherwise all files are its own recent saves, and it finishes a slow move itself.
            self.clients[0].restart();
        }
        self.clients[0].is_watching = true;
        // Like the real job, it moves only the versions that it saw at its start, and the first few in any order.
        let mut job: Vec<_> =
            self.store.names.clone().into_iter().filter(|(path, _)| path.starts_with("old/")).collect();
        self.rng.shuffle(&mut job[..3]);
        let pause = Duration::from_millis(1 << self.rng.u32(..14));
        let mut saves = BTreeMap::new();
        let mut reads = 0;
        for (done, (path, versions)) in job.into_iter().enumerate() {
            if self.rng.u32(..5) == 0 && self.clients[0].disk.get("old/").is_some() {
                let number = self.rng.usize(..2 * FILES);
                saves.insert(format!("new/{number}"), self.save(&format!("old/{number}"), 1));
                self.run_first_client(Answer::Apply);
            }
            if self.store.names.get(&path) == Some(&versions) {
                self.store.rename(&path, &path.replacen("old", "new", 1), &mut self.rng);
            }
            if done >= 2 {
                self.now += pause;
            }
            let moves = &self.clients[0].moves;
            if !moves.pauses_feed() || moves.next_look() <= Some(self.now) {
                reads += usize::from(self.store.has_folder("old/"));
                self.run_first_client(Answer::Apply);
            }
        }
        for _ in 0..4 {
            self.run_first_client(Answer::Apply);
        }
        self.settle(3, Answer::Apply)?;
        let have_followed =
            saves.iter().all(|(path, content)| self.clients[1].disk.get(path) == Some(content));
        ensure(have_followed && !self.store.has_folder("old/"), Violation::LeftBehind)?;
        ensure(reads <= 16, Violation::TooManyReads)
    }

    /// A writer replaces a folder by a file, while another client stores the marker of a folder that it made for a download.
    fn replace_implied_folder(&mut self) -> Result<(), Violation> {
        let content = self.save("name", 1);
        self.store.write(
            ["name/", "name/inner/"][self.rng.usize(..2)],
            Some(&Content::Folder),
            &mut self.rng,
        );
        self.settle(3, Answer::Apply)?;
        ensure(self.clients[1].disk.get("name") == Some(&content), Violation::Conflict)
    }

    /// Adds so many files that deleting them causes a question.
    fn add_most_files(&mut self) -> Result<Vec<String>, Violation> {
        self.add_files("many/", self.store.names.len() + 40)
    }

    fn add_files(&mut self, folder: &str, count: usize) -> Result<Vec<String>, Violation> {
        let paths: Vec<_> = (0..count).map(|number| format!("{folder}{number}")).collect();
        for path in &paths {
            self.save(path, 1);
        }
        self.settle(3, Answer::Apply)?;
        Ok(paths)
    }

    /// Saves a file on the first client.
    fn save(&mut self, path: &str, size: u64) -> Content {
        let content = Content::File { cid: ChunkId::of(Codec::Raw, &self.rng.u64(..).to_le_bytes()), size };
        self.clients[0].disk.put(path, content.clone());
        content
    }

    fn run_first_client(&mut self, answer: Answer) {
        self.clients[0].hints.insert(String::new());
        self.clients[0].run_round(&mut self.store, &mut self.rng, self.now, answer);
    }
}
