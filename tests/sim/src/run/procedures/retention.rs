//! Clients that protect versions by policies, snapshots and object lock, while every node sweeps and others purge. Whatever is
//! not protected ends at once.
//!
//! A version is kept if no procedure tries to end it and all nodes have it in the end. Its chunks are judged like all others.
//! Policies and retentions last a day, so none ends during a run unless a majority of the clocks is wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_catalog::command::Precondition;
use kepler_catalog::seen::Seen;
use kepler_records::history::bucket::LockSettings;
use kepler_records::history::object_lock::{Edit, VersionKey};
use kepler_records::history::object_version::{Mode, Protection, Retention, Versioning};
use kepler_records::history::policy::{Keep, Policy};
use kepler_records::history::purge::{Request, Scope, Target, purge};
use kepler_records::history::snapshot::{Label, SnapshotId};
use kepler_records::history::sweep::{Pass, sweep};
use kepler_records::history::{DAY, Folder, FolderKey, bucket, object_lock, policy, snapshot};
use kepler_records::procedure::{Call, Reply};
use kepler_types::access::Caller;
use kepler_types::name::Name;
use kepler_types::record;
use kepler_types::record::EncodedRecord;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Version};

use super::Host;
use crate::invariants::Invariant;
use crate::network::Place;
use crate::process::{Durable as _, Process};
use crate::run::Run;

/// How soon a client tries again to overwrite a file.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// What clients were promised.
#[derive(Default)]
pub(super) struct Observed {
    /// The versions that must be kept, each with the invariant that says so.
    kept: BTreeMap<Dot, Invariant>,
    purged: BTreeSet<Dot>,
}

impl<P: Process> Run<P> {
    /// Starts an episode of `client` on a new file every two seconds, and lets all nodes sweep.
    pub(super) fn start_retention(&mut self, client: fn(&mut Self)) {
        self.repeat(Duration::from_secs(2), client);
        self.repeat(Duration::from_secs(2), |run| run.on_any_node(Duration::ZERO, Self::sweep));
    }

    /// Sets a policy, and overwrites a file under it, through a node that has missed the policy if there is one.
    pub(super) fn use_policy(&mut self) {
        self.with_new_file(|run, host, name, first| {
            let keep = Keep::new(DAY, None).expect("a day is a valid policy");
            let folder = Folder::of(&name);
            let record = record::name_of::<Policy>(&FolderKey(folder.clone())).expect("digits make a name");
            run.drive(host, policy::set(folder, Some(keep)), move |run, result| {
                if result.is_err() {
                    return;
                }
                run.promise(first, Invariant::PolicyProtects);
                let mut nodes = run.world.nodes.iter();
                match nodes.position(|node| node.durable.known().iter().all(|v| v.name != record)) {
                    Some(place) => run.overwrite_once_back(place, name),
                    None => run.overwrite(&name, Duration::from_secs(4)),
                }
            });
        });
    }

    /// Takes a snapshot while other clients overwrite its file.
    pub(super) fn use_snapshot(&mut self) {
        self.with_new_file(|run, host, name, first| {
            for millis in [100, 500, 8_000] {
                run.overwrite(&name, Duration::from_millis(millis));
            }
            let id = SnapshotId { folder: Folder::of(&name), label: Label::at(UnixMillis(0)) };
            run.drive(host, snapshot::create(id, None), move |run, result| {
                let Some(seen) = result.ok().and_then(|snapshot| snapshot.seen) else { return };
                if !seen.contains(&first) {
                    run.violated(
                        Invariant::SnapshotProtects,
                        format!("the snapshot of {name} lacks {first}"),
                    );
                }
                run.current_under(&name, &seen)
                    .into_iter()
                    .for_each(|dot| run.promise(dot, Invariant::SnapshotProtects));
            });
        });
    }

    /// Two clients lock and destroy one version at nearly the same time, and others try later.
    pub(super) fn use_object_lock(&mut self) {
        self.with_new_file(|run, host, name, first| {
            let enable =
                bucket::change(bucket::bucket_of(name.as_str()).expect("it is in a folder"), |bucket| {
                    bucket.versioning = Some(Versioning { since: UnixMillis(0), is_suspended: false });
                    bucket.lock = Some(LockSettings::default());
                });
            run.drive(host, enable, move |run, result| {
                if result.is_err() {
                    return;
                }
                if run.procedures.random.bool() {
                    run.overwrite(&name, Duration::from_millis(100));
                }
                let key = VersionKey { name, identity: first };
                for within in [Duration::from_millis(300), Duration::from_secs(15)] {
                    let (locked, destroyed) = (key.clone(), key.clone());
                    run.on_any_node(within, move |run, host| run.lock_version(host, locked));
                    run.on_any_node(within, move |run, host| run.destroy_version(host, destroyed));
                }
            });
        });
    }

    fn lock_version(&mut self, host: Host, key: VersionKey) {
        let edit = match self.procedures.random.bool() {
            true => {
                let until = UnixMillis(self.true_time().0 + DAY.as_millis() as u64);
                Edit::Retention { to: Some(Retention { mode: Mode::Compliance, until }), bypass: false }
            }
            false => Edit::LegalHold(true),
        };
        let identity = key.identity;
        self.drive(host, object_lock::edit(key, Protection::default(), edit), move |run, result| {
            if result.is_ok() {
                run.promise(identity, Invariant::ObjectLockProtects);
            }
        });
    }

    /// Purges a version as root, or deletes it as S3 does.
    fn destroy_version(&mut self, host: Host, key: VersionKey) {
        if self.procedures.random.bool() {
            let remove = object_lock::edit(key, Protection::default(), Edit::Remove { bypass: true });
            return self.drive(host, remove, move |run, _| run.sweep(host));
        }
        let VersionKey { name, identity } = key;
        let request =
            Request { target: Target::Version(name.clone(), identity), scope: Scope::All, bypass: true };
        self.drive(host, purge(request, vec![name.clone()], Caller::root()), move |run, results| {
            if results.is_ok_and(|results| matches!(results[&name], Ok(1..))) {
                run.procedures.retention.purged.insert(identity);
            }
        });
    }

    /// Writes a file in a new folder, and goes on through a random node.
    fn with_new_file(&mut self, then: impl FnOnce(&mut Self, Host, Name, Dot) + 'static) {
        self.procedures.last += 1;
        let name: Name = format!("{}/file", self.procedures.last).parse().expect("digits make a name");
        self.on_any_node(Duration::ZERO, move |run, host| {
            run.perform(host, write(&name), move |run, written| {
                if let Ok(Reply::Stored(first)) = written {
                    run.on_any_node(Duration::ZERO, move |run, host| then(run, host, name, first));
                }
            });
        });
    }

    /// Overwrites a file through a random node, which then sweeps at once.
    fn overwrite(&mut self, name: &Name, within: Duration) {
        let call = write(name);
        self.on_any_node(within, move |run, host| run.perform(host, call, move |run, _| run.sweep(host)));
    }

    /// Overwrites a file through a node as soon as that works, and lets the node sweep at once.
    fn overwrite_once_back(&mut self, place: Place, name: Name) {
        let again = move |run: &mut Self, name| {
            run.after(RETRY_AFTER, move |run| run.overwrite_once_back(place, name))
        };
        if self.healed {
            return;
        }
        if !self.world.is_responsive(place) {
            return again(self, name);
        }
        let host = Host { place, run: self.world.nodes[place].run };
        self.perform(host, write(&name), move |run, written| match written {
            Ok(_) => run.sweep(host),
            Err(_) => again(run, name),
        });
    }

    /// The median of all clocks.
    fn true_time(&self) -> UnixMillis {
        let mut clocks: Vec<UnixMillis> = (0..self.world.nodes.len()).map(|at| self.world.wall(at)).collect();
        clocks.sort_unstable();
        clocks[clocks.len() / 2]
    }

    fn sweep(&mut self, host: Host) {
        let pass = if self.procedures.random.u8(..4) == 0 { Pass::Evict(u64::MAX) } else { Pass::Full };
        self.drive(host, sweep(pass), |_, _| {});
    }

    /// The versions of a name that were live for a node that had seen exactly `seen`.
    fn current_under(&self, name: &Name, seen: &Seen) -> Vec<Dot> {
        let versions = || self.ledger.stored.values().filter(|v| v.name == *name && seen.contains(&v.dot));
        let is_current = |v: &&Version| !versions().any(|other| other.context.contains(&v.dot));
        versions().filter(is_current).map(|v| v.dot).collect()
    }

    fn promise(&mut self, dot: Dot, invariant: Invariant) {
        self.procedures.succeeded += 1;
        self.procedures.retention.kept.insert(dot, invariant);
    }

    /// Whether a client was promised that a version is kept.
    pub(in crate::run) fn is_retained(&self, dot: &Dot) -> bool {
        self.procedures.retention.kept.contains_key(dot)
    }

    pub(super) fn judge_retention(&mut self) {
        let mut broken = Vec::new();
        for node in &self.world.nodes {
            let past = node.durable.past().into_iter().map(|record| record.version);
            let held: BTreeSet<Dot> =
                past.chain(node.durable.survivors()).map(|version| version.dot).collect();
            for (dot, invariant) in &self.procedures.retention.kept {
                if self.procedures.ended.contains(dot) {
                    broken.push((*invariant, format!("{dot} is protected, and a procedure ended it")));
                } else if !held.contains(dot) {
                    broken.push((*invariant, format!("{dot} is protected, and {} lacks it", node.id)));
                }
            }
            let returned = self.procedures.retention.purged.intersection(&held);
            broken.extend(returned.map(|dot| {
                (Invariant::PurgedStaysPurged, format!("{dot} was purged, and {} has it", node.id))
            }));
        }
        broken.into_iter().for_each(|(invariant, detail)| self.violated(invariant, detail));
    }
}

fn write(name: &Name) -> Call {
    Call::Put { name: name.clone(), encoded: EncodedRecord::default(), precondition: Precondition::None }
}
