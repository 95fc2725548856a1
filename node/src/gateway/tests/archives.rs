//! Folders as ZIP files, opened with the programs that people use.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use futures::TryStreamExt as _;
use kepler_base::clock::wall_clock;
use kepler_base::config::ApiTokens;
use kepler_http::ticket::{Subject, Tickets};
use kepler_types::time::UnixMillis;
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
    kepler_skip::needs_programs!("unzip");
    let gateway = Gateway::owned(&["tree-not/x", "treetop"]).await;
    let long = format!("{0}/{0}/{0}", "n".repeat(250));
    let kept = ["日本/語.txt", "e\u{301} é 😀", " a", "-rf", "100% #+", ".hidden", "IMG.JPG", &long];
    let mut expected: Tree = kept.map(|name| (name.to_owned(), name.into())).into();
    expected.extend((0..40).map(|n| (format!("many/{n}"), noise(n * 3_000))));
    expected.extend([("empty/".to_owned(), Vec::new()), ("large".to_owned(), noise(5 << 20))]);
    for (name, content) in &expected {
        gateway.store(&format!("tree/{name}"), content).await;
    }
    let renamed = [
        ("..\\..\\up", "..%5C..%5Cup"),
        ("C:/x", "C%3A/x"),
        ("many", "many (2)"),
        ("img.jpg", "img (2).jpg"),
        ("*a*/who? ", "%2Aa%2A/who%3F%20"),
    ];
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
async fn a_streaming_reader_finds_the_end_of_each_file() {
    kepler_skip::needs_programs!("unzip");
    // Like Java's ZipInputStream, it knows only the local headers.
    const SCRIPT: &str = "import struct, zlib
rest = open('a.zip', 'rb').read()
while rest[:4] == b'PK\\3\\4':
    flags, method, size, name, extra = struct.unpack('<6xHH12xIHH', rest[:30])
    rest = rest[30 + name + extra:]
    if flags & 8:
        inflater = zlib.decompressobj(-15)
        data, after = inflater.decompress(rest), inflater.unused_data
        assert method == 8 and struct.unpack('<4xIII', after[:16]) == (zlib.crc32(data), len(rest) - len(after), len(data))
        rest, size = after[16:], len(data)
    print(size, end=' ')";
    let gateway = Gateway::owned(&[]).await;
    for size in [0, 1, 65_535, 65_536, 131_070] {
        gateway.store(&format!("a/{size:06}"), noise(size)).await;
    }
    let (_, folder) = unpack(&gateway.by(OWNER, "GET /v1/archive/a/", "").await.body);
    let output = Command::new("python3").args(["-c", SCRIPT]).current_dir(&folder).output().unwrap();
    assert_eq!(output.stdout, b"0 1 65535 65536 131070 ", "{output:?}");
}

#[tokio::test]
async fn every_range_is_a_part_of_the_whole_archive() {
    kepler_skip::needs_programs!("unzip");
    let gateway = Gateway::owned(&[]).await;
    gateway.store("a/1/", "").await;
    let get = async |headers: &str| gateway.by(OWNER, &format!("GET /v1/archive/a/{headers}"), "").await;
    // Around the first header, the second block, the first descriptor, and all later records.
    let starts = [0, 39, 42, 65_579, 65_580, 65_583, 65_585].into_iter().chain((70_044..70_369).step_by(9));
    for (round, start) in starts.enumerate() {
        // New content, so that the node knows no checksum at first.
        gateway.store("a/0", [vec![round as u8], noise(69_999)].concat()).await;
        gateway.store("a/2", format!("{round:010}")).await;
        let short = get(&format!("\nRange: bytes={start}-{}", start + 8)).await;
        let resume = format!("\nRange: bytes={start}-\nIf-Range: {}", short.header("etag").unwrap());
        let (rest, whole, again) = (get(&resume).await, get("").await.body, get(&resume).await);
        let range = format!("bytes {start}-{}/{}", whole.len() - 1, whole.len());
        assert_eq!((rest.status, rest.header("content-range")), (206, Some(range.as_str())));
        assert!(short.body[..] == whole[start..whole.len().min(start + 9)], "{start}");
        assert!(rest.body[..] == whole[start..] && again.body == rest.body, "{start}");
    }
    let whole = get("").await;
    assert_eq!(paths(&whole), ["0", "1/", "2"]);
    let etag = whole.header("etag").unwrap();
    assert_eq!(get(&format!("\nIf-None-Match: {etag}")).await.status, 304);
    assert_eq!(get(&format!("\nRange: bytes={}-", whole.body.len())).await.status, 416);
    gateway.store("a/2", "ten others").await;
    assert_eq!(get(&format!("\nRange: bytes=9-\nIf-Range: {etag}")).await.status, 200);
    assert_eq!(get(&format!("\nRange: bytes=9-\nIf-Match: {etag}")).await.status, 412);
}

#[tokio::test]
async fn a_resumed_download_does_not_read_what_it_skips() {
    let gateway = Gateway::owned(&[]).await;
    gateway.store("a/large", noise(9 << 20)).await;
    let whole = gateway.by(OWNER, "GET /v1/archive/a/", "").await.body;
    gateway.node.lose_chunk("a/large", 0).await;
    let rest = gateway.by(OWNER, "GET /v1/archive/a/\nRange: bytes=9000000-", "").await;
    assert!(rest.body[..] == whole[9_000_000..]);
}

#[tokio::test]
async fn an_expired_ticket_only_resumes_its_unchanged_archive() {
    let gateway = Gateway::owned(&["a/1"]).await;
    let friend = gateway.grant("link", "read", &["a/"]).await;
    let tickets = Tickets::new(&[], &ApiTokens::parse([OWNER]).unwrap());
    let issue = |hours_ago: u64, subject: Subject| {
        let issued = UnixMillis(wall_clock().0 - hours_ago * 3_600_000);
        tickets.issue(issued, &id_of(&friend).parse().unwrap(), &subject).unwrap()
    };
    let send = async |url: &str, headers: &str| {
        gateway.send(&format!("GET {url} HTTP/1.1{}", headers.replace('\n', "\r\n")), "").await
    };
    let get = async |hours_ago: u64, headers: &str| {
        let ticket = issue(hours_ago, Subject::Archive { folder: "a/".to_owned(), selection: None });
        send(&format!("/v1/archive/a/?ticket={ticket}"), headers).await
    };
    let etag = get(0, "").await.header("etag").unwrap().to_owned();
    let resume = format!("\nRange: bytes=1-\nIf-Range: {etag}");
    for (hours_ago, headers, status) in [
        (0, resume.as_str(), 206),
        (167, &resume, 206),
        (1, &resume.replace("If-Range", "If-Match"), 206),
        (169, &resume, 401),
        (1, "", 401),
        (1, "\nRange: bytes=1-", 401),
        (1, "\nRange: bytes=1-\nIf-Match: *", 401),
        (1, "\nRange: bytes=1-\nIf-Range: \"other\"", 401),
    ] {
        assert_eq!(get(hours_ago, headers).await.status, status, "{hours_ago} {headers}");
    }
    let ticket = issue(1, Subject::File { name: "a/1".parse().unwrap(), version: None });
    assert_eq!(send(&format!("/v1/files/a/1?ticket={ticket}"), &resume).await.status, 401);
    gateway.store("a/2", "new").await;
    assert_eq!(get(1, &resume).await.status, 401);
    gateway.by(OWNER, "DELETE /v1/files/a/2", "").await;
    assert_eq!(get(1, &resume).await.status, 206);
    gateway.by(OWNER, &format!("DELETE /v1/keys/{}", id_of(&friend)), "").await;
    assert_eq!(get(1, &resume).await.status, 401);
}

#[tokio::test]
async fn an_archive_has_only_what_the_caller_may_read() {
    kepler_skip::needs_programs!("unzip");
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
    kepler_skip::needs_programs!("unzip");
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
async fn a_selection_too_long_for_an_address_is_downloaded_by_reference() {
    kepler_skip::needs_programs!("unzip");
    let gateway = Gateway::owned(&["a/unselected"]).await;
    let mut rng = fastrand::Rng::with_seed(1);
    let mut random_name = || String::from_iter((0..200).map(|_| rng.lowercase()));
    let mut names = Vec::from_iter((0..50).map(|_| random_name()));
    names.sort();
    for name in &names {
        gateway.store(&format!("a/{name}"), "").await;
    }
    let made = link(&gateway, OWNER, json!({ "folder": "a/", "names": names })).await.json();
    let url = made["url"].as_str().unwrap_or_else(|| panic!("{made}"));
    assert!(url.len() < 300, "{url}");
    assert_eq!(paths(&gateway.get(url).await), names);

    let (_, hash) = url.rsplit_once('~').unwrap();
    let lost = gateway.by(OWNER, &format!("GET /v1/archive/a/?selection=gone~{hash}"), "").await;
    assert_eq!(lost.problem(), p(404, "not-found"));
}

#[tokio::test]
async fn bad_and_oversized_selections_are_refused() {
    let gateway = Gateway::owned(&["a/1", "b"]).await;
    for (names, problem) in [
        (json!([]), p(400, "bad-parameter")),
        (json!(["../b"]), p(400, "bad-name")),
        (json!([""]), p(400, "bad-name")),
        (json!(["2"]), p(404, "not-found")),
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
    kepler_skip::needs_programs!("unzip");
    let gateway = Gateway::owned(&["a/1", "a/2"]).await;
    let planned = gateway.node.root.archive("a/", None).await.unwrap();
    gateway.store("a/1", "a longer version").await;
    gateway.by(OWNER, "DELETE /v1/files/a/2", "").await;
    let whole = 0..planned.length;
    let zip = planned.into_stream(whole).try_collect::<Vec<_>>().await.unwrap().concat();
    assert_eq!(unpack(&zip).0, [("1".to_owned(), "a/1".into()), ("2".to_owned(), "a/2".into())].into());

    gateway.store("a/large", noise(9 << 20)).await;
    gateway.node.lose_chunk("a/large", 1).await;
    let mut client = gateway.connect().await;
    client.request(&format!("GET /v1/archive/a/ HTTP/1.1\r\nAuthorization: Bearer {OWNER}"), "").await;
    assert!(client.answer(false).await.is_err(), "the download looks complete");
}
