//! Clients that delete the latest S3 versions of one object through several nodes at once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_catalog::command::Precondition;
use kepler_records::history::object_version::{VersionId, Versioning, identity, removal};
use kepler_records::procedure::{Call, Reply};
use kepler_types::name::Name;
use kepler_types::record::EncodedRecord;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Version, head};

use super::Host;
use crate::invariants::Invariant;
use crate::process::Process;
use crate::run::Run;

const VERSIONING: Versioning = Versioning { since: UnixMillis(0), is_suspended: false };

/// The versions of an object. All but the first are deleted.
const VERSIONS: usize = 3;

/// What became of the versions of each object.
#[derive(Default)]
pub(super) struct Observed(BTreeMap<Name, Object>);

#[derive(Debug, Default)]
struct Object {
    /// The oldest first.
    versions: Vec<Dot>,
    attempted: BTreeSet<Dot>,
    deleted: BTreeSet<Dot>,
}

impl<P: Process> Run<P> {
    pub(super) fn use_versions(&mut self) {
        self.procedures.last += 1;
        let name: Name = format!("{}/object", self.procedures.last).parse().expect("digits make a name");
        self.on_any_node(Duration::ZERO, move |run, host| run.add_version(host, name, Vec::new()));
    }

    fn add_version(&mut self, host: Host, name: Name, mut versions: Vec<Dot>) {
        let write = Call::Put {
            name: name.clone(),
            encoded: EncodedRecord::default(),
            precondition: Precondition::None,
        };
        self.perform(host, write, move |run, written| {
            let Ok(Reply::Stored(dot)) = written else { return };
            versions.push(dot);
            if versions.len() < VERSIONS {
                return run.add_version(host, name, versions);
            }
            for dot in versions[1..].iter().copied() {
                let name = name.clone();
                run.on_any_node(Duration::from_millis(200), move |run, host| {
                    run.delete_version(host, name, dot)
                });
            }
            run.procedures.versions.0.insert(name, Object { versions, ..Object::default() });
        });
    }

    fn delete_version(&mut self, host: Host, name: Name, dot: Dot) {
        self.object(&name).attempted.insert(dot);
        self.drive(
            host,
            removal::find(name.clone(), VERSIONING, vec![VersionId::Of(dot)]),
            move |run, found| {
                let Ok(mut found) = found else { return };
                let Some(entry) = found.pop().flatten() else {
                    return run.violated(
                        Invariant::LatestVersionIsCurrent,
                        format!("{name} lacks its version {dot}"),
                    );
                };
                run.drive(host, removal::mark_removed(name.clone(), &entry, false), move |run, marked| {
                    run.drive(host, removal::repair(name.clone(), VERSIONING), move |run, repaired| {
                        if marked.is_ok() && repaired.is_ok() {
                            run.procedures.succeeded += 1;
                            run.object(&name).deleted.insert(dot);
                        }
                    });
                });
            },
        );
    }

    fn object(&mut self, name: &Name) -> &mut Object {
        self.procedures.versions.0.entry(name.clone()).or_default()
    }

    /// Has the first node finish the interrupted deletions, as the sweep does.
    pub(super) fn repair_versions(&mut self) {
        let host = Host { place: 0, run: self.world.nodes[0].run };
        let interrupted =
            self.procedures.versions.0.iter().filter(|(_, object)| object.attempted != object.deleted);
        for name in interrupted.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.drive(host, removal::repair(name, VERSIONING), |_, _| {});
        }
    }

    /// Checks the files that exist in the end.
    pub(super) fn judge_versions(&mut self, files: &[Version]) {
        for (name, object) in std::mem::take(&mut self.procedures.versions.0) {
            let head = head(files.iter().filter(|file| file.name == name)).map(|head| self.described(head));
            let current = head.and_then(|head| Some(identity(head.dot, &head.content?.attributes)));
            let mut newer = object.versions.iter().rev().take_while(|dot| Some(**dot) != current);
            if current.is_none_or(|dot| object.deleted.contains(&dot))
                || !newer.all(|dot| object.attempted.contains(dot))
            {
                self.violated(
                    Invariant::LatestVersionIsCurrent,
                    format!("{name} shows {current:?} after {object:?}"),
                );
            }
        }
    }
}
