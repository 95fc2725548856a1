//! The chunks whose absent owners repair still waits for.
//!
//! They are counted last. The findings about those members and the margin already say how bad their absence is.

use kepler_api::{Health, NodeHealth};

use super::{Findings, count};
use crate::problem::Problem;

/// Adds them to the counts of the cluster and of each node.
pub(super) fn report(health: &mut Health, nodes: &mut [NodeHealth], findings: &mut Findings) {
    let mut chunks = 0_u64;
    for awaited in nodes.iter().filter_map(|node| node.awaited) {
        chunks = chunks.saturating_add(awaited.chunks);
        health.single_copy = health.single_copy.saturating_add(awaited.single_copy);
        health.repair.lacking_bytes = health.repair.lacking_bytes.saturating_add(awaited.bytes);
    }
    health.under_replicated = health.under_replicated.saturating_add(chunks);
    nodes.iter_mut().for_each(NodeHealth::count_awaited);
    if chunks > 0 {
        let chunks_have = count(chunks, "chunk has|chunks have");
        let text = format!(
            "{chunks_have} an owner that is away: repair waits REPAIR_DELAY_SECS for it to return, or longer if the other \
             members are too small to hold its data"
        );
        findings.push(Problem::AwaitedOwners.report(text));
    }
}
