//! The virtual clock and the heap of what happens next.
//!
//! Events of one instant come in the order in which they were scheduled, so a run is a function of
//! its seed alone.
//!
//! A world either schedules the timers of its machines as events and calls [`ClockHeap::next`], or polls them and
//! calls [`ClockHeap::turn`].

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::time::Duration;

use kepler_types::time::Instant;

struct Entry<E> {
    at: Instant,
    order: u64,
    /// Boxed, as a heap moves its entries about.
    event: Box<E>,
}

impl<E> PartialEq for Entry<E> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<E> Eq for Entry<E> {}

impl<E> PartialOrd for Entry<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> Ord for Entry<E> {
    /// Reversed: the heap yields the greatest, and the earliest is wanted.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.order).cmp(&(self.at, self.order))
    }
}

/// What [`ClockHeap::turn`] found to be next.
#[derive(Debug, PartialEq, Eq)]
pub enum Turn<E> {
    /// The timer of this node is due.
    Timer(usize),
    /// A scheduled event.
    Event(E),
}

/// Events to come, and what time it is.
pub struct ClockHeap<E> {
    now: Instant,
    scheduled: u64,
    heap: BinaryHeap<Entry<E>>,
}

impl<E> Default for ClockHeap<E> {
    fn default() -> Self {
        Self::starting_at(Instant::ZERO)
    }
}

impl<E> ClockHeap<E> {
    /// An empty heap whose clock shows `now`.
    pub const fn starting_at(now: Instant) -> Self {
        Self { now, scheduled: 0, heap: BinaryHeap::new() }
    }

    /// Virtual time: when the event taken last happened.
    pub const fn now(&self) -> Instant {
        self.now
    }

    /// Schedules an event; one in the past happens now.
    pub fn at(&mut self, at: Instant, event: E) {
        self.scheduled += 1;
        self.heap.push(Entry { at: at.max(self.now), order: self.scheduled, event: Box::new(event) });
    }

    /// Schedules an event `delay` from now.
    pub fn after(&mut self, delay: Duration, event: E) {
        self.at(self.now + delay, event);
    }

    /// Takes the next event and moves the clock to it, unless it is later than `until`.
    pub fn next(&mut self, until: Instant) -> Option<E> {
        if self.heap.peek()?.at > until {
            return None;
        }
        let entry = self.heap.pop()?;
        self.advance_to(entry.at);
        Some(*entry.event)
    }

    /// Takes the next event, or the earliest of the nodes' `timers` if that is due before it, and moves the clock there.
    /// A timer takes at least a microsecond, so that one which is always due cannot stop the clock.
    pub fn turn(&mut self, timers: impl IntoIterator<Item = (Instant, usize)>) -> Option<Turn<E>> {
        let next = self.heap.peek().map(|entry| entry.at);
        if let Some((at, node)) =
            timers.into_iter().min().filter(|(at, _)| next.is_none_or(|next| *at < next))
        {
            self.now = at.max(self.now + Duration::from_micros(1));
            return Some(Turn::Timer(node));
        }
        self.next(next?).map(Turn::Event)
    }

    /// Moves the clock forward to `time`, unless it is past that already.
    pub fn advance_to(&mut self, time: Instant) {
        self.now = self.now.max(time);
    }

    pub fn len(&self) -> usize {
        self.heap.len()
    }

    pub fn is_empty(&self) -> bool {
        self.heap.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_by_time_and_then_in_the_order_they_were_scheduled() {
        let mut heap = ClockHeap::default();
        let at = Instant::from_micros;
        for (micros, event) in [(5, 'c'), (1, 'a'), (5, 'd'), (1, 'b')] {
            heap.at(at(micros), event);
        }
        let mut taken = String::new();
        while let Some(event) = heap.next(at(4)) {
            taken.push(event);
        }
        assert_eq!((taken.as_str(), heap.now(), heap.len()), ("ab", at(1), 2));
        heap.at(Instant::ZERO, 'x');
        assert_eq!(heap.next(at(9)), Some('x'), "the past happens now");
        assert_eq!(heap.now(), at(1));
    }

    #[test]
    fn a_timer_goes_before_later_events_and_always_takes_time() {
        let at = Instant::from_micros;
        let mut heap = ClockHeap::starting_at(at(10));
        heap.at(at(20), 'a');
        assert_eq!((heap.turn([(at(15), 1), (at(12), 2)]), heap.now()), (Some(Turn::Timer(2)), at(12)));
        assert_eq!((heap.turn([(at(0), 1)]), heap.now()), (Some(Turn::Timer(1)), at(13)));
        assert_eq!((heap.turn([(at(20), 1)]), heap.now()), (Some(Turn::Event('a')), at(20)));
        assert_eq!(heap.turn([]), None);
    }

    #[test]
    fn the_clock_never_goes_back() {
        let at = Instant::from_micros;
        let mut heap = ClockHeap::default();
        heap.at(at(5), 'a');
        heap.advance_to(at(9));
        heap.advance_to(at(7));
        assert_eq!((heap.next(at(9)), heap.now()), (Some('a'), at(9)));
    }
}
