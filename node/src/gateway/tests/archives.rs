//! Folders as ZIP files, opened with the programs that people use.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use futures::TryStreamExt as _;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::client::{Answer, Gateway, p};
use super::users::{OWNER, id_of};

/// The content of each file below a folder. An empty folder has none, and ends in a slash.
type Tree = BTreeMap<String, Vec<u8>>;

fn read_tree(root: &Path, below: &str, tree: &mut Tree) {
    let entries: Vec<_> = std::fs::read_dir(root.join(below)).unwrap().map(Result::unwrap).collect();
    if entries.is_empty() {
        tree.insert(below.to_owned(), Vec::new());
    }
    for entry in entries {
        let path = format!("{below}{}", entry.file_name().to_str().unwrap());
        if entry.file_type().unwrap().is_dir() {
            read_tree(root, &format!("{path}/"), tree);
        } else {
            tree.insert(path, std::fs::read(entry.path()).unwrap());
        }
    }
}

/// Unpacks an archive into the folders `unzip` and `python`, and returns the tree, which must be the same in both.
fn unpack(zip: &[u8]) -> (Tree, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("a.zip"), zip).unwrap();
    let commands = [("unzip", "unzip -q a.zip -d unzip"), ("python", "python3 -m zipfile -e a.zip python")];
    let [one, other] = commands.map(|(target, command)| {
        let mut words = command.split(' ');
        let mut program = Command::new(words.next().unwrap());
        let output = program.args(words).env("LC_ALL", "C.UTF-8").current_dir(&folder).output().unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
        let mut tree = Tree::new();
        read_tree(&folder.path().join(target), "", &mut tree);
        tree
    });
    assert!(one == other, "{:?} and {:?}", one.keys(), other.keys());
    (one, folder)
}

fn paths(answer: &Answer) -> Vec<String> {
    assert_eq!(answer.status, 200, "{}", answer.json());
    unpack(&answer.body).0.into_keys().collect()
}

fn noise(bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    fastrand::Rng::with_seed(1).fill(&mut noise);
    noise
}

async fn link(gateway: &Gateway, token: &str, request: Value) -> Answer {
    gateway.by(token, "POST /v1/archives", request.to_string()).await
}

#[tokio::test]
async fn a_tree_with_odd_names_unpacks_equal_with_its_times() {
    let gateway = Gateway::owned(&["tree-not/x", "treetop"]).await;
    let long = format!("{0}/{0}/{0}", "n".repeat(250));
    let kept =
        ["日本/語.txt", "e\u{301} é 😀", " a ", "-rf", "a\\b", "100% \"q\" <*?>|#+", "...", ".hidden", &long];
    let mut expected: Tree = kept.map(|name| (name.to_owned(), name.into())).into();
    expected.extend((0..40).map(|n| (format!("many/{n}"), noise(n * 3_000))));
    expected.extend([("empty/".to_owned(), Vec::new()), ("large".to_owned(), noise(5 << 20))]);
    for (name, content) in &expected {
        gateway.store(&format!("tree/{name}"), content).await;
    }
    let renamed = [("..\\..\\up", "..%5C..%5Cup"), ("C:/x", "C%3A/x"), ("many", "many (2)")];
    for (name, path) in renamed {
        gateway.store(&format!("tree/{name}"), name).await;
        expected.insert(path.to_owned(), name.into());
    }
    let attributes = "Kepler-Attributes: mtime=2011-01-01T12:00:01.5Z&mode=4755&link=/etc";
    gateway.by(OWNER, &format!("PUT /v1/files/tree/old\n{attributes}"), "old").await;
    expected.insert("old".to_owned(), "old".into());

    let answer = gateway.by(OWNER, "GET /v1/archive/tree/", "").await;
    assert_eq!(answer.header("content-disposition"), Some("attachment; filename=\"tree.zip\""));
    let (tree, unpacked) = unpack(&answer.body);
    assert!(tree == expected, "{:?}", tree.keys());
    let old = std::fs::symlink_metadata(unpacked.path().join("unzip/old")).unwrap();
    assert_eq!((old.mtime(), old.mode()), (1_293_883_201, 0o100_755));
    let head = gateway.by(OWNER, "HEAD /v1/archive/tree", "").await;
    assert_eq!(head.header("content-length"), Some(answer.body.len().to_string().as_str()));
}

#[tokio::test]
async fn an_archive_has_only_what_the_caller_may_read() {
    let gateway = Gateway::owned(&["a/1", "a/10", "a/sub/2", "b/3"]).await;
    let key = gateway.grant("key", "read", &["a/1", "a/sub/"]).await;
    assert_eq!(paths(&gateway.by(&key, "GET /v1/archive/", "").await), ["a/1", "a/sub/2"]);
    assert_eq!(paths(&gateway.by(OWNER, "GET /v1/archive/", "").await), ["a/1", "a/10", "a/sub/2", "b/3"]);
    let unlisted = gateway.grant("key", "get", &["a/"]).await;
    for (token, folder) in [(&*key, "b/"), (&unlisted, "a/"), (OWNER, "missing/")] {
        let refused = gateway.by(token, &format!("GET /v1/archive/{folder}"), "").await;
        assert_eq!(refused.problem(), p(404, "not-found"), "{folder}");
    }
    let hidden = link(&gateway, &key, json!({ "folder": "a/", "names": ["1", "10"] })).await;
    assert_eq!(hidden.problem(), p(404, "not-found"));
    assert_eq!(gateway.by(OWNER, "GET /v1/archive/%01access/", "").await.problem(), p(400, "bad-name"));
    assert_eq!(gateway.get("/v1/archive/a/").await.status, 401);
}

#[tokio::test]
async fn a_ticket_opens_its_selection_until_the_link_is_revoked() {
    let gateway = Gateway::owned(&["a b/1", "a b/2", "a b/sub/3", "a b/sub/4", "a b/x/5", "c/6"]).await;
    let friend = gateway.grant("link", "read", &["a b/", "c/"]).await;
    let names = ["x/5", "sub/3", "1", "sub/", "1"];
    let made = link(&gateway, &friend, json!({ "folder": "a b", "names": names })).await.json();
    let url = made["url"].as_str().unwrap();
    let answer = gateway.get(url).await;
    assert_eq!(paths(&answer), ["1", "sub/3", "sub/4", "x/5"]);
    assert_eq!((&made["files"], &made["bytes"]), (&json!(4), &json!(answer.body.len())));

    let whole_folder = url.split_once("&selection").unwrap().0;
    let as_file = whole_folder.replace("/v1/archive/a%20b/", "/v1/files/a%20b/2");
    for altered in [whole_folder, &url.replace("a%20b/", "c/"), &as_file] {
        assert_eq!(gateway.get(altered).await.status, 401, "{altered}");
    }
    gateway.by(OWNER, &format!("DELETE /v1/keys/{}", id_of(&friend)), "").await;
    assert_eq!(gateway.get(url).await.status, 401);
    let owners = link(&gateway, OWNER, json!({ "folder": "c/" })).await.json();
    assert_eq!(paths(&gateway.get(owners["url"].as_str().unwrap()).await), ["6"]);
}

#[tokio::test]
async fn bad_and_oversized_selections_are_refused() {
    let gateway = Gateway::owned(&["a/1", "b"]).await;
    let mut rng = fastrand::Rng::with_seed(1);
    let mut random =
        |count: usize| json!(Vec::from_iter((0..count).map(|_| format!("IMG_{}.jpg", rng.u32(..)))));
    for (names, problem) in [
        (json!([]), p(400, "bad-parameter")),
        (json!(["../b"]), p(400, "bad-name")),
        (json!([""]), p(400, "bad-name")),
        (random(700), p(404, "not-found")),
        (random(1_500), p(413, "too-large")),
        (json!(vec!["1"; 10_001]), p(413, "too-large")),
    ] {
        assert_eq!(link(&gateway, OWNER, json!({ "folder": "a/", "names": names })).await.problem(), problem);
    }
    // The limit counts the folder once for each name.
    let deep = json!({ "folder": "deep/".repeat(200), "names": vec!["1"; 2_000] });
    assert_eq!(link(&gateway, OWNER, deep).await.problem(), p(413, "too-large"));
    let garbled = gateway.by(OWNER, "GET /v1/archive/a/?selection=____", "").await;
    assert_eq!(garbled.problem(), p(400, "bad-parameter"));
}

#[tokio::test]
async fn a_file_that_changes_meanwhile_is_whole_and_a_lost_one_breaks_the_download() {
    let gateway = Gateway::owned(&["a/1", "a/2"]).await;
    let planned = gateway.node.root.archive("a/", None).await.unwrap();
    gateway.store("a/1", "a longer version").await;
    gateway.by(OWNER, "DELETE /v1/files/a/2", "").await;
    let zip = planned.into_stream().try_collect::<Vec<_>>().await.unwrap().concat();
    assert_eq!(unpack(&zip).0, [("1".to_owned(), "a/1".into()), ("2".to_owned(), "a/2".into())].into());

    gateway.store("a/large", noise(9 << 20)).await;
    gateway.node.lose_chunk("a/large", 1).await;
    let mut client = gateway.connect().await;
    client.request(&format!("GET /v1/archive/a/ HTTP/1.1\r\nAuthorization: Bearer {OWNER}"), "").await;
    assert!(client.answer(false).await.is_err(), "the download looks complete");
}
