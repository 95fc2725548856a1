//! A command whose change gets a proxy's 504 exits with 5, says that the outcome is unknown, and does not repeat the change.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::{Value, json};

use crate::http::{self, Answer};

fn answer(status: u16, body: String) -> Answer {
    Answer {
        head: format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n", body.len()),
        body: body.into(),
    }
}

/// Starts a node without files, which counts the requests that change something and gives each this answer.
fn start(status: u16, body: &'static str) -> (String, Arc<AtomicU32>) {
    let changes = Arc::new(AtomicU32::new(0));
    let counter = changes.clone();
    let url = http::start(move |request| {
        if request.line().0 == "GET" {
            assert!(request.body.is_empty());
            let any = json!({ "files": [], "id": "root", "grants": [], "knows_cluster": true });
            return answer(200, any.to_string());
        }
        counter.fetch_add(1, Ordering::Relaxed);
        answer(status, body.to_owned())
    });
    (url, changes)
}

/// Runs a command that must exit with 5, and returns its error message.
fn error(urls: &str, args: &str) -> String {
    let home = tempfile::tempdir().expect("a folder");
    let mut command = crate::program::command();
    command.env_remove("KEPLER_TOKEN").env("XDG_CONFIG_HOME", home.path()).env("KEPLER_URL", urls);
    let output = command.arg("--json").args(args.split(' ')).output().expect("it runs");
    let error: Value = serde_json::from_slice(&output.stderr).expect(args);
    assert_eq!(output.status.code(), Some(5), "{args}: {error}");
    error["error"].to_string()
}

#[test]
fn a_change_is_sent_once_and_its_outcome_is_called_unknown() {
    for args in [
        "cp a b",
        "mv a b",
        "rm a",
        "mkdir a",
        "rm --purge a",
        "quota a 1GB",
        "history a --keep 1d",
        "snapshot create a",
        "key create --read a/",
        "share --upload a",
        "user add anna",
        "invite",
        "cluster forget b",
    ] {
        let (url, changes) = start(504, "<html>timeout</html>");
        let error = error(&format!("{url},{url}"), args);
        assert!(error.contains("the request may have taken effect"), "{args}: {error}");
        assert_eq!(changes.load(Ordering::Relaxed), 1, "{args}");
    }
}

#[test]
fn a_folder_that_is_gone_after_a_lost_answer_is_not_called_missing() {
    for (args, verb) in [("mv a/ b", "moved"), ("rm -r a", "deleted")] {
        let (proxy, _) = start(504, "<html>timeout</html>");
        let (node, changes) = start(200, "{\"type\":\"total\",\"done\":0,\"failed\":0}\n");
        let error = error(&format!("{proxy},{node}"), args);
        assert!(error.contains(&format!("a/ may or may not have been {verb}")), "{error}");
        assert_eq!(
            changes.load(Ordering::Relaxed),
            1,
            "the file `a` must not be deleted in the folder's place"
        );
    }
}
