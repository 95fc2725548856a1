//! Compares chains with a plain list of versions, as S3 documents it.

use std::collections::BTreeSet;

use kepler_catalog::history::Position;
use kepler_testkit::effort::seeds;
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::name::Name;
use kepler_types::version::Origin;

use super::*;

/// The writes of one name, as a catalog keeps them.
struct History {
    name: Name,
    versioning: Versioning,
    writes: Vec<Write>,
    removed: BTreeSet<Dot>,
    /// Gives each write its sequence number and its time.
    clock: u64,
}

impl History {
    fn new(name: &str) -> Self {
        let versioning = Versioning { since: UnixMillis(0), is_suspended: false };
        Self {
            name: name.parse().unwrap(),
            versioning,
            writes: Vec::new(),
            removed: BTreeSet::new(),
            clock: 0,
        }
    }

    fn enable(&mut self) {
        self.versioning.since = UnixMillis(self.clock);
    }

    fn chain(&self) -> Chain {
        Chain::new(&self.name, &self.versioning, self.writes.clone(), |identity| {
            self.removed.contains(&identity)
        })
    }

    /// Reads a part of the chain in pages, and returns the most writes that were held between two of them.
    fn part(&self, part: Part<'_>, page: usize) -> (Chain, usize) {
        let is_removed = |identity| self.removed.contains(&identity);
        let (mut writes, past): (Vec<Write>, Vec<Write>) = (self.writes.iter().rev().cloned())
            .partition(|write| write.content.is_some() && write.ending.is_none());
        let mut held = 0;
        for page in past.chunks(page) {
            writes.extend_from_slice(page);
            let Write { created_at, dot, .. } = page[page.len() - 1];
            let read_to = Position { created_at, dot };
            match Chain::of_part(&self.name, &self.versioning, &mut writes, is_removed, part, read_to) {
                Some(chain) => return (chain, held),
                None => held = held.max(writes.len()),
            }
        }
        (Chain::new(&self.name, &self.versioning, writes, is_removed), held)
    }

    /// Checks that a random part has what the whole chain has there.
    fn check_part(&self, rng: &mut fastrand::Rng) {
        let any = rng.choice(&self.writes).map(|write| VersionId::Of(write.birth().dot));
        self.check_part_at(any.filter(|_| rng.u8(..4) > 0).unwrap_or(VersionId::Null), rng);
    }

    fn check_part_at(&self, id: VersionId, rng: &mut fastrand::Rng) {
        let length = rng.usize(..5);
        let view = |chain: &Chain| {
            let row = |entry: &Entry| (entry.id, entry.dot, entry.is_latest());
            let run = |entries: &[Entry]| entries.iter().take(length).map(row).collect::<Vec<_>>();
            (run(chain.entries()), chain.find(id).map(row), run(chain.after(id)), chain.repair().cloned())
        };
        let (part, _) = self.part(Part { ids: &[id], length }, rng.usize(1..4));
        assert_eq!(view(&part), view(&self.chain()), "{length} after {id} in {:?}", self.writes);
    }

    fn ids(&self) -> Vec<VersionId> {
        self.chain().entries().iter().map(|entry| entry.id).collect()
    }

    fn live(&self) -> impl Iterator<Item = &Write> {
        self.writes.iter().filter(|write| write.content.is_some() && write.ending.is_none())
    }

    /// Draws a dot that supersedes the survivors which `ends` selects.
    fn supersede(&mut self, is_deletion: bool, ends: impl Fn(Dot) -> bool) -> Dot {
        self.clock += 1;
        let by = Dot { origin: Origin { node: "a".parse().unwrap(), generation: 1 }, sequence: self.clock };
        for write in self.writes.iter_mut().filter(|write| write.content.is_some() && ends(write.dot)) {
            write.ending.get_or_insert(Ending { by: Some(by), at: UnixMillis(self.clock), is_deletion });
        }
        by
    }

    fn add(&mut self, dot: Dot, has_content: bool, label: Option<Label>) -> Dot {
        let content = has_content.then(|| Content::new(ChunkId::of(Codec::Raw, b""), 0, 1));
        let created_at = UnixMillis(self.clock);
        let stamp =
            Version { dot, count: self.clock, ..crate::history::as_of::tests::version(1, "") }.stamp();
        self.writes.push(Write { dot, stamp, created_at, content, label, ending: None });
        dot
    }

    fn write(&mut self, has_content: bool, label: Option<Label>) -> Dot {
        let dot = self.supersede(!has_content, |_| true);
        self.add(dot, has_content, label)
    }

    fn put(&mut self) -> VersionId {
        VersionId::Of(self.write(true, Some(Label::default())))
    }

    /// What the service does to delete a version.
    fn remove(&mut self, id: VersionId) {
        self.mark_removed(id);
        self.repair();
    }

    fn mark_removed(&mut self, id: VersionId) {
        let chain = self.chain();
        if let Some(marker) = chain.implied_marker().filter(|marker| marker.id != id) {
            self.write(false, Some(marker.label()));
        }
        self.removed.insert(chain.find(id).unwrap().identity);
    }

    fn repair(&mut self) {
        for _ in 0..5 {
            match self.chain().repair().cloned() {
                None => return,
                Some(Repair::EndSurvivor(dot) | Repair::Delete(dot)) => {
                    self.supersede(true, |one| one == dot);
                }
                Some(Repair::Reinstate { entry, over }) => {
                    let dot = self.supersede(false, |one| Some(one) == over);
                    self.add(dot, true, Some(entry.label()));
                }
            }
        }
        panic!("the repairs do not end");
    }

    /// Ends some ordinary history, and forgets the removal flags that no past version needs.
    fn sweep(&mut self, mut ends: impl FnMut() -> bool) {
        let (chain, live): (_, Vec<Dot>) = (self.chain(), self.live().map(|write| write.dot).collect());
        self.writes.retain(|write| live.contains(&write.dot) || chain.keeps(write.dot) || !ends());
        let identity =
            |write: &Write| write.label.and_then(|label| label.first).map_or(write.dot, |first| first.dot);
        self.removed.retain(|removed| self.writes.iter().any(|write| identity(write) == *removed));
    }
}

#[test]
fn any_series_of_calls_gives_the_versions_that_s3_would() {
    for seed in seeds(100, 25) {
        let (mut rng, mut history) = (fastrand::Rng::with_seed(seed), History::new("b/k"));
        // The id of each version and whether it has content, the latest first.
        let mut model: Vec<(VersionId, bool)> = Vec::new();
        for _ in 0..rng.usize(..3) {
            history.write(true, None);
            model = vec![(VersionId::Null, true)];
        }
        if rng.bool() {
            history.supersede(true, |_| true);
            model.clear();
        }
        history.enable();
        for step in 0..40 {
            match rng.u8(..8) {
                0..4 => {
                    let (has_content, is_null) = (rng.u8(..3) > 0, rng.u8(..3) == 0);
                    let dot = history.write(has_content, Some(Label { is_null, ..Label::default() }));
                    let id = VersionId::new(dot, is_null);
                    model.retain(|(other, _)| *other != id);
                    model.insert(0, (id, has_content));
                }
                4..7 if !model.is_empty() => {
                    history.mark_removed(model.remove(rng.usize(..model.len())).0);
                    history.check_part(&mut rng);
                    // The node may die here, and the sweep run before the repair.
                    history.sweep(|| rng.u8(..4) == 0);
                    history.repair();
                }
                _ => history.sweep(|| rng.bool()),
            }
            history.check_part(&mut rng);
            let chain = history.chain();
            let listed: Vec<_> = chain.entries().iter().map(|entry| (entry.id, !entry.is_marker())).collect();
            assert_eq!(listed, model, "seed {seed}, step {step}");
            let current = chain.entries().first().filter(|entry| !entry.is_marker()).map(|entry| entry.dot);
            assert!(history.live().map(|write| write.dot).eq(current), "seed {seed}, step {step}");
        }
        while let Some((id, _)) = model.pop() {
            history.remove(id);
        }
        (0..40).for_each(|_| history.sweep(|| true));
        assert_eq!(history.writes, [], "seed {seed}: deleted versions are kept for ever");
    }
}

#[test]
fn a_reinstated_version_keeps_its_id_its_time_and_its_lock() {
    let mut history = History::new("b/k");
    let protection = Protection { retention: None, legal_hold: true };
    let first = history.write(true, Some(Label { protection, ..Label::default() }));
    let second = history.put();
    history.remove(second);
    let chain = history.chain();
    let [entry] = chain.entries() else { panic!("{chain:?}") };
    assert_eq!(
        (entry.id, entry.created_at, entry.protection),
        (VersionId::Of(first), UnixMillis(1), protection)
    );
    assert!(entry.dot != first && !chain.keeps(first) && entry.noncurrent_since.is_none());
}

#[test]
fn other_interfaces_make_versions_and_a_marker_that_outlasts_the_version_below() {
    let mut history = History::new("b/k");
    let [first, second] = [(); 2].map(|()| VersionId::Of(history.write(true, None)));
    let marker = VersionId::Of(history.supersede(true, |_| true));
    assert_eq!(history.ids(), [marker, second, first]);
    history.remove(second);
    history.sweep(|| true);
    assert_eq!((history.ids(), history.live().count()), (vec![marker, first], 0));
    history.remove(marker);
    assert_eq!((history.ids(), history.live().count()), (vec![first], 1));
}

#[test]
fn the_marker_of_another_interface_stays_when_the_name_is_written_again() {
    let mut history = History::new("b/k");
    let first = history.put();
    let marker = VersionId::Of(history.supersede(true, |_| true));
    let [second, third] = [(); 2].map(|()| history.put());
    assert_eq!(history.ids(), [third, second, marker, first]);
    history.remove(third);
    history.remove(second);
    assert_eq!((history.ids(), history.live().count()), (vec![marker, first], 0));
    let fourth = history.put();
    history.remove(marker);
    assert_eq!(history.ids(), [fourth, first]);
}

#[test]
fn the_deletion_of_a_conflict_is_no_marker() {
    let mut history = History::new("b/k");
    let conflict = history.write(true, None);
    let dot = history.supersede(false, |_| false);
    let head = history.add(dot, true, None);
    history.supersede(true, |one| one == conflict);
    let later = history.put();
    assert_eq!(history.ids(), [later, VersionId::Of(head), VersionId::Of(conflict)]);
}

#[test]
fn every_deletion_through_another_interface_is_listed_once_in_pages_of_any_size() {
    for seed in seeds(100, 25) {
        let (mut rng, mut history) = (fastrand::Rng::with_seed(seed), History::new("b/k"));
        let mut model = Vec::new();
        for _ in 0..15 {
            model.insert(0, history.put());
            if rng.bool() {
                model.insert(0, VersionId::Of(history.supersede(true, |_| true)));
            }
            assert_eq!(history.ids(), model, "seed {seed}");
            history.check_part_at(model[rng.usize(..model.len())], &mut rng);
        }
    }
}

#[test]
fn a_conflict_is_an_older_version_that_takes_over_without_a_write() {
    let mut history = History::new("b/k");
    let conflict = history.put();
    let dot = history.supersede(false, |_| false);
    let head = VersionId::Of(history.add(dot, true, Some(Label::default())));
    assert_eq!(history.ids(), [head, conflict]);
    history.remove(head);
    assert!(history.live().map(|write| VersionId::Of(write.dot)).eq([conflict]));
}

#[test]
fn a_reinstatement_that_overtook_a_delete_is_taken_back() {
    let mut history = History::new("b/k");
    let first = history.put();
    let label = history.chain().entries()[0].label();
    let marker = VersionId::Of(history.write(false, Some(Label::default())));
    history.write(true, Some(label));
    history.repair();
    assert_eq!((history.ids(), history.live().count()), (vec![marker, first], 0));
}

#[test]
fn a_slow_clock_hides_no_version() {
    let mut history = History::new("b/k");
    history.versioning.since = UnixMillis(1_000);
    history.write(true, None);
    let second = history.put();
    assert_eq!(history.ids(), [second, VersionId::Null]);
}

#[test]
fn a_folder_of_another_interface_leaves_no_version() {
    let mut history = History::new("b/folder/");
    history.write(true, None);
    history.supersede(true, |_| true);
    assert_eq!(history.ids(), []);
}

#[test]
fn a_listing_continues_after_a_version_that_was_deleted_meanwhile() {
    let mut history = History::new("b/k");
    let [first, second, _] = [(); 3].map(|()| history.put());
    history.remove(second);
    assert!(history.chain().after(second).iter().map(|entry| entry.id).eq([first]));
}

#[test]
fn the_oldest_of_many_versions_is_found_without_holding_the_others() {
    let mut history = History::new("b/k");
    let ids: Vec<VersionId> = (0..500).map(|_| history.put()).collect();
    let (chain, held) = history.part(Part { ids: &ids[2..3], length: 5 }, 20);
    assert!(chain.after(ids[2]).iter().map(|entry| entry.id).eq([ids[1], ids[0]]));
    assert!(held <= 10, "{held}");
    let (latest, _) = history.part(Part::default(), 20);
    assert_eq!(latest.entries().len(), 21, "one page is read");
}

#[test]
fn a_deleted_name_does_not_return_after_a_purge_or_on_an_estimate() {
    let mut history = History::new("b/k");
    history.put();
    let purged = history.write(true, None);
    history.supersede(true, |_| true);
    history.removed.insert(purged);
    history.writes.pop();
    assert_eq!(history.chain().repair(), None);

    let mut history = History::new("b/k");
    let [_, second] = [(); 2].map(|()| history.put());
    history.remove(second);
    history.supersede(true, |_| true);
    history.writes.last_mut().unwrap().ending.as_mut().unwrap().by = None;
    assert_eq!(history.chain().repair(), None);
}

#[test]
fn a_version_id_has_one_spelling() {
    for text in ["null", "node-a.00000000000000ff.12"] {
        assert_eq!(text.parse::<VersionId>().unwrap().to_string(), text);
    }
    assert!(["", "NULL", "12"].iter().all(|text| text.parse::<VersionId>().is_err()));
}
