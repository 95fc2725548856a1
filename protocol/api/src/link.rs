//! The shape of a measured link between two nodes.

use kepler_types::link::{Direction, Link};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The link from the answering node to a member. A figure is absent until it has been measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LinkInfo {
    /// The smoothed round trip in milliseconds, including time in queues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_trip_ms: Option<f64>,
    /// Throughput to the member during the latest transfers of large chunks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub send_bytes_per_second: Option<u64>,
    /// Throughput from the member, likewise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receive_bytes_per_second: Option<u64>,
}

impl From<&Link> for LinkInfo {
    fn from(link: &Link) -> Self {
        Self {
            round_trip_ms: link.round_trip().map(|time| time.as_micros() as f64 / 1e3),
            send_bytes_per_second: link.rate(Direction::Send),
            receive_bytes_per_second: link.rate(Direction::Receive),
        }
    }
}

impl LinkInfo {
    /// The round trip, the rate to the member and the rate from it, for people; `-` where one is not measured.
    pub fn columns(&self) -> [String; 3] {
        let rate = |bytes: u64| format!("{:.1} Mbit/s", bytes as f64 * 8e-6);
        let time = self.round_trip_ms.map(|millis| format!("{millis:.1} ms"));
        let figures = [time, self.send_bytes_per_second.map(rate), self.receive_bytes_per_second.map(rate)];
        figures.map(|figure| figure.unwrap_or_else(|| "-".to_owned()))
    }

    /// How fast sending was, for an error message.
    pub fn sending(&self) -> String {
        let [round_trip, rate, _] = self.columns();
        match (self.send_bytes_per_second, self.round_trip_ms) {
            (Some(_), Some(_)) => format!("last measured at {rate}, round trip {round_trip}"),
            (Some(_), None) => format!("last measured at {rate}"),
            (None, _) => "too little arrived to measure its speed".to_owned(),
        }
    }
}
