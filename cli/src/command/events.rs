//! `kepler events`.

use anyhow::Result;
use kepler_protocol::access::CallerId;
use kepler_protocol::api::Event;
use kepler_protocol::api::endpoint::FollowEvents;
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, count, list, literal, size, word};
use serde_json::Value;

/// Every type there is, for whoever misspells one.
const TYPES: [&str; 16] = [
    "member",
    "written",
    "delivered",
    "quarantined",
    "roster",
    "ready",
    "repair_started",
    "repaired",
    "moved",
    "released",
    "collected",
    "scrubbed",
    "conflict",
    "leaving",
    "health",
    "lagged",
];

/// Follows what happens on the node.
pub async fn run(client: &Client, output: &Output, types: &[String], about: &[String]) -> Result<()> {
    if let Some(unknown) = types.iter().find(|wanted| !TYPES.contains(&wanted.as_str())) {
        let known = TYPES.join(", ");
        return Err(Failure::Usage(format!("unknown event type {unknown:?}: use {known}")).into());
    }
    let each = |event: Value| {
        let kind = event["type"].as_str().unwrap_or_default();
        let wanted = types.is_empty() || types.iter().any(|wanted| wanted == kind);
        if wanted && is_about(&event, about) { output.stream(&event, text) } else { Ok(()) }
    };
    follow(client, || Ok(()), each).await
}

/// Hands on each event of one node, after `begun`, until either fails or the node ends the stream.
pub async fn follow(
    client: &Client,
    begun: impl FnOnce() -> Result<()>,
    each: impl FnMut(Value) -> Result<()>,
) -> Result<()> {
    let events = client.call(FollowEvents).subscribe().await?;
    begun()?;
    events.for_each(each).await?;
    Err(client.silent("the node closed the event stream").into())
}

/// Whether one of its fields, or of the lists in them, is one of the texts.
fn is_about(event: &Value, about: &[String]) -> bool {
    let mentions = |value: &Value| match value {
        Value::String(text) => about.contains(text),
        Value::Array(items) => items.iter().any(|i| i.as_str().is_some_and(|i| about.iter().any(|a| a == i))),
        _ => false,
    };
    let Some(fields) = event.as_object() else { return about.is_empty() };
    about.is_empty() || fields.iter().any(|(key, value)| key != "type" && mentions(value))
}

/// An event in a line; one that this program does not know as it came.
pub fn text(event: &Value) -> String {
    // A write has the time of its version, with which `--at` finds it.
    let time = match event["created_at"].as_str() {
        Some(written) => written.to_owned(),
        None => kepler_protocol::time::UnixMillis::from(std::time::SystemTime::now()).to_string(),
    };
    format!("{time} {}", describe(event))
}

fn describe(event: &Value) -> String {
    let Ok(event) = serde_json::from_value::<Event>(event.clone()) else {
        return match event["missed"].as_u64() {
            Some(missed) => {
                format!("{} dropped: this client did not read fast enough", count(missed, "event"))
            }
            None => event.to_string(),
        };
    };
    match event {
        Event::Member { node, status } => format!("{node} is {}", word(&status)),
        Event::Written { name, version, deleted, by, .. } => {
            let done = if deleted { "deleted".to_owned() } else { format!("written as {version}") };
            let by = by.filter(|by| *by != CallerId::Root).map(|by| format!(" by {by}"));
            format!("{} {done}{}", literal(name), by.unwrap_or_default())
        }
        Event::Delivered { node, chunks } => format!("{} delivered to {node}", count(chunks, "owed copy")),
        Event::Quarantined { cid } => format!("chunk {cid} is corrupt and was quarantined"),
        Event::Roster { number, members } => format!("roster {number}: {}", list(&members)),
        Event::Ready { ready } => format!("this node is {}", if ready { "ready" } else { "not ready" }),
        Event::RepairStarted { node, chunks } => format!("sending {} to {node}", count(chunks, "chunk")),
        Event::Repaired { node, chunks, bytes } => {
            format!("sent {} ({}) to {node}", count(chunks, "chunk"), size(bytes))
        }
        Event::Moved { cid, from, to, bytes } => {
            format!("chunk {cid} ({}) copied from {from} to {to}", size(bytes))
        }
        Event::Released { chunks } => {
            format!("{} deleted here: all owners confirmed their replicas", count(chunks, "surplus chunk"))
        }
        Event::Collected { chunks, bytes } => {
            format!("{} ({}) garbage collected: no file refers to them", count(chunks, "chunk"), size(bytes))
        }
        Event::Scrubbed { checked, bad } => format!("{} hashed, {bad} bad", count(checked, "chunk")),
        Event::Conflict { name } => format!("{name} has concurrent versions: kepler stat {name}"),
        Event::Leaving { node, left_chunks } => {
            format!("{node} is leaving: {} to hand off", count(left_chunks, "chunk"))
        }
        Event::Health { status } => format!("health: {}", super::health::spoken(status)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_filter_looks_at_nodes_names_and_lists_but_not_at_types() {
        let about = |event: &Value, text: &str| is_about(event, &[text.to_owned()]);
        let member = json!({"type": "member", "node": "node-b", "status": "dead"});
        assert!(about(&member, "node-b") && !about(&member, "node") && !about(&member, "member"));
        let roster = json!({"type": "roster", "number": 2, "members": ["node-a", "node-b"]});
        assert!(about(&roster, "node-a") && !about(&roster, "node-c"));
        assert!(is_about(&roster, &[]));
    }

    #[test]
    fn every_event_has_a_sentence_and_every_type_is_known() {
        let samples = [
            json!({"type": "member", "node": "b", "status": "dead"}),
            json!({"type": "written", "name": "a", "version": "v", "deleted": false}),
            json!({"type": "delivered", "node": "b", "chunks": 2}),
            json!({"type": "roster", "number": 2, "members": ["a"]}),
            json!({"type": "ready", "ready": true}),
            json!({"type": "repair_started", "node": "b", "chunks": 1}),
            json!({"type": "repaired", "node": "b", "chunks": 1, "bytes": 7}),
            json!({"type": "released", "chunks": 1}),
            json!({"type": "collected", "chunks": 1, "bytes": 7}),
            json!({"type": "scrubbed", "checked": 1, "bad": 0}),
            json!({"type": "conflict", "name": "a"}),
            json!({"type": "leaving", "node": "b", "left_chunks": 7}),
            json!({"type": "health", "status": "at-risk"}),
            json!({"type": "lagged", "missed": 3}),
        ];
        for event in samples {
            let text = describe(&event);
            assert!(!text.contains('{'), "{text}");
            assert!(TYPES.contains(&event["type"].as_str().expect("a type")), "{event}");
        }
        let future = json!({"type": "later", "x": 1});
        assert_eq!(describe(&future), future.to_string());
    }
}
