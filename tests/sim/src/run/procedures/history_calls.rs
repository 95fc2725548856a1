//! Answers the local queries of the procedures of history from a simulated node's database.

use std::collections::BTreeMap;

use kepler_catalog::history::{PastVersion, Why};
use kepler_catalog::seen::Seen;
use kepler_records::history::object_lock::{VersionKey, VersionState};
use kepler_records::history::object_version::{Chain, Versioning, Write};
use kepler_records::history::timeline::{PastQuery, Query, Timeline};
use kepler_types::name::Name;
use kepler_types::record::{self, StoredRecord};
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;

use super::Host;
use crate::process::{Durable as _, Process};
use crate::run::Run;

impl<P: Process> Run<P> {
    /// All timelines for a query in one page.
    pub(super) fn timelines(&self, host: Host, query: &Query) -> Vec<Timeline> {
        let is_meant = |name: &Name| match query {
            Query::Name(wanted) | Query::Older(wanted, _) => name == wanted,
            Query::Page { prefix, after, until, .. } => {
                !name.is_system()
                    && name.as_str().starts_with(prefix)
                    && after.as_deref() < Some(name.as_str())
                    && until.as_deref().is_none_or(|until| name.as_str() <= until)
            }
        };
        let (durable, mut found) = (&self.world.nodes[host.place].durable, BTreeMap::new());
        for version in durable.known().into_iter().filter(|v| !v.is_tombstone() && is_meant(&v.name)) {
            let name = version.name.clone();
            found.entry(name.clone()).or_insert(Timeline::empty(name)).live.push(version);
        }
        let mut past = durable.past();
        if let Query::Older(_, before) = query {
            past.retain(|record| record.position() < *before);
        }
        past.sort_by_key(|record| std::cmp::Reverse(record.position()));
        for record in past.into_iter().filter(|record| is_meant(&record.version.name)) {
            let name = record.version.name.clone();
            let timeline = found.entry(name.clone()).or_insert(Timeline::empty(name));
            // A run lasts minutes, so each record was stored about now.
            timeline.learned_at.insert(record.dot(), self.world.wall(host.place));
            timeline.past.push(record);
        }
        let needs_past = matches!(query, Query::Page { with_live: false, .. });
        found.into_values().filter(|timeline| !needs_past || !timeline.past.is_empty()).collect()
    }

    /// All S3 versions of a name.
    pub(super) fn chain(&mut self, host: Host, name: &Name, versioning: &Versioning) -> Chain {
        let prefix = record::prefix_of::<VersionState>() + &VersionKey::prefix(name);
        let (heads, _) = self.list(host, &prefix, None, usize::MAX).into_page();
        let states =
            heads.iter().map(|head| StoredRecord::<VersionState>::decode(head, Vec::new()).expect("a state"));
        let removed: Vec<Dot> =
            states.filter(|state| state.value.removed.is_some()).map(|state| state.key.identity).collect();
        let mut writes = Vec::new();
        for Timeline { live, past, .. } in self.timelines(host, &Query::Name(name.clone())) {
            writes.extend(live.iter().filter_map(|version| Write::live(&self.described(version))));
            writes
                .extend(past.into_iter().map(|past| {
                    Write::past(&PastVersion { version: self.described(&past.version), ..past })
                }));
        }
        Chain::new(name, versioning, writes, |identity| removed.contains(&identity))
    }

    /// All past versions for a query in one page.
    pub(super) fn past_versions(&self, host: Host, query: &PastQuery) -> Vec<PastVersion> {
        let mut records = self.world.nodes[host.place].durable.past();
        records.retain(|record| match query {
            PastQuery::EndedSince(time) => record.ended_at() >= *time,
            PastQuery::EndedAfter(time, dot) => (record.ended_at(), record.dot()) > (*time, *dot),
            PastQuery::MovedTo(to) => {
                record.ends.iter().any(|end| matches!(&end.why, Why::Moved { name, .. } if name == to))
            }
        });
        records.sort_by_key(|record| (record.ended_at(), record.dot()));
        records
    }

    /// The clock of every running node, also across a partition, so that the answer vouches for nothing else.
    pub(super) fn wall_clocks(&self) -> Vec<Option<UnixMillis>> {
        let places = 0..self.world.nodes.len();
        places.map(|place| self.world.is_responsive(place).then(|| self.world.wall(place))).collect()
    }

    /// What three running nodes have seen, also across a partition. Any three can stand for the home replicas of a name.
    pub(super) fn seen_by_replicas(&self) -> Vec<Option<Seen>> {
        let seen = |place: usize| {
            let process = self.world.nodes[place].process.as_ref();
            process.filter(|_| self.world.is_responsive(place)).map(|process| process.seen())
        };
        (0..self.world.nodes.len().min(3)).map(seen).collect()
    }
}
