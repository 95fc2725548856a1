mod slower_peers;

use kepler_catalog::roster::{Constants, Entry};
use kepler_testkit::samples::member;
use kepler_types::fitness::Fitness::{CutOff, Fit, HungDisk, SlowDisk, SlowLinks};
use kepler_types::identity::{ClusterId, DatabaseId};
use kepler_types::link::Direction;
use kepler_types::view::State;

use super::*;

const FAST: Speed = Speed { commit: Some(Duration::from_millis(5)), bytes_per_second: Some(100_000_000) };

fn id(index: usize) -> NodeId {
    format!("n{index}").parse().unwrap()
}

/// The node `n0` among its peers, second by second.
struct Home {
    monitor: FitnessMonitor,
    now: Instant,
    roster: Roster,
    states: Vec<State>,
    /// The address of every member.
    address: [u8; 4],
    /// What the peers say of themselves.
    verdicts: Vec<(NodeId, Fitness)>,
    links: Vec<Link>,
    disk: DiskObservations,
    /// How a peer answers a ping. Without an answer the ping times out.
    answer: fn(Ping) -> Option<Speed>,
    timeouts: Vec<(Instant, NodeId)>,
    sent: Vec<Ping>,
}

impl Home {
    fn of(members: usize) -> Self {
        let entry = Entry { key: [0; 32], database: DatabaseId([0; 16]), zone: None, capacity: 1 };
        let constants = Constants {
            cluster: ClusterId([1; 16]),
            reference_capacity: 1,
            replication_factor: 3,
            history: None,
        };
        let roster = Roster {
            number: 1,
            arrangement: Default::default(),
            constants,
            members: (0..members).map(|index| (id(index), entry.clone())).collect(),
            redundancy: None,
        };
        Self {
            monitor: FitnessMonitor::new(id(0), Instant::ZERO),
            now: Instant::ZERO,
            roster,
            states: vec![State::Alive; members],
            address: [192, 0, 2, 1],
            verdicts: Vec::new(),
            links: vec![Link::default(); members],
            disk: DiskObservations::default(),
            answer: |_| Some(FAST),
            timeouts: Vec::new(),
            sent: Vec::new(),
        }
    }

    fn after(&mut self, seconds: u32) -> Fitness {
        for _ in 0..seconds {
            self.now += TICK;
            let now = self.now;
            for (_, peer) in self.timeouts.extract_if(.., |(due, _)| *due <= now) {
                self.monitor.handle_ping_result(now, peer, None);
            }
            let view = View::without_ring(self.states.iter().enumerate().map(|(index, state)| {
                let mut member = member(id(index).as_str(), *state);
                member.metadata.addr = self.address.into();
                member
            }));
            let view = view.with_fitness(self.verdicts.iter().copied());
            let link = |peer: NodeId| self.links[peer.as_str()[1..].parse::<usize>().unwrap()];
            let roster = Some(&self.roster);
            self.monitor.handle_tick(&Observations {
                now,
                view: &view,
                roster,
                link: &link,
                disk: self.disk,
            });
            while let Some(ping) = self.monitor.poll_ping() {
                self.sent.push(ping);
                match (self.answer)(ping) {
                    Some(speed) => self.monitor.handle_ping_result(now, ping.to, Some(speed)),
                    None => self.timeouts.push((now + PING_WITHIN, ping.to)),
                }
            }
        }
        self.monitor.fitness()
    }

    /// Lets ten seconds pass after each of `count` transfers at the links' present rates.
    fn after_transfers(&mut self, count: u32) -> Fitness {
        for _ in 0..count {
            self.links[1].unthrottled_mut().end();
            self.links[1].unthrottled_mut().begin(self.now);
            self.after(10);
        }
        self.monitor.fitness()
    }
}

fn link(bytes_per_second: u64, round_trip_millis: u64) -> Link {
    let mut link = Link::default();
    link.handle_ping(Instant::ZERO, Duration::from_millis(round_trip_millis));
    link.unthrottled_mut().begin(Instant::ZERO);
    link.unthrottled_mut().add(Instant::ZERO + TICK, bytes_per_second);
    link
}

#[test]
fn a_hung_disk_makes_a_node_unfit_until_it_has_worked_for_half_a_minute() {
    let mut home = Home::of(3);
    home.disk.is_stalled = true;
    assert_eq!(home.after(11), HungDisk);
    home.disk.is_stalled = false;
    assert_eq!(home.after(20), HungDisk);
    home.disk.is_stalled = true;
    home.after(1);
    home.disk.is_stalled = false;
    assert_eq!([home.after(29), home.after(1)], [HungDisk, Fit], "a relapse begins the wait again");
}

#[test]
fn a_very_slow_disk_is_unfit_only_while_the_others_can_do_without_it() {
    let mut home = Home::of(3);
    home.disk.is_stalled = true;
    home.disk.is_stalled_but_commits = true;
    assert_eq!(home.after(30), HungDisk);
    home.states[2] = State::Dead;
    assert_eq!(home.after(1), SlowDisk);
    home.states[2] = State::Alive;
    home.verdicts.push((id(2), SlowDisk));
    assert_eq!(home.after(60), SlowDisk, "two slow disks do not take turns");
    home.disk.is_stalled_but_commits = false;
    assert_eq!(home.after(11), HungDisk, "no wait helps once commits do not end");
}

#[test]
fn a_needed_node_is_fit_as_soon_as_it_is_cured() {
    let mut home = Home::of(2);
    home.disk.is_stalled = true;
    assert_eq!(home.after(60), HungDisk);
    home.disk.is_stalled = false;
    assert_eq!(home.after(1), Fit);

    home.answer = |_| None;
    home.verdicts.push((id(1), CutOff));
    assert_eq!(home.after(20), CutOff);
    home.answer = |_| Some(FAST);
    assert_eq!(home.after(7), Fit);
}

#[test]
fn a_disk_that_spins_up_for_15_seconds_is_fit() {
    let mut home = Home::of(3);
    for _ in 0..3 {
        // The first nine seconds of a commit are no stall.
        home.after(9);
        home.disk.is_stalled = true;
        assert_eq!(home.after(7), Fit);
        home.disk.is_stalled = false;
    }
}

#[test]
fn a_node_is_cut_off_only_if_a_majority_gossips_and_does_not_answer() {
    use State::{Alive, Dead, Suspect};
    let none: fn(Ping) -> Option<Speed> = |_| None;
    let only_n1: fn(Ping) -> Option<Speed> = |ping| (ping.to == id(1)).then_some(FAST);
    for (situation, peers, answer, fitness, unreached) in [
        ("a firewall", &[Alive, Alive][..], none, CutOff, 2),
        ("one broken link", &[Alive, Alive], only_n1, Fit, 1),
        ("the link to the last peer is broken", &[Alive, Dead], none, CutOff, 1),
        ("the others are off", &[Dead, Dead], none, Fit, 0),
        ("the others are frozen", &[Suspect, Suspect], none, Fit, 0),
        ("a cluster of one", &[], none, Fit, 0),
    ] {
        let mut home = Home::of(peers.len() + 1);
        home.disk.is_idle = true;
        home.after(1);
        home.states[1..].copy_from_slice(peers);
        home.answer = answer;
        assert_eq!((home.after(25), home.monitor.unreached().len()), (fitness, unreached), "{situation}");
    }
}

#[test]
fn one_answer_ends_the_refusals_before_the_node_is_fit_again() {
    let mut home = Home::of(3);
    home.answer = |_| None;
    assert_eq!(home.after(20), CutOff);
    home.answer = |_| Some(FAST);
    assert_eq!((home.after(6), home.monitor.unreached().len()), (CutOff, 0));
    assert_eq!(home.after(30), Fit);
}

#[test]
fn a_path_that_loses_large_packets_cuts_a_node_off() {
    let mut home = Home::of(3);
    home.answer = |ping| (!ping.is_padded).then_some(FAST);
    assert_eq!([home.after(60), home.after(15), home.after(120)], [Fit, CutOff, CutOff]);
}

#[test]
fn pings_that_are_lost_on_a_full_link_or_during_an_own_pause_prove_nothing() {
    let mut busy = Home::of(3);
    busy.answer = |_| None;
    for _ in 0..20 {
        let now = busy.now;
        busy.links.iter_mut().for_each(|link| link.half_mut(Direction::Send).moved = Some(now));
        assert_eq!(busy.after(3), Fit);
    }

    let mut starved = Home::of(3);
    starved.answer = |_| None;
    starved.disk.is_stalled = true;
    for _ in 0..20 {
        starved.now += 3 * PING_WITHIN;
        assert_eq!((starved.after(3), starved.monitor.unreached().len()), (Fit, 0));
    }
}

#[test]
fn a_disk_is_slow_only_beside_much_faster_ones() {
    const SLOW: Speed = Speed { commit: Some(Duration::from_millis(300)), ..FAST };
    let fast: fn(Ping) -> Option<Speed> = |_| Some(FAST);
    for (situation, members, is_slow, answer, fitness) in [
        ("a worn SD card", 3, true, fast, SlowDisk),
        ("equal machines under load", 3, true, |_| Some(SLOW), Fit),
        ("peers of unknown speed", 3, true, |_| Some(Speed::default()), Fit),
        ("some fast commits", 3, false, fast, Fit),
        ("a cluster of one", 1, true, fast, Fit),
    ] {
        let mut home = Home::of(members);
        home.disk = DiskObservations { usual_commit: Some(Duration::from_millis(900)), is_slow, ..home.disk };
        home.answer = answer;
        assert_eq!([home.after(15), home.after(15)], [Fit, fitness], "{situation}");
    }
}

#[test]
fn links_are_slow_only_if_all_are_and_the_peers_have_much_faster_ones() {
    const SLOW: Speed = Speed { bytes_per_second: Some(500_000), ..FAST };
    let fast: fn(Ping) -> Option<Speed> = |_| Some(FAST);
    let weak = link(250_000, 2);
    for (situation, links, answer, fitness) in [
        ("weak Wi-Fi", [weak, weak], fast, SlowLinks),
        ("a peer has weak Wi-Fi", [weak, link(100_000_000, 1)], fast, Fit),
        ("an unmeasured link", [weak, Link::default()], fast, Fit),
        ("all have weak Wi-Fi", [weak, weak], |_| Some(SLOW), Fit),
        ("another home", [link(250_000, 40); 2], fast, Fit),
        ("Fast Ethernet beside gigabit", [link(9_000_000, 1); 2], fast, Fit),
    ] {
        let mut home = Home::of(3);
        home.links[1..].copy_from_slice(&links);
        home.answer = answer;
        assert_eq!(home.after_transfers(3), fitness, "{situation}");
    }
}

#[test]
fn a_bad_disk_of_the_only_peer_is_not_taken_for_a_slow_link() {
    for of_peer in [HungDisk, SlowDisk] {
        let mut home = Home::of(2);
        home.links.fill(link(250_000, 2));
        home.verdicts.push((id(1), of_peer));
        assert_eq!(home.after_transfers(3), Fit);
    }
}

#[test]
fn a_very_slow_disk_is_noticed_sooner() {
    let mut home = Home::of(3);
    home.disk = DiskObservations { usual_commit: Some(2 * TICK), is_slow: true, ..home.disk };
    assert_eq!([home.after(5), home.after(5)], [Fit, SlowDisk]);
}

#[test]
fn gossip_pauses_after_ten_minutes_without_a_commit_if_the_others_suffice() {
    use State::{Alive, Dead};
    for (situation, peers, is_stalled_but_commits, pauses) in [
        ("one of three", &[Alive, Alive][..], false, true),
        ("commits still end", &[Alive, Alive], true, false),
        ("one of two", &[Alive], false, false),
        ("another is off", &[Alive, Dead], false, false),
        ("the last one", &[Dead, Dead], false, false),
    ] {
        let mut home = Home::of(peers.len() + 1);
        home.states[1..].copy_from_slice(peers);
        home.disk = DiskObservations { is_stalled: true, is_stalled_but_commits, ..home.disk };
        home.after(590);
        assert!(!home.monitor.pauses_gossip(), "{situation}");
        home.after(20);
        assert_eq!(home.monitor.pauses_gossip(), pauses, "{situation}");
        home.disk = DiskObservations::default();
        home.after(1);
        assert!(!home.monitor.pauses_gossip(), "{situation}");
    }
}

#[test]
fn one_slow_transfer_proves_nothing_and_old_ones_expire() {
    let mut home = Home::of(3);
    home.links.fill(link(250_000, 2));
    home.after_transfers(1);
    assert_eq!(home.after(20), Fit);
    assert_eq!([home.after_transfers(3), home.after(300), home.after(400)], [SlowLinks, SlowLinks, Fit]);
}

#[test]
fn an_idle_node_pads_one_ping_a_minute_for_each_peer() {
    let mut home = Home::of(3);
    home.disk.is_idle = true;
    home.after(601);
    let padded = home.sent.iter().filter(|ping| ping.is_padded).count();
    assert_eq!((home.sent.len(), padded), (2 * 41, 2 * 10));
}

#[test]
fn many_peers_are_pinged_in_turn_and_none_is_left_out() {
    let peers = 3 * pings::AT_ONCE;
    let mut home = Home::of(peers + 1);
    home.answer = |_| None;
    home.after(4);
    assert_eq!(home.sent.len(), pings::AT_ONCE);
    assert_eq!((home.after(60), home.monitor.unreached().len()), (CutOff, peers));
}
