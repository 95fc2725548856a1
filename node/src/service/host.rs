//! What this node reports about its machine, and how the members' reports are collected.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use kepler_protocol::api::{HostStatus, NodeHealth};
use kepler_protocol::node_id::NodeId;
use kepler_protocol::view::{Member, View};
use kepler_protocol::wire::operations::{Answer, Question};
use tracing::{info, warn};

use super::Service;
use super::members::{ANSWER_WITHIN, ASKED_AT_ONCE};
use crate::clock::wall_clock;
use crate::config::ApiTokens;
use crate::machine;

/// How often a clock that is not set is read again.
const READ_CLOCK_EVERY: Duration = Duration::from_secs(1);

/// Why a node with an unset clock is not ready.
pub(super) const CLOCK_UNSET: &str = "its clock is not set (it shows a date before 1975), so it cannot connect to other nodes: enable time synchronization";

impl Service {
    /// The API tokens that this node accepts from now on, for members to compare.
    pub fn set_api_tokens(&self, tokens: &ApiTokens) {
        *self.token_fingerprints.lock() = tokens.fingerprints();
    }

    /// If the clock is not set, logs it, waits until it is set, and then tells the members.
    pub async fn await_clock(self) {
        if wall_clock().is_unset() {
            warn!(clock = %wall_clock(), "this node cannot join: {CLOCK_UNSET}");
            while wall_clock().is_unset() {
                if self.tasks.stop().run_until_cancelled(tokio::time::sleep(READ_CLOCK_EVERY)).await.is_none()
                {
                    return;
                }
            }
            info!("the clock is set now");
        }
        let _ = self.gossip.clock_is_set().await;
    }

    pub(super) fn own_host(&self) -> HostStatus {
        let file_system = self.store.file_system();
        HostStatus {
            clock: wall_clock(),
            file_system: file_system.name.to_owned(),
            file_system_warning: file_system.warning(),
            open_files_limit: machine::open_files_limit(),
            kernel: machine::kernel(),
            tokens: self.token_fingerprints.lock().clone(),
            ..HostStatus::default()
        }
    }

    /// The health of each of `nodes`, by id, completed by what gossip knows of them.
    pub(super) async fn ask_health(&self, nodes: BTreeSet<NodeId>, view: &View) -> Vec<NodeHealth> {
        let asking = futures::stream::iter(nodes).map(|node| self.health_of(node, view.member(&node)));
        let mut answers: Vec<NodeHealth> = asking.buffer_unordered(ASKED_AT_ONCE).collect().await;
        answers.sort_by_key(|health| health.node);
        answers
    }

    async fn health_of(&self, node: NodeId, member: Option<&Member>) -> NodeHealth {
        let mut health = match self.ask_one(node, &Question::Health, ANSWER_WITHIN).await {
            // The transport has proved which node answered, whatever the answer says.
            Some(Answer::Health(health)) => NodeHealth { node, answered: true, ..*health },
            _ => NodeHealth::silent(node),
        };
        if let Some(host) = &mut health.host {
            host.clock_offset_ms = host.clock.0.checked_signed_diff(wall_clock().0).unwrap_or(i64::MAX);
            host.zone = member.and_then(|member| member.metadata.zone.clone());
            host.addr = member.map(|member| member.metadata.addr);
        }
        health.clock_unset = match &health.host {
            Some(host) => host.clock.is_unset(),
            None => member.is_some_and(|m| m.state.is_reachable() && m.metadata.clock_unset == Some(true)),
        };
        health
    }
}
