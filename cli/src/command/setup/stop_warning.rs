//! The warning of `kepler stop`. It uses only what the node knows by itself, so no other member can delay the stop.

use std::time::Duration;

use anyhow::Result;
use kepler_protocol::api::Status;
use kepler_protocol::api::endpoint::{GetCluster, GetStatus};
use kepler_requests::Client;
use kepler_requests::login::LoginOptions;
use kepler_setup::settings::Settings;
use kepler_terminal::output::Output;
use serde_json::json;

use super::local_login;

/// How long the node has to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// A cluster as it is once this node has stopped.
struct Outage {
    members: usize,
    /// The members that are off, this one included.
    off: usize,
    /// The members that vote on each name, and those that have a copy of each chunk.
    voters: usize,
    copies: usize,
    /// Whether this node knows that it has the only copy of a chunk.
    has_only_copy: bool,
}

/// Warns if files become unavailable without this machine's node.
pub(super) async fn warn(output: &Output, settings: &Settings, given: LoginOptions) {
    match tokio::time::timeout(ANSWER_WITHIN, fetch_outage(settings, given)).await {
        Ok(Ok(outage)) => {
            if let Some(text) = outage.as_ref().and_then(Outage::warning) {
                output.warn(&json!({ "type": "files-unavailable", "text": text }), &text);
            }
        }
        _ => output.note("could not ask the node whether files become unavailable without it"),
    }
}

/// `None` if the node is no member.
async fn fetch_outage(settings: &Settings, given: LoginOptions) -> Result<Option<Outage>> {
    let client = Client::new(&local_login(settings, given)?)?;
    let (status, cluster) =
        futures::try_join!(client.call(GetStatus).send(), client.call(GetCluster).send())?;
    let Some(roster) = cluster.roster.filter(|roster| roster.members.contains(&status.id)) else {
        return Ok(None);
    };
    let staying = cluster.members.iter().filter(|member| {
        let is_up = matches!(member.status, Status::Alive | Status::Leaving);
        is_up && member.id != status.id && roster.members.contains(&member.id)
    });
    let members = roster.members.len();
    Ok(Some(Outage {
        members,
        off: members.saturating_sub(staying.count()),
        voters: members.min(roster.voters.unwrap_or(roster.replication_factor).into()),
        copies: members.min(roster.copies.unwrap_or(roster.replication_factor.into())),
        has_only_copy: status.healing.is_some_and(|healing| healing.single_copy > 0),
    }))
}

impl Outage {
    fn warning(&self) -> Option<String> {
        let Self { members, off, voters, copies, has_only_copy } = *self;
        let lacks_majority = 2 * off >= voters;
        let effect = match (has_only_copy || off >= copies, lacks_majority) {
            _ if off == members => {
                return Some("no other machine runs, so all files become unavailable".to_owned());
            }
            (true, true) => "files may become unavailable, and saving may fail",
            (true, false) => "some files may become unavailable",
            (false, true) => "saving and deleting files may fail",
            (false, false) => return None,
        };
        Some(format!("with {off} of {members} machines off, {effect}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_warns_once_a_copy_or_a_majority_may_be_missing() {
        for (members, off, voters, copies, has_only_copy, expected) in [
            (3, 1, 3, 3, false, None),
            (3, 1, 3, 2, false, None),
            (6, 2, 5, 3, false, None),
            (1, 1, 1, 1, false, Some("all files")),
            (2, 1, 2, 2, false, Some("saving and deleting")),
            (3, 2, 3, 3, false, Some("saving and deleting")),
            (3, 2, 3, 2, false, Some("unavailable, and saving")),
            (3, 1, 3, 1, false, Some("some files")),
            (3, 1, 3, 3, true, Some("some files")),
        ] {
            let warning = Outage { members, off, voters, copies, has_only_copy }.warning();
            assert_eq!(warning.is_some(), expected.is_some(), "{warning:?}");
            assert!(warning.unwrap_or_default().contains(expected.unwrap_or_default()), "{expected:?}");
        }
    }
}
