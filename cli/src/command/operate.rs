//! `kepler scrub`, `repair`, `cluster leave`, `cluster forget`, `cluster release` and `cluster discard`.

use std::time::Duration;

use anyhow::Result;
use kepler_protocol::api::endpoint::{
    CancelForget, ControlRepair, ControlScrub, DiscardRecord, FollowEvents, ForgetNode, GetCluster,
    GetStatus, LeaveCluster, ListDisks, PlanRelease, ReleaseChunks,
};
use kepler_protocol::api::{
    Accepted, BANDWIDTH_MBPS, Cluster, DiskState, Event, NodeDisks, NodeStatus, RepairRequest, ScrubRequest,
    Status, Waiting, describe_disk,
};
use kepler_protocol::node_id::NodeId;
use kepler_protocol::version::Dot;
use kepler_requests::{Client, Failure, LineReader, has_open_gateway};
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::{Output, count, size};
use serde_json::{Value, json};

use crate::args::Steer;

/// How often a node that leaves is looked at.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Looks at the others, once the node has stopped, before they must know that it left.
const FAREWELL_LOOKS: u32 = 30;

/// Polls of the disks after a leave has stopped. A node stops on the first failed access, but reports the disk only
/// after its next check, about a second later.
const DISK_LOOKS: u32 = 5;

/// Hurries or pauses scrubbing.
pub async fn scrub(client: &Client, output: &Output, steer: Steer) -> Result<()> {
    let request = ScrubRequest { action: steer.action(), all: steer.all };
    let what =
        if steer.pause { "scrubbing pauses" } else { "scrub started; `kepler health` shows its progress" };
    report(output, &client.call_with(ControlScrub, &request).send().await?, what)
}

/// Hurries or pauses repair, and sets its cap.
pub async fn repair(client: &Client, output: &Output, steer: Steer, bandwidth: Option<f64>) -> Result<()> {
    if bandwidth.is_some_and(|mbps| !BANDWIDTH_MBPS.contains(&mbps)) {
        return Err(Failure::Usage("--bandwidth must be between 0.1 and 1000000 MB/s".to_owned()).into());
    }
    let request = RepairRequest { action: steer.action(), bandwidth_mbps: bandwidth, all: steer.all };
    let what = if steer.pause {
        "repair paused; resume it with `kepler repair --resume`"
    } else {
        "repair started; `kepler health` shows missing replicas"
    };
    report(output, &client.call_with(ControlRepair, &request).send().await?, what)
}

/// Takes members that will not return from the roster.
pub async fn forget(client: &Client, output: &Output, nodes: &[NodeId], lost: bool) -> Result<()> {
    let rejoining = if lost { awaiting_readmission(client, nodes).await } else { Vec::new() };
    let accepted = client.call(ForgetNode { node: nodes.to_vec(), lost }).send().await?;
    for node in nodes.iter().filter(|node| !rejoining.contains(node)) {
        warn_of_secrets(output, *node);
    }
    if let Some(answer) = accepted.nodes.first()
        && let Some(cause) = &answer.detail
    {
        anyhow::bail!(Failure::Unavailable(format!(
            "the removal is not done yet: {cause}. {} keeps trying: `kepler health` says what to do, and --cancel ends it",
            answer.node
        )));
    }
    if lost {
        let mut what = "the remaining members now form the cluster".to_owned();
        for node in rejoining {
            what += &format!("; {node} rejoins by itself");
        }
        return report(output, &accepted, &what);
    }
    for node in nodes {
        let what = format!("{node} is being removed; `kepler cluster ring` shows the roster");
        report(output, &accepted, &what)?;
    }
    Ok(())
}

/// Those of `nodes` that run and wait to be admitted, as after a restore. Forgetting them is the way to take them back.
///
/// This only chooses the wording. Without an answer there are none, so that each gets the warning about its secrets.
async fn awaiting_readmission(client: &Client, nodes: &[NodeId]) -> Vec<NodeId> {
    let Ok(cluster) = client.call(GetCluster).send().await else { return Vec::new() };
    let joining = cluster.members.iter().filter(|member| member.status == Status::Joining);
    joining.map(|member| member.id).filter(|id| nodes.contains(id)).collect()
}

fn warn_of_secrets(output: &Output, node: NodeId) {
    let text = format!(
        "{node} still has the cluster's secrets: if it is switched on, it rejoins and can read all files. If it was \
         stolen or given away, follow docs/guide/THEFT.md (in the web UI: /settings/guide/theft)"
    );
    output.warn(&json!({ "type": "warning", "warning": "keeps_secrets", "node": node, "text": text }), &text);
}

/// Cancels removals that still wait.
pub async fn cancel_forget(client: &Client, output: &Output, nodes: Vec<NodeId>) -> Result<()> {
    report(output, &client.call(CancelForget { node: nodes }).send().await?, "removal cancelled")
}

/// Releases the chunks that no file names. At a terminal it asks first.
pub async fn release(client: &Client, output: &Output, dry_run: bool, force: bool) -> Result<()> {
    let mut release = client.call(PlanRelease).send().await?;
    if !dry_run {
        if let Some(why) = &release.refusal {
            anyhow::bail!("nothing can be released while {why}");
        }
        if release.chunks > 0 && !force && is_interactive(output.is_json()) {
            let bytes = size(release.bytes);
            require_yes(&format!(
                "delete {bytes} that may be all that is left of lost files? This cannot be undone."
            ))
            .await?;
        }
        release = client.call(ReleaseChunks { plan: release.plan }).send().await?;
    }
    output.print(&release, |release| {
        let amount = format!("{} in {}", size(release.bytes), count(release.chunks, "chunk"));
        match &release.refusal {
            Some(why) => format!("at least {amount} are kept; nothing can be released while {why}"),
            None if release.chunks == 0 => "no chunks wait to be released".to_owned(),
            None if release.released => format!("released {amount}; the space is free after GC_GRACE_SECS"),
            None => format!("would release {amount}"),
        }
    })
}

/// Deletes a record that cannot be decoded.
pub async fn discard(client: &Client, output: &Output, version: Dot) -> Result<()> {
    client.call(DiscardRecord { version: version.to_string() }).send().await?;
    output.print(&json!({ "discarded": version.to_string() }), |_| format!("record {version} deleted"))
}

/// Refuses where it is not clear who leaves: if the first node were down, the next would.
fn one_node(client: &Client) -> Result<()> {
    if client.nodes.is_one_machine() {
        return Ok(());
    }
    let why = "this command decommissions the node that receives it: give exactly one address with --url, \
               the machine's own";
    Err(Failure::Usage(why.to_owned()).into())
}

/// Has the node stay that is leaving.
pub async fn stay(client: &Client, output: &Output) -> Result<()> {
    one_node(client)?;
    let accepted = client.call(LeaveCluster { cancel: true, fewer_copies: false }).send().await?;
    report(output, &accepted, "leave cancelled: the node owns its share again")
}

/// Has the node leave, and with `wait` watches until it has. `fewer_copies`: also where there are fewer of everything
/// then.
pub async fn leave(client: &Client, output: &Output, wait: bool, fewer_copies: bool) -> Result<()> {
    one_node(client)?;
    // Who it is and who else there is, while it can still say so.
    let status = client.call(GetStatus).send().await?;
    let cluster = client.call(GetCluster).send().await?;
    // Before the request, so that the last event is not missed. Without events, the other members are asked.
    let events = client.call(FollowEvents).subscribe().await.ok();
    client.call(LeaveCluster { cancel: false, fewer_copies }).response().await?;
    let node = status.id;
    if !wait {
        return output.print(&json!({ "node": node, "leaving": true }), |_| {
            format!("{node} is leaving; `kepler health` shows its progress")
        });
    }
    output.note(&format!("{node} is leaving; interrupting this command does not stop it"));
    tokio::select! {
        biased;
        Some(()) = last_word(events, node) => farewell(output, node),
        ended = watch_leave(client, output, &cluster, node) => ended,
    }
}

/// Ends with `Some` if the node says itself that it has left. Behind a NAT, no other member can be asked.
async fn last_word(events: Option<LineReader<'_, Value>>, node: NodeId) -> Option<()> {
    let left = Event::Member { node, status: Status::Left };
    let mut has_left = false;
    let each = |event| {
        has_left |= serde_json::from_value(event).is_ok_and(|event: Event| event == left);
        Ok(())
    };
    // The stream ends with the node, and may be cut off then.
    let _ = events?.for_each(each).await;
    has_left.then_some(())
}

/// Shows the progress of a leave, and asks the members of `cluster` how it ended.
async fn watch_leave(client: &Client, output: &Output, cluster: &Cluster, node: NodeId) -> Result<()> {
    let mut told = None;
    let mut told_cause = None;
    while let Ok(status) = client.call(GetStatus).send().await {
        let cause = why_leave_waits(&status);
        if let Some(cause) = &cause
            && told_cause.as_ref() != Some(cause)
        {
            output.note(&format!("the leave waits: {cause}"));
        }
        told_cause = cause;
        let left = status.healing.map(|healing| healing.surplus);
        if left.is_some() && told != left {
            told = left;
            output.note(&format!("{} to hand off", count(left.unwrap_or(0), "chunk")));
        }
        match state(client, node).await {
            Some(Status::Left) => return farewell(output, node),
            Some(Status::Alive) if told.is_some() => {
                let fault = disk_fault(client).await;
                if let Some(cause) = why_leave_waits(&client.call(GetStatus).send().await?) {
                    let why = fault.unwrap_or(cause);
                    anyhow::bail!(
                        "the leave of {node} is suspended, and goes on by itself unless you --cancel it; {why}"
                    );
                }
                let why = fault.unwrap_or_else(|| "see the node's log".to_owned());
                anyhow::bail!("{node} stays in the cluster: the leave was cancelled; {why}");
            }
            _ => {}
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    // It answers no more. Whether it has left, only the others can say.
    let others: Vec<Client> = cluster
        .members
        .iter()
        .filter(|member| member.id != node && matches!(member.status, Status::Alive | Status::Suspect))
        .filter(|member| has_open_gateway(member))
        .filter_map(|member| client.at(&member.addr, member.http_port).ok())
        .collect();
    for _ in 0..FAREWELL_LOOKS {
        for other in &others {
            match state(other, node).await {
                Some(Status::Left) => return farewell(output, node),
                Some(Status::Dead) => {
                    let why = format!("{node} stopped before it had left: restart it to resume leaving");
                    return Err(anyhow::anyhow!(why));
                }
                _ => {}
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Err(client
        .silent(&format!(
            "{node} stopped, but no member confirms that it has left: run `kepler cluster members` on \
             another node"
        ))
        .into())
}

fn why_leave_waits(status: &NodeStatus) -> Option<String> {
    status.healing.as_ref()?.waiting.iter().find_map(Waiting::as_leave).map(str::to_owned)
}

/// Describes a disk that the node cannot read, which stops a leave.
async fn disk_fault(client: &Client) -> Option<String> {
    use DiskState::{Failed, Missing, Refused, Unlisted};
    for _ in 0..DISK_LOOKS {
        let NodeDisks { node, disks } = client.call(ListDisks).send().await.ok()?;
        match disks.iter().find(|disk| matches!(disk.state, Failed | Missing | Refused | Unlisted)) {
            Some(disk) => return describe_disk(node, disk).map(|(what, advice)| format!("{what}: {advice}")),
            None if disks.len() > 1 => tokio::time::sleep(LOOK_EVERY).await,
            None => break,
        }
    }
    None
}

fn farewell(output: &Output, node: NodeId) -> Result<()> {
    output.print(&json!({ "node": node, "left": true }), |_| {
        format!("{node} has left. On its machine, `kepler reset` removes its data and secrets")
    })
}

/// A member's state in the eyes of another node; `left` where it is on no list any more.
async fn state(client: &Client, node: NodeId) -> Option<Status> {
    let cluster = client.call(GetCluster).send().await.ok()?;
    let on_roster = cluster.roster.is_none_or(|roster| roster.members.contains(&node));
    match cluster.members.iter().find(|member| member.id == node) {
        Some(member) if on_roster && member.status == Status::Left => Some(Status::Leaving),
        Some(member) => Some(member.status),
        None => (!on_roster).then_some(Status::Left),
    }
}

/// Prints which members accepted a request, and fails if any did not.
fn report(output: &Output, accepted: &Accepted, what: &str) -> Result<()> {
    output.print(accepted, |accepted| {
        let lines = accepted.nodes.iter().map(|node| match &node.detail {
            None => format!("{}: {what}", node.node),
            Some(why) => format!("{}: not done: {why}", node.node),
        });
        lines.collect::<Vec<_>>().join("\n")
    })?;
    match accepted.nodes.iter().any(|node| !node.accepted) {
        true => Err(Failure::AlreadyReported(1).into()),
        false => Ok(()),
    }
}
