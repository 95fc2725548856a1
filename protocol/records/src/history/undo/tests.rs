use std::collections::BTreeMap;

use kepler_catalog::history::End;
use kepler_types::access::{KeyId, KeyKind};

use super::*;
use crate::history::as_of::tests::version;

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

fn key(number: u8) -> CallerId {
    CallerId::Key(KeyId::new(KeyKind::Key, std::array::from_fn(|_| number)))
}

/// The actor, and two other people.
const APP: u8 = 0;
const ANNA: u8 = 1;
const BEN: u8 = 2;

/// The text of each file.
type Tree = BTreeMap<String, String>;

#[derive(Clone, Default)]
struct Store {
    names: BTreeMap<String, NameVersions>,
    /// What a user sees.
    tree: Tree,
    /// The text of each version, by its time.
    texts: BTreeMap<u64, String>,
    /// Each change of a name: its author, and what the name had afterwards.
    log: Vec<(u8, String, Option<String>)>,
    now: u64,
}

impl Store {
    fn with_files(names: &[&str]) -> Self {
        let mut store = Self::default();
        names.iter().for_each(|name| store.put(ANNA, name, &format!("first {name}")));
        store
    }

    fn end(&mut self, by: u8, name: &str, why: Why) -> Option<Dot> {
        self.now += 1;
        let versions = self.names.entry(name.to_owned()).or_default();
        let ended = versions.live.pop()?;
        let end =
            End { at: UnixMillis(self.now), dot: Some(version(self.now, "").dot), by: Some(key(by)), why };
        let file = ended.file();
        versions.past.insert(0, PastVersion { version: ended, ends: vec![end] });
        Some(file)
    }

    fn put(&mut self, by: u8, name: &str, text: &str) {
        let first = self.end(by, name, Why::Replaced).map(Box::new);
        let new =
            Version { name: name.parse().unwrap(), by: Some(key(by)), first, ..version(self.now, text) };
        self.names.get_mut(name).unwrap().live.push(new);
        self.texts.insert(self.now, text.to_owned());
        self.tree.insert(name.to_owned(), text.to_owned());
        self.log.push((by, name.to_owned(), Some(text.to_owned())));
    }

    fn remove(&mut self, by: u8, name: &str, why: Why) {
        if self.tree.remove(name).is_some() {
            self.end(by, name, why);
            self.log.push((by, name.to_owned(), None));
        }
    }

    fn delete(&mut self, by: u8, name: &str) {
        self.remove(by, name, Why::Deleted);
    }

    fn rename(&mut self, by: u8, from: &str, to: &str) {
        if let Some(text) = self.tree.get(from).cloned().filter(|_| from != to) {
            self.put(by, to, &text);
            self.remove(by, from, Why::Moved { name: to.parse().unwrap(), dot: version(self.now, "").dot });
        }
    }

    /// Takes back the app's changes name by name, as `by`. Returns the names that it reports.
    fn undo(&mut self, by: u8, since: u64, removes_added: bool) -> Vec<String> {
        let undo = Undo { keys: vec![key(APP)], since: Point::Time(UnixMillis(since)) };
        let mut reported = Vec::new();
        for name in self.names.keys().cloned().collect::<Vec<_>>() {
            let all: Vec<NameVersions> = self.names.values().cloned().collect();
            match undo.verdict(&self.names[&name], &all) {
                UndoVerdict::Restore(state) => {
                    assert_eq!(state.doubt, None);
                    let text = self.texts[&state.version.unwrap().created_at.0].clone();
                    if self.tree.get(&name) != Some(&text) {
                        self.put(by, &name, &text);
                    }
                }
                UndoVerdict::Renamed => self.delete(by, &name),
                UndoVerdict::Added if removes_added => self.delete(by, &name),
                UndoVerdict::ChangedSince => reported.push(name),
                UndoVerdict::Added | UndoVerdict::Untouched => {}
            }
        }
        reported
    }

    /// The files that people other than the app have saved last under each name.
    fn last_saves_of_others(&self) -> Tree {
        let by_others = self.log.iter().filter(|(by, ..)| *by != APP);
        let last: BTreeMap<_, _> = by_others.map(|(_, name, text)| (name.clone(), text.clone())).collect();
        last.into_iter().filter_map(|(name, text)| Some((name, text?))).collect()
    }
}

/// The ways in which ransomware replaces a file. Those that only add `NAME.locked` leave it behind.
const ATTACKS: [fn(&mut Store, &str, &str); 6] = [
    |store, name, _| {
        store.put(APP, name, "");
        store.put(APP, name, "encrypted");
    },
    |store, name, locked| {
        store.put(APP, name, "encrypted");
        store.rename(APP, name, locked);
    },
    |store, name, locked| {
        store.rename(APP, name, locked);
        store.put(APP, locked, "encrypted");
    },
    |store, name, locked| {
        store.rename(APP, name, "0.tmp");
        store.put(APP, "0.tmp", "encrypted");
        store.rename(APP, "0.tmp", locked);
    },
    |store, name, _| {
        store.put(APP, "z.tmp", "encrypted");
        store.rename(APP, "z.tmp", name);
    },
    |store, name, locked| {
        store.put(APP, locked, "encrypted");
        store.delete(APP, name);
    },
];

#[test]
fn each_kind_of_ransomware_is_taken_back() {
    for (number, attack) in ATTACKS.iter().enumerate() {
        let mut store = Store::with_files(&["a"]);
        let before = store.tree.clone();
        let since = store.now;
        attack(&mut store, "a", "a.locked");
        assert!(store.undo(ANNA, since, false).is_empty());
        let only_adds = number == ATTACKS.len() - 1;
        assert_eq!(
            (&store.tree["a"], store.tree.len()),
            (&before["a"], 1 + usize::from(only_adds)),
            "{number}"
        );
        store.undo(ANNA, since, true);
        assert_eq!(store.tree, before, "{number}");
    }
}

#[test]
fn a_later_change_of_someone_else_is_reported_and_an_earlier_one_comes_back() {
    let mut store = Store::with_files(&["a", "b", "c"]);
    let since = store.now;
    store.put(APP, "a", "spoiled");
    store.put(BEN, "a", "his");
    store.put(BEN, "b", "his");
    store.put(APP, "b", "spoiled");
    store.rename(APP, "c", "c.locked");
    store.put(BEN, "c", "his");
    assert_eq!(store.undo(ANNA, since, true), ["a", "c"]);
    assert_eq!(Vec::from_iter(store.tree.values()), ["his", "his", "his", "first c"]);
}

#[test]
fn a_missing_version_is_no_proof_that_the_file_was_added() {
    let mut store = Store::with_files(&["a"]);
    let undo = Undo { keys: vec![key(APP)], since: Point::Time(UnixMillis(store.now)) };
    store.put(APP, "a", "spoiled");
    let purged = NameVersions { past: Vec::new(), ..store.names["a"].clone() };
    let unknown = State { version: None, doubt: Some(Doubt::Forgotten) };
    assert_eq!(undo.verdict(&purged, &[]), UndoVerdict::Restore(Box::new(unknown)));
}

fn random_change(store: &mut Store, random: &mut fastrand::Rng, by: u8) {
    let [name, other] = [(); 2].map(|()| NAMES[random.usize(..NAMES.len())]);
    match random.u8(..if by == APP { 6 } else { 4 }) {
        0 | 1 => store.put(by, name, &format!("text {}", store.now)),
        2 => store.delete(by, name),
        3 => store.rename(by, name, other),
        _ => ATTACKS[random.usize(..ATTACKS.len())](store, name, &format!("{name}.locked")),
    }
}

#[test]
fn the_last_saves_of_others_survive_and_a_second_run_changes_nothing() {
    for (actors, undoer) in [(&[APP, ANNA, BEN][..], ANNA), (&[APP, ANNA, BEN], APP), (&[APP], ANNA)] {
        for (seed, removes_added) in (0..1_000).flat_map(|seed| [(seed, false), (seed, true)]) {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut store = Store::with_files(&NAMES[..3]);
            let at_start = store.tree.clone();
            let since = store.now;
            for _ in 0..random.usize(1..12) {
                let by = actors[random.usize(..actors.len())];
                random_change(&mut store, &mut random, by);
            }
            let saves = store.last_saves_of_others();
            let history = format!("seed {seed}: {:?}", store.log);

            store.undo(undoer, since, removes_added);
            for (name, text) in &saves {
                assert_eq!(store.tree.get(name), Some(text), "{name} in {history}");
            }
            if actors == [APP] && removes_added {
                assert_eq!(store.tree, at_start, "{history}");
            }
            let changes = store.log.len();
            store.undo(undoer, since, removes_added);
            assert_eq!(store.log[changes..], [], "{history}");
        }
    }
}
