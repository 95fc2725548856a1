//! Past versions in small clusters: every member gets them, and an ended one never returns.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_catalog::command::{Command, Outcome, Precondition, Refusal};
use kepler_catalog::history::{End, Fate, Note, PastVersion, Position, Why};
use kepler_catalog::message::{Base, Request, Reserve, Response};
use kepler_catalog::storage::{Storage, Table, keeps_history};
use kepler_testkit::effort::seeds;
use kepler_types::attributes::Attributes;
use kepler_types::durability::Durability;
use kepler_types::name::Name;
use kepler_types::planted::{Bug, Bugs};
use kepler_types::time::UnixMillis;
use kepler_types::version::{Context, Dot, Version};

use super::exchange::{alone, merge};
use super::net::{Net, Workload};

/// Long enough for exchanges and for stubs to be collected.
const SETTLED: Duration = Duration::from_secs(40);

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn published(outcome: Outcome) -> Version {
    match outcome {
        Outcome::Published { version, .. } => version,
        other => panic!("not published: {other:?}"),
    }
}

fn put(net: &mut Net, node: usize, file: &str) -> Version {
    let number = net.rng.u64(..);
    published(net.put(node, &name(file), number, Precondition::None, Durability::Quorum))
}

fn end(net: &mut Net, node: usize, dots: &[Dot]) -> Outcome {
    let created_at = net.clock(node);
    net.ask(node, Command::End { dots: dots.to_vec(), fate: Fate::Purged, created_at, by: None })
}

/// Three members that keep history. They do not review it, which would hide what other paths miss.
fn trio(seed: u64) -> Net {
    let mut net = Net::new(seed, 3, 3);
    net.audit_interval = Duration::from_secs(86_400);
    for node in 0..3 {
        net.crash(node);
        net.start(node);
    }
    published(end(&mut net, 0, &[]));
    net
}

fn past_versions(net: &Net, node: usize) -> Vec<PastVersion> {
    net.nodes[node].storage.all_past().cloned().collect()
}

fn dots(net: &Net, node: usize) -> BTreeSet<Dot> {
    past_versions(net, node).iter().map(PastVersion::dot).collect()
}

fn past_version(net: &Net, node: usize, version: &Version) -> PastVersion {
    net.nodes[node].storage.past(&version.dot).unwrap().expect("it has a record")
}

#[test]
fn records_begin_when_history_is_turned_on_and_say_how_versions_ended() {
    let mut net = Net::new(1, 3, 3);
    put(&mut net, 0, "x");
    let first = put(&mut net, 0, "x");
    assert_eq!((past_versions(&net, 0), &first.history), (vec![], &None));

    published(end(&mut net, 1, &[]));
    (net.clocks[1], net.clocks[2]) = (0, 0);
    let second = put(&mut net, 1, "x");
    let tombstone = published(net.delete(2, &name("x"), Durability::Quorum));
    assert!(first.created_at < second.created_at && second.created_at < tombstone.created_at);
    let system = Name::system("own").unwrap();
    for number in 0..2 {
        published(net.put(0, &system, number, Precondition::None, Durability::Quorum));
    }
    net.run_for(SETTLED);
    for node in 0..3 {
        assert_eq!(dots(&net, node), [first.dot, second.dot].into());
        let (replaced, deleted) = (past_version(&net, node, &first), past_version(&net, node, &second));
        assert_eq!((&replaced.version, &replaced.ends[..]), (&first, &[End::of(&first, &second)][..]));
        assert_eq!((&replaced.ends[0].why, &deleted.ends[0].why), (&Why::Replaced, &Why::Deleted));
        assert!(replaced.was_current_at(first.created_at) && !replaced.was_current_at(second.created_at));
        assert_eq!(deleted.ended_at(), tombstone.created_at);
        assert_eq!(deleted.position().to_string().parse::<Position>(), Ok(deleted.position()));
    }
}

#[test]
fn a_fast_version_that_was_never_published_leaves_no_record() {
    let mut net = trio(1);
    let first = put(&mut net, 0, "x");
    published(net.put(0, &name("x"), 1, Precondition::None, Durability::Fast));
    put(&mut net, 0, "x");
    net.heal(SETTLED);
    (0..3).for_each(|node| assert_eq!(dots(&net, node), [first.dot].into()));
}

/// Returns whether a member that was away, and then one with a new database, got all past versions of a name.
fn records_reach_everybody(seed: u64) -> bool {
    let mut net = trio(seed);
    put(&mut net, 0, "x");
    net.partition(&[2]);
    for number in 0..30 {
        put(&mut net, number % 2, "x");
    }
    published(net.delete(0, &name("x"), Durability::Quorum));
    net.heal(SETTLED);
    let all = past_versions(&net, 0);
    let was_caught_up = past_versions(&net, 2) == all;
    net.wipe(1);
    net.heal(SETTLED);
    assert_eq!(net.nodes[0].storage.all_survivors().count(), 0, "only history is left");
    all.len() == 31 && was_caught_up && past_versions(&net, 1) == all
}

#[test]
fn records_reach_a_member_that_was_away_and_a_new_database() {
    seeds(3, 1).for_each(|seed| assert!(records_reach_everybody(seed), "seed {seed}"));
    let _planted = Bugs::from([Bug::PastVersionLeftBehind]).plant();
    assert!(!records_reach_everybody(0));
}

#[test]
fn a_name_with_more_history_than_a_message_holds_arrives_whole() {
    let mut net = trio(1);
    let version = |sequence: u64| {
        let mut version = Version { name: name("x"), count: sequence, ..alone(1, sequence) };
        version.context = Context::new((sequence > 1).then(|| alone(1, sequence - 1).dot)).unwrap();
        version.history = Some(Note::Kept.into());
        // The first parts are cut by bytes, the others by the number of past versions.
        let bytes = if sequence <= 160 { 8_000 } else { 0 };
        version.content.as_mut().unwrap().attributes.insert("a", vec![0; bytes]).unwrap();
        version
    };
    merge(&mut net, 0, (1..=600).map(version));
    net.run_for(SETTLED);
    assert_eq!((dots(&net, 1).len(), net.nodes[1].storage.all_stubs().count()), (599, 0));
    net.wipe(2);
    net.heal(SETTLED);
    assert!(past_versions(&net, 2) == past_versions(&net, 0) && net.longest > 300 << 10);

    // A member that missed one more write is not sent the others again.
    let before = net.bytes;
    merge(&mut net, 0, [version(601)]);
    net.run_for(Duration::from_secs(5));
    assert_eq!(dots(&net, 2).len(), 600);
    assert!(net.bytes - before < 8_000, "{} bytes", net.bytes - before);
}

#[test]
fn concurrent_successors_are_all_known_so_that_a_snapshot_sees_either() {
    let mut net = trio(1);
    let first = put(&mut net, 0, "x");
    net.run_for(Duration::from_secs(1));
    let before = net.nodes[0].storage.seen().unwrap();
    net.partition(&[2]);
    put(&mut net, 0, "x");
    published(net.delete(2, &name("x"), Durability::Fast));
    let sides = [0, 2].map(|node| net.nodes[node].storage.seen().unwrap());
    net.heal(SETTLED);
    for node in 0..3 {
        let past_version = past_version(&net, node, &first);
        assert_eq!((past_version.ends.len(), &past_version), (2, &self::past_version(&net, 0, &first)));
        assert!(past_version.was_current_under(&before));
        assert!(sides.iter().all(|seen| !past_version.was_current_under(seen)));
    }
}

/// Returns the past versions of a member that was away while they were purged. It learns of the purge first.
fn after_a_purge_while_away() -> BTreeSet<Dot> {
    let mut net = trio(1);
    let first = put(&mut net, 0, "x");
    net.run_for(Duration::from_secs(1));
    net.partition(&[2]);
    let second = put(&mut net, 0, "x");
    put(&mut net, 1, "x");
    assert!(matches!(end(&mut net, 2, &[first.dot]), Outcome::Refused(Refusal::NoQuorum { .. })));
    published(end(&mut net, 1, &[first.dot, second.dot]));
    net.run_for(SETTLED);
    net.heal(SETTLED);
    for node in &net.nodes {
        assert_eq!(node.storage.all_survivors().count(), 1, "endings are collected");
        assert_eq!(node.storage.records(Table::Barred).unwrap(), []);
    }
    assert!(dots(&net, 0).is_empty() && dots(&net, 1).is_empty());
    dots(&net, 2)
}

#[test]
fn a_member_that_was_away_does_not_bring_a_purged_version_back() {
    assert!(after_a_purge_while_away().is_empty());
    let _planted = Bugs::from([Bug::PurgedReturns]).plant();
    assert!(!after_a_purge_while_away().is_empty());
}

/// Returns whether a node that starts on an old copy of its database ends up with the others' past versions.
fn an_old_database_catches_up() -> bool {
    let mut net = trio(1);
    let purged: Vec<Dot> = (0..10).map(|_| put(&mut net, 0, "x").dot).collect();
    let deleted = put(&mut net, 0, "y");
    net.run_for(SETTLED);
    let old = net.nodes[2].storage.clone();
    put(&mut net, 0, "x");
    published(net.delete(0, &name("y"), Durability::Quorum));
    published(end(&mut net, 0, &purged));
    net.run_for(SETTLED);
    net.wipe(2);
    net.nodes[2].storage = old;
    net.heal(SETTLED);
    assert_eq!(dots(&net, 0), [deleted.dot].into());
    past_versions(&net, 2) == past_versions(&net, 0)
}

#[test]
fn a_node_that_missed_endings_drops_their_records_and_learns_how_others_ended() {
    assert!(an_old_database_catches_up());
    let _planted = Bugs::from([Bug::MissedEndingsIgnored]).plant();
    assert!(!an_old_database_catches_up());
}

#[test]
fn a_delete_marker_outlives_its_tombstone_until_it_is_ended() {
    let mut net = trio(1);
    let mut attributes = Attributes::default();
    attributes.insert("id", "null").unwrap();
    let markers = [attributes, Attributes::default()].map(|attributes| {
        let (name, precondition, created_at) = (name("x"), Precondition::None, UnixMillis(7));
        let command =
            Command::WriteMarker { name, attributes: attributes.clone(), precondition, created_at, by: None };
        let marker = published(net.ask(0, command));
        assert_eq!(past_version(&net, 0, &marker).marker(), Some(&attributes));
        marker.dot
    });
    net.run_for(SETTLED);
    net.wipe(2);
    net.heal(SETTLED);
    assert_eq!((net.nodes[2].storage.all_survivors().count(), dots(&net, 2)), (0, markers.into()));
    published(end(&mut net, 2, &markers[..1]));
    net.run_for(SETTLED);
    (0..3).for_each(|node| assert_eq!(dots(&net, node), [markers[1]].into()));
}

#[test]
fn the_review_restores_a_lost_record_and_drops_one_that_a_disk_brought_back() {
    let mut net = Net::new(1, 3, 3);
    published(end(&mut net, 0, &[]));
    let versions: Vec<Version> = (0..30).map(|_| put(&mut net, 0, "x")).collect();
    let purged = past_version(&net, 0, &versions[3]);
    published(end(&mut net, 0, &[purged.dot()]));
    net.run_for(SETTLED);
    let all = past_versions(&net, 0);
    let storage = &mut net.nodes[1].storage;
    versions[5..25].iter().for_each(|version| storage.remove_past(&version.dot).unwrap());
    storage.put_past(&purged).unwrap();
    storage.commit();
    net.run_for(SETTLED);
    (0..3).for_each(|node| assert_eq!(past_versions(&net, node), all, "n{node}"));
}

#[test]
fn under_faults_every_superseded_version_has_one_record_everywhere_until_it_is_ended() {
    for seed in seeds(6, 1) {
        let mut net = trio(seed);
        net.run_for(Duration::from_secs(1));
        (net.loss, net.duplicates, net.slow) = (0.1, 0.1, 0.05);
        let mut workload = Workload::new(4, 2, [0.2, 0.15, 0.1, 0.0]);
        let (mut asked, mut purges) = (BTreeSet::new(), Vec::new());
        for round in 0..6 {
            net.partition(&[round % 3]);
            workload.run(&mut net, Duration::from_secs(3));
            let node = (round + 1) % 3;
            let dots: Vec<Dot> = dots(&net, node).into_iter().step_by(3).collect();
            asked.extend(dots.iter().copied());
            let command =
                Command::End { dots: dots.clone(), fate: Fate::Expired, created_at: UnixMillis(1), by: None };
            purges.push((net.command(node, command), dots));
        }
        net.heal(SETTLED);
        let (surviving, held) = (net.expected(), dots(&net, 0));
        assert!(held.len() > 5, "seed {seed}: hardly any history");
        for version in net.ledger.values().filter(|version| !version.is_tombstone()) {
            let is_kept = !surviving.contains(&version.dot) && !asked.contains(&version.dot);
            assert!(!is_kept || held.contains(&version.dot), "seed {seed}: {} has no record", version.dot);
        }
        for (id, dots) in purges {
            let is_done = matches!(net.outcomes.get(&id), Some(Outcome::Published { .. }));
            assert!(!is_done || dots.iter().all(|dot| !held.contains(dot)), "seed {seed}: a record returned");
        }
        assert_eq!((dots(&net, 1), dots(&net, 2)), (held.clone(), held), "seed {seed}");
    }
}

#[test]
fn the_default_of_the_founder_turns_history_on_only_with_a_write() {
    let mut net = Net::new(1, 3, 3);
    net.nodes[0].electorate.has_default_history = true;
    net.roster_changed(0);
    net.run_for(SETTLED);
    let is_on = |net: &Net| [0, 1, 2].map(|node| keeps_history(&net.nodes[node].storage).unwrap());
    assert_eq!(is_on(&net), [false; 3]);
    let first = put(&mut net, 0, "x");
    put(&mut net, 1, "x");
    net.run_for(SETTLED);
    assert_eq!((is_on(&net), dots(&net, 2)), ([true; 3], [first.dot].into()));
}

#[test]
fn a_replica_lets_a_write_build_only_on_the_head_of_a_record() {
    for (record, on_conflict) in [(Name::system("own").unwrap(), false), (name("file"), true)] {
        let mut net = Net::new(1, 3, 3);
        let base = published(net.put(0, &record, 1, Precondition::None, Durability::Quorum));
        let dot = |sequence| format!("z.0000000000000001.{sequence}").parse::<Dot>().unwrap();
        let late = Version { dot: dot(1), count: base.count + 1, ..base.clone() };
        let from = base.dot.origin.node;
        for (base, expected) in [(base.dot, on_conflict), (late.dot, true)] {
            let (offers, base) = (vec![late.clone()], Base::Version(base));
            let reserve =
                Reserve { roster: 1, name: record.clone(), attempt: dot(2), base, offers, moved: None };
            net.step(1, |catalog, step| {
                let response = catalog.handle_request(step, from, Request::Reserve(reserve))?;
                assert_eq!(response == Response::Reserved, expected, "{record}: {response:?}");
                Ok(())
            });
        }
    }
}
