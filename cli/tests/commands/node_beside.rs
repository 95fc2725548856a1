//! `kepler node` and `kepler dev` with a program beside them that only pretends to be a node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use assert_cmd::Command;
use tempfile::TempDir;

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("UTF-8")
}

/// Copies a program in another process. A file that this process has opened for writing cannot be run while another test's
/// fork still holds it open.
fn install(from: &Path, to: &Path) {
    Command::new("install").args([from, to]).assert().success();
}

/// A copy of `kepler` with this script beside it as `kepler-node`.
fn beside(script: &str) -> (TempDir, PathBuf) {
    let folder = tempfile::tempdir().expect("a folder");
    let program = folder.path().join("kepler");
    install(&assert_cmd::cargo::cargo_bin("kepler"), &program);
    let source = folder.path().join("script");
    std::fs::write(&source, script).expect("written");
    install(&source, &folder.path().join("kepler-node"));
    (folder, program)
}

#[test]
fn the_node_verb_hands_its_flags_on() {
    let (_folder, program) = beside("#!/bin/sh\necho \"$@\"\nexit 7\n");
    let out = Command::new(&program)
        .args(["node", "--node-id", "node-x", "--print-config", "--help"])
        .output()
        .expect("it runs");
    assert_eq!(text(&out.stdout), "--node-id node-x --print-config --help\n");
    assert_eq!(out.status.code(), Some(7));
}

#[test]
fn a_dev_cluster_whose_node_does_not_start_ends_with_its_log() {
    let (folder, program) = beside("#!/bin/sh\necho the disk is on fire\nexit 1\n");
    let out = Command::new(&program)
        .args(["dev", "--http-port", "16001", "--dir"])
        .arg(folder.path().join("data"))
        .output()
        .expect("it runs");
    assert_eq!(out.status.code(), Some(1));
    assert!(text(&out.stderr).contains("the disk is on fire"), "{}", text(&out.stderr));
    let high = Command::new(&program).args(["dev", "--http-port", "65000"]).output().expect("it runs");
    assert_eq!(high.status.code(), Some(2), "{}", text(&high.stderr));
}

/// Tests that need root.
mod scenarios {
    use super::*;

    #[test]
    fn a_dev_cluster_logs_through_no_planted_link() {
        let folder = tempfile::tempdir().expect("a folder");
        let (victim, link) = (folder.path().join("victim"), folder.path().join("node-a.log"));
        std::fs::write(&victim, "precious").expect("written");
        std::os::unix::fs::symlink(&victim, &link).expect("linked");
        if std::os::unix::fs::lchown(&link, Some(65_534), None).is_err() {
            return kepler_skip::skip("root, for files of another user");
        }
        let dir = folder.path().display().to_string();
        let mut command = crate::program::command();
        command.args(["dev", "--nodes", "1", "--http-port", "29750", "--dir", &dir]);
        let out = command.timeout(Duration::from_secs(30)).output().expect("it runs");
        assert!(!out.status.success() && text(&out.stderr).contains("another user"), "{}", text(&out.stderr));
        assert_eq!(std::fs::read(&victim).expect("there"), b"precious");
    }
}
