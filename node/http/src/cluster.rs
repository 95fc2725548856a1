//! The cluster and its nodes: members, health, placement, probes, events, and the operator's verbs.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use kepler_api as api;
use kepler_api::endpoint::{
    CancelForget, ChangeDisk, ChangeMemberDisk, CheckLiveness, CheckReadiness, ControlRepair, ControlScrub,
    FollowEvents, ForgetNode, GetAddress, GetCluster, GetHealth, GetMetrics, GetRecent, GetRedundancy,
    GetRing, GetStatus, GetSummary, LeaveCluster, ListDisks, ListMemberDisks, ListTasks, LocateFile, LockOut,
    PlanRelease, ReleaseChunks, SetRedundancy, VerifyChunks,
};
use kepler_api::{Event, Lagged};
use kepler_service::EventStream;
use kepler_types::access::Caller;
use kepler_types::node_id::NodeId;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::MissedTickBehavior;
use warp::http::header;
use warp::reply::{Reply, Response};

use crate::answer::LineStream;
use crate::error::Failure;
use crate::guard::names_cluster;
use crate::{Call, ListenerState, fresh, set, slot, text};

/// How far back the past is told, in seconds.
const LONGEST_PAST: u64 = 3_600;

/// The most members that are forgotten at once.
const MOST_FORGOTTEN: usize = 64;

/// How often it is looked whether the key of a follower still opens anything.
const KEY_CHECKED_EVERY: Duration = Duration::from_secs(1);

/// Events on their way to one follower.
const BACKLOG: usize = 64;

pub(crate) async fn cluster(call: Call, _: GetCluster) -> Result<api::Cluster, Failure> {
    Ok(call.services.cluster().await)
}

pub(crate) async fn ring(call: Call, _: GetRing) -> Result<api::RingDump, Failure> {
    Ok(call.services.ring())
}

pub(crate) async fn status(call: Call, _: GetStatus) -> Result<api::NodeStatus, Failure> {
    Ok(call.services.status().await?)
}

pub(crate) async fn metrics(call: Call, _: GetMetrics) -> Result<Response, Failure> {
    let all = call.shared.metrics.encode();
    let shown = match call.services.cluster_metrics().await? {
        Some(of_cluster) => of_cluster + &all,
        // The other metrics count stored data, which reveals whether bytes that the caller uploads were already stored.
        None => {
            let is_traffic =
                |line: &&str| line.contains("kepler_http_") && !line.contains("bytes") || *line == "# EOF";
            all.lines().filter(is_traffic).flat_map(|line| [line, "\n"]).collect()
        }
    };
    Ok(text("application/openmetrics-text; version=1.0.0; charset=utf-8", shown))
}

pub(crate) async fn address(call: Call, _: GetAddress) -> Result<api::AddressInfo, Failure> {
    Ok(call.shared.services.address.info())
}

pub(crate) async fn healthz(call: Call, _: CheckLiveness) -> Result<Response, Failure> {
    if let Some(cluster) = call.shared.services.address.cluster_id()
        && names_cluster(&call.query, cluster)
    {
        let mut response = text("text/plain; charset=utf-8", cluster.to_string());
        set(&mut response, header::ACCESS_CONTROL_ALLOW_ORIGIN, "*");
        return Ok(response);
    }
    Ok(text("text/plain; charset=utf-8", "alive\n"))
}

pub(crate) async fn readyz(call: Call, params: CheckReadiness) -> Result<Response, Failure> {
    let readiness = match params.writes.as_deref() {
        None | Some("false" | "0") => call.services.readiness(),
        Some("true" | "1") => call.services.readiness_for_writes(),
        Some(_) => return Err(Failure::bad_parameter("the parameter writes is neither true nor false")),
    };
    match readiness {
        Ok(()) => Ok(text("text/plain; charset=utf-8", "ready\n")),
        Err(why) => Err(Failure::not_ready(&why)),
    }
}

pub(crate) async fn health(call: Call, _: GetHealth) -> Result<api::Health, Failure> {
    Ok(call.services.health().await)
}

pub(crate) async fn summary(call: Call, _: GetSummary) -> Result<api::SummaryReport, Failure> {
    Ok(call.services.summary().await)
}

pub(crate) async fn tasks(call: Call, _: ListTasks) -> Result<api::Tasks, Failure> {
    Ok(call.services.operator().await?.tasks().await)
}

pub(crate) async fn recent(call: Call, params: GetRecent) -> Result<api::Recent, Failure> {
    let secs = params.secs.unwrap_or(LONGEST_PAST);
    if !(1..=LONGEST_PAST).contains(&secs) {
        return Err(Failure::bad_parameter("the parameter secs is not a number from 1 to 3600"));
    }
    Ok(call.services.recent(params.all, Duration::from_secs(secs)).await)
}

pub(crate) async fn locate(call: Call, params: LocateFile) -> Result<api::Located, Failure> {
    Ok(call.services.locate(&params.name, params.if_down).await?)
}

pub(crate) async fn verify(call: Call, params: VerifyChunks) -> Result<LineStream<api::VerifyLine>, Failure> {
    Ok(call.services.operator().await?.verify(params.all)?)
}

pub(crate) async fn scrub(
    call: Call,
    _: ControlScrub,
    request: api::ScrubRequest,
) -> Result<api::Accepted, Failure> {
    Ok(call.services.operator().await?.scrub(request).await)
}

pub(crate) async fn repair(
    call: Call,
    _: ControlRepair,
    request: api::RepairRequest,
) -> Result<api::Accepted, Failure> {
    if request.bandwidth_mbps.is_some_and(|mbps| !api::BANDWIDTH_MBPS.contains(&mbps)) {
        return Err(Failure::bad_parameter("bandwidth_mbps is not a number from 0.1 to 1000000"));
    }
    Ok(call.services.operator().await?.repair(request).await)
}

pub(crate) async fn disks(call: Call, _: ListDisks) -> Result<api::NodeDisks, Failure> {
    Ok(call.services.operator().await?.disks(None, None).await?)
}

pub(crate) async fn change_disk(
    call: Call,
    _: ChangeDisk,
    request: api::DiskRequest,
) -> Result<api::NodeDisks, Failure> {
    Ok(call.services.operator().await?.disks(None, Some(request)).await?)
}

pub(crate) async fn member_disks(call: Call, params: ListMemberDisks) -> Result<api::NodeDisks, Failure> {
    Ok(call.services.operator().await?.disks(Some(params.node), None).await?)
}

pub(crate) async fn change_member_disk(
    call: Call,
    params: ChangeMemberDisk,
    request: api::DiskRequest,
) -> Result<api::NodeDisks, Failure> {
    Ok(call.services.operator().await?.disks(Some(params.node), Some(request)).await?)
}

pub(crate) async fn leave(call: Call, params: LeaveCluster) -> Result<api::Accepted, Failure> {
    if params.cancel {
        return Ok(call.services.operator().await?.stay().await?);
    }
    Ok(call.services.operator().await?.leave(params.fewer_copies).await?)
}

pub(crate) async fn forget(call: Call, params: ForgetNode) -> Result<api::Accepted, Failure> {
    let nodes: BTreeSet<NodeId> = params.node.into_iter().collect();
    if nodes.len() > MOST_FORGOTTEN {
        return Err(Failure::bad_parameter(format!("name at most {MOST_FORGOTTEN} members")));
    }
    Ok(call.services.operator().await?.forget(nodes, params.lost).await?)
}

pub(crate) async fn cancel_forget(call: Call, params: CancelForget) -> Result<api::Accepted, Failure> {
    Ok(call.services.operator().await?.cancel_forget(params.node.into_iter().collect()).await?)
}

pub(crate) async fn lock_out(
    call: Call,
    _: LockOut,
    request: api::LockOutRequest,
) -> Result<api::LockOutProgress, Failure> {
    if request.stolen.len() > MOST_FORGOTTEN {
        return Err(Failure::bad_parameter(format!("name at most {MOST_FORGOTTEN} members")));
    }
    Ok(call.services.operator().await?.lock_out(request).await?)
}

pub(crate) async fn plan_release(call: Call, _: PlanRelease) -> Result<api::Release, Failure> {
    Ok(call.services.operator().await?.plan_release().await)
}

pub(crate) async fn release(call: Call, params: ReleaseChunks) -> Result<api::Release, Failure> {
    Ok(call.services.operator().await?.release(&params.plan).await?)
}

pub(crate) async fn redundancy(call: Call, params: GetRedundancy) -> Result<api::RedundancyStatus, Failure> {
    Ok(call.services.redundancy(&params).await?)
}

pub(crate) async fn set_redundancy(
    call: Call,
    params: SetRedundancy,
    new: api::NewRedundancy,
) -> Result<api::RedundancyStatus, Failure> {
    Ok(call.services.operator().await?.recode(new.redundancy, params).await?)
}

/// Server-sent events with a heartbeat.
///
/// Each follower has a task that turns events into text and a short channel to its connection, so that
/// a slow one delays nobody: it loses events and is told how many.
pub(crate) async fn events(call: Call, _: FollowEvents) -> Result<Response, Failure> {
    let shared = Arc::clone(&call.shared);
    let slot = |slots| slot(slots, "this node has reached its limit of event subscribers");
    // Anonymous followers get only half of the slots. A token, if one was sent, has been checked.
    let known = !shared.config.access.has_tokens() || call.headers.contains_key(header::AUTHORIZATION);
    let anonymous = if known { None } else { Some(slot(&shared.anonymous_followers)?) };
    let slots = (slot(&shared.followers)?, anonymous);
    let (sender, mut receiver) = mpsc::channel(BACKLOG);
    let events = call.services.events();
    let granted = shared.config.access.granted();
    let caller = call.caller;
    tokio::spawn(async move {
        // When the tokens are replaced the stream ends, and the client must authenticate again.
        let _ = granted.run_until_cancelled(relay(shared, caller, events, sender, slots)).await;
    });
    let texts =
        futures::stream::poll_fn(move |cx| receiver.poll_recv(cx).map(|text| text.map(Ok::<_, Infallible>)));
    Ok(fresh("text/event-stream", warp::reply::stream(texts).into_response()))
}

/// Passes events on until the follower or the node goes away.
async fn relay(
    shared: Arc<ListenerState>,
    caller: Caller,
    mut events: EventStream,
    sender: mpsc::Sender<Bytes>,
    _slots: (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>),
) {
    let mut heartbeat = tokio::time::interval(shared.config.limits.heartbeat);
    heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut looked = tokio::time::interval(KEY_CHECKED_EVERY);
    looked.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // Reconnect after two seconds; also tells the follower that it is one.
    if sender.send(Bytes::from_static(b"retry: 2000\n\n")).await.is_err() {
        return;
    }
    loop {
        let text = tokio::select! {
            // The last event of a node that leaves comes just before its stop.
            biased;
            () = sender.closed() => return,
            _ = heartbeat.tick() => Bytes::from_static(b": heartbeat\n\n"),
            // The stream of a key ends when the key is revoked or expires, or its user's permissions change.
            _ = looked.tick(), if caller.id.key().is_some() => {
                match caller.id.key() {
                    Some(key) if shared.services.keys.authenticator.caller(key).await.is_ok_and(|now| now.as_ref() != Some(&caller)) => return,
                    _ => continue,
                }
            }
            event = events.next() => match event {
                Some(Ok(event)) => encode(&event),
                Some(Err(missed)) => lagged(missed),
                None => return,
            },
            () = shared.stop.cancelled() => return,
        };
        tokio::select! {
            biased;
            sent = sender.send(text) => if sent.is_err() { return },
            () = shared.stop.cancelled() => return,
        }
    }
}

/// One event: its name is the `type` of its JSON.
fn encode(event: &Event) -> Bytes {
    // JSON has no line breaks outside strings, and inside it escapes them.
    let data = serde_json::to_string(event).expect("an event is text and numbers");
    // The type comes first: {"type":"ready", ...}
    let name = data.split('"').nth(3).unwrap_or_default();
    format!("event: {name}\ndata: {data}\n\n").into()
}

fn lagged(missed: u64) -> Bytes {
    let data = serde_json::to_string(&Lagged::By { missed }).expect("a number can be serialized");
    format!("event: lagged\ndata: {data}\n\n").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_an_event_is_its_type() {
        let name: kepler_types::name::Name = "a".parse().unwrap();
        let node = "n".parse().unwrap();
        let cid = kepler_types::chunk::ChunkId::of(kepler_types::chunk::Codec::Raw, b"");
        let events = [
            Event::Member { node, status: kepler_api::Status::Dead },
            Event::Written {
                name: name.clone(),
                version: "v".to_owned(),
                created_at: None,
                deleted: false,
                by: None,
            },
            Event::Delivered { node, chunks: 1 },
            Event::Quarantined { cid },
            Event::Roster { number: 1, members: vec![] },
            Event::Ready { ready: true },
            Event::RepairStarted { node, chunks: 1 },
            Event::Repaired { node, chunks: 1, bytes: 2 },
            Event::Moved { cid, from: node, to: node, bytes: 2 },
            Event::Released { chunks: 1 },
            Event::Collected { chunks: 1, bytes: 2 },
            Event::Scrubbed { checked: 1, bad: 0 },
            Event::Conflict { name: name.clone() },
            Event::Leaving { node, left_chunks: 1 },
            Event::Health { status: kepler_api::HealthStatus::AtRisk },
        ];
        for event in events {
            let text = String::from_utf8(encode(&event).to_vec()).unwrap();
            let (name, data) = text.strip_prefix("event: ").unwrap().split_once("\ndata: ").unwrap();
            let json: serde_json::Value = serde_json::from_str(data.trim_end()).unwrap();
            assert_eq!(json["type"], name, "{text}");
        }
    }
}
