//! The problems that records show: those of backups, history, https, forgotten machines and syncs.

use std::cmp::Reverse;

use kepler_api::{DAY, HealthProblem};
use kepler_types::access::UserName;
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;

use crate::problem::Problem;

/// A `problem` of the backup `name`. `fault` ends a sentence about the backup, as in `kepler backup status`.
pub fn faulty_backup(problem: &Problem, name: &str, fault: &str, error: Option<&str>) -> HealthProblem {
    let entry = problem.report(format!("the backup {name} {fault}")).remedy("see `kepler backup status`");
    match error {
        Some(error) => entry.caused_by(error),
        None => entry,
    }
}

/// For so many days an eviction is reported, with at most so many folders.
const EVICTION_DAYS: u32 = 3;
const EVICTED_FOLDERS: usize = 5;

/// The last eviction in a folder.
#[derive(Clone, Debug)]
pub struct EvictedFolder {
    pub folder: String,
    pub at: UnixMillis,
    /// How far back its history reaches now.
    pub reach: UnixMillis,
}

/// The note about the recent ones among `evictions`. Only an admin reads the folders.
pub fn evicted_history(mut evictions: Vec<EvictedFolder>, now: UnixMillis) -> Option<HealthProblem> {
    evictions
        .retain(|eviction| u128::from(now.0.abs_diff(eviction.at.0)) < (DAY * EVICTION_DAYS).as_millis());
    if evictions.is_empty() {
        return None;
    }
    evictions.sort_by_key(|eviction| Reverse(eviction.at));
    let describe =
        |it: &EvictedFolder| format!("{} now reaches back to {}", it.folder, it.reach.to_seconds_string());
    let mut folders: Vec<String> = evictions.iter().take(EVICTED_FOLDERS).map(describe).collect();
    folders.extend(
        (evictions.len() > EVICTED_FOLDERS).then(|| format!("{} more", evictions.len() - EVICTED_FOLDERS)),
    );
    let note = Problem::HistoryEvicted.report("a full disk or a quota has ended history early");
    Some(note.caused_by(&folders.join(", ")).remedy("Add room or raise the quota to keep more"))
}

pub fn unknown_backups(error: &str) -> HealthProblem {
    Problem::UnknownBackups.report(format!("the state of the backups is unknown: {error}"))
}

pub fn repaired_from_backup(backup: &str, chunks: u64, last_at: UnixMillis) -> HealthProblem {
    let chunks = match chunks {
        // The search was interrupted before it could count them.
        0 => "lost chunks".to_owned(),
        1 => "1 lost chunk".to_owned(),
        count => format!("{count} lost chunks"),
    };
    let text =
        format!("repair fetched {chunks} from the backup {backup}, last at {}", last_at.to_seconds_string());
    Problem::RepairedFromBackup(backup.to_owned())
        .report(text)
        .remedy("no node had an intact copy, so check the disks")
}

/// A forgotten machine knows a secret that has outlasted a reset of the keys.
pub fn not_locked_out(node: NodeId) -> HealthProblem {
    let text = format!(
        "the forgotten machine {node} is not locked out, because the keys were reset before both CLUSTER_KEY and \
         API_TOKEN were replaced"
    );
    let remedy = format!(
        "run `sudo kepler cluster lock-out {node} --forgotten`, or rotate both and reset the keys again"
    );
    Problem::LockOutUnfinished(node.to_string()).report(text).remedy(remedy)
}

/// Alerts go to outside servers, so it leaves out the reason and the folder.
pub fn stuck_sync(id: String, device: &str, user: Option<&UserName>, since: UnixMillis) -> HealthProblem {
    let text = format!("a two-way sync has been stuck since {}", since.to_seconds_string());
    let device = match user {
        Some(user) => format!("on {device}, a device of {user}"),
        None => format!("on {device}"),
    };
    Problem::SyncStuck(id).report(text).caused_by(&device).remedy("run `kepler sync --list` on that device")
}

/// The name is not being updated, or its last update `is_in_doubt`.
pub fn failing_dynamic_dns(is_in_doubt: bool, cause: &str) -> HealthProblem {
    let text = match is_in_doubt {
        true => "the dynamic DNS name may not lead to a node",
        false => "the dynamic DNS name is not being updated",
    };
    Problem::DynamicDns
        .report(text)
        .caused_by(cause)
        .remedy("fix the cause, then run `kepler https follow` again")
}
