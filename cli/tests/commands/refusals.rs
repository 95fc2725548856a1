//! A node's refusals are explained in the terms of the command line, and keep their exit codes.

use std::path::Path;

use serde_json::{Value, json};

use crate::http::{self, Answer};

fn answer(status: u16, body: &Value) -> Answer {
    let body = body.to_string();
    Answer {
        head: format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n", body.len()),
        body: body.into(),
    }
}

fn problem(status: u16) -> Answer {
    answer(status, &json!({ "type": "some-kind", "title": "", "status": status, "detail": "why" }))
}

/// Runs a command that fails, and returns its error.
fn error(home: &Path, url: &str, args: &str) -> Value {
    let mut command = crate::program::command();
    command.current_dir(home).env_remove("KEPLER_TOKEN").env("XDG_CONFIG_HOME", home).env("KEPLER_URL", url);
    let output = command.arg("--json").args(args.split(' ')).output().expect("it runs");
    serde_json::from_slice(&[output.stdout, output.stderr].concat()).expect("one error")
}

#[test]
fn no_clobber_says_that_the_file_exists() {
    let home = tempfile::tempdir().expect("a folder");
    std::fs::write(home.path().join("f"), "text").expect("written");
    let url = http::start(|request| match request.line() {
        ("GET", _) => answer(200, &json!({ "files": [] })),
        (_, path) => {
            assert!(!request.body.is_empty(), "{path} is not the write");
            problem(412)
        }
    });
    for verb in ["put", "cp", "mv"] {
        let error = error(home.path(), &url, &format!("{verb} f g --no-clobber"));
        assert!(error.to_string().contains("g already exists, and --no-clobber keeps it"), "{error}");
        assert_eq!((&error["exit"], &error["status"]), (&json!(4), &json!(412)));
    }
}

#[test]
fn a_command_that_an_older_node_lacks_advises_an_upgrade() {
    for (status, detail, exit) in [
        (404, "no such path: GET / lists the routes", 3),
        (400, "unknown parameter \"a\": this call accepts no parameters", 1),
        (400, "the body is not JSON like {}: unknown field `a`, there are no fields", 1),
    ] {
        let unknown = json!({ "type": "", "title": "", "status": status, "detail": detail });
        let home = tempfile::tempdir().expect("a folder");
        let url = http::start(move |_| answer(status, &unknown));
        let error = error(home.path(), &url, "oidc status");
        assert!(error["error"].to_string().contains("upgrade it"), "{error}");
        assert_eq!(error["exit"], exit);
    }
}

#[test]
fn a_saved_login_for_another_address_is_named() {
    let (home, url) = (tempfile::tempdir().expect("a folder"), http::start(|_| problem(401)));
    let message = || error(home.path(), &url, "ls")["error"].to_string();
    assert!(message().contains("why: set --token"), "{}", message());
    std::fs::create_dir(home.path().join("kepler")).expect("created");
    let login = json!({ "url": "http://127.0.0.1:1", "token": "secret" }).to_string();
    std::fs::write(home.path().join("kepler/login.json"), login).expect("written");
    assert!(message().contains("your saved login is only for http://127.0.0.1:1:"), "{}", message());
}

#[test]
fn a_verification_that_failed_names_the_cause_even_if_the_answer_then_breaks_off() {
    let home = tempfile::tempdir().expect("a folder");
    let progress = json!({ "type": "progress", "chunks": 1, "copies": 1, "bytes": 1 });
    let failed = json!({ "type": "failed", "problem": "list the files: disk I/O error" });
    for unsent in [0, 100] {
        let body = format!("{progress}\n{failed}\n");
        let url = http::start(move |_| Answer {
            head: format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len() + unsent),
            body: body.clone().into(),
        });
        let error = error(home.path(), &url, "verify");
        assert_eq!(error["error"], "verification did not finish: list the files: disk I/O error");
        assert_eq!(error["exit"], 5);
    }
}
