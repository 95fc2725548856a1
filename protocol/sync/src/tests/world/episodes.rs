//! Situations that random edits of a few names do not reach. Each begins with clients that agree.

use std::collections::BTreeMap;

use super::{Answer, Client, Content, Store, Violation, World, check_status, ensure};
use kepler_types::chunk::{ChunkId, Codec};

#[derive(Clone, Copy, Debug)]
pub enum Episode {
    KeepAfterAccident,
    RenameAroundNestedFolder,
    SaveBesideStalledWork,
    SaveDuringMove,
    ReplaceImpliedFolder,
    MoveWhereNothingIsStored,
    RenameSharedFolder,
    ReuseNameOfRenamedFolder,
    DeleteFolderDuringDownload,
    LeaveDuringRound,
    DragSharedFolder,
    SetUpBesideSharedFolder,
    RemoveOrReplaceSharedFolder,
    TidyAtFullQuota,
}

impl Episode {
    pub const ALL: [Self; 14] = [
        Self::KeepAfterAccident,
        Self::RenameAroundNestedFolder,
        Self::SaveBesideStalledWork,
        Self::SaveDuringMove,
        Self::ReplaceImpliedFolder,
        Self::MoveWhereNothingIsStored,
        Self::RenameSharedFolder,
        Self::ReuseNameOfRenamedFolder,
        Self::DeleteFolderDuringDownload,
        Self::LeaveDuringRound,
        Self::DragSharedFolder,
        Self::SetUpBesideSharedFolder,
        Self::RemoveOrReplaceSharedFolder,
        Self::TidyAtFullQuota,
    ];
}

impl World {
    pub(super) fn play(&mut self, episode: Episode) -> Result<(), Violation> {
        match episode {
            Episode::KeepAfterAccident => self.keep_after_accident(),
            Episode::RenameAroundNestedFolder => self.rename_around_nested_folder(),
            Episode::SaveBesideStalledWork => self.save_beside_stalled_work(),
            Episode::SaveDuringMove => self.save_during_move(),
            Episode::ReplaceImpliedFolder => self.replace_implied_folder(),
            Episode::MoveWhereNothingIsStored => self.move_where_nothing_is_stored(),
            Episode::RenameSharedFolder => self.rename_shared_folder(),
            Episode::ReuseNameOfRenamedFolder => self.reuse_name_of_renamed_folder(),
            Episode::DeleteFolderDuringDownload => self.delete_folder_during_download(),
            Episode::LeaveDuringRound => self.leave_during_round(),
            Episode::DragSharedFolder => self.drag_shared_folder(),
            Episode::SetUpBesideSharedFolder => self.set_up_beside_shared_folder(),
            Episode::RemoveOrReplaceSharedFolder => self.remove_or_replace_shared_folder(),
            Episode::TidyAtFullQuota => self.tidy_at_full_quota(),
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
        self.store.hides_moves = false;
        // Like the real job, it moves only the versions that it saw at its start, and the first few in any order.
        let mut job: Vec<_> =
            self.store.names.clone().into_iter().filter(|(path, _)| path.starts_with("old/")).collect();
        self.rng.shuffle(&mut job[..3]);
        let mut saves = BTreeMap::new();
        // The client has not heard of the move yet, and the move has not seen this save.
        let number = self.rng.usize(..2 * FILES);
        saves.insert(format!("new/{number}"), self.save(&format!("old/{number}"), 1));
        self.run_first_client(Answer::Apply);
        self.store.moving = ["old/", "new/"].map(str::to_owned).into();
        let mut rounds = 0;
        for (path, versions) in job {
            if self.rng.u32(..5) == 0 {
                let number = self.rng.usize(..2 * FILES);
                saves.insert(format!("new/{number}"), self.save(&format!("old/{number}"), 1));
                self.run_first_client(Answer::Apply);
            }
            if self.rng.u32(..10) == 0 {
                self.clients[0].restart();
            }
            if self.store.names.get(&path) == Some(&versions) {
                self.store.rename(&path, &path.replacen("old", "new", 1), &mut self.rng);
            }
            if self.clients[0].has_news(&self.store) {
                rounds += 1;
                self.run_first_client(Answer::Apply);
            }
        }
        self.store.moving.clear();
        self.settle(3, Answer::Apply)?;
        let have_followed =
            saves.iter().all(|(path, content)| self.clients[1].disk.get(path) == Some(content));
        ensure(have_followed && !self.store.has_folder("old/"), Violation::LeftBehind)?;
        ensure(rounds <= 1, Violation::TooManyRounds)
    }

    /// A user moves a file where they may not write, or renames and edits it while the quota is full.
    fn move_where_nothing_is_stored(&mut self) -> Result<(), Violation> {
        let paths = self.add_files("photos/", 3)?;
        let (moved, unwanted) = (&paths[0], &paths[1]);
        self.store.is_full = self.rng.bool();
        self.clients[0].forbidden = if self.store.is_full { None } else { Some("top/".to_owned()) };
        let content = self.clients[0].disk.names[moved].clone();
        if self.store.is_full || self.rng.bool() {
            self.save("top/successor", 1);
        } else {
            // A copy is made first, and the original is deleted later.
            self.clients[0].disk.put("top/successor", content);
            self.run_first_client(Answer::Apply);
            check_status(&self.clients[0], &self.store)?;
        }
        self.clients[0].disk.names.remove(moved);
        for _ in 0..4 {
            self.run_first_client(Answer::Apply);
            check_status(&self.clients[0], &self.store)?;
            ensure(self.store.head(moved).is_some(), Violation::DeletedEarly)?;
            if self.rng.bool() {
                self.clients[0].restart();
            }
        }
        // The second round knows that the upload has failed.
        for _ in 0..2 {
            self.run_first_client(Answer::Apply);
        }
        self.clients[0].disk.names.remove(unwanted);
        self.run_first_client(Answer::Apply);
        ensure(self.store.head(unwanted).is_none(), Violation::HeldUp)?;
        self.store.is_full = false;
        self.clients[0].forbidden = None;
        self.settle(3, Answer::Apply)?;
        ensure(self.store.head(moved).is_none(), Violation::Resurrected)
    }

    /// An admin renames a shared folder, and a member then saves a file in the old local folder.
    fn rename_shared_folder(&mut self) -> Result<(), Violation> {
        self.store.shared_folders.push("family/".to_owned());
        self.add_files("family/", 4)?;
        self.store.shared_folders[0] = "household/".to_owned();
        self.store.hides_moves = true;
        self.store.moving.insert("household/".to_owned());
        let mut saves = BTreeMap::new();
        for path in
            Vec::from_iter(self.store.names.keys().filter(|path| path.starts_with("family/")).cloned())
        {
            self.store.rename(&path, &path.replacen("family", "household", 1), &mut self.rng);
            let number = self.rng.usize(..8);
            saves.insert(format!("household/{number}"), self.save(&format!("family/{number}"), 1));
            if self.rng.bool() {
                self.run_first_client(Answer::Apply);
                check_status(&self.clients[0], &self.store)?;
            }
        }
        self.store.moving.clear();
        self.settle(3, Answer::Apply)?;
        let has_followed =
            |(path, content): (&String, &Content)| self.clients[1].disk.get(path) == Some(content);
        ensure(saves.iter().all(has_followed), Violation::LeftBehind)
    }

    /// A user renames a folder, edits all its files, and makes a new folder of the old name. Another user edits a file meanwhile.
    fn reuse_name_of_renamed_folder(&mut self) -> Result<(), Violation> {
        self.store.hides_moves = false;
        self.clients[0].disk.has_ids = true;
        self.add_files("trip/", 2)?;
        let edit = self.save("trip/notes", 1);
        self.clients[0].disk.names.remove("trip/notes");
        self.clients[1].disk.put("trip/notes", edit.clone());
        self.clients[0].disk.rename_folder("trip/", "last year/");
        self.save("last year/0", 1);
        self.save("last year/1", 1);
        let surprise = self.save("trip/0", 1);
        for _ in 0..3 {
            self.run_first_client(Answer::Apply);
        }
        // The move may stop halfway, and the rest then goes file by file.
        let is_whole = self.clients[0].unmovable.is_empty();
        self.settle(3, Answer::Apply)?;
        let disk = &self.clients[2].disk;
        ensure(disk.get("trip/0") == Some(&surprise), Violation::Lost)?;
        ensure(!is_whole || disk.get("last year/notes") == Some(&edit), Violation::NotMovedWhole)
    }

    /// A folder without a marker is deleted in the store, after a client has made it for a download.
    fn delete_folder_during_download(&mut self) -> Result<(), Violation> {
        self.store.write("tour/day/photo", Some(&super::file(1)), &mut self.rng);
        self.clients[0].begin_round(&self.store, self.now, Answer::Apply);
        self.store.write("tour/day/photo", None, &mut self.rng);
        while self.clients[0].work(&mut self.store, &mut self.rng) {}
        self.settle(3, Answer::Apply)?;
        ensure(!self.store.has_folder("tour/"), Violation::Resurrected)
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

    pub(super) fn add_files(&mut self, folder: &str, count: usize) -> Result<Vec<String>, Violation> {
        let paths: Vec<_> = (0..count).map(|number| format!("{folder}{number}")).collect();
        for path in &paths {
            self.save(path, 1);
        }
        self.settle(3, Answer::Apply)?;
        Ok(paths)
    }

    /// Saves a file on the first client.
    pub(super) fn save(&mut self, path: &str, size: u64) -> Content {
        let content = Content::File { cid: ChunkId::of(Codec::Raw, &self.rng.u64(..).to_le_bytes()), size };
        self.clients[0].disk.put(path, content.clone());
        content
    }

    pub(super) fn run_first_client(&mut self, answer: Answer) {
        self.clients[0].hints.insert(String::new());
        self.clients[0].run_round(&mut self.store, &mut self.rng, self.now, answer);
    }
}
