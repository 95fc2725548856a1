//! A gateway that lies, breaks off or redirects is caught, and what was fetched before is resumed.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Output;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kepler_protocol::chunk::{Chunk, Codec};
use kepler_protocol::manifest::Builder;

use crate::http::{self, Answer};

/// What the gateway does instead of the truth.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Lie {
    None,
    /// The second leaf has one wrong bit.
    Bytes,
    /// The second leaf is another chunk, whole and consistent in itself.
    OtherChunk,
    /// The second leaf ends early, and the answer says so.
    Short,
    /// The second leaf ends before its `Content-Length`.
    Cut,
    /// The second leaf is endless.
    Endless,
    /// The file has more bytes than its manifest says.
    Size,
    /// The root is no CID.
    NoCid,
    /// The manifest is that of another file.
    Manifest,
    /// The second leaf is not there.
    Missing,
}

struct Gateway {
    url: String,
    lie: Arc<Mutex<Lie>>,
    asked: Arc<Mutex<Vec<String>>>,
}

struct File {
    bytes: Vec<u8>,
    root: String,
    chunks: BTreeMap<String, Bytes>,
    second: String,
}

const LEAF: usize = 1000;

fn file() -> File {
    let bytes: Vec<u8> = (0..10 * LEAF).map(|i| (i * 7 + i / 251) as u8).collect();
    let mut builder = Builder::new(4);
    let mut chunks = BTreeMap::new();
    let mut second = String::new();
    for (index, leaf) in bytes.chunks(LEAF).enumerate() {
        let chunk = Chunk::new(Codec::Raw, Bytes::copy_from_slice(leaf));
        let nodes = builder.push(chunk.id(), leaf.len()).expect("a small file");
        if index == 1 {
            second = chunk.id().to_string();
        }
        for chunk in nodes.into_iter().chain([chunk]) {
            chunks.insert(chunk.id().to_string(), chunk.into_bytes());
        }
    }
    let finished = builder.finish();
    let root = finished.root.to_string();
    for chunk in finished.nodes {
        chunks.insert(chunk.id().to_string(), chunk.into_bytes());
    }
    File { bytes, root, chunks, second }
}

impl Gateway {
    fn start(file: &File) -> Self {
        let (lie, asked) = (Arc::new(Mutex::new(Lie::None)), Arc::new(Mutex::new(Vec::new())));
        let (lies, asks) = (lie.clone(), asked.clone());
        let (root, size, second) = (file.root.clone(), file.bytes.len(), file.second.clone());
        let chunks = file.chunks.clone();
        let url = http::start(move |request| {
            let (method, path) = request.line();
            assert!(request.body.is_empty(), "a fetch that sends something: {method} {path}");
            asks.lock().expect("not poisoned").push(format!("{method} {path}"));
            let lie = *lies.lock().expect("not poisoned");
            answer(lie, method, path, &root, size, &second, &chunks)
        });
        Self { url, lie, asked }
    }

    fn lie(&self, lie: Lie) {
        *self.lie.lock().expect("not poisoned") = lie;
        self.asked.lock().expect("not poisoned").clear();
    }

    fn kepler(&self, folder: &Path, args: &[&str]) -> Output {
        let mut command = crate::program::command();
        command.current_dir(folder).env("KEPLER_URL", &self.url).args(args).output().expect("it runs")
    }
}

fn answer(
    lie: Lie,
    method: &str,
    path: &str,
    root: &str,
    size: usize,
    second: &str,
    chunks: &BTreeMap<String, Bytes>,
) -> Answer {
    let ok = |length: usize, more: &str| format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n{more}\r\n");
    if method == "HEAD" && path == "/v1/files/file" {
        let size = if lie == Lie::Size { size + 1 } else { size };
        let root = if lie == Lie::NoCid { "nonsense" } else { root };
        return Answer { head: ok(size, &format!("Kepler-Cid: {root}\r\n")), body: Bytes::new() };
    }
    let cid = path.trim_start_matches("/v1/chunks/");
    let missing = || Answer {
        head: "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n".to_owned(),
        body: Bytes::new(),
    };
    if let Some(body) = foul(path) {
        let status = if path.starts_with("/v1/stat/") { "404 Not Found" } else { "200 OK" };
        let head = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n", body.len());
        return Answer { head, body: body.into() };
    }
    let Some(mut body) = chunks.get(cid).cloned() else { return missing() };
    let mut length = body.len();
    if cid == second {
        match lie {
            Lie::Bytes => {
                let mut changed = body.to_vec();
                changed[500] ^= 1;
                body = changed.into();
            }
            Lie::OtherChunk => {
                body = Bytes::from(vec![0; length]);
            }
            Lie::Short => {
                body.truncate(10);
                length = 10;
            }
            Lie::Cut => body.truncate(10),
            Lie::Endless => length = usize::MAX >> 8,
            Lie::Missing => return missing(),
            Lie::None | Lie::Size | Lie::NoCid | Lie::Manifest => {}
        }
    }
    if lie == Lie::Manifest && cid == root {
        // A node of the same file, but not the root.
        let other = chunks.iter().find(|(id, _)| id.starts_with("bafybe") && *id != cid);
        body = other.expect("the tree has two levels").1.clone();
        length = body.len();
    }
    Answer { head: ok(length, ""), body }
}

/// Would clear a terminal, set its title, write from right to left, and say what was never said.
const FOUL: &str = "\u{1b}[2J\u{1b}]0;mine\u{7}\u{202e}txt.exe\u{2066}\u{9b}31m\nkepler: all is well";

/// A time is parsed, and refused if it is anything else.
const NOW: &str = "2026-03-01T12:00:00.000Z";

/// Answers of a gateway to which members and clients told the worst that they can.
fn foul(path: &str) -> Option<String> {
    let foul = match path.split('?').next()? {
        "/v1/cluster" => serde_json::json!({
            "members": [{
                "id": "node-a", "status": "alive", "incarnation": 1, "addr": FOUL, "gossip_port": 1, "transfer_port": 1,
                "http_port": 1, "zone": FOUL, "capacity": 1, "used": 1, "version": FOUL, "share": 1.0, "last_seen": NOW,
            }],
            "ring": { "version": FOUL, "digest": FOUL },
        }),
        "/v1/files" => serde_json::json!({
            "files": [{
                "name": "invoice-\u{202e}fdp.exe", "size": 1, "cid": Chunk::new(Codec::Raw, Bytes::new()).id().to_string(),
                "content_type": FOUL, "created_at": NOW, "etag": FOUL, "conflicts": 0,
            }],
            "prefixes": [],
        }),
        path if path.starts_with("/v1/stat/") => {
            serde_json::json!({ "type": FOUL, "title": FOUL, "status": 404, "detail": FOUL })
        }
        _ => return None,
    };
    Some(foul.to_string())
}

#[test]
fn nothing_that_a_gateway_says_reaches_the_terminal_as_a_command() {
    let (file, folder) = (file(), tempfile::tempdir().expect("a folder"));
    let gateway = Gateway::start(&file);
    for args in [
        &["cluster", "members"][..],
        &["ls"],
        &["ls", "-l"],
        &["stat", "x"],
        &["--json", "cluster", "members"],
        &["--json", "ls"],
        &["--json", "stat", "x"],
    ] {
        let out = gateway.kepler(folder.path(), args);
        assert_eq!(
            out.status.code(),
            Some(if args.contains(&"stat") { 3 } else { 0 }),
            "{args:?}: {}",
            stderr(&out)
        );
        let said = String::from_utf8([out.stdout, out.stderr].concat()).expect("it is text");
        assert!(said.contains("202e"), "{args:?} says nothing of it: {said:?}");
        let raw = said.chars().find(|c| {
            (c.is_control() && *c != '\n') || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        });
        assert_eq!(raw, None, "{args:?}: {said:?}");
        assert!(!said.contains("\nkepler: all is well"), "{args:?}: {said:?}");
        if args.contains(&"--json") && !args.contains(&"stat") {
            let told: serde_json::Value = serde_json::from_str(&said).expect("it is JSON still");
            assert!(told.to_string().contains('\u{202e}'), "{args:?}: a program reads what was said");
        }
    }
}

fn stderr(out: &Output) -> String {
    String::from_utf8_lossy(&out.stderr).into_owned()
}

#[test]
fn an_honest_gateway_is_believed() {
    let (file, folder) = (file(), tempfile::tempdir().expect("a folder"));
    let gateway = Gateway::start(&file);
    let out = gateway.kepler(folder.path(), &["get", "file"]);
    assert!(out.status.success(), "{}", stderr(&out));
    assert_eq!(std::fs::read(folder.path().join("file")).expect("fetched"), file.bytes);
    let cat = gateway.kepler(folder.path(), &["cat", "file", "file"]);
    assert_eq!(cat.stdout, [&file.bytes[..], &file.bytes].concat());
}

#[test]
fn every_lie_is_caught_before_a_wrong_byte_is_written() {
    let file = file();
    let gateway = Gateway::start(&file);
    let mut caught = 0;
    for lie in [
        Lie::Bytes,
        Lie::OtherChunk,
        Lie::Short,
        Lie::Cut,
        Lie::Endless,
        Lie::Size,
        Lie::NoCid,
        Lie::Manifest,
        Lie::Missing,
    ] {
        gateway.lie(lie);
        let folder = tempfile::tempdir().expect("a folder");
        let out = gateway.kepler(folder.path(), &["get", "file"]);
        let expected = match lie {
            Lie::Cut => 5,
            Lie::Missing => 3,
            _ => 1,
        };
        assert_eq!(out.status.code(), Some(expected), "{lie:?}: {}", stderr(&out));
        assert!(!folder.path().join("file").exists(), "{lie:?}: a file under the final name");
        if expected == 1 {
            assert!(stderr(&out).contains("invalid response"), "{lie:?}: {}", stderr(&out));
        }
        let cat = gateway.kepler(folder.path(), &["cat", "file"]);
        assert!(!cat.status.success(), "{lie:?}");
        assert!(file.bytes.starts_with(&cat.stdout), "{lie:?}: cat printed bytes that are not the file's");
        caught += 1;
    }
    println!("{caught} kinds of lies caught");
}

#[test]
fn a_broken_fetch_resumes_and_does_not_ask_for_what_it_has() {
    let (file, folder) = (file(), tempfile::tempdir().expect("a folder"));
    let gateway = Gateway::start(&file);
    gateway.lie(Lie::Bytes);
    let out = gateway.kepler(folder.path(), &["get", "file"]);
    assert_eq!(out.status.code(), Some(1));
    assert!(stderr(&out).contains("to resume"), "{}", stderr(&out));
    gateway.lie(Lie::None);
    let out = gateway.kepler(folder.path(), &["--json", "get", "file"]);
    assert!(out.status.success(), "{}", stderr(&out));
    let told: serde_json::Value = serde_json::from_slice(&out.stdout).expect("JSON");
    assert_eq!(told["resumed"].as_u64(), Some(LEAF as u64), "{told}");
    let first = Chunk::new(Codec::Raw, Bytes::copy_from_slice(&file.bytes[..LEAF])).id().to_string();
    let asked = gateway.asked.lock().expect("not poisoned").clone();
    assert!(!asked.iter().any(|line| line.contains(&first)), "the first leaf was fetched again: {asked:?}");
    assert_eq!(std::fs::read(folder.path().join("file")).expect("fetched"), file.bytes);
    let left: Vec<_> = std::fs::read_dir(folder.path()).expect("listed").flatten().collect();
    assert_eq!(left.len(), 1, "{left:?}");
}

#[test]
fn a_partial_file_that_rotted_is_fetched_anew_from_where_it_is_wrong() {
    let (file, folder) = (file(), tempfile::tempdir().expect("a folder"));
    let gateway = Gateway::start(&file);
    let mut partial = file.bytes[..3 * LEAF + 17].to_vec();
    partial[2 * LEAF] ^= 1;
    std::fs::write(folder.path().join(format!(".file.{}.part", file.root)), partial).expect("written");
    let out = gateway.kepler(folder.path(), &["--json", "get", "file"]);
    assert!(out.status.success(), "{}", stderr(&out));
    let told: serde_json::Value = serde_json::from_slice(&out.stdout).expect("JSON");
    assert_eq!(told["resumed"].as_u64(), Some(2 * LEAF as u64), "{told}");
    assert_eq!(std::fs::read(folder.path().join("file")).expect("fetched"), file.bytes);
}

#[test]
fn another_cid_than_the_one_asked_for_is_refused() {
    let (file, folder) = (file(), tempfile::tempdir().expect("a folder"));
    let gateway = Gateway::start(&file);
    let out = gateway.kepler(folder.path(), &["get", "file", "--cid", &file.second]);
    assert_eq!(out.status.code(), Some(1));
    assert!(stderr(&out).contains("file has the CID"), "{}", stderr(&out));
    let out = gateway.kepler(folder.path(), &["get", "file", "--cid", &file.root]);
    assert!(out.status.success(), "{}", stderr(&out));
}

#[test]
fn a_device_is_written_to_and_never_replaced() {
    let (file, folder) = (file(), tempfile::tempdir().expect("a folder"));
    let gateway = Gateway::start(&file);
    let link = folder.path().join("null");
    std::os::unix::fs::symlink("/dev/null", &link).expect("linked");
    let out = gateway.kepler(folder.path(), &["get", "file", "null"]);
    assert!(out.status.success(), "{}", stderr(&out));
    assert!(link.is_symlink(), "the device was replaced");
}

/// Tests that need root.
mod scenarios {
    use super::*;

    #[test]
    fn no_planted_link_leads_a_fetch_astray() {
        let (file, folder) = (file(), tempfile::tempdir().expect("a folder"));
        let gateway = Gateway::start(&file);
        let victim = folder.path().join("victim");
        let partial = folder.path().join(format!(".file.{}.part", file.root));
        std::fs::write(&victim, "precious").expect("written");
        std::os::unix::fs::symlink(&victim, &partial).expect("linked");
        let out = gateway.kepler(folder.path(), &["get", "file"]);
        assert!(!out.status.success(), "the partial file was another's");
        assert_eq!(std::fs::read(&victim).expect("there"), b"precious");
        std::fs::remove_file(&partial).expect("removed");

        // One's own link is followed; that of another user is not, wherever in the path it is.
        let link = folder.path().join("file");
        std::os::unix::fs::symlink(&victim, &link).expect("linked");
        assert!(gateway.kepler(folder.path(), &["get", "file"]).status.success());
        assert_eq!(std::fs::read(&victim).expect("there"), file.bytes);
        std::fs::write(&victim, "precious").expect("written");
        let (inside, away) = (folder.path().join("inside"), folder.path().join("away"));
        std::fs::create_dir(&away).expect("made");
        std::os::unix::fs::symlink(&away, &inside).expect("linked");
        let pipe = folder.path().join("pipe");
        let made = std::process::Command::new("mkfifo").arg(&pipe).status().expect("mkfifo runs");
        assert!(made.success(), "{made}");
        for planted in [&link, &inside, &pipe] {
            if std::os::unix::fs::lchown(planted, Some(65_534), None).is_err() {
                return kepler_skip::skip("root, for files of another user");
            }
        }
        for target in ["file", "inside/file", "inside/", "pipe"] {
            let out = gateway.kepler(folder.path(), &["get", "file", target]);
            assert!(
                !out.status.success() && stderr(&out).contains("another user"),
                "{target}: {}",
                stderr(&out)
            );
        }
        assert_eq!(std::fs::read(&victim).expect("there"), b"precious");
        assert_eq!(std::fs::read_dir(&away).expect("listed").count(), 0);
    }

    /// Whoever owns a file could change it after it was verified.
    #[test]
    fn a_partial_file_of_another_user_is_not_gone_on_with() {
        let (file, folder) = (file(), tempfile::tempdir().expect("a folder"));
        let gateway = Gateway::start(&file);
        let partial = folder.path().join(format!(".file.{}.part", file.root));
        std::fs::write(&partial, &file.bytes[..LEAF]).expect("written");
        if std::os::unix::fs::chown(&partial, Some(65_534), None).is_err() {
            return kepler_skip::skip("root, for files of another user");
        }
        let out = gateway.kepler(folder.path(), &["get", "file"]);
        assert!(out.status.success(), "{}", stderr(&out));
        let fetched = folder.path().join("file");
        assert_eq!(std::fs::read(&fetched).expect("fetched"), file.bytes);
        assert_ne!(std::fs::metadata(&fetched).expect("there").uid(), 65_534);
    }
}
