//! Stripes in the toy cluster: conversion, repair, handoff and collection, and what health reports meanwhile.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_api as api;
use kepler_chunks::coding::MIN_CODED_BYTES;
use kepler_chunks::replicator::health::Health;
use kepler_chunks::replicator::{Config, Event, Input};
use kepler_testkit::chance::PERCENT;
use kepler_testkit::effort::{full_or, seeds};
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Redundancy, Scheme};
use kepler_types::version::Dot;
use kepler_types::view::State;

use super::SECOND;
use super::world::{LIMITS, World, chunk, quick};

const COPIES: Redundancy = Redundancy::Copies;
const TWO: Redundancy = Redundancy::Coded(Scheme::TwoPlusOne);
const FOUR: Redundancy = Redundancy::Coded(Scheme::FourPlusTwo);
const EIGHT: Redundancy = Redundancy::Coded(Scheme::EightPlusThree);

/// Long enough for a promise to run out, and for new shards to be old.
const LONG: Duration = Duration::from_secs(300);

impl World {
    /// A cluster with this many files of one large chunk each, as copies. Rounds are an hour apart, so no test passes by waiting
    /// for the next.
    fn with_copies(seed: u64, nodes: usize, files: u64) -> Self {
        let mut world = Self::new(seed, nodes);
        world.size = MIN_CODED_BYTES;
        world.config = |node| Config { inventory_interval: Duration::from_secs(3600), ..quick(node) };
        (0..nodes).for_each(|at| world.restart(at));
        for number in 0..files {
            let dot = world.upload((number % nodes as u64) as usize, number, &[chunk(number)]);
            world.publish(dot);
        }
        world.run(20 * SECOND);
        world
    }

    /// The same, converted and at rest.
    fn coded(seed: u64, nodes: usize, files: u64, redundancy: Redundancy) -> Self {
        let mut world = Self::with_copies(seed, nodes, files);
        world.recode(redundancy);
        world.settle(LONG);
        world.run(LONG);
        world.sent = 0;
        world
    }

    fn recode(&mut self, redundancy: Redundancy) {
        let margin = |form: Redundancy| form.scheme().map_or(2, Scheme::parity) as i8;
        self.least_margin = margin(self.roster.redundancy()).min(margin(redundancy));
        self.roster.redundancy = Some(redundancy);
        self.adopt();
    }

    fn adopt(&mut self) {
        self.roster.number += 1;
        for at in 0..self.nodes.len() {
            self.input(at, Input::Roster(self.roster.clone()));
            self.view(at);
        }
    }

    fn start_rounds(&mut self) {
        (0..self.nodes.len()).for_each(|at| self.input(at, Input::Repair(api::Action::Start)));
    }

    fn repair_owners(&self, chunk: &ChunkId) -> Vec<NodeId> {
        let machine = self.nodes.iter().find_map(|node| node.machine.as_ref()).unwrap();
        machine.repair_owners(chunk)
    }

    /// The pieces of a chunk on running nodes.
    fn held(&self, chunk: &ChunkId) -> Vec<(usize, ChunkId)> {
        let holders = self.stripe(chunk, |at| self.is_up(at)).holders();
        holders.into_iter().map(|(node, piece)| (self.place_of(&node), piece)).collect()
    }

    /// A needed chunk that is not exactly one piece on each owner, distinct if they are shards, each with the reference.
    fn misplaced(&self) -> Option<String> {
        let needed = self.chunks.iter().filter(|(dot, _)| self.is_live(dot));
        needed.map(|(dot, chunks)| (dot, chunks[0])).find_map(|(dot, chunk)| {
            let (held, goal) = (self.held(&chunk), self.roster.redundancy());
            let mut owners: Vec<usize> =
                self.repair_owners(&chunk).iter().map(|id| self.place_of(id)).collect();
            owners.sort_unstable_by_key(|at| self.nodes[*at].id);
            let distinct: BTreeSet<ChunkId> = held.iter().map(|(_, piece)| *piece).collect();
            let is_right = |(at, piece): &(usize, ChunkId)| {
                let row = self.nodes[*at].rows.row(piece);
                Redundancy::of(piece.shard()) == goal && row.is_some_and(|row| row.dots.contains(dot))
            };
            let is_placed = held.iter().map(|(at, _)| *at).eq(owners.iter().copied())
                && distinct.len() == goal.scheme().map_or(1, Scheme::width)
                && held.iter().all(is_right);
            (!is_placed).then(|| format!("{goal} on {owners:?} is {held:?}"))
        })
    }

    /// Runs until all is in place and health says so.
    #[track_caller]
    fn settle(&mut self, within: Duration) {
        let deadline = self.now() + within;
        let is_busy = |health: &Health| {
            let counts = [health.unconverted, health.under_replicated, health.surplus, health.all_missing()];
            health.comparing.is_some() || counts != [0; 4]
        };
        let busy =
            |world: &Self| world.healths().into_iter().find(is_busy).map(|health| format!("{health:?}"));
        while let Some(why) = self.misplaced().or_else(|| busy(self)) {
            assert!(self.now() < deadline, "not settled within {within:?}: {why}");
            self.run(2 * SECOND);
        }
        assert!(self.broken.is_empty(), "{:#?}", self.broken);
    }

    fn healths(&self) -> Vec<Health> {
        (0..self.nodes.len()).filter(|at| self.is_up(*at)).map(|at| self.health(at)).collect()
    }

    fn reported_margin(&self) -> Option<i8> {
        self.healths().iter().filter_map(|health| health.margin).min()
    }

    fn unconverted(&self) -> u64 {
        self.healths().iter().map(|health| health.unconverted).sum()
    }

    fn files(&self) -> u64 {
        self.nodes.iter().map(|node| node.files.len() as u64).sum()
    }

    fn remove(&mut self, at: usize, piece: &ChunkId) {
        self.nodes[at].files.remove(piece);
        self.nodes[at].rows.forget(piece);
    }

    /// Whether each of the first `files` chunks is exactly the shards of the scheme, each on a node of its own.
    fn is_spread(&self, files: u64) -> bool {
        let scheme = self.roster.redundancy().scheme().unwrap();
        (0..files).map(chunk).all(|chunk| {
            let held = self.held(&chunk);
            let (nodes, shards): (BTreeSet<_>, BTreeSet<_>) =
                held.iter().map(|(at, id)| (*at, id.shard())).unzip();
            [held.len(), nodes.len()] == [scheme.width(); 2] && shards == scheme.shards().map(Some).collect()
        })
    }

    fn first_dot(&self) -> Dot {
        *self.chunks.iter().find(|(_, chunks)| chunks[0] == chunk(0)).unwrap().0
    }
}

#[test]
fn a_healthy_coded_cluster_surveys_and_sends_nothing() {
    let mut world = World::coded(2, 7, 30, FOUR);
    // The first round that finds the shards in order is the last that looks at them.
    world.start_rounds();
    world.run(LONG);
    (world.inspected, world.shown) = (0, 0);
    world.run(Duration::from_secs(3 * 3600));
    world.restart(0);
    world.run(LONG);
    assert_eq!(world.shown, 0, "neither a round nor a restart reads a settled shard");
    assert_eq!((world.inspected, world.sent, world.reported_margin()), (0, 0, None));
}

#[test]
fn the_shards_of_dead_nodes_are_rebuilt_after_the_delay() {
    for seed in seeds(2, 1) {
        let mut world = World::coded(seed, 8, 30, FOUR);
        let lost = (world.nodes[6].files.len() + world.nodes[7].files.len()) as u64;
        world.kill(6);
        world.kill(7);
        world.run(9 * SECOND);
        let is_comparing = world.healths().iter().any(|health| health.comparing.is_some());
        assert!(world.sent == 0 && (is_comparing || world.reported_margin() == Some(0)), "seed {seed}");
        world.run(5 * SECOND);
        world.settle(60 * SECOND);
        assert!((lost..=lost * 12 / 10).contains(&world.sent), "seed {seed}: {} for {lost}", world.sent);
    }
}

#[test]
fn a_maker_that_stalls_is_replaced() {
    let mut world = World::with_copies(3, 6, 20);
    world.stalled = Some(0);
    world.recode(FOUR);
    world.run(60 * SECOND);
    for number in 0..20 {
        let shards = world.held(&chunk(number)).iter().filter(|(_, piece)| piece.shard().is_some()).count();
        assert_eq!(shards, 6, "chunk {number}");
    }
}

#[test]
fn without_a_spare_node_the_margin_stays_zero_until_the_member_returns() {
    let mut world = World::coded(4, 3, 10, TWO);
    world.kill(2);
    world.run(60 * SECOND);
    let dot = world.upload(0, 10, &[chunk(10)]);
    world.publish(dot);
    world.run(Duration::from_secs(2 * 3600));
    assert_eq!((world.reported_margin(), world.unconverted(), world.sent), (Some(0), 2, 0));
    world.start(2);
    world.run(5 * SECOND);
    world.settle(60 * SECOND);
    world.run(60 * SECOND);
    assert!(world.reported_margin().is_none_or(|margin| margin == 1));
}

#[test]
fn two_equal_shards_count_as_one_and_one_is_replaced() {
    let mut world = World::coded(5, 6, 5, FOUR);
    let (held, dot) = (world.held(&chunk(0)), world.first_dot());
    let ((_, doubled), (at, replaced)) = (held[0], held[1]);
    world.remove(at, &replaced);
    world.nodes[at].rows.enter(doubled, world.size, &[dot], false);
    world.nodes[at].files.insert(doubled);
    world.start_rounds();
    (0..6).for_each(|at| world.input(at, Input::Repair(api::Action::Pause)));
    world.run(30 * SECOND);
    assert_eq!(world.reported_margin(), Some(1));
    world.start_rounds();
    world.settle(60 * SECOND);
    assert_eq!(world.sent, 1);
}

#[test]
fn a_rotten_shard_is_rebuilt() {
    let mut world = World::coded(6, 6, 5, FOUR);
    let (at, piece) = world.held(&chunk(0))[2];
    world.nodes[at].rotten.insert(piece);
    world.input(at, Input::Scrub(api::Action::Start));
    world.settle(10 * SECOND);
    assert_eq!(world.sent, 1);
}

#[test]
fn from_the_moment_that_shards_are_found_lost_health_never_says_that_all_is_well() {
    let mut world = World::coded(6, 3, 5, TWO);
    for (at, piece) in world.held(&chunk(0)).into_iter().take(2) {
        world.nodes[at].rotten.insert(piece);
        world.input(at, Input::Lost(piece));
        world.input(at, Input::Scrub(api::Action::Start));
    }
    let any = |world: &World, says: fn(&Health) -> bool| (0..3).any(|at| says(&world.health(at)));
    for _ in 0..100 {
        assert!(any(&world, |health| health.comparing.is_some() || health.all_missing() > 0));
        world.run(SECOND / 10);
    }
    assert!(any(&world, |health| health.missing.contains(&chunk(0))));
}

#[test]
fn a_lone_shard_in_doubt_is_kept_and_is_a_loss_only_if_a_version_needs_it() {
    for is_needed in [false, true] {
        let mut world = World::coded(6, 3, 5, TWO);
        let held = world.held(&chunk(0));
        held[1..].iter().for_each(|(at, piece)| world.remove(*at, piece));
        if !is_needed {
            world.end(world.first_dot());
        }
        let (at, shard) = held[0];
        world.lose_references(at);
        for _ in 0..600 {
            let health = world.health(at);
            let is_unsure = health.comparing.is_some() || health.searching;
            if is_needed {
                assert!(is_unsure || health.all_missing() == 1, "{health:?}");
            } else {
                assert!(health.all_missing() == 0 && health.margin.is_none_or(|it| it >= 0), "{health:?}");
            }
            world.run(SECOND / 10);
        }
        let health = world.health(at);
        assert_eq!((health.comparing, health.searching), (None, false));
        assert_eq!(health.missing.contains(&chunk(0)), is_needed);
        assert_eq!(health.margin, Some(if is_needed { -1 } else { 1 }));
        assert!(world.nodes[at].rows.row(&shard).is_some_and(|row| row.recovered && row.is_here()));
    }
}

#[test]
fn the_row_of_a_lost_shard_does_not_keep_the_other_owners_surveying() {
    let mut world = World::coded(7, 3, 5, TWO);
    let (held, dot) = (world.held(&chunk(0)), world.first_dot());
    let (first, last) = (held.iter().min_by_key(|held| held.1), held.iter().max_by_key(|held| held.1));
    let (lost, at) = (first.unwrap().1, last.unwrap().0);
    world.nodes[at].rows.enter(lost, world.size, &[dot], false);
    world.nodes[at].rows.set_aside(&lost);
    world.run(Duration::from_secs(2 * 3600));
    let surveying: Vec<usize> = (0..3).filter(|at| world.health(*at).margin.is_some()).collect();
    assert_eq!(surveying, [at]);
}

#[test]
fn a_join_moves_only_the_newcomers_shards_and_the_old_ones_go_after_the_grace() {
    let mut world = World::with_copies(8, 7, 0);
    let id = world.nodes[6].id;
    let entry = world.roster.members.remove(&id).unwrap();
    world.kill(6);
    world.adopt();
    for number in 0..30 {
        let dot = world.upload(0, number, &[chunk(number)]);
        world.publish(dot);
    }
    world.run(20 * SECOND);
    world.recode(FOUR);
    world.settle(LONG);
    world.run(LONG);
    world.sent = 0;
    world.roster.members.insert(id, entry);
    world.start(6);
    world.adopt();
    world.run(18 * SECOND);
    assert_eq!(world.files(), 30 * 6 + world.sent, "nothing goes before its grace");
    world.settle(60 * SECOND);
    assert!(world.sent > 0 && world.sent == world.nodes[6].files.len() as u64, "{} sent", world.sent);
}

#[test]
fn a_leaving_node_hands_over_its_shards_and_is_drained() {
    let mut world = World::coded(9, 7, 30, FOUR);
    let held = world.nodes[6].files.len() as u64;
    (0..7).for_each(|at| world.believe(at, 6, State::Leaving));
    world.settle(60 * SECOND);
    world.run(5 * SECOND);
    assert!(world.nodes[6].events.contains(&Event::Drained));
    assert_eq!(world.sent, held);
}

#[test]
fn a_leaving_node_hands_over_shards_of_unreadable_chunks_which_are_kept_until_their_files_are_deleted() {
    for goal in [FOUR, TWO, COPIES] {
        let mut world = World::coded(20, 7, 10, FOUR);
        // Of each chunk three shards are left, the leaving node's among them.
        let mut left = BTreeSet::new();
        for number in 0..10 {
            let mut held = world.held(&chunk(number));
            held.sort_by_key(|(at, _)| *at != 6);
            held.split_off(3).iter().for_each(|(at, piece)| world.remove(*at, piece));
            left.extend(held.iter().map(|(_, piece)| *piece));
        }
        assert!(!world.nodes[6].files.is_empty());
        world.recode(goal);
        (world.least_margin, world.full) = (-1, Some(0));
        (0..7).for_each(|at| world.believe(at, 6, State::Leaving));
        world.run(60 * SECOND);
        assert!(world.nodes[6].events.contains(&Event::Drained), "{goal}");

        world.kill(6);
        world.start_rounds();
        world.run(LONG);
        let staying = world.nodes[..6].iter();
        let kept: BTreeSet<ChunkId> = staying.flat_map(|node| node.files.iter().copied()).collect();
        assert_eq!(kept, left, "{goal}");

        world.chunks.clone().into_keys().for_each(|dot| world.end(dot));
        world.run(20 * SECOND);
        world.start_rounds();
        world.run(LONG);
        assert_eq!((world.files(), &world.broken), (0, &Vec::new()), "{goal}");
    }
}

#[test]
fn a_leaving_node_keeps_a_shard_while_its_upload_may_be_storing_the_others() {
    let mut world = World::coded(21, 4, 0, TWO);
    let (dot, shard) = (world.upload(0, 0, &[]), chunk(0).piece(Scheme::TwoPlusOne.shard(0)));
    world.start_rounds();
    world.run(SECOND);
    world.nodes[3].rows.enter(shard, world.size, &[dot], false);
    world.nodes[3].files.insert(shard);
    world.least_margin = -1;
    (0..4).for_each(|at| world.believe(at, 3, State::Leaving));
    world.run(50 * SECOND);
    assert!(world.nodes[3].files.contains(&shard));
    world.run(30 * SECOND);
    assert!(world.nodes[3].events.contains(&Event::Drained));
    let [(heir, _)] = world.held(&chunk(0))[..] else { panic!("{}", world.describe(&shard)) };
    assert!(world.nodes[heir].rows.row(&shard).unwrap().dots.contains(&dot));
}

#[test]
fn shards_on_a_disk_that_is_awaited_are_counted_and_rebuilt_only_after_the_wait() {
    let mut world = World::coded(21, 4, 30, TWO);
    world.start_rounds();
    world.run(SECOND);
    let lost = 10;
    for _ in 0..lost {
        world.nodes[0].files.pop_first();
    }
    // Its remaining disk is full, which would otherwise call for stand-ins.
    (world.awaits_disk, world.full) = (Some(0), Some(0));
    world.input(0, Input::DiskChanged);
    world.run(60 * SECOND);
    world.full = None;
    world.run(LONG);
    let lacking: u64 = (0..4).map(|at| world.health(at).under_replicated).sum();
    assert_eq!((world.sent, lacking, world.reported_margin()), (0, lost, Some(0)));

    world.awaits_disk = None;
    world.input(0, Input::DiskChanged);
    world.run(20 * SECOND);
    assert_eq!((world.sent, world.misplaced()), (lost, None));
}

#[test]
fn pieces_on_an_absent_member_are_counted_during_the_repair_delay() {
    for (form, has_spare) in [(COPIES, true), (TWO, false)] {
        let mut world = World::coded(22, 5, 40, form);
        let held = world.nodes[2].files.len() as u64;
        let counted = |world: &World| {
            let each = [0, 1, 3, 4].map(|at| world.health(at).awaited.unwrap_or_default());
            each.iter().fold((0, 0), |sum, awaited| (sum.0 + awaited.chunks, sum.1 + awaited.single_copy))
        };
        world.kill(2);
        world.run(8 * SECOND);
        assert_eq!((world.sent, counted(&world)), (0, (held, if has_spare { 0 } else { held })), "{form}");
        world.run(60 * SECOND);
        assert_eq!(counted(&world), (0, 0), "{form}");
    }
}

#[test]
fn stand_ins_hold_the_rebuilt_shards_of_a_full_owner_until_it_has_room() {
    for (nodes, form, parity) in [(5, TWO, 1), (8, FOUR, 2)] {
        let mut world = World::coded(16, nodes, 30, form);
        let before = world.nodes[0].files.len();
        world.full = Some(0);
        world.kill(1);
        world.run(90 * SECOND);
        assert!(world.is_spread(30) && world.misplaced().is_some(), "{form}");
        world.sent = 0;
        world.run(Duration::from_secs(2 * 3600));
        assert_eq!((world.sent, world.reported_margin()), (0, Some(parity)), "{form}");

        world.full = None;
        world.start_rounds();
        world.run(10 * SECOND);
        // The shards fill the owner again, and stay there.
        world.full = Some(0);
        world.settle(LONG);
        assert_eq!(world.sent, (world.nodes[0].files.len() - before) as u64, "{form}");
    }
}

#[test]
fn copies_written_during_an_outage_are_stand_in_bytes_until_they_are_coded() {
    let mut world = World::coded(1, 3, 5, TWO);
    world.kill(2);
    world.run(20 * SECOND);
    for number in 5..15 {
        let dot = world.upload(0, number, &[chunk(number)]);
        world.publish(dot);
    }
    world.run(LONG);
    assert_eq!(world.stand_in_bytes(0, Duration::ZERO), None);

    world.full = Some(2);
    world.start(2);
    world.run(LONG);
    assert!(world.stand_in_bytes(0, Duration::ZERO) >= Some(10 * world.size));
    let day = 24 * 3_600 * SECOND;
    assert_eq!(world.stand_in_bytes(0, day), Some(0), "a full owner must not stop evictions for good");

    world.full = None;
    world.start_rounds();
    world.settle(LONG);
    world.start_rounds();
    world.run(20 * SECOND);
    assert_eq!(world.stand_in_bytes(0, Duration::ZERO), Some(0));
}

#[test]
fn chunks_of_a_full_owner_are_converted_if_another_node_has_room() {
    let mut world = World::with_copies(17, 7, 30);
    world.full = Some(0);
    world.recode(FOUR);
    world.run(LONG);
    assert!(world.is_spread(30) && world.nodes[0].files.is_empty());
    assert_eq!((world.sent, world.unconverted()), (30 * 6, 0));
    world.full = None;
    world.start_rounds();
    world.settle(LONG);
}

#[test]
fn a_stand_in_that_missed_a_reference_keeps_its_shard_and_gets_the_reference() {
    let mut world = World::with_copies(18, 7, 1);
    world.recode(FOUR);
    let owners: Vec<usize> = world.repair_owners(&chunk(0)).iter().map(|id| world.place_of(id)).collect();
    world.full = Some(owners[0]);
    world.run(LONG);
    let (old, held) = (world.first_dot(), world.held(&chunk(0)));
    let (on_owners, stood_in): (Vec<_>, Vec<_>) =
        held.iter().copied().partition(|(at, _)| owners.contains(at));
    let [(stand_in, shard)] = stood_in[..] else { panic!("{held:?}") };
    // A deduplication hit reaches only the owners.
    let new = world.upload(0, 1, &[]);
    world.chunks.insert(new, vec![chunk(0)]);
    world.publish(new);
    world.end(old);
    for (at, piece) in on_owners {
        world.nodes[at].rows.enter(piece, world.size, &[new], false);
    }
    world.run(20 * SECOND);
    world.input(stand_in, Input::Repair(api::Action::Start));
    world.run(Duration::from_secs(2 * 3600));
    assert_eq!((world.held(&chunk(0)), world.sent), (held, 6));
    assert!(world.nodes[stand_in].rows.row(&shard).unwrap().dots.contains(&new));
    assert!(world.broken.is_empty(), "{:#?}", world.broken);
}

#[test]
fn a_node_leaves_although_a_new_owner_of_its_shards_is_full() {
    let mut world = World::coded(19, 5, 30, TWO);
    world.full = Some(0);
    (0..5).for_each(|at| world.believe(at, 4, State::Leaving));
    world.run(60 * SECOND);
    assert!(world.nodes[4].events.contains(&Event::Drained));
    assert!(world.is_spread(30) && world.misplaced().is_some() && world.broken.is_empty());
}

#[test]
fn a_silent_owner_delays_the_conversion_and_lost_copies_are_restored_meanwhile() {
    let mut world = World::with_copies(11, 6, 10);
    world.silent = Some(5);
    let elsewhere = (0..10).map(chunk).find(|chunk| !world.holders(chunk).contains(&5)).unwrap();
    let at = world.holders(&elsewhere).pop_first().unwrap();
    world.remove(at, &elsewhere);
    // It would convert by itself, since all others answer it.
    world.input(5, Input::Repair(api::Action::Pause));
    world.recode(FOUR);
    world.run(100 * SECOND);
    assert_eq!((world.sent, world.files()), (1, 3 * 10));
    assert!(world.health(0).comparing.is_some());
    world.silent = None;
    world.input(5, Input::Repair(api::Action::Start));
    world.settle(LONG);
}

#[test]
fn shards_that_nothing_refers_to_are_collected_and_stay_gone() {
    let mut world = World::coded(12, 7, 20, FOUR);
    world.chunks.clone().into_keys().take(10).for_each(|dot| world.end(dot));
    world.run(20 * SECOND);
    world.start_rounds();
    world.run(25 * SECOND);
    assert_eq!(world.files(), 20 * 6, "not before the grace");
    world.run(LONG);
    assert_eq!((world.files(), world.sent, world.misplaced()), (10 * 6, 0, None));
}

#[test]
fn a_holder_that_missed_a_reference_keeps_its_shard_and_gets_the_reference() {
    let mut world = World::coded(13, 6, 1, FOUR);
    let (old, held) = (world.first_dot(), world.held(&chunk(0)));
    let new = world.upload(0, 1, &[]);
    world.chunks.insert(new, vec![chunk(0)]);
    world.publish(new);
    world.end(old);
    for (at, piece) in &held[1..] {
        world.nodes[*at].rows.enter(*piece, world.size, &[new], false);
        world.input(*at, Input::Repair(api::Action::Pause));
    }
    world.run(20 * SECOND);
    world.input(held[0].0, Input::Repair(api::Action::Start));
    world.run(LONG);
    assert_eq!(world.held(&chunk(0)), held, "it asks the other holders before it collects");
    world.start_rounds();
    world.settle(30 * SECOND);
    assert_eq!(world.sent, 0);
}

#[test]
fn more_stripes_than_jobs_can_wait_are_converted_and_counted_without_waiting_for_the_interval() {
    let files = 8 * LIMITS.stripe_jobs as u64;
    let mut world = World::with_copies(14, 3, files);
    world.recode(TWO);
    let deadline = world.now() + LONG;
    while world.misplaced().is_some() {
        assert!(world.now() < deadline, "{:?}", world.misplaced());
        let copies = world.nodes.iter().flat_map(|node| &node.files).filter(|file| file.shard().is_none());
        let is_comparing = world.healths().iter().any(|health| health.comparing.is_some());
        // A copy that has just been released is no longer counted, and its file is still there.
        assert!(is_comparing || world.unconverted() + 12 >= copies.count() as u64);
        world.run(SECOND);
    }
    world.settle(30 * SECOND);
}

#[test]
fn more_unreadable_chunks_than_are_listed_are_counted_until_their_shards_return() {
    let files = 3 * LIMITS.listed_unreadable as u64;
    let mut world = World::coded(15, 3, files, TWO);
    world.kill(1);
    world.kill(2);
    world.run(60 * SECOND);
    let health = world.health(0);
    assert_eq!(
        (health.margin, health.missing.len(), health.all_missing()),
        (Some(-1), LIMITS.listed_unreadable, files)
    );
    world.start(1);
    world.start(2);
    world.run(5 * SECOND);
    world.settle(60 * SECOND);
    assert_eq!(world.sent, 0);
}

mod scenarios {
    use super::*;

    #[test]
    fn every_form_is_converted_to_every_other_and_each_piece_is_made_once() {
        let files = full_or(6, 2);
        let mut world = World::with_copies(1, 12, files);
        for form in [TWO, FOUR, EIGHT, COPIES, FOUR, TWO, EIGHT, FOUR, COPIES, EIGHT, TWO, COPIES] {
            world.sent = 0;
            world.recode(form);
            world.settle(LONG);
            assert_eq!(world.sent, files * form.scheme().map_or(3, Scheme::width) as u64, "to {form}");
        }
    }

    #[test]
    fn a_conversion_that_is_redirected_halfway_ends_in_the_last_form() {
        for (seed, last) in [(0, COPIES), (1, TWO), (2, FOUR)] {
            let mut world = World::with_copies(seed, 7, 40);
            (world.lag, world.network.usual.loss) = (5, 2 * PERCENT);
            for form in [FOUR, TWO, COPIES, TWO, last] {
                world.recode(form);
                world.least_margin = 1;
                world.run(2 * SECOND);
            }
            assert!(world.misplaced().is_some(), "it was over before");
            world.network.usual.loss = 0;
            world.settle(2 * LONG);
        }
    }

    #[test]
    fn a_full_owner_costs_no_copy_and_few_partial_stripes() {
        let mut world = World::with_copies(10, 6, 200);
        world.full = Some(5);
        world.recode(FOUR);
        world.run(10 * SECOND);
        assert!(world.sent < 200 * 5 / 2, "{} shards beside the copies", world.sent);
        world.run(50 * SECOND);
        assert!((0..200).all(|number| world.holders(&chunk(number)).len() == 3));
        assert_eq!(world.unconverted(), 3 * 200);
        world.full = None;
        world.settle(LONG);
    }
}
