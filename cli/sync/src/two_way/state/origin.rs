//! Whether a state describes this folder. One that was copied or restored may list files that never arrived here, and their
//! absence is no deletion. Such a state is set aside, and both sides are merged as in a first sync.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context as _, Result};
use kepler_local::platform::identity::{file_identity, machine_id};
use kepler_sync::Origin;
use kepler_terminal::output::Output;
use serde_json::json;

use super::State;
use super::home::{ANSWER, Home, id_of};

const ORIGIN: &str = "origin";

/// The machine's id is hashed, since it is confidential. On a file system that cannot tell a file from its copies, the folder's
/// path stands for the database.
fn origin_of(home: &Home) -> Result<Origin> {
    let database = home.database();
    let identity = file_identity(&database).with_context(|| format!("read {}", database.display()))?;
    Ok(Origin { machine: id_of(Path::new(&machine_id())), file: identity.unwrap_or_else(|| home.id()) })
}

/// Why the state was not made in this folder, if it was not. States of earlier releases do not say, and are trusted.
pub fn mismatch(state: &State, home: &Home) -> Result<Option<&'static str>> {
    let Some(made) = state.get::<Origin>(ORIGIN)? else { return Ok(None) };
    Ok(made.mismatch(&origin_of(home)?))
}

/// Notes that the state belongs to this folder.
pub fn record(state: &State, home: &Home) -> Result<()> {
    state.set(ORIGIN, &origin_of(home)?)
}

/// Replaces the closed state of a locked folder by an empty one. `why` follows "the state".
pub fn start_over(home: &Home, why: &str, output: &Output) -> Result<State> {
    let old = home.path("state.old");
    let set_aside = || -> io::Result<()> {
        for name in [ANSWER, "state.db-wal", "state.db-shm"] {
            match fs::remove_file(home.path(name)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        fs::rename(home.database(), &old)
    };
    set_aside().with_context(|| format!("set {} aside", home.database().display()))?;
    let text = format!(
        "the sync state of {} {why}, and was set aside as {}; both sides are merged as in a first sync, and \
         nothing is deleted",
        home.root.display(),
        old.display()
    );
    output.warn(&json!({ "type": "problem", "message": text }), &text);
    State::open(&home.database())
}
