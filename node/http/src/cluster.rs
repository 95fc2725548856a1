//! The cluster and its nodes: members, health, placement, probes, events, and the operator's verbs.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use kepler_api as api;
use kepler_api::Event;
use kepler_service::EventStream;
use kepler_types::access::{Caller, Right};
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::MissedTickBehavior;
use warp::http::{Method, StatusCode, header};
use warp::reply::{Reply, Response};

use crate::error::Failure;
use crate::{Call, Shared, fresh, json, slot, text, url};

/// The most bytes of a verb's JSON.
const MAX_JSON: usize = 4 << 10;

/// How far back the past is told, in seconds.
const LONGEST_PAST: u64 = 3_600;
const SECS: &str = "a number from 1 to 3600";

/// The most members that are forgotten at once.
const MOST_FORGOTTEN: usize = 64;

/// How often it is looked whether the key of a follower still opens anything.
const KEY_CHECKED_EVERY: Duration = Duration::from_secs(1);

/// Events on their way to one follower.
const BACKLOG: usize = 64;

/// `GET /v1/cluster`
pub(crate) async fn cluster(call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    json(&call.services.cluster().await)
}

/// `GET /v1/ring`
pub(crate) async fn ring(call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    json(&call.services.ring())
}

/// `GET /v1/status`
pub(crate) async fn status(call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    json(&call.services.status().await?)
}

/// `GET /metrics`
pub(crate) async fn metrics(call: Call) -> Result<Response, Failure> {
    let mut all = call.shared.metrics.encode();
    if !call.caller.may_all(Right::Read, "") {
        // The other metrics count stored data, which reveals whether bytes that the caller uploads were already stored.
        let is_traffic =
            |line: &&str| line.contains("kepler_http_") && !line.contains("bytes") || *line == "# EOF";
        all = all.lines().filter(is_traffic).flat_map(|line| [line, "\n"]).collect();
    }
    Ok(text("application/openmetrics-text; version=1.0.0; charset=utf-8", all))
}

/// `GET /healthz`: the process answers.
pub(crate) async fn healthz(_: Call) -> Result<Response, Failure> {
    Ok(text("text/plain; charset=utf-8", "alive\n"))
}

/// `GET /readyz`: the node is admitted and its catalog has caught up.
pub(crate) async fn readyz(call: Call) -> Result<Response, Failure> {
    match call.services.readiness() {
        Ok(()) => Ok(text("text/plain; charset=utf-8", "ready\n")),
        Err(why) => Err(Failure::not_ready(&why)),
    }
}

/// `GET /v1/health`
pub(crate) async fn health(call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    json(&call.services.health().await)
}

/// `GET /v1/tasks`
pub(crate) async fn tasks(call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    json(&call.services.tasks().await?)
}

/// `GET /v1/recent`
pub(crate) async fn recent(call: Call) -> Result<Response, Failure> {
    let query = call.query(&["all", "secs"])?;
    let secs = query.parsed::<u64>("secs", SECS)?.unwrap_or(LONGEST_PAST);
    if !(1..=LONGEST_PAST).contains(&secs) {
        return Err(Failure::bad_parameter(format!("the parameter secs is not {SECS}")));
    }
    let past = Duration::from_secs(secs);
    json(&call.services.recent(query.flag("all")?, past).await)
}

/// `GET /v1/locate/{name}`
pub(crate) async fn locate(call: Call) -> Result<Response, Failure> {
    let name = url::decode(&call.rest)?;
    let query = call.query(&["if_down"])?;
    let if_down = query.parsed("if_down", "a node id")?;
    json(&call.services.locate(&name, if_down).await?)
}

/// `GET /v1/verify`: JSON, a line each.
pub(crate) async fn verify(call: Call) -> Result<Response, Failure> {
    let query = call.query(&["all"])?;
    let lines = call.services.verify(query.flag("all")?).await?;
    let lines = lines.map(|line| {
        let mut text = serde_json::to_string(&line).expect("a line is text and numbers");
        text.push('\n');
        Ok::<_, Infallible>(text)
    });
    Ok(fresh("application/jsonl", warp::reply::stream(lines).into_response()))
}

/// `POST /v1/scrub`
pub(crate) async fn scrub(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let request = call.json(MAX_JSON, r#"{"action": "start", "all": true}"#).await?;
    accepted(&call.services.scrub(request).await?)
}

/// `POST /v1/repair`
pub(crate) async fn repair(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let example = r#"{"action": "start", "bandwidth_mbps": 100, "all": true}"#;
    let request: api::RepairRequest = call.json(MAX_JSON, example).await?;
    if request.bandwidth_mbps.is_some_and(|mbps| !api::BANDWIDTH_MBPS.contains(&mbps)) {
        return Err(Failure::bad_parameter("bandwidth_mbps is not a number from 0.1 to 1000000"));
    }
    accepted(&call.services.repair(request).await?)
}

/// `GET /v1/disks`, `POST /v1/disks`
pub(crate) async fn disks(mut call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    if call.method != Method::POST {
        return json(&call.services.disks().await?);
    }
    let request = call.json(MAX_JSON, r#"{"action": "drain", "disk": "/mnt/disk2"}"#).await?;
    json(&call.services.change_disk(request).await?)
}

/// `POST /v1/cluster/leave`; with `cancel=1` it is called off, with `fewer_copies=1` it may take copies along.
pub(crate) async fn leave(call: Call) -> Result<Response, Failure> {
    let query = call.query(&["cancel", "fewer_copies"])?;
    let fewer_copies = query.flag("fewer_copies")?;
    let cancel = query.flag("cancel")?;
    let services = &call.services;
    let done = if cancel { services.stay().await } else { services.leave(fewer_copies).await };
    accepted(&done?)
}

/// `POST /v1/cluster/forget/{node}`; with `lost=1` several, separated by commas.
pub(crate) async fn forget(call: Call) -> Result<Response, Failure> {
    let query = call.query(&["lost"])?;
    let lost = query.flag("lost")?;
    let nodes = call.rest.split(',').map(|node| node.parse::<NodeId>());
    let nodes: BTreeSet<NodeId> =
        nodes.collect::<Result<_, _>>().map_err(|error| Failure::bad_parameter(error.to_string()))?;
    if nodes.len() > 1 && !lost {
        return Err(Failure::bad_parameter(
            "forgetting several members at once requires lost=1; otherwise forget them one at a time",
        ));
    }
    if nodes.len() > MOST_FORGOTTEN {
        return Err(Failure::bad_parameter(format!("name at most {MOST_FORGOTTEN} members")));
    }
    accepted(&call.services.forget(nodes, lost).await?)
}

/// `GET` and `POST /v1/cluster/release`
pub(crate) async fn release(call: Call) -> Result<Response, Failure> {
    if call.method != Method::POST {
        call.query(&[])?;
        return json(&call.services.plan_release().await?);
    }
    let plan = call.query(&["plan"])?.get("plan").map(str::to_owned);
    let missing =
        || Failure::bad_parameter("the parameter plan is missing: take it from the answer to GET".to_owned());
    json(&call.services.release(&plan.ok_or_else(missing)?).await?)
}

/// `GET` and `PUT /v1/cluster/redundancy`
pub(crate) async fn redundancy(mut call: Call) -> Result<Response, Failure> {
    if call.method == Method::PUT {
        call.query(&[])?;
        let request: api::NewRedundancy = call.json(MAX_JSON, r#"{"redundancy": "4+2"}"#).await?;
        return json(&call.services.recode(request.redundancy).await?);
    }
    // A plus that is not percent-encoded arrives as a blank.
    let parse = |text: &str| text.parse::<Redundancy>().or_else(|_| text.trim().replace(' ', "+").parse());
    let to = call.query(&["to"])?.get("to").map(parse).transpose();
    let to = to.map_err(|error| Failure::bad_parameter(format!("the parameter to is invalid: {error}")))?;
    json(&call.services.redundancy(to).await?)
}

/// 202: begun, not done.
fn accepted(accepted: &api::Accepted) -> Result<Response, Failure> {
    let mut response = json(accepted)?;
    *response.status_mut() = StatusCode::ACCEPTED;
    Ok(response)
}

/// `GET /v1/events`: server-sent events with a heartbeat.
///
/// Each follower has a task that turns events into text and a short channel to its connection, so that
/// a slow one delays nobody: it loses events and is told how many.
pub(crate) async fn events(call: Call) -> Result<Response, Failure> {
    call.query(&[])?;
    let shared = Arc::clone(&call.shared);
    let slot = |slots| slot(slots, "this node has reached its limit of event subscribers");
    // Anonymous followers get only half of the slots. A token, if one was sent, has been checked.
    let known = !shared.config.access.has_tokens() || call.headers.contains_key(header::AUTHORIZATION);
    let anonymous = if known { None } else { Some(slot(&shared.anonymous_followers)?) };
    let slots = (slot(&shared.followers)?, anonymous);
    let (sender, mut receiver) = mpsc::channel(BACKLOG);
    let (events, granted) = (call.services.events(), shared.config.access.granted());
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
    shared: Arc<Shared>,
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
                    Some(key) if shared.services.keys.caller(key).await.is_ok_and(|now| now.as_ref() != Some(&caller)) => return,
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

/// Sent in place of the events that a client read too slowly to get.
#[derive(serde::Serialize, schemars::JsonSchema)]
#[serde(tag = "type")]
pub(crate) enum Lagged {
    #[serde(rename = "lagged")]
    By {
        /// How many events were dropped.
        missed: u64,
    },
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
