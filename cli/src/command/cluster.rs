//! `kepler cluster` for looking, and `version`.

use std::time::Duration;

use anyhow::Result;
use kepler_protocol::api::endpoint::{GetCluster, GetStatus, GetSummary};
use kepler_protocol::api::{Cluster, LinkPath, MachineState, MemberInfo, Summary};
use kepler_protocol::node_id::NodeId;
use kepler_requests::Client;
use kepler_terminal::output::{Output, count, limit, list, size, table, table_with_optional, word};
use serde_json::json;

use super::caller::reads_everything;

/// Stands in for the counts and sizes that a node hides from a key.
pub const USAGE_HIDDEN: &str = "usage is shown only to a key that may read everything";

/// How long a table of members waits for the summary, which itself waits for machines that are off.
const SUMMARY_WITHIN: Duration = Duration::from_secs(2);

/// One line for each member, and whether this node is ready.
pub async fn status(client: &Client, output: &Output) -> Result<()> {
    let cluster = client.call(GetCluster).send().await?;
    let status = client.call(GetStatus).send().await?;
    let shows_usage = reads_everything(client).await;
    let summary = summary_for_table(client, output).await;
    output.print(&json!({ "cluster": cluster, "status": status, "shows_usage": shows_usage }), |_| {
        let state =
            status.waiting_for.as_ref().map_or_else(|| "ready".to_owned(), |why| format!("not ready: {why}"));
        let usage = match shows_usage {
            true => format!(
                "{}, {} ({}), {} queued",
                count(status.files, "file"),
                count(status.storage.chunks, "chunk"),
                size(status.storage.bytes),
                count(status.queue.depth, "copy"),
            ),
            false => USAGE_HIDDEN.to_owned(),
        };
        let mut text = format!("{} is {state}; {usage}\n", status.id);
        if let Some(id) = cluster.roster.as_ref().and_then(|roster| roster.cluster_id) {
            text.push_str(&format!("cluster id {id}\n"));
        }
        text + &member_table(&cluster, summary.as_ref(), status.id, shows_usage)
    })
}

/// One line for each member, with its link from the node that was `asked`.
pub fn member_table(
    cluster: &Cluster,
    summary: Option<&Summary>,
    asked: NodeId,
    shows_usage: bool,
) -> String {
    let rows = cluster.members.iter().map(|m| {
        let is_witness = cluster.roster.as_ref().is_some_and(|roster| roster.witnesses.contains(&m.id));
        let share = if is_witness { "witness".to_owned() } else { format!("{:.1} %", m.share * 100.0) };
        // The API says 0 for a member that has not answered since this node started.
        let is_unknown = m.used == 0 && m.link.is_none() && m.id != asked;
        let [round_trip, send, receive] = m.link.unwrap_or_default().columns();
        [
            m.id.to_string(),
            state(m, summary),
            share,
            if is_unknown || !shows_usage { "-".to_owned() } else { size(m.used) },
            m.version.clone(),
            path(m),
            round_trip,
            send,
            receive,
        ]
    });
    table(["NODE", "STATE", "SHARE", "USED", "VERSION", "PATH", "RTT", "SEND", "RECEIVE"], rows)
}

/// Only the summary knows which machines are unfit. Without it, a table still shows their states in gossip.
async fn summary_for_table(client: &Client, output: &Output) -> Option<Summary> {
    if output.is_json() {
        return None;
    }
    let report = tokio::time::timeout(SUMMARY_WITHIN, client.call(GetSummary).send()).await;
    Some(report.ok()?.ok()?.summary)
}

/// Such as `alive` or `alive,unfit`. It has no space, so that scripts can split the columns.
fn state(member: &MemberInfo, summary: Option<&Summary>) -> String {
    let mut machines = summary.into_iter().flat_map(|summary| &summary.machines);
    let is_unfit = machines.any(|machine| machine.id == member.id && machine.state == MachineState::Unfit);
    let state = word(&member.status);
    if is_unfit { format!("{state},unfit") } else { state }
}

/// How the node that was asked is connected to a member.
fn path(member: &MemberInfo) -> String {
    match member.path {
        Some(LinkPath::Direct) => "direct",
        Some(LinkPath::Relayed) => "relayed",
        None => "-",
    }
    .to_owned()
}

/// Every member with its addresses and load.
pub async fn members(client: &Client, output: &Output) -> Result<()> {
    let cluster = client.call(GetCluster).send().await?;
    let summary = summary_for_table(client, output).await;
    output.print(&cluster.members, |members| {
        let rows = members.iter().map(|m| {
            [
                m.id.to_string(),
                state(m, summary.as_ref()),
                m.incarnation.to_string(),
                m.addr.clone(),
                format!("{} {} {}", m.http_port, m.gossip_port, m.transfer_port),
                m.zone.clone().unwrap_or_else(|| "-".to_owned()),
                limit(m.capacity),
                m.version.clone(),
                m.last_seen.map_or_else(|| "never".to_owned(), |at| at.to_string()),
            ]
        });
        table_with_optional(
            ["NODE", "STATE", "INCARNATION", "ADDRESS", "PORTS", "ZONE", "CAPACITY", "VERSION", "LAST SEEN"],
            &["INCARNATION"],
            rows,
        )
    })
}

/// Each member's share of the ring.
pub async fn ring(client: &Client, output: &Output) -> Result<()> {
    let cluster = client.call(GetCluster).send().await?;
    output.print(&json!({ "ring": cluster.ring, "roster": cluster.roster }), |_| {
        let mut text = format!("{}  digest {}\n", cluster.ring.version, cluster.ring.digest);
        if let Some(roster) = &cluster.roster {
            text.push_str(&format!("roster {}: {}\n", roster.number, list(&roster.members)));
        }
        let rows = cluster.members.iter().map(|m| [m.id.to_string(), format!("{:.2} %", m.share * 100.0)]);
        text.push_str(&table(["NODE", "SHARE"], rows));
        text
    })
}

/// The version of this program and, if it answers, of the node.
pub async fn version(client: Option<&Client>, output: &Output) -> Result<()> {
    let own = kepler_build_info::VERSION;
    let node = match client {
        Some(client) => client.call(GetStatus).send().await.ok().map(|status| status.version),
        None => None,
    };
    output.print(&json!({ "kepler": own, "node": node }), |_| {
        format!("kepler {own}, node {}", node.as_deref().unwrap_or("unreachable"))
    })
}
