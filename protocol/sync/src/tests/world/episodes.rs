//! Situations that random edits of a few names do not reach. Each begins with clients that agree.

use super::{Answer, Client, Content, Store, Violation, World, ensure};
use kepler_types::chunk::{ChunkId, Codec};

impl World {
    /// They need many files, so only some seeds have one.
    pub(super) fn play_episode(&mut self) -> Result<(), Violation> {
        match self.rng.u32(..16) {
            0 => self.keep_after_accident(),
            1 => self.rename_around_nested_folder(),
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
