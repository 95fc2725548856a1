//! An owner tidies the disk around a folder that she shares. Its members and its identity change only as she has asked.

use std::collections::BTreeSet;

use super::{Answer, Content, Violation, World, ensure};

const SHARED: &str = "docs/papers/";
const PRIVATE: &str = "private/";

impl World {
    /// She drags the folder or its parent, and requests are lost. She wants no change of members, and applies any question
    /// without reading it.
    pub(super) fn drag_shared_folder(&mut self) -> Result<(), Violation> {
        let shared = self.share()?;
        self.store.foreign_folder = Some("theirs/".to_owned());
        self.store.lost_requests = self.rng.u32(..3);
        let from = [SHARED, "docs/"][self.rng.usize(..2)];
        let to = ["renamed/", "private/dragged/", "theirs/dragged/"][self.rng.usize(..3)];
        let is_refused = self.store.refuses_move(from, to);
        self.clients[0].disk.rename_folder(from, to);
        if !is_refused && self.clients[0].disk.has_ids && self.rng.bool() {
            self.save(&format!("{SHARED}surprise"), 1);
        }
        for _ in 0..6 {
            self.run_owner_with_crashes();
            ensure(self.store.owned_share.is_some(), Violation::SharingChanged)?;
            ensure(self.files_of_members().is_subset(&shared), Violation::SharingChanged)?;
        }
        let mut name = SHARED.replacen(from, to, 1);
        if is_refused {
            self.check_share(Some(SHARED), &shared)?;
            self.clients[0].disk.rename_folder(to, from);
            SHARED.clone_into(&mut name);
        }
        self.settle(3, Answer::Apply)?;
        self.check_share(Some(&name), &shared)
    }

    /// She deletes the folder or its parent, and may give its name to a private folder. She answers only later.
    pub(super) fn remove_or_replace_shared_folder(&mut self) -> Result<(), Violation> {
        let shared = self.share()?;
        let private = self.stored_files(PRIVATE);
        let is_replaced = self.rng.bool();
        self.clients[0].is_stalled = true;
        self.clients[0].disk.remove_tree([SHARED, "docs/"][self.rng.usize(..2)]);
        if self.rng.bool() {
            self.run_owner_with_crashes();
        }
        if is_replaced {
            self.clients[0].disk.rename_folder(PRIVATE, SHARED);
        }
        let other = self.save("unrelated", 1);
        for _ in 0..3 {
            self.run_owner_with_crashes();
            self.check_share(Some(SHARED), &shared)?;
            ensure(self.stored_files(PRIVATE) == private, Violation::DeletedEarly)?;
        }
        ensure(self.store.has_held(&other), Violation::HeldUp)?;
        self.clients[0].is_stalled = false;
        let answer = if self.rng.bool() { Answer::Keep } else { Answer::Apply };
        self.settle(3, answer)?;
        ensure(private.is_subset(&self.stored_files("")), Violation::Lost)?;
        match answer {
            Answer::Keep => self.check_share(Some(SHARED), &shared),
            Answer::Apply if is_replaced => self.check_share(Some(SHARED), &private),
            Answer::Apply => self.check_share(None, &BTreeSet::new()),
        }
    }

    /// She sets up a machine that has a copy of one shared file, and a private file, under the shared folder's name. She answers
    /// only later, or renames her folder instead.
    pub(super) fn set_up_beside_shared_folder(&mut self) -> Result<(), Violation> {
        let mut shared = self.share()?;
        let copy = format!("{SHARED}0");
        let content = self.clients[0].disk.names[&copy].clone();
        self.clients[0] = Default::default();
        self.clients[0].disk.has_ids = self.rng.bool();
        self.clients[0].disk.put(&copy, content);
        self.clients[0].is_stalled = true;
        let private = self.save(&format!("{SHARED}diary"), 1);
        for _ in 0..3 {
            self.run_owner_with_crashes();
            self.check_share(Some(SHARED), &shared)?;
        }
        self.clients[0].is_stalled = false;
        let answer = if self.rng.bool() { Answer::Keep } else { Answer::Apply };
        if self.rng.u32(..3) == 0 {
            self.clients[0].disk.rename_folder(SHARED, "mine/");
        } else if answer == Answer::Apply {
            shared.insert(private.clone());
        }
        self.settle(3, answer)?;
        ensure(self.stored_files("").contains(&private), Violation::Lost)?;
        self.check_share(Some(SHARED), &shared)
    }

    /// Makes both folders, and returns the files of the shared one.
    fn share(&mut self) -> Result<BTreeSet<Content>, Violation> {
        self.save(&format!("{PRIVATE}diary"), 1);
        // Only ids tell another folder's file of the same name from an edit.
        if self.clients[0].disk.has_ids {
            self.save(&format!("{PRIVATE}0"), 1);
        }
        let count = [1, 3, 30][self.rng.usize(..3)];
        self.add_files(SHARED, count)?;
        self.store.owned_share = Some(SHARED.to_owned());
        Ok(self.files_of_members())
    }

    fn run_owner_with_crashes(&mut self) {
        self.run_first_client(Answer::Apply);
        if self.rng.u32(..4) == 0 {
            self.clients[0].restart();
        }
    }

    fn check_share(&self, name: Option<&str>, files: &BTreeSet<Content>) -> Result<(), Violation> {
        ensure(self.store.owned_share.as_deref() == name, Violation::SharingChanged)?;
        ensure(self.files_of_members() == *files, Violation::SharingChanged)
    }

    fn files_of_members(&self) -> BTreeSet<Content> {
        self.store.owned_share.iter().flat_map(|folder| self.stored_files(folder)).collect()
    }

    fn stored_files(&self, folder: &str) -> BTreeSet<Content> {
        let files =
            self.store.names.iter().filter(|(path, _)| path.starts_with(folder) && !path.ends_with('/'));
        files.map(|(_, versions)| versions[0].content.clone()).collect()
    }
}
