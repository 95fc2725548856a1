//! `kepler watch`: what is written and deleted in a folder, through whichever node is up.

use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use super::events::{follow, text};
use crate::client::Client;
use crate::exit::Cause;
use crate::given::in_folder;
use crate::output::Output;

/// Between the end of one stream of events and the next.
const PAUSE: Duration = Duration::from_millis(500);

/// Follows a folder until it is interrupted. Wherever changes may have been missed, and at the beginning, it says `watching`:
/// whoever lists the folder after that misses nothing.
///
/// # Errors
/// No node answers at first, or one refuses the key.
pub async fn run(client: Client, output: &Output, folder: &str) -> Result<()> {
    let (client, prefix) = (client.with_members().await.watchful()?, in_folder(folder));
    let watching = || {
        let line = json!({ "type": "watching", "folder": prefix, "node": client.nodes.address() });
        output.stream(&line, |_| {
            format!("watching /{prefix} at {}; earlier changes are not shown", client.nodes.address())
        })
    };
    let each = |event: Value| match event["type"].as_str() {
        Some("lagged") => watching(),
        Some("written" | "conflict")
            if event["name"].as_str().is_some_and(|name| name.starts_with(&prefix)) =>
        {
            output.stream(&event, text)
        }
        _ => Ok(()),
    };
    let mut has_begun = false;
    loop {
        let begun = || {
            has_begun = true;
            watching()
        };
        match follow(&client, begun, each).await {
            Err(error) if has_begun && Cause::of(&error) == Cause::Unavailable => {
                tokio::time::sleep(PAUSE).await
            }
            ended => return ended,
        }
    }
}
