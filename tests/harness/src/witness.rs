//! Records what the nodes report of each other's states.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kepler_protocol::api::{Event, Status};
use tokio::task::JoinHandle;

use crate::cluster::Cluster;

/// What the nodes said of members while it looked: from `/v1/events` of each, which misses
/// nothing that lasted shorter than a poll.
pub struct Witness {
    said: Arc<Mutex<Vec<Said>>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Witness {
    pub async fn follow(cluster: &Cluster) -> Result<Self> {
        let said = Arc::new(Mutex::new(Vec::new()));
        let mut tasks = Vec::new();
        let started = Instant::now();
        for node in &cluster.nodes {
            let request = node.client().get(format!("{}/v1/events", node.url()));
            let mut response = request.timeout(Duration::from_secs(600)).send().await?.error_for_status()?;
            let (by, said) = (node.id.clone(), Arc::clone(&said));
            tasks.push(tokio::spawn(async move {
                let mut text = String::new();
                while let Ok(Some(piece)) = response.chunk().await {
                    text.push_str(&String::from_utf8_lossy(&piece));
                    while let Some(end) = text.find('\n') {
                        let line: String = text.drain(..=end).collect();
                        let event = line.strip_prefix("data:").and_then(|d| serde_json::from_str(d).ok());
                        if let Some(Event::Member { node, status }) = event {
                            said.lock().expect("no holder panics").push(Said {
                                by: by.clone(),
                                of: node.to_string(),
                                status,
                                after: started.elapsed(),
                            });
                        }
                    }
                }
            }));
        }
        Ok(Self { said, tasks })
    }

    /// All that was said of the members' states so far.
    pub fn said(&self, status: Status) -> Vec<Said> {
        let said = self.said.lock().expect("no holder panics");
        said.iter().filter(|s| s.status == status).cloned().collect()
    }

    /// Fails if anybody was declared dead by anybody, or a follower lost its node.
    pub fn nobody_died(&self) -> Result<()> {
        ensure!(self.tasks.iter().all(|t| !t.is_finished()), "an event stream ended early");
        let dead = self.said(Status::Dead);
        ensure!(dead.is_empty(), "declared dead: {dead:?}");
        Ok(())
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

/// Who said what of whom, and when.
#[derive(Clone, Debug)]
#[expect(dead_code, reason = "printed where a test fails")]
pub struct Said {
    by: String,
    pub of: String,
    status: Status,
    after: Duration,
}
