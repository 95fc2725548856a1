//! `kepler watch`: what is written and deleted in a folder, through whichever node is up.

use std::cell::Cell;
use std::time::Duration;

use anyhow::Result;
use kepler_protocol::access::Right;
use kepler_protocol::api::{ChangedName, Changes, Event};
use kepler_requests::given::in_folder;
use kepler_requests::{Cause, Client, ErrorExt as _};
use kepler_terminal::output::Output;
use serde_json::{Value, json};

use super::caller;
use super::events::{follow, text};

/// Between a failed request and the next.
const PAUSE: Duration = Duration::from_millis(500);

/// In place of a cursor: the end of the change feed.
const NOW: &str = "now";

/// Follows a folder until it is interrupted. It prints `watching` wherever changes may have been missed, so a reader that
/// lists the folder then misses nothing.
///
/// With a cursor it reads the change feed, which can resume but has only each name's latest state. Without one it reads the
/// node's events, which show every write.
///
/// # Errors
/// No node answers at first, or one refuses the key.
pub async fn run(client: Client, output: &Output, folder: &str, cursor: Option<String>) -> Result<()> {
    let client = client.with_members().await.with_watchdog()?;
    let reads_feed = cursor.is_some();
    let cursor = cursor.filter(|cursor| cursor != NOW);
    let mut watch = Watch { client, output, prefix: in_folder(folder), cursor, has_begun: Cell::new(false) };
    warn_if_unreadable(&watch.client, output, &watch.prefix).await;
    loop {
        let read = if reads_feed { watch.next().await } else { watch.follow_events().await };
        let Err(error) = read else { continue };
        let may_pass = Cause::of(&error) == Cause::Unavailable || error.status() == Some(429);
        if !(watch.has_begun.get() && may_pass) {
            return Err(error);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// The watch still runs, because a user can be given the permission later.
async fn warn_if_unreadable(client: &Client, output: &Output, prefix: &str) {
    let caller = caller::of(client).await;
    if !caller.may_all(Right::Read, prefix) && caller.reads_below(prefix).is_empty() {
        let text = format!("this key may not list anything in /{prefix}, so no changes are shown");
        output.warn(&json!({ "type": "unreadable", "folder": prefix }), &text);
    }
}

struct Watch<'a> {
    client: Client,
    output: &'a Output,
    prefix: String,
    cursor: Option<String>,
    has_begun: Cell<bool>,
}

impl Watch<'_> {
    async fn next(&mut self) -> Result<()> {
        match self.client.changes(&self.prefix, self.cursor.as_deref(), self.has_begun.get()).await {
            Ok((page, _)) => self.print(page),
            Err(error) if error.status() == Some(410) && self.cursor.is_some() => {
                self.cursor = None;
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    fn print(&mut self, page: Changes) -> Result<()> {
        self.has_begun.set(true);
        let Some(before) = self.cursor.replace(page.cursor.clone()) else { return self.print_watching() };
        let mut lines = page.changes.into_iter().flat_map(events).peekable();
        while let Some(mut line) = lines.next() {
            // A reader that stops within a page gets all of it again.
            line["cursor"] = json!(if lines.peek().is_some() { &before } else { &page.cursor });
            self.output.stream(&line, text)?;
        }
        Ok(())
    }

    fn print_watching(&self) -> Result<()> {
        self.has_begun.set(true);
        let prefix = &self.prefix;
        let node = self.client.nodes.address();
        let line = json!({ "type": "watching", "folder": prefix, "node": node, "cursor": self.cursor });
        self.output.stream(&line, |_| format!("watching /{prefix} at {node}; earlier changes are not shown"))
    }

    async fn follow_events(&self) -> Result<()> {
        let is_wanted = |name: &str| name.starts_with(&self.prefix);
        let each = |event: Value| match event["type"].as_str() {
            Some("lagged") => self.print_watching(),
            Some("written" | "conflict") if event["name"].as_str().is_some_and(is_wanted) => {
                self.output.stream(&event, text)
            }
            _ => Ok(()),
        };
        follow(&self.client, || self.print_watching(), each).await
    }
}

/// A change in the form of `kepler events`.
fn events(ChangedName { name, file, version, created_at, by }: ChangedName) -> impl Iterator<Item = Value> {
    let version = version.unwrap_or_default();
    let deleted = file.is_none();
    let conflict = file.filter(|file| file.conflicts > 0).map(|file| Event::Conflict { name: file.name });
    let written = Event::Written { name, version, created_at, deleted, by };
    std::iter::once(written).chain(conflict).map(|event| json!(event))
}
