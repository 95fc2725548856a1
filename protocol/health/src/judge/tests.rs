mod commands;
mod fitness;
mod margin;
mod problems;
mod recovery;
mod summary;

use kepler_api::{HealthStatus, ProblemKind};
use kepler_catalog::roster::{Constants, Entry};
use kepler_types::identity::{ClusterId, DatabaseId};

use super::*;
use crate::summary::{SummaryFacts, summarize};

static NOBODY: BTreeSet<NodeId> = BTreeSet::new();

fn id(text: &str) -> NodeId {
    text.parse().unwrap()
}

fn roster(members: usize, factor: u8) -> Roster {
    let entry = |n: usize| Entry {
        key: [n as u8; 32],
        database: DatabaseId([n as u8; 16]),
        zone: None,
        capacity: 1 << 30,
    };
    Roster {
        number: 1,
        arrangement: Default::default(),
        redundancy: None,
        constants: Constants {
            cluster: ClusterId([1; 16]),
            reference_capacity: 1 << 30,
            replication_factor: factor,
            history: None,
        },
        members: (0..members).map(|n| (id(&format!("n{n}")), entry(n))).collect(),
    }
}

/// A cluster of `members` of which `down` are dead and silent; `change` alters what the others say.
fn health(members: usize, down: &[usize], change: impl Fn(usize, &mut NodeHealth)) -> Health {
    health_of(&roster(members, 3), down, change)
}

fn health_of(roster: &Roster, down: &[usize], change: impl Fn(usize, &mut NodeHealth)) -> Health {
    health_with(roster, down, &NodeConditions::new(), change)
}

fn health_with(
    roster: &Roster,
    down: &[usize],
    conditions: &NodeConditions,
    change: impl Fn(usize, &mut NodeHealth),
) -> Health {
    let nodes: Vec<NodeHealth> = roster
        .members
        .keys()
        .enumerate()
        .map(|(n, node)| {
            if down.contains(&n) {
                return NodeHealth::silent(*node);
            }
            let mut health = NodeHealth::idle(*node);
            change(n, &mut health);
            health
        })
        .collect();
    let states = roster
        .members
        .keys()
        .enumerate()
        .map(|(n, node)| (*node, if down.contains(&n) { State::Dead } else { State::Alive }))
        .collect();
    judge(
        Facts {
            roster: Some(roster),
            states: &states,
            successors: &NOBODY,
            standing: Ok(()),
            keys_at_risk: None,
            undecodable: &[],
            conditions,
            keeps_history: false,
            joint_roster: None,
        },
        nodes,
    )
}

fn reasons(health: &Health) -> String {
    health.reasons.join("\n")
}

#[test]
fn chunks_on_a_missing_disk_are_not_given_up() {
    use kepler_api::{DiskId, DiskState, DiskStatus};
    let health = health(3, &[], |n, node| {
        if n == 0 {
            let (id, path) = (Some(DiskId(7)), "/mnt/b".to_owned());
            node.disks = vec![DiskStatus { id, path, state: DiskState::Missing, ..DiskStatus::default() }];
            node.missing = 2;
        }
    });
    let said = reasons(&health);
    assert!(said.contains("bring back the disks") && said.contains("may hold the last copies"), "{said}");
    assert!(!said.contains("--purge") && !said.contains("forget"), "{said}");
}

#[test]
fn a_loss_that_may_be_repaired_by_now_gets_no_destructive_advice() {
    let said = reasons(&health(3, &[], |n, node| node.missing = if n == 0 { 2 } else { 0 }));
    assert!(said.contains("no intact copy left") && !said.contains("purge"), "{said}");
    assert!(said.contains("kepler backup restore"), "{said}");
}

#[test]
fn a_whole_cluster_is_ok_and_has_nothing_to_say() {
    let health = health(3, &[], |_, _| ());
    assert_eq!((health.status, health.reasons.len()), (HealthStatus::Ok, 0), "{health:?}");
}

#[test]
fn chunks_that_move_are_told_and_no_fault() {
    let health = health(3, &[], |_, node| (node.moving, node.moving_bytes) = (1, 10 << 20));
    assert_eq!(health.status, HealthStatus::Ok);
    assert_eq!(reasons(&health), "3 chunks (30.0 MiB) are moving to new owners");
}

#[test]
fn who_has_not_compared_yet_is_not_called_well() {
    let health = health(3, &[], |n, node| node.comparing = n == 1);
    assert_eq!(health.status, HealthStatus::Degraded);
    assert!(reasons(&health).starts_with("n1 has not compared all chunks"), "{}", reasons(&health));
}

#[test]
fn a_full_disk_is_named() {
    let health = health(3, &[], |n, node| node.room_left = (n == 2).then_some(9));
    assert_eq!(health.status, HealthStatus::Degraded);
    assert!(reasons(&health).starts_with("the disk of n2 is full"), "{}", reasons(&health));
}

#[test]
fn a_node_at_its_capacity_is_not_said_to_have_a_full_disk() {
    let health = health(3, &[], |n, node| {
        (node.room_left, node.is_at_capacity) = ((n == 2).then_some(9), (n == 2).then_some(true));
    });
    assert_eq!((health.status, health.reasons.len()), (HealthStatus::Degraded, 1));
    assert!(reasons(&health).starts_with("the CAPACITY of n2 is used up"), "{}", reasons(&health));
}

#[test]
fn the_chunks_of_an_awaited_member_are_counted_and_cost_no_second_disk_of_the_margin() {
    let awaited = kepler_api::Awaited { chunks: 5, single_copy: 0, bytes: 50 };
    let health = health(3, &[2], |_, node| node.awaited = Some(awaited));
    assert_eq!((health.status, health.margin), (HealthStatus::Degraded, Some(1)));
    assert_eq!((health.under_replicated, health.repair.lacking_bytes), (10, 100));
    assert_eq!(health.nodes[0].under_replicated, 5);
}

#[test]
fn a_member_that_writes_do_not_wait_for_is_named_once() {
    let health = health(3, &[], |n, node| node.lagging.extend((n != 2).then(|| id("n2"))));
    assert_eq!((health.status, &health.about[..]), (HealthStatus::Ok, &[Some(id("n2"))][..]));
    assert!(reasons(&health).starts_with("n2 is slow to store its copies"), "{}", reasons(&health));
}

#[test]
fn a_single_writer_blames_the_link_unless_the_disk_is_slow() {
    let said = |slow_commit_ms| {
        reasons(&health(3, &[], |n, node| match n {
            0 => node.slow_commit_ms = slow_commit_ms,
            2 => node.lagging.push(id("n0")),
            _ => {}
        }))
    };
    assert!(said(None).starts_with("copies from n2 to n0 are slow"), "{}", said(None));
    assert!(said(Some(300)).contains("n0 is slow to store its copies"), "{}", said(Some(300)));
}

#[test]
fn a_slow_disk_is_named() {
    let health = health(3, &[], |n, node| node.slow_commit_ms = (n == 2).then_some(300));
    assert_eq!((health.status, &health.about[..]), (HealthStatus::Degraded, &[Some(id("n2"))][..]));
    assert!(
        reasons(&health).starts_with("the disk of n2 is slow: a commit takes 300 ms"),
        "{}",
        reasons(&health)
    );
}

#[test]
fn a_relay_that_the_majority_depends_on_is_named() {
    let behind_nat = |members, from: usize, relays: &'static [&str]| {
        health(members, &[], move |n, node| {
            node.relays = relays.iter().filter(|_| n >= from).map(|relay| id(relay)).collect();
        })
    };
    let warned = behind_nat(3, 1, &["n0"]);
    assert_eq!(warned.status, HealthStatus::Ok);
    assert!(reasons(&warned).starts_with("n0 is the only relay for n1, n2:"), "{warned:?}");
    assert_eq!(reasons(&behind_nat(3, 2, &["n0", "n1"])), "", "two relays");
    assert_eq!(reasons(&behind_nat(5, 4, &["n0"])), "", "three of five do without it");
}

#[test]
fn a_dead_member_is_not_to_be_forgotten_while_chunks_are_missing() {
    let said = health(3, &[1], |_, node| node.missing = 1).reasons.join("\n");
    assert!(said.contains("kepler disk adopt") && !said.contains("forget"), "{said}");
}

#[test]
fn damage_is_suspected_unless_members_that_are_down_explain_the_loss() {
    assert!(!health(5, &[], |_, _| ()).may_have_damage);
    assert!(health(5, &[], |n, node| node.comparing = n == 1).may_have_damage);
    assert!(health(5, &[0, 1], |_, node| node.missing = 1).may_have_damage);
    assert!(!health(5, &[0, 1, 2], |_, node| node.missing = 1).may_have_damage);
    let coded = Roster { redundancy: Some("2+1".parse().unwrap()), ..roster(5, 3) };
    assert!(health_of(&coded, &[0], |_, node| node.missing = 1).may_have_damage);
    assert!(!health_of(&coded, &[0, 1], |_, node| node.missing = 1).may_have_damage);
}

#[test]
fn one_dead_of_three_degrades_and_is_named() {
    let health = health(3, &[1], |_, _| ());
    assert_eq!((health.status, health.reasons[0].as_str()), (HealthStatus::Degraded, "n1 is dead"));
    assert!(health.reasons[1].ends_with("kepler cluster forget n1"), "{health:?}");
    assert_eq!(health.about, [Some(id("n1")); 2]);
}

#[test]
fn a_chunk_without_a_copy_is_worse_than_one_with_one_which_is_worse_than_one_that_lacks_one() {
    let status = |missing, single, under| {
        let change = move |n: usize, node: &mut NodeHealth| {
            if n == 0 {
                (node.missing, node.single_copy, node.under_replicated) = (missing, single, under);
            }
        };
        let health = health(4, &[], change);
        (health.status, reasons(&health))
    };
    assert_eq!(
        status(0, 0, 1),
        (HealthStatus::Degraded, "1 chunk is not on every node that should have a copy".into())
    );
    assert_eq!(status(0, 1, 1), (HealthStatus::AtRisk, "1 chunk has only one reachable copy".into()));
    let (worst, why) = status(2, 1, 3);
    assert_eq!(worst, HealthStatus::Unavailable);
    let order: Vec<&str> = why.lines().map(|line| &line[..10]).collect();
    assert_eq!(order, ["2 chunks h", "1 chunk ha", "2 chunks a"], "the worst first");
}

/// Each owner reports the chunks that it lacks, but the successor of a dead owner may not know a chunk.
#[test]
fn a_chunk_that_several_owners_lack_counts_once_whoever_knows_of_it() {
    let [a, b, c] = [1, 2, 3].map(|n| ChunkId::of(kepler_types::chunk::Codec::Raw, &[n]));
    let lacking = move |n: usize, node: &mut NodeHealth| {
        let (lost, fetching) = match n {
            0 => (vec![], vec![]),
            1 => (vec![a, b], vec![c]),
            2 => (vec![a], vec![b, c]),
            _ => (vec![b], vec![]),
        };
        (node.missing, node.under_replicated) = (lost.len() as u64, fetching.len() as u64);
        (node.lost, node.fetching) = (lost, fetching);
    };
    let all_up = health(4, &[], lacking);
    assert_eq!((all_up.missing, all_up.under_replicated), (2, 1), "{all_up:?}");
    assert!(all_up.reasons[0].starts_with("2 chunks have no intact copy left on any node"), "{all_up:?}");
    assert!(!reasons(&all_up).contains("start"), "{all_up:?}");
    let one_down = health(4, &[0], lacking);
    assert_eq!(one_down.missing, 2);
    assert!(one_down.reasons[0].contains("start the nodes that are down"), "{one_down:?}");

    // Beyond the lists, the count is at least that of any node, and includes no chunk twice.
    let many = health(3, &[], move |_, node| (node.missing, node.lost) = (10, vec![a, b]));
    assert_eq!(many.missing, 10);
    // With more nodes than owners, each knows only a part: eight nodes miss 3,000 chunks each, and three report each chunk.
    let spread = health(8, &[], |_, node| node.missing = 3_000);
    assert_eq!(spread.missing, 8_000);
}

#[test]
fn the_time_left_counts_who_stands_still() {
    let health = health(3, &[], |n, node| {
        node.under_replicated = [500_000, 100, 0][n];
        let (copies_per_second, bytes_per_second) = [(0, 0), (50, 50), (0, 0)][n];
        node.repair = Some(RepairProgress { lacking_bytes: 100, copies_per_second, bytes_per_second });
    });
    assert_eq!(health.repair_secs_left, Some(10_002), "500,100 chunks at 50 a second");
}

#[test]
fn two_silent_of_three_leave_no_majority_and_the_way_out_is_named() {
    let health = health(3, &[0, 2], |_, _| ());
    assert_eq!(health.status, HealthStatus::Unavailable);
    assert!(health.reasons[0].contains("kepler cluster forget --lost n0 n2"), "{health:?}");
    assert!(reasons(&health).contains("for all names"), "{health:?}");
}

#[test]
fn two_silent_of_five_leave_some_names_without_a_majority_and_the_roster_with_one() {
    let health = health(5, &[0, 1], |_, _| ());
    assert_eq!(health.status, HealthStatus::Unavailable);
    assert!(!reasons(&health).contains("forget --lost"), "{health:?}");
    let share = names_without_majority(&roster(5, 3), &[id("n0"), id("n1")].into());
    // Three of ten pairs of owners are these two in expectation.
    assert!((0.2..0.4).contains(&share), "{share}");
    assert_eq!(names_without_majority(&roster(5, 3), &[id("n4")].into()), 0.0);
    let all = names_without_majority(&roster(5, 3), &roster(5, 3).members.keys().copied().collect());
    assert!((all - 1.0).abs() < 1e-9, "{all}");
}

#[test]
fn too_few_members_for_the_copies_asked_for_is_said() {
    assert_eq!(health(1, &[], |_, _| ()).status, HealthStatus::AtRisk);
    assert_eq!(health(2, &[], |_, _| ()).status, HealthStatus::Degraded);
    let one = roster(1, 1);
    let (states, nodes) = ([(id("n0"), State::Alive)].into(), vec![NodeHealth::idle(id("n0"))]);
    let facts = Facts {
        roster: Some(&one),
        states: &states,
        successors: &NOBODY,
        standing: Ok(()),
        keys_at_risk: None,
        undecodable: &[],
        conditions: &NodeConditions::new(),
        keeps_history: false,
        joint_roster: None,
    };
    assert_eq!(judge(facts, nodes).status, HealthStatus::Ok, "one copy was asked for");
}

#[test]
fn that_a_leave_takes_copies_along_is_said_while_it_lasts() {
    for (members, status) in [(3, HealthStatus::Degraded), (4, HealthStatus::Ok)] {
        let roster = roster(members, 3);
        let state = |node: &NodeId| if *node == id("n1") { State::Leaving } else { State::Alive };
        let states = roster.members.keys().map(|node| (*node, state(node))).collect();
        let nodes = roster.members.keys().map(|node| NodeHealth::idle(*node)).collect();
        let health = judge(
            Facts {
                roster: Some(&roster),
                states: &states,
                successors: &NOBODY,
                standing: Ok(()),
                keys_at_risk: None,
                undecodable: &[],
                conditions: &NodeConditions::new(),
                keeps_history: false,
                joint_roster: None,
            },
            nodes,
        );
        assert_eq!(health.status, status, "{health:?}");
        let said = "once n1 has left, there are 2 copies of everything instead of 3: add nodes";
        assert_eq!(health.reasons.iter().any(|reason| reason == said), members == 3, "{health:?}");
    }
}

#[test]
fn a_member_that_is_alive_and_silent_counts_as_down() {
    let roster = roster(3, 3);
    let states = roster.members.keys().map(|node| (*node, State::Alive)).collect();
    let nodes = vec![NodeHealth::idle(id("n0")), NodeHealth::silent(id("n1")), NodeHealth::silent(id("n2"))];
    let facts = Facts {
        roster: Some(&roster),
        states: &states,
        successors: &NOBODY,
        standing: Ok(()),
        keys_at_risk: None,
        undecodable: &[],
        conditions: &NodeConditions::new(),
        keeps_history: false,
        joint_roster: None,
    };
    let health = judge(facts, nodes);
    assert_eq!(health.status, HealthStatus::Unavailable, "{health:?}");
}

/// One of two members lost its disk. Its blank successor answers, but the other member has no majority to admit it.
#[test]
fn the_successor_of_a_lost_disk_is_no_part_of_a_majority() {
    for (factor, down) in [(2, None), (3, Some(2))] {
        let roster = roster(factor, u8::try_from(factor).unwrap());
        let mut nodes: Vec<NodeHealth> = roster.members.keys().map(|node| NodeHealth::idle(*node)).collect();
        let mut states: BTreeMap<NodeId, State> =
            roster.members.keys().map(|node| (*node, State::Alive)).collect();
        states.insert(id("n1"), State::Joining);
        if let Some(down) = down {
            nodes[down] = NodeHealth::silent(id("n2"));
            states.insert(id("n2"), State::Dead);
        }
        let judged = |successors: &BTreeSet<NodeId>| {
            let facts = Facts {
                roster: Some(&roster),
                states: &states,
                successors,
                standing: Ok(()),
                keys_at_risk: None,
                undecodable: &[],
                conditions: &NodeConditions::new(),
                keeps_history: false,
                joint_roster: None,
            };
            judge(facts, nodes.clone())
        };
        let health = judged(&[id("n1")].into());
        assert_eq!(health.status, HealthStatus::Unavailable, "{health:?}");
        assert!(reasons(&health).contains("forget --lost n1"), "{health:?}");
        let itself = judged(&NOBODY);
        assert!(!reasons(&itself).contains("forget"), "it is the member itself, after a restart: {itself:?}");
        assert_eq!(itself.status, HealthStatus::Unavailable, "until it is ready it has no vote: {itself:?}");
        states.insert(id("n1"), State::Alive);
        let facts = Facts {
            roster: Some(&roster),
            states: &states,
            successors: &NOBODY,
            standing: Ok(()),
            keys_at_risk: None,
            undecodable: &[],
            conditions: &NodeConditions::new(),
            keeps_history: false,
            joint_roster: None,
        };
        assert_eq!(
            judge(facts, nodes).status,
            if down.is_some() { HealthStatus::Degraded } else { HealthStatus::Ok }
        );
    }
}

#[test]
fn who_is_not_admitted_cannot_say_more_than_that() {
    let states = [(id("a"), State::Joining)].into();
    let facts = Facts {
        roster: None,
        states: &states,
        successors: &NOBODY,
        standing: Err("no seed answers"),
        keys_at_risk: None,
        undecodable: &[],
        conditions: &NodeConditions::new(),
        keeps_history: false,
        joint_roster: None,
    };
    let health = judge(facts, vec![NodeHealth::idle(id("a"))]);
    assert_eq!(health.status, HealthStatus::Unavailable);
    assert!(health.reasons[0].contains("no seed answers"), "{health:?}");
}

#[test]
fn pauses_old_debts_and_the_breaker_degrade() {
    let status = |change: fn(&mut NodeHealth)| {
        let health = health(3, &[], move |_, node| change(node));
        (health.status, reasons(&health))
    };
    assert_eq!(status(|n| n.paused = true).0, HealthStatus::Degraded);
    assert_eq!(status(|n| n.scrub.paused = true).0, HealthStatus::Degraded);
    let (suspended, why) = status(|n| n.breaker = true);
    assert_eq!(suspended, HealthStatus::Degraded);
    assert!(why.starts_with("garbage collection is suspended on n0, n1, n2 while"), "{why}");
    let (fresh, why) = status(|n| (n.queue_depth, n.queue_oldest_secs) = (1, Some(5)));
    assert_eq!(fresh, HealthStatus::Ok);
    assert!(why.starts_with("3 copies are queued"), "said from the first moment: {why}");
    let (status, why) = status(|n| (n.queue_depth, n.queue_oldest_secs) = (1, Some(61)));
    assert_eq!(
        (status, why.as_str()),
        (HealthStatus::Degraded, "3 copies are queued for other nodes, the oldest for 61 s")
    );
}

#[test]
fn whom_to_ask_is_the_roster_and_whoever_is_here() {
    let roster = roster(2, 3);
    let states = [
        (id("n0"), State::Dead),
        (id("new"), State::Joining),
        (id("old"), State::Left),
        (id("gone"), State::Dead),
    ];
    let asked: Vec<NodeId> = members(Some(&roster), &states.into()).into_iter().collect();
    assert_eq!(asked, [id("n0"), id("n1"), id("new")]);
}

#[test]
fn keys_that_a_change_of_the_cluster_key_would_end_are_no_small_thing() {
    let (roster, states) = (roster(1, 1), BTreeMap::new());
    let facts = Facts {
        roster: Some(&roster),
        states: &states,
        successors: &NOBODY,
        standing: Ok(()),
        keys_at_risk: Some(KeyRisk::EarlierClusterKey),
        undecodable: &[],
        conditions: &NodeConditions::new(),
        keeps_history: false,
        joint_roster: None,
    };
    assert!(judge(facts, vec![]).reasons.iter().any(|reason| reason.contains("an earlier CLUSTER_KEY")));
}

/// The health of a cluster whose members all answer, with the hosts that `host` describes.
fn with_hosts(members: usize, host: impl Fn(usize) -> kepler_api::HostStatus) -> Health {
    health(members, &[], |n, node| node.host = Some(host(n)))
}

#[test]
fn the_clock_that_disagrees_with_the_majority_is_named() {
    let clocks = |offsets: &[i64]| {
        with_hosts(offsets.len(), |n| kepler_api::HostStatus {
            clock_offset_ms: offsets[n],
            ..Default::default()
        })
    };
    assert_eq!(clocks(&[0, 59_000, -900]).status, HealthStatus::Ok);
    let asked_is_wrong = clocks(&[0, 7_200_000, 7_200_300]);
    assert_eq!(
        (asked_is_wrong.status, &asked_is_wrong.about),
        (HealthStatus::Degraded, &vec![Some(id("n0"))])
    );
    assert!(reasons(&asked_is_wrong).contains("clock of n0 is 2 hours behind"), "{asked_is_wrong:?}");
    assert!(reasons(&clocks(&[0, 300_000])).contains("clocks of n0, n1 differ by 5 minutes"));
}

#[test]
fn a_node_with_an_unset_clock_blames_no_other() {
    let health = health(3, &[1, 2], |_, node| node.clock_unset = true);
    assert_eq!((health.status, &health.about), (HealthStatus::Unavailable, &vec![Some(id("n0"))]));
    assert!(reasons(&health).contains("clock of n0 is not set"), "{health:?}");
}

#[test]
fn nodes_on_one_machine_are_named_until_they_share_a_zone() {
    let named = |kernels: [u64; 4], addrs: [u8; 4], zones: [&str; 4]| {
        let health = with_hosts(4, |n| kepler_api::HostStatus {
            kernel: Some(kernels[n]),
            addr: Some([10, 0, 0, addrs[n]].into()),
            zone: Some(zones[n].to_owned()).filter(|zone| !zone.is_empty()),
            ..Default::default()
        });
        health.host_findings.into_iter().flat_map(|finding| finding.nodes).collect::<Vec<_>>()
    };
    let pair = [id("n0"), id("n1")];
    assert_eq!(named([1, 1, 2, 3], [1, 2, 3, 4], [""; 4]), pair, "two containers");
    assert_eq!(named([1, 1, 2, 3], [1, 1, 3, 4], ["a", "b", "c", "d"]), pair);
    assert_eq!(named([1; 4], [1, 1, 3, 4], [""; 4]), pair);
    assert_eq!(named([1, 1, 2, 3], [1, 1, 3, 4], ["a", "a", "", ""]), []);
    assert_eq!(named([1, 2, 3, 4], [1; 4], [""; 4]), [], "one private address in several homes");
    assert_eq!(named([1; 4], [1; 4], [""; 4]), [], "a development cluster");
}

#[test]
fn differing_tokens_degrade_a_cluster_unless_one_works_everywhere() {
    let tokens = |lists: [&[u32]; 3]| {
        let health =
            with_hosts(3, |n| kepler_api::HostStatus { tokens: lists[n].to_vec(), ..Default::default() });
        (health.status, health.host_findings.len())
    };
    assert_eq!(tokens([&[1, 2], &[2, 1], &[]]), (HealthStatus::Ok, 0));
    assert_eq!(tokens([&[1], &[1, 2], &[1]]), (HealthStatus::Ok, 1));
    assert_eq!(tokens([&[1], &[1], &[2]]), (HealthStatus::Degraded, 1));
}

#[test]
fn a_member_whose_absence_stops_the_sweep_of_history_is_reported() {
    for (factor, keeps_history, expected) in
        [(1, true, true), (2, true, true), (3, true, false), (2, false, false)]
    {
        let roster = roster(3, factor);
        let states = [(id("n0"), State::Alive), (id("n1"), State::Alive), (id("n2"), State::Dead)].into();
        let nodes =
            vec![NodeHealth::idle(id("n0")), NodeHealth::idle(id("n1")), NodeHealth::silent(id("n2"))];
        let facts = Facts {
            roster: Some(&roster),
            joint_roster: None,
            states: &states,
            successors: &NOBODY,
            standing: Ok(()),
            keys_at_risk: None,
            undecodable: &[],
            conditions: &NodeConditions::new(),
            keeps_history,
        };
        assert_eq!(reasons(&judge(facts, nodes)).contains("history may not expire"), expected, "{factor}");
    }
}

#[test]
fn a_catalog_that_cannot_be_read_is_reported_and_hides_nothing_worse() {
    let node: NodeId = "a".parse().unwrap();
    let mut health = Health::default();
    health.add_problems([unreadable_catalog(node, "disk I/O error")]);
    assert_eq!((health.status, &health.about[..]), (HealthStatus::Degraded, &[Some(node)][..]));
    assert!(health.reasons[0].starts_with("a cannot read its catalog (disk I/O error)"), "{health:?}");

    health.add_problems([HealthProblem::new(ProblemKind::MARGIN, HealthStatus::AtRisk, "worse")]);
    assert_eq!((health.status, health.reasons[0].as_str()), (HealthStatus::AtRisk, "worse"));
    assert_eq!(health.about, [None, Some(node)]);
}

#[test]
fn forgetting_a_member_needs_a_majority_of_the_roster() {
    let why = |members, up: &[&str], node| {
        why_not_forgettable(&roster(members, 3), &up.iter().copied().map(id).collect(), &id(node))
    };
    assert!(why(2, &["n0"], "n1").unwrap().ends_with("forget --lost n1"));
    assert!(why(4, &["n0", "n1"], "n3").unwrap().ends_with("forget --lost n2 n3"));
    assert_eq!(why(3, &["n0", "n1"], "n2"), None);
    assert_eq!(why(2, &["n0"], "stranger"), None);
}

#[test]
fn a_silent_member_may_hold_more_than_fits_without_the_forgotten_one() {
    let mut roster = roster(5, 2);
    for small in ["n2", "n3", "n4"] {
        roster.members.get_mut(&id(small)).unwrap().capacity = 1 << 20;
    }
    let why = |gone: &str, answered: &str, bytes: u64| {
        let load = kepler_types::wire::Load { used: bytes, ..Default::default() };
        why_needed(&roster, &[id(gone)].into(), &ClusterRoom::new([(id(answered), load)].into()))
    };
    assert_eq!(why("n0", "n1", 1_000), None);
    assert!(why("n0", "n1", 1 << 29).unwrap().contains("are too small"));
    assert!(why("n0", "n2", 0).unwrap().contains("n1 does not say"));
    assert_eq!(why("n4", "n2", 0), None);
}

#[test]
fn a_repair_that_lacks_room_names_its_size_and_the_machine_to_start() {
    let condition = NodeCondition { is_repair_out_of_room: true, ..NodeCondition::default() };
    let health = health_with(&roster(4, 3), &[3], &[(id("n0"), condition)].into(), |at, node| {
        node.under_replicated = 2;
        node.repair = Some(RepairProgress { lacking_bytes: 1 << 20, ..RepairProgress::default() });
        if at == 0 {
            node.room_left = Some(0);
        }
    });
    let said = health.reasons.join("\n");
    assert!(
        said.contains(
            "3.0 MiB for 6 chunks, and has stopped because it may use only half of the free space on n0. Start n3,"
        ),
        "{said}"
    );
    assert!(said.contains("First start n3, since n0"), "{said}");
}

#[test]
fn a_leftover_new_cluster_setting_is_a_note() {
    let condition = NodeCondition { has_new_cluster_setting: true, ..NodeCondition::default() };
    let health = health_with(&roster(3, 3), &[], &[(id("n1"), condition)].into(), |_, _| ());
    let note = health.problems.iter().find(|problem| problem.kind.as_str() == "new-cluster-set").unwrap();
    assert_eq!(note.node, Some(id("n1")));
    assert!(!note.is_fault());
}
