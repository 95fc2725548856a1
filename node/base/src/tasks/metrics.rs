//! The state of the background tasks as metrics. It is read during the scrape, so no task has to work for it to be current.

use std::fmt;

use kepler_api::{TaskState, TaskStatus};
use kepler_types::time::UnixMillis;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use super::Tasks;

impl Collector for Tasks {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let tasks = self.statuses();
        let mut gauge = |name: &str, help: &str, value: fn(&TaskStatus) -> i64| -> fmt::Result {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for task in &tasks {
                let labels = [("task", task.name.as_str())];
                ConstGauge::new(value(task)).encode(family.encode_family(&labels)?)?;
            }
            Ok(())
        };
        gauge("task_faulty", "1 while a background task keeps failing or is overdue", |task| {
            i64::from(matches!(task.state, TaskState::Failing | TaskState::Overdue))
        })?;
        gauge("task_consecutive_failures", "Failures since a task's last success", |task| {
            task.failures.into()
        })?;
        gauge("task_last_success_timestamp_seconds", "When a task last succeeded, or 0", |task| {
            seconds(task.last_success)
        })?;
        gauge("task_last_error_timestamp_seconds", "When a task last failed, or 0", |task| {
            seconds(task.last_error_at)
        })
    }
}

fn seconds(time: Option<UnixMillis>) -> i64 {
    time.map_or(0, |time| i64::try_from(time.0 / 1_000).unwrap_or(i64::MAX))
}
