//! Which peers `n0` finds much slower than the quickest majority.

use super::*;

type Answer = fn(&mut Link, Instant, Duration);

const PING: Answer = Link::handle_ping;
const COPY: Answer = Link::handle_small_copy;
const NONE: [usize; 0] = [];

impl Home {
    /// Each peer answers once a second, after its milliseconds. Returns the slower ones.
    fn slower_after(&mut self, seconds: u32, answer: Answer, millis: &[u64]) -> Vec<usize> {
        for _ in 0..seconds {
            for (link, millis) in self.links[1..].iter_mut().zip(millis) {
                answer(link, self.now, Duration::from_millis(*millis));
            }
            self.after(1);
            for (index, link) in self.links.iter_mut().enumerate() {
                link.set_slower(self.monitor.is_slower(&id(index)));
            }
        }
        (0..self.links.len()).filter(|index| self.links[*index].is_slower()).collect()
    }
}

#[test]
fn only_peers_far_behind_the_quickest_majority_are_slower() {
    let table: [(Answer, &[u64], &[usize]); 9] = [
        (PING, &[1, 50], &[2]),
        (PING, &[1, 8], &[]),
        (PING, &[40, 80], &[]),
        (PING, &[50], &[]),
        (PING, &[1, 50, 50], &[]),
        (PING, &[50, 1, 1, 50], &[1, 4]),
        (COPY, &[2, 30], &[2]),
        (COPY, &[2, 15], &[]),
        (COPY, &[30, 60], &[]),
    ];
    for (answer, millis, slower) in table {
        assert_eq!(Home::of(millis.len() + 1).slower_after(20, answer, millis), slower, "{millis:?}");
    }
}

#[test]
fn noise_makes_no_equal_peer_slower() {
    for answer in [PING, COPY] {
        let mut home = Home::of(3);
        assert_eq!(home.slower_after(10, answer, &[1, 300]), NONE, "a slow start");
        for _ in 0..100 {
            answer(&mut home.links[2], home.now, TICK);
        }
        assert_eq!(home.slower_after(1, answer, &[]), NONE, "one pause has delayed many requests");
        assert_eq!(home.slower_after(20, answer, &[300, 300]), NONE, "all are busy");
        for _ in 0..5 {
            home.slower_after(1, answer, &[1, 1]);
            assert_eq!(home.slower_after(50, answer, &[1, 300]), NONE, "it is quick now and then");
        }
    }
    let mut one_machine = Home { address: [127, 0, 0, 1], ..Home::of(3) };
    assert_eq!(one_machine.slower_after(20, PING, &[1, 50]), NONE);
}

#[test]
fn a_peer_stays_slower_under_load_until_it_answers_quickly_or_is_needed() {
    let mut home = Home::of(3);
    home.slower_after(20, PING, &[1, 50]);
    assert_eq!(home.slower_after(20, PING, &[40, 90]), [2]);
    assert_eq!(home.slower_after(1, PING, &[1, 1]), NONE);
    assert_eq!(home.slower_after(120, PING, &[1, 50]), [2]);
    home.states[1] = State::Dead;
    assert_eq!(home.slower_after(1, PING, &[]), NONE);
}

#[test]
fn a_disk_is_not_slower_than_an_equal_one_here_or_by_old_figures() {
    let mut home = Home::of(3);
    home.disk.usual_commit = Some(Duration::from_millis(30));
    assert_eq!(home.slower_after(20, COPY, &[2, 30]), NONE);
    home.disk.usual_commit = Some(Duration::from_millis(2));
    assert_eq!(home.slower_after(1, COPY, &[]), [2]);
    assert_eq!(home.slower_after(600, COPY, &[]), NONE);
}

#[test]
fn a_peer_gets_more_pings_only_until_it_is_known_to_be_slower() {
    let mut home = Home::of(3);
    let mut pings_in = |seconds| {
        home.slower_after(seconds, PING, &[1, 50]);
        home.sent.drain(..).filter(|ping| ping.to == id(2)).count()
    };
    assert_eq!(pings_in(10), 10);
    pings_in(10);
    assert_eq!(pings_in(10), 2);
}
