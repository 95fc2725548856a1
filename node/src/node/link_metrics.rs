//! The measured links to the other members, as metrics.

use std::sync::atomic::AtomicU64;

use kepler_base::telemetry::Metrics;
use kepler_net::swarm::Links;
use kepler_types::link::Direction::{Receive, Send};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

type Gauges = Family<Vec<(&'static str, String)>, Gauge<f64, AtomicU64>>;

#[derive(Default)]
pub(super) struct LinkMetrics {
    round_trip: Gauges,
    throughput: Gauges,
    lagging: Gauges,
}

impl LinkMetrics {
    pub(super) fn register(metrics: &Metrics) -> Self {
        let gauges = Self::default();
        metrics.register(|registry| {
            let help = "Smoothed round trip to a member";
            registry.register("link_round_trip_seconds", help, gauges.round_trip.clone());
            let help = "Throughput during the latest transfers of large chunks";
            registry.register("link_throughput_bytes_per_second", help, gauges.throughput.clone());
            let help = "1 while writes do not wait for a member because it is much slower or regularly late";
            registry.register("link_lagging", help, gauges.lagging.clone());
        });
        gauges
    }

    pub(super) fn set(&self, links: &Links) {
        let now = links.now();
        let links = links.all();
        [&self.round_trip, &self.throughput, &self.lagging].into_iter().for_each(Family::clear);
        for (peer, link) in links {
            let labels = vec![("peer", peer.to_string())];
            self.lagging
                .get_or_create(&labels)
                .set(f64::from(link.is_lagging(now) || link.is_slower_and_lagging()));
            if let Some(round_trip) = link.round_trip() {
                self.round_trip.get_or_create(&labels).set(round_trip.as_secs_f64());
            }
            for (direction, word) in [(Send, "Out"), (Receive, "In")] {
                if let Some(rate) = link.rate(direction) {
                    let labels = vec![("peer", peer.to_string()), ("direction", word.to_owned())];
                    self.throughput.get_or_create(&labels).set(rate as f64);
                }
            }
        }
    }
}
