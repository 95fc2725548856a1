//! A model of a client and its disk, around the real planner.

use std::collections::{BTreeMap, VecDeque};

use fastrand::Rng;

use super::local;
use super::store::Store;
use crate::{Action, Answer, Content, Entry, Outcome, Plan, Step, plan};

#[derive(Default)]
pub struct Client {
    pub disk: BTreeMap<String, Content>,
    pub folds_case: bool,
    pub is_offline: bool,
    pub has_paused: bool,
    /// The paths for which an event arrived.
    pub hints: Vec<String>,
    pub cursor: Option<u64>,
    pub state: BTreeMap<String, Entry>,
    pub actions: VecDeque<Action>,
    planned: Vec<Entry>,
}

impl Client {
    /// Whether the disk has the name in another spelling.
    pub fn has_twin(&self, path: &str) -> bool {
        self.folds_case && self.disk.keys().any(|other| other != path && other.eq_ignore_ascii_case(path))
    }

    /// Loses what is not durable. The next round scans everything.
    pub fn restart(&mut self) {
        self.actions.clear();
        self.hints = self.disk.keys().chain(self.state.keys()).cloned().collect();
    }

    /// Reads both sides and plans. A pause gets `answer`.
    pub fn begin_round(&mut self, store: &Store, answer: Answer) {
        for path in std::mem::take(&mut self.hints) {
            self.entry(&path).local = self.disk.get(&path).map(local);
        }
        let changed = store.changes(self.cursor).unwrap_or_else(|| {
            self.state.values_mut().for_each(|entry| entry.relist(store.head(&entry.path)));
            store.names.keys().cloned().collect()
        });
        for path in changed {
            self.entry(&path).remote = store.head(&path);
        }
        self.cursor = store.cursor();
        self.state.retain(|_, entry| !entry.is_empty());
        self.planned.clear();
        for entry in self.state.values_mut().filter(|entry| !entry.is_settled()) {
            entry.reconcile();
            self.planned.push(entry.clone());
        }
        let Plan { actions, question } = plan(&self.planned, &super::folder(self.state.len() as u64, 0));
        for action in &actions {
            self.stored(action.entry).begin(action.step);
            if let Step::Move { from } = action.step {
                self.stored(from).begin(Step::DeleteRemote);
            }
        }
        self.actions = actions.into();
        if let Some(question) = question {
            self.has_paused = true;
            question.held.into_iter().for_each(|at| self.stored(at).answer(answer));
        }
    }

    /// Takes the next action. If the client `crashes`, the effect is not recorded.
    pub fn act(&mut self, store: &mut Store, crashes: bool, rng: &mut Rng) {
        let Some(Action { entry: at, step, .. }) = self.actions.pop_front() else { return };
        let entry = self.planned[at].clone();
        match self.perform(&entry, step, store, rng) {
            _ if crashes => self.restart(),
            None => {
                self.stored(at).withdraw(&entry);
                self.hints.push(entry.path);
            }
            Some(outcome) => {
                self.stored(at).finish(outcome);
                if let Step::Move { from } = step {
                    self.stored(from).finish(Outcome::Gone);
                }
            }
        }
    }

    fn perform(&mut self, entry: &Entry, step: Step, store: &mut Store, rng: &mut Rng) -> Option<Outcome> {
        let path = entry.path.as_str();
        let is_current = store.head(path) == entry.remote;
        match step {
            Step::CheckHistory => Some(Outcome::Ended(store.ended.contains(entry.base_version()?))),
            Step::SplitConflicts => {
                store.split(path, rng);
                Some(Outcome::Split { has_copies: true })
            }
            _ if self.disk.get(path) != entry.local_content() => None,
            Step::Upload if store.head(path).is_some_and(|head| head.has_conflicts) => None,
            Step::Upload | Step::DeleteRemote if store.meets(path, &entry.expect()) => {
                Some(store.write(path, entry.local_content(), rng).map_or(Outcome::Gone, Outcome::Stored))
            }
            Step::Move { from } if store.meets(path, &entry.expect()) => {
                let from = Box::new(self.planned[from].clone());
                if store.head(&from.path) != from.remote || self.disk.contains_key(&from.path) {
                    self.hints.push(from.path);
                    return None;
                }
                store.write(&from.path, None, rng);
                Some(Outcome::Moved { version: store.write(path, from.remote_content(), rng)?.version, from })
            }
            Step::KeepBoth if is_current => {
                let (copy, content) = (format!("conflict {}", rng.u64(..)), self.disk.remove(path)?);
                self.disk.insert(copy.clone(), content);
                self.hints.push(copy);
                Some(Outcome::Gone)
            }
            Step::Download if (is_current || entry.local.is_none()) && !self.has_twin(path) => {
                self.disk.insert(path.to_owned(), entry.remote_content()?.clone());
                Some(Outcome::Applied(local(entry.remote_content()?)))
            }
            Step::DeleteLocal if is_current => self.disk.remove(path).map(|_| Outcome::Gone),
            _ => None,
        }
    }

    fn entry(&mut self, path: &str) -> &mut Entry {
        self.state.entry(path.to_owned()).or_insert_with(|| Entry::new(path.to_owned()))
    }

    fn stored(&mut self, planned: usize) -> &mut Entry {
        self.entry(&self.planned[planned].path.clone())
    }
}
