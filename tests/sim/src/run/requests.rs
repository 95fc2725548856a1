//! Checks that a version disappears from its name only by a request that named it.
//!
//! Each request may write one version to each name that it gives, through the node that it was sent to. Any other version is
//! one that the store wrote by itself. The [checker](crate::history::checker) judges whether a request could have seen what it
//! superseded.

use std::collections::BTreeMap;

use kepler_catalog::command::Refusal;
use kepler_types::name::Name;
use kepler_types::version::Version;

use super::Run;
use crate::invariants::Invariant;
use crate::network::Place;
use crate::process::{Answer, Ask, Process};

/// A write that a client has asked for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Write {
    name: Name,
    place: Place,
    is_delete: bool,
}

/// The requested writes that have not reached a disk, by operation.
#[derive(Default)]
pub(super) struct Requests(BTreeMap<u64, Vec<Write>>);

impl Requests {
    /// A request that was refused may not write any more.
    pub(super) fn note_answer(&mut self, operation: u64, answer: &Answer) {
        match answer {
            Answer::Refused(Refusal::Unknown { .. }) => {}
            Answer::Refused(_) | Answer::NoOwners => drop(self.0.remove(&operation)),
            _ => {}
        }
    }

    /// Uses up the latest request for this write, and returns whether there was one.
    fn take(&mut self, write: &Write) -> bool {
        let found = self.0.iter_mut().rev().find(|(_, writes)| writes.contains(write));
        let Some((&operation, writes)) = found else { return false };
        writes.retain(|other| other != write);
        if writes.is_empty() {
            self.0.remove(&operation);
        }
        true
    }
}

impl<P: Process> Run<P> {
    /// Sends a client's request to a node.
    pub(super) fn send(&mut self, place: Place, operation: u64, ask: Ask) {
        let write = |name: &Name, is_delete| Write { name: name.clone(), place, is_delete };
        let mut writes = match &ask {
            Ask::Put { name, moved, .. } => {
                moved.iter().map(|moved| write(&moved.name, true)).chain([write(name, false)]).collect()
            }
            Ask::Delete { name, .. } | Ask::WriteMarker { name, .. } => vec![write(name, true)],
            Ask::End { .. } | Ask::Get { .. } | Ask::List { .. } => Vec::new(),
        };
        writes.retain(|write| !write.name.is_system());
        if !writes.is_empty() {
            self.requests.0.insert(operation, writes);
        }
        self.world.ask(place, operation, ask);
    }

    /// A version has reached a disk for the first time.
    pub(super) fn check_requested(&mut self, version: &Version) {
        let Version { name, dot, context, .. } = version;
        let write = |place| Write { name: name.clone(), place, is_delete: version.is_tombstone() };
        if !name.is_system() && !self.place_of(dot).is_some_and(|place| self.requests.take(&write(place))) {
            let detail = format!("{dot} supersedes {context:?} at {name}, and no client asked for that");
            self.ledger.violations.push(self.violation(Invariant::WritesAreRequested, detail));
        }
    }
}
