//! `kepler cluster leave` says why a node has cancelled its leave.

use std::sync::atomic::{AtomicU32, Ordering};

use kepler_protocol::api::{Bandwidth, DiskState, DiskStatus, NodeHealth, QueueStatus, StorageStatus};
use serde_json::json;

use crate::http::{self, Answer};

/// Returns the error for a node that stays. Its second disk is `ok` in the first `stale_reports` reports, then missing.
fn leave_error(stale_reports: u32) -> String {
    let reports = AtomicU32::new(0);
    let url = http::start(move |request| {
        assert!(request.body.is_empty());
        let body = match request.line().1 {
            "/v1/status" => json!({
                "id": "a", "version": "", "uptime_secs": 1, "ready": true, "files": 0, "transfers": 0,
                "storage": StorageStatus::default(), "queue": QueueStatus::default(),
                "bandwidth": Bandwidth::default(), "healing": NodeHealth::idle("a".parse().expect("an id")),
            }),
            "/v1/cluster" => json!({
                "ring": { "version": "", "digest": "" },
                "members": [{
                    "id": "a", "status": "alive", "incarnation": 1, "addr": "127.0.0.1", "gossip_port": 0,
                    "transfer_port": 0, "http_port": 0, "capacity": 1, "used": 0, "version": "", "share": 1.0,
                }],
            }),
            "/v1/disks" => {
                let is_stale = reports.fetch_add(1, Ordering::Relaxed) < stale_reports;
                let state = if is_stale { DiskState::Ok } else { DiskState::Missing };
                let second = DiskStatus { path: "/mnt/b".to_owned(), state, ..DiskStatus::default() };
                json!({ "node": "a", "disks": [DiskStatus::default(), second] })
            }
            _ => json!({}),
        }
        .to_string();
        Answer {
            head: format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len()),
            body: body.into(),
        }
    });
    let mut command = crate::program::command();
    let ended = command.env("KEPLER_URL", url).args(["cluster", "leave"]).assert().failure();
    String::from_utf8_lossy(&ended.get_output().stderr).into_owned()
}

#[test]
fn a_cancelled_leave_names_a_disk_that_only_the_next_check_reports() {
    let said = leave_error(1);
    assert!(said.contains("cancelled; the disk /mnt/b"), "{said}");
}

#[test]
fn a_cancelled_leave_blames_no_disk_that_stays_readable() {
    let said = leave_error(u32::MAX);
    assert!(said.contains("cancelled; see the node's log"), "{said}");
}
