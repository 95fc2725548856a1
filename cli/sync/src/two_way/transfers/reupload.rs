//! Sends files again that the cluster can no longer read.

use std::time::{Duration, Instant};

use anyhow::Result;
use futures::StreamExt as _;
use kepler_requests::Client;
use kepler_sync::{Content, Entry};

use crate::damage::{is_damaged, is_suspected};
use crate::two_way::Config;
use crate::two_way::state::State;

/// How often a running sync asks whether the cluster has damage.
const ASK_EVERY: Duration = Duration::from_secs(3_600);

/// How many files are checked in one round, and how many at once.
const PER_ROUND: usize = 256;
const AT_ONCE: usize = 8;

#[derive(Default)]
pub struct Healer {
    asked_at: Option<Instant>,
    /// The path behind which the checks go on, while they are under way.
    after: Option<String>,
}

impl Healer {
    /// Checks some files if the cluster reports damage, and marks the damaged ones. Returns whether another round is needed.
    pub async fn step(&mut self, client: &Client, config: &Config, state: &State) -> Result<bool> {
        if self.after.is_none() && self.asked_at.is_none_or(|at| at.elapsed() >= ASK_EVERY) {
            self.asked_at = Some(Instant::now());
            // Health reports the damage to the operator, whether or not this sync can ask.
            self.after = is_suspected(client).await.unwrap_or(false).then(String::new);
        }
        let Some(after) = self.after.take() else { return Ok(false) };
        let paths = state.settled_files(&after, PER_ROUND)?;
        let checks = paths.iter().filter(|path| !config.excludes(path)).map(async |path| {
            let has_bytes =
                matches!(state.entry(path)?.local_content(), Some(Content::File { size: 1.., .. }));
            if has_bytes && is_damaged(client, &config.name(path)?).await.unwrap_or(false) {
                state.update(path, Entry::send_again)?;
            }
            anyhow::Ok(())
        });
        let checked: Vec<_> = futures::stream::iter(checks).buffer_unordered(AT_ONCE).collect().await;
        checked.into_iter().collect::<Result<()>>()?;
        self.after = paths.last().cloned();
        Ok(self.after.is_some())
    }
}
