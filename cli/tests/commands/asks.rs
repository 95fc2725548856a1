//! Before something is replaced a person at a terminal is asked; scripts are not.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

use assert_cmd::cargo::cargo_bin;
use kepler_protocol::chunk::{ChunkId, Codec};

use crate::http::{self, Answer};

/// Stores a file of a name that there is, at a terminal or not, and returns the conditions that were sent.
fn conditions(folder: &Path, terminal: bool, answer: &str, flags: &str) -> Vec<String> {
    let sent = Arc::new(Mutex::new(Vec::new()));
    let seen = sent.clone();
    let cid = ChunkId::of(Codec::Raw, b"text");
    let url = http::start(move |request| {
        let ok = |headers: &str, body: String| {
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n{headers}\r\n", body.len());
            Answer { head, body: body.into() }
        };
        if request.line().1.starts_with("/v1/files?") {
            return ok("", r#"{"files": []}"#.to_owned());
        }
        if request.line().0 != "PUT" {
            return ok(&format!("Kepler-Cid: {cid}\r\nETag: \"v1\"\r\n"), String::new());
        }
        assert_eq!(request.body, b"text");
        let header = request.head.lines().find(|line| line.to_ascii_lowercase().starts_with("if-"));
        let condition = header.unwrap_or_default().to_ascii_lowercase();
        seen.lock().expect("not poisoned").push(condition.clone());
        if condition == "if-none-match: *" {
            let body =
                r#"{"type": "precondition-failed", "title": "", "status": 412, "detail": "there is one"}"#;
            let head = format!("HTTP/1.1 412 No\r\nContent-Length: {}\r\n\r\n", body.len());
            return Answer { head, body: body.into() };
        }
        let receipt = serde_json::json!({
            "name": "f", "cid": cid, "size": 4, "chunks": 1, "version": "v2", "created_at": "2026-03-01T12:00:00Z",
            "durability": "quorum", "replicas": { "wanted": 1, "acked": 1, "nodes": [], "queued": [] },
        });
        ok("", receipt.to_string())
    });
    std::fs::write(folder.join("f"), "text").expect("written");
    let put = format!("{} put {flags} f", cargo_bin("kepler").display());
    let mut command = Command::new(if terminal { "script" } else { "sh" });
    command.args([if terminal { "-qec" } else { "-c" }, &put]);
    command.args(terminal.then_some("/dev/null"));
    command.current_dir(folder).env("KEPLER_URL", url).stdin(Stdio::piped()).stdout(Stdio::null());
    let mut child = command.spawn().expect("it starts");
    child.stdin.take().expect("piped").write_all(answer.as_bytes()).expect("it reads");
    child.wait().expect("it ends");
    sent.lock().expect("not poisoned").clone()
}

#[test]
fn only_what_a_person_was_asked_about_is_replaced() {
    kepler_skip::needs_programs!("script");
    let folder = tempfile::tempdir().expect("a folder");
    let conditions = |terminal, answer, flags| conditions(folder.path(), terminal, answer, flags);
    let (absent, is) = ("if-none-match: *", "if-match: \"v1\"");
    assert_eq!(conditions(true, "y\n", ""), [absent, is]);
    assert_eq!(conditions(true, "n\n", ""), [absent]);
    assert_eq!(conditions(true, "", "--force"), [""]);
    assert_eq!(conditions(true, "", "--no-clobber"), [absent]);
    assert_eq!(conditions(false, "", ""), [""], "a script is not asked");
}
