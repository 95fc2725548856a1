//! The one bound on background traffic in the network: every byte of it, in either direction, takes a token first.
//!
//! When how much may pass is decided by [`kepler_chunks::throttle`]. Here: tokens are given in the order they
//! were asked for; a change of the cap counts at once, for whoever waits already too. Client traffic never comes here.
//!
//! Small chunks cost processors and disks, and hardly any bytes: what no cap holds up gives way to clients
//! ([`Throttle::beside_clients`]). So does a backup to a disk, which has no cap ([`ClientYield`]).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use kepler_api::Bandwidth;
pub use kepler_chunks::throttle::MIN_CAP;
use kepler_chunks::throttle::{Clients, Pace, Throttle as Machine};
use kepler_types::time;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::Instant;

/// Over what time it is told how much was used.
const SECOND: Duration = Duration::from_secs(1);

/// How often a [`ClientYield`] that rests looks at the client load again.
const RECHECK_CLIENTS: Duration = Duration::from_millis(50);

/// The bound; cheap to clone.
#[derive(Clone)]
pub struct Throttle {
    inner: Arc<Inner>,
}

struct Inner {
    /// Where the machine's time begins.
    origin: Instant,
    machine: Mutex<Machine>,
    /// Told of each new cap.
    cap: watch::Sender<u64>,
    /// Held by whoever waits for the bucket of all, or of a tenth, so that turns are in order.
    all: tokio::sync::Mutex<()>,
    tenth: tokio::sync::Mutex<()>,
    /// Bytes that were taken lately, and when.
    used: Mutex<VecDeque<(Instant, u64)>>,
    clients: Mutex<Clients>,
    /// Held by the work that goes on beside clients, and while it rests.
    beside: tokio::sync::Mutex<()>,
}

impl Throttle {
    /// A bound of `cap` bytes a second, at least [`MIN_CAP`].
    pub fn new(cap: u64) -> Self {
        let machine = Machine::new(time::Instant::ZERO, cap);
        let inner = Inner {
            origin: Instant::now(),
            machine: Mutex::new(machine),
            cap: watch::Sender::new(machine.cap()),
            all: tokio::sync::Mutex::default(),
            tenth: tokio::sync::Mutex::default(),
            used: Mutex::default(),
            clients: Mutex::default(),
            beside: tokio::sync::Mutex::default(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// A client is served now, by this node or with its help.
    pub fn serves_client(&self) {
        self.clients().served(self.now());
    }

    /// Does a piece of background work. While many clients are served only one goes on at a time, and rests afterwards.
    pub async fn beside_clients<T>(&self, work: impl Future<Output = T>) -> T {
        if !self.clients().are_many(self.now()) {
            return work.await;
        }
        let _turn = self.inner.beside.lock().await;
        let started = Instant::now();
        let done = work.await;
        self.rest(started.elapsed()).await;
        done
    }

    /// Where many clients are served, what took so long is followed by a rest. It gets shorter if the clients leave meanwhile.
    pub async fn rest(&self, took: Duration) {
        let began = Instant::now();
        loop {
            let left = self.clients().rest(self.now(), took).saturating_sub(began.elapsed());
            if left.is_zero() {
                return;
            }
            tokio::time::sleep(left.min(RECHECK_CLIENTS)).await;
        }
    }

    /// The cap, and what was used of it within the last second.
    pub fn bandwidth(&self) -> Bandwidth {
        let used = self.inner.used.lock();
        let recent = used.iter().filter(|(at, _)| at.elapsed() <= SECOND).map(|(_, bytes)| bytes);
        Bandwidth { cap_bytes_per_second: *self.inner.cap.borrow(), used_bytes_per_second: recent.sum() }
    }

    /// The cap, in bytes a second.
    pub fn cap(&self) -> u64 {
        *self.inner.cap.borrow()
    }

    /// Changes the cap; at least [`MIN_CAP`].
    pub fn set_cap(&self, cap: u64) {
        let mut machine = self.inner.machine.lock();
        machine.set_cap(self.now(), cap);
        self.inner.cap.send_replace(machine.cap());
    }

    /// How much of a transfer should pass at once for an even flow, in bytes.
    pub fn piece(&self) -> usize {
        usize::try_from(self.inner.machine.lock().piece()).unwrap_or(usize::MAX)
    }

    /// Waits until `bytes` more may pass.
    pub async fn take(&self, bytes: usize, pace: Pace) {
        if pace == Pace::Tenth {
            let turn = self.inner.tenth.lock().await;
            self.wait(bytes as u64, Pace::Tenth).await;
            drop(turn);
        }
        let _turn = self.inner.all.lock().await;
        self.wait(bytes as u64, Pace::Full).await;
        self.note(bytes as u64);
    }

    async fn wait(&self, bytes: u64, bucket: Pace) {
        let mut caps = self.inner.cap.subscribe();
        let mut left = bytes;
        while left > 0 {
            caps.borrow_and_update();
            let taken = self.inner.machine.lock().take(self.now(), bucket, left);
            match taken {
                Ok(passed) => left -= passed,
                Err(at) => {
                    let at = self.inner.origin + at.since(time::Instant::ZERO);
                    tokio::select! {
                        () = tokio::time::sleep_until(at) => {}
                        _ = caps.changed() => {}
                    }
                }
            }
        }
    }

    fn clients(&self) -> MutexGuard<'_, Clients> {
        self.inner.clients.lock()
    }

    fn now(&self) -> time::Instant {
        time::Instant::ZERO + self.inner.origin.elapsed()
    }

    fn note(&self, bytes: u64) {
        let mut used = self.inner.used.lock();
        while used.pop_front_if(|(at, _)| at.elapsed() > SECOND).is_some() {}
        match used.back_mut() {
            // Ten milliseconds are one entry, so that the memory is bounded whatever the cap.
            Some((at, sum)) if at.elapsed() < Duration::from_millis(10) => *sum += bytes,
            _ => used.push_back((Instant::now(), bytes)),
        }
    }
}

/// Paces long work that has no bandwidth limit. It runs at full speed, and rests between its steps while many clients are served.
pub struct ClientYield {
    throttle: Throttle,
    /// When the last rest ended. Concurrent steps wait here during a rest.
    resumed_at: tokio::sync::Mutex<Instant>,
}

impl ClientYield {
    /// Yields to the clients that `throttle` is told of.
    pub fn new(throttle: Throttle) -> Self {
        Self { throttle, resumed_at: tokio::sync::Mutex::new(Instant::now()) }
    }

    /// Rests for the work that was done since the last call.
    pub async fn after_step(&self) {
        let mut resumed_at = self.resumed_at.lock().await;
        self.throttle.rest(resumed_at.elapsed()).await;
        *resumed_at = Instant::now();
    }
}

impl std::fmt::Debug for Throttle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Throttle({} bytes/s)", *self.inner.cap.borrow())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use kepler_chunks::throttle::REST;

    use super::*;

    const PIECE_BYTES: usize = kepler_chunks::throttle::PIECE_BYTES as usize;

    #[tokio::test]
    async fn no_second_is_above_the_cap_by_more_than_a_tenth_and_none_is_wasted() {
        let (cap, total) = (2_000_000, 5_000_000);
        let throttle = Throttle::new(cap);
        let start = Instant::now();
        let (mut passed, mut left) = (Vec::new(), total);
        while left > 0 {
            let piece = left.min(PIECE_BYTES);
            throttle.take(piece, Pace::Full).await;
            passed.push((start.elapsed(), piece));
            left -= piece;
        }
        let (took, ideal) = (start.elapsed().as_secs_f64(), total as f64 / cap as f64);
        assert!((ideal * 0.95..ideal * 1.5).contains(&took), "{took} s, not {ideal}");
        for (i, (from, _)) in passed.iter().enumerate() {
            // A piece passes over a while: the first of a second began before it.
            let second = passed[i + 1..].iter().take_while(|(at, _)| *at - *from < Duration::from_secs(1));
            let sum: usize = second.map(|(_, piece)| piece).sum();
            assert!(sum as f64 <= cap as f64 * 1.1, "{sum} bytes in the second after {from:?}");
        }
    }

    #[tokio::test]
    async fn work_beside_clients_goes_one_by_one_and_leaves_most_of_the_time_to_them() {
        let throttle = Throttle::new(MIN_CAP);
        let piece = Duration::from_millis(5);
        let (running, most) = (&Cell::new(0), &Cell::new(0));
        let work = async || {
            running.set(running.get() + 1);
            most.set(most.get().max(running.get()));
            tokio::time::sleep(piece).await;
            running.set(running.get() - 1);
        };
        let four =
            async || _ = futures::future::join_all([(); 4].map(|()| throttle.beside_clients(work()))).await;
        four().await;
        assert_eq!(most.take(), 4, "alone they go side by side");
        // An hour from now, so that no machine is so slow that they seem to have gone.
        let later = throttle.now() + Duration::from_secs(3600);
        (0..100).for_each(|i| throttle.clients().served(later + Duration::from_millis(10 * i)));
        let started = Instant::now();
        four().await;
        assert_eq!(most.take(), 1);
        assert!(started.elapsed() >= piece * 4 * (1 + REST), "{:?}", started.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn work_without_a_limit_rests_only_while_clients_are_served() {
        let throttle = Throttle::new(MIN_CAP);
        let client_yield = ClientYield::new(throttle.clone());
        let step = Duration::from_millis(10);
        let rest_after_step = async || {
            tokio::time::sleep(step).await;
            let ended = Instant::now();
            client_yield.after_step().await;
            ended.elapsed()
        };
        assert_eq!(rest_after_step().await, Duration::ZERO);
        let mut rest = Duration::ZERO;
        for _ in 0..100 {
            throttle.serves_client();
            rest = rest_after_step().await;
        }
        assert!((step * 2..=step * (REST + 1)).contains(&rest), "a rest is no work: {rest:?}");

        for _ in 0..100 {
            throttle.serves_client();
            tokio::time::sleep(step).await;
        }
        let rest = rest_after_step().await;
        assert!(rest > Duration::ZERO && rest < SECOND, "it ends once the clients have gone: {rest:?}");
        assert_eq!(rest_after_step().await, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_cap_counts_for_whoever_waits_already() {
        let throttle = Throttle::new(MIN_CAP);
        let waiting = tokio::spawn({
            let throttle = throttle.clone();
            async move {
                for _ in 0..20 {
                    throttle.take(PIECE_BYTES, Pace::Full).await;
                }
            }
        });
        let started = Instant::now();
        tokio::time::sleep(Duration::from_millis(20)).await;
        throttle.set_cap(1 << 30);
        waiting.await.unwrap();
        assert!(started.elapsed() < Duration::from_secs(5), "20 s at the first cap: {:?}", started.elapsed());
        let Bandwidth { cap_bytes_per_second: cap, used_bytes_per_second: used } = throttle.bandwidth();
        assert_eq!(cap, 1 << 30);
        assert!(used > 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_tenth_leaves_the_rest_to_others() {
        let throttle = Throttle::new(4 << 20);
        let slow = tokio::spawn({
            let throttle = throttle.clone();
            async move { throttle.take(4 << 20, Pace::Tenth).await }
        });
        // The slow one has its bytes only after the debt of those before is paid off in its own bucket.
        let _ = slow.await;
        let behind = throttle.clone();
        let next = tokio::spawn(async move { behind.take(PIECE_BYTES, Pace::Tenth).await });
        let started = Instant::now();
        throttle.set_cap(64 << 20);
        throttle.take(PIECE_BYTES, Pace::Full).await;
        assert!(
            started.elapsed() < Duration::from_secs(1),
            "full pace waits for no tenth: {:?}",
            started.elapsed()
        );
        next.abort();
    }
}
