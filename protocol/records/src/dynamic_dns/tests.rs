use kepler_testkit::samples::member;
use kepler_types::fitness::Fitness;
use kepler_types::view::State;

use super::*;

const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;

fn node(letter: char) -> NodeId {
    letter.to_string().parse().unwrap()
}

fn failure(is_refusal: bool, retry_after_secs: u64) -> UpdateFailure {
    UpdateFailure { reason: "KO".to_owned(), is_refusal, retry_after_secs }
}

/// The nodes a, b and c, of which a and b are listed.
struct Homes {
    record: DynamicDnsRecord,
    claimants: [Claimant; 3],
    now: Instant,
    /// The nodes whose updates end with `failure`.
    failing: &'static str,
    failure: UpdateFailure,
    /// How all other updates end.
    answer: AcceptedUpdate,
    /// What the holder's lookups find.
    target: NameTarget,
}

impl Homes {
    fn new() -> Self {
        let nodes = vec![node('a'), node('b')];
        Self {
            record: DynamicDnsRecord::new(FollowSettings {
                nodes,
                every_secs: HOUR,
                ..FollowSettings::default()
            }),
            claimants: ['a', 'b', 'c'].map(node).map(Claimant::new),
            now: Instant::ZERO,
            failing: "",
            failure: failure(false, 0),
            answer: AcceptedUpdate::default(),
            target: NameTarget::Unknown,
        }
    }

    /// Lets time pass while only the nodes in `majority` reach each other. Returns the nodes that called, in order.
    fn run(&mut self, secs: u64, majority: &str) -> String {
        let majority: Vec<NodeId> = majority.chars().map(node).collect();
        let mut calls = String::new();
        let step = Duration::from_secs(5);
        for _ in 0..secs / step.as_secs() {
            for claimant in &mut self.claimants {
                let me = claimant.node;
                let alive = if majority.contains(&me) { majority.clone() } else { vec![me] };
                claimant.observe(&self.record, alive.len() > 1, self.now);
                if self.record.is_held_by(me) {
                    claimant.observe_name(self.target);
                }
                let id = self.record.update.map_or(0, |last| last + 1);
                let Some(claimed) = self.record.claim(id, claimant, &alive, self.now) else { continue };
                claimant.may_have_moved = false;
                let fails = self.failing.contains(me.as_str());
                let result = if fails { Err(self.failure.clone()) } else { Ok(self.answer.clone()) };
                self.record = claimed.finish(id, me, UnixMillis(0), result.clone());
                assert_eq!(self.record.clone().finish(id, me, UnixMillis(0), result), self.record);
                calls.push_str(me.as_str());
            }
            self.now += step;
        }
        calls
    }

    fn problem(&self, alive: char) -> Option<String> {
        self.record.status(&[node(alive)]).unwrap().problem
    }
}

#[test]
fn the_first_node_updates_once_in_each_period() {
    assert_eq!(Homes::new().run(DAY, "abc"), "a".repeat(24));
}

#[test]
fn a_name_that_is_right_is_updated_weekly_and_at_once_when_it_is_lost() {
    let mut homes = Homes { target: NameTarget::Here, ..Homes::new() };
    assert_eq!(homes.run(8 * DAY, "abc"), "aa");
    homes.target = NameTarget::Elsewhere;
    assert_eq!(homes.run(600, "abc"), "a");
}

#[test]
fn an_update_that_the_provider_calls_needless_is_repeated_daily() {
    let mut homes = Homes::new();
    homes.answer.was_needless = true;
    assert_eq!(homes.run(2 * DAY, "abc"), "aa");
    assert_eq!(homes.run(60, "bc"), "b", "a takeover does not wait");
}

#[test]
fn a_needless_update_delays_neither_a_wrong_name_nor_a_chosen_period() {
    let mut homes = Homes { target: NameTarget::Elsewhere, ..Homes::new() };
    homes.answer.was_needless = true;
    assert_eq!(homes.run(3 * HOUR, "abc"), "aaa");

    let mut homes = Homes::new();
    homes.answer.was_needless = true;
    homes.record.settings.every_secs = HOUR / 2;
    assert_eq!(homes.run(2 * HOUR, "abc"), "aaaa");
}

#[test]
fn a_doubt_is_a_problem_until_the_name_resolves_to_the_holder() {
    let mut homes = Homes::new();
    homes.answer.doubt = Some("an unknown answer".to_owned());
    assert_eq!(homes.run(600, "abc"), "a");
    assert_eq!(homes.problem('a').unwrap(), "an unknown answer");
    homes.record = homes.record.confirmed();
    assert_eq!(homes.problem('a'), None);
}

#[test]
fn only_public_addresses_of_one_family_are_compared() {
    let parse = |list: &str| list.split_whitespace().map(|ip| ip.parse().unwrap()).collect::<Vec<IpAddr>>();
    for (resolved, own, expected) in [
        ("192.0.2.1", "10.0.0.2 192.0.2.1", NameTarget::Here),
        ("192.0.2.9", "192.0.2.1", NameTarget::Elsewhere),
        ("192.0.2.1", "10.0.0.2 2001:db8::1", NameTarget::Unknown),
        ("10.0.0.2", "10.0.0.2 192.0.2.1", NameTarget::Unknown),
        ("", "192.0.2.1", NameTarget::Unknown),
    ] {
        assert_eq!(NameTarget::of(&parse(resolved), &parse(own)), expected, "{resolved} and {own}");
    }
}

#[test]
fn the_next_node_takes_over_and_a_steady_first_one_takes_the_name_back() {
    let mut homes = Homes::new();
    assert_eq!(homes.run(60, "abc"), "a");
    assert_eq!(homes.run(5, "bc"), "b");
    assert_eq!(homes.run(55, "abc"), "");
    assert_eq!(homes.run(600, "abc"), "a");
}

#[test]
fn a_node_that_is_cut_off_never_calls() {
    let mut homes = Homes::new();
    assert_eq!(homes.run(600, "ac"), "a");
    assert_eq!(homes.run(600, ""), "");
    assert_eq!(homes.run(600, "abc"), "a", "the holder may have a new address");
    assert_eq!(homes.run(DAY, ""), "");
    assert_eq!(homes.problem('c').unwrap(), "none of the listed nodes is alive");
}

#[test]
fn the_holder_corrects_an_update_that_arrived_late() {
    let mut homes = Homes::new();
    homes.claimants[0].observe(&homes.record, true, homes.now);
    homes.record = homes.record.claim(7, &homes.claimants[0], &[node('a')], homes.now).unwrap();
    assert_eq!(homes.run(20, "bc"), "", "the update of a may be under way");
    assert_eq!(homes.run(600, "bc"), "b");
    homes.record = homes.record.finish(7, node('a'), UnixMillis(0), Ok(AcceptedUpdate::default()));
    assert_eq!(homes.run(600, "bc"), "b");
}

#[test]
fn a_failing_node_goes_last_until_the_next_period() {
    let mut homes = Homes { failing: "a", ..Homes::new() };
    assert_eq!(homes.run(5, "abc"), "a");
    assert_eq!(homes.problem('a').unwrap(), "KO (called by a)");
    assert_eq!(homes.run(HOUR, "abc"), "b");
    assert_eq!(homes.problem('a'), None);
    homes.failing = "";
    assert_eq!(homes.run(HOUR, "abc"), "ba");
}

#[test]
fn failures_back_off_and_never_end_the_retries() {
    for (failure, most) in [(failure(false, 0), 54), (failure(true, 0), 6), (failure(false, 6 * HOUR), 4)] {
        let mut homes = Homes { failing: "ab", failure, ..Homes::new() };
        let calls = homes.run(DAY, "abc");
        assert!(calls.starts_with("abab") && calls.len() <= most, "{calls}");
        homes.failing = "";
        homes.run(DAY, "abc");
        assert_eq!(homes.record.holder, Some(node('a')));
    }
}

#[test]
fn partitions_and_restarts_cause_few_updates_and_end_at_the_first_node() {
    for seed in 0..10 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut homes = Homes::new();
        let mut calls = 0;
        for _ in 0..6 * HOUR / 40 {
            let restarted = &mut homes.claimants[random.usize(..3)];
            if random.u8(..4) == 0 {
                *restarted = Claimant::new(restarted.node);
            }
            calls += homes.run(40, ["abc", "ab", "ac", "bc", ""][random.usize(..5)]).len();
        }
        assert!(calls <= 10 + 6 * 12, "seed {seed}: {calls} updates in six hours");
        homes.run(40 * 60, "abc");
        assert_eq!(homes.record.holder, Some(node('a')), "seed {seed}");
    }
}

#[test]
fn a_flapping_first_node_never_delays_a_takeover() {
    let mut homes = Homes::new();
    for _ in 0..100 {
        homes.run(90, "abc");
        homes.run(30, "bc");
        assert_eq!(homes.record.holder, Some(node('b')));
    }
}

#[test]
fn an_unfit_node_is_eligible_only_if_no_listed_one_works() {
    for (of_a, of_b, eligible) in [
        (Fitness::HungDisk, State::Alive, "b"),
        (Fitness::CutOff, State::Suspect, "b"),
        (Fitness::SlowDisk, State::Alive, "ab"),
        (Fitness::CutOff, State::Dead, "a"),
    ] {
        let members = [member("a", State::Alive), member("b", of_b), member("c", State::Alive)];
        let view = View::without_ring(members).with_fitness([(node('a'), of_a)]);
        assert_eq!(Homes::new().record.eligible(&view), Vec::from_iter(eligible.chars().map(node)));
    }
}
