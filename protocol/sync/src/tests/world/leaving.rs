//! A laptop that is taken away in the middle of a round.

use super::{Answer, Violation, World, ensure};

const PACKS: [&str; 2] = ["repo/pack/data", "repo/pack/index"];

impl World {
    /// A desktop packs a repository and renames a file. Wherever the laptop stops, it has the loose files or the whole pack, and
    /// the renamed file under one of its names. A download that can never succeed does not keep the loose files for ever.
    pub(super) fn leave_during_round(&mut self) -> Result<(), Violation> {
        let loose = self.add_files("repo/loose/", 6)?;
        let letter = self.save("repo/draft", 1);
        self.settle(3, Answer::Apply)?;
        self.save(PACKS[0], 1 << 30);
        self.save(PACKS[1], 1);
        if self.rng.bool() {
            // The laptop begins to fetch the pack before it hears of the deletes.
            self.run_first_client(Answer::Apply);
            self.clients[1].begin_round(&self.store, self.now, Answer::Apply);
        }
        let desktop = &mut self.clients[0].disk;
        desktop.remove_tree("repo/loose/");
        desktop.names.remove("repo/draft");
        desktop.put("repo/letter", letter.clone());
        if self.rng.bool() {
            self.store.damaged = Some(self.save("repo/damaged", 1));
        }
        for _ in 0..2 {
            self.run_first_client(Answer::Apply);
        }
        let laptop = &mut self.clients[1];
        for _ in 0..self.rng.u32(..40) {
            if self.rng.u32(..10) == 0 {
                laptop.halt();
            }
            if self.rng.u32(..4) == 0 || !laptop.work(&mut self.store, &mut self.rng) {
                laptop.begin_round(&self.store, self.now, Answer::Apply);
            }
            let has = |path: &str| laptop.disk.get(path).is_some();
            let is_usable = PACKS.into_iter().all(has) || loose.iter().all(|path| has(path));
            ensure(is_usable && (has("repo/draft") || has("repo/letter")), Violation::DeletedEarly)?;
        }
        for _ in 0..4 {
            laptop.run_round(&mut self.store, &mut self.rng, self.now, Answer::Apply);
        }
        ensure(laptop.disk.get("repo/loose/").is_none(), Violation::HeldUp)?;
        self.store.damaged = None;
        self.settle(3, Answer::Apply)
    }
}
