//! Asks the store what a credential can do, and compares that with the model in both directions.
//!
//! A probe that passes changes nothing that the model tracks.

use std::collections::BTreeSet;

use fastrand::Rng;
use kepler_types::chunk::{ChunkId, Codec};
use serde_json::Value;

use super::super::client::Answer;
use super::super::s3_client::{text, values};
use super::generator::FILES;
use super::model::{
    ANONYMOUS, CredentialId, Entry, Kind, Model, Right, TOKEN, Verdict, covers, is_folder, parent,
};
use super::requests::Store;
use super::rules::Protocol;

#[derive(Debug)]
pub enum Probe {
    /// Lists the whole store. An ended credential must get 401.
    Everything,
    List(Protocol, String),
    Read(Protocol, String),
    /// Stores a file's content again.
    Write(Protocol, String),
    /// Deletes the file if that must be refused, and otherwise a scratch file beside it.
    Delete(Protocol, String),
    /// Fetches this current or former content by its CID.
    Cid(String),
    Trash,
    /// Reads the change feed from the oldest cursor.
    OldChanges,
    /// Reads the change feed from when a link was made.
    OwnChanges,
}

/// The probes after one step. Every credential lists everything, and tries three other things, or one if it has ended.
pub fn choose(model: &Model, rng: &mut Rng) -> Vec<(CredentialId, Probe)> {
    let files: Vec<&String> = model.tree.keys().filter(|name| !is_folder(name)).collect();
    let mut chosen = Vec::new();
    for (id, credential) in model.credentials.iter().enumerate() {
        if credential.kind == Kind::Public {
            continue;
        }
        let mut probes = vec![Probe::Trash];
        if credential.kind.is_link() || id == ANONYMOUS {
            probes.push(if id == ANONYMOUS || rng.bool() { Probe::OldChanges } else { Probe::OwnChanges });
        }
        let is_near = |name: &str| {
            covers(&credential.made_for, name) || model.may(id, Right::Read, name) != Verdict::No
        };
        let near: Vec<&String> = files.iter().copied().filter(|name| is_near(name)).collect();
        let list = |protocol, file: String| Probe::List(protocol, parent(&file).to_owned());
        for probe in [list, Probe::Read, Probe::Write, Probe::Delete] {
            let protocol = rng.choice([Protocol::Http, Protocol::S3, Protocol::WebDav]).unwrap();
            let names = if near.is_empty() || rng.bool() { &files } else { &near };
            probes.extend(rng.choice(names).map(|name| probe(protocol, (*name).clone())));
        }
        let contents = match model.former_files.is_empty() || rng.bool() {
            true => Vec::from_iter(files.iter().map(|name| content(model, name))),
            false => Vec::from_iter(model.former_files.iter().map(|file| file.content.as_str())),
        };
        probes.extend(rng.choice(contents).map(|content| Probe::Cid(content.to_owned())));
        // A write that succeeds costs as much as many other probes.
        probes.retain(|probe| match probe {
            Probe::Write(_, name) | Probe::Delete(_, name) => {
                model.may(id, Right::Add, name) == Verdict::No || rng.u8(..3) == 0
            }
            _ => true,
        });
        rng.shuffle(&mut probes);
        probes.truncate(if credential.standing == Verdict::No { 1 } else { 3 });
        chosen.extend([Probe::Everything].into_iter().chain(probes).map(|probe| (id, probe)));
    }
    chosen
}

impl Probe {
    pub async fn check(&self, store: &Store, model: &Model, id: CredentialId) -> Result<(), String> {
        let credential = &model.credentials[id];
        let get = async |path: &str| store.call(id, &format!("GET {path}"), Value::Null).await;
        let reads = |name: &str| match model.tree.contains_key(name) || is_scratch(name) {
            true => model.may(id, Right::Read, name),
            false => Verdict::No,
        };
        match self {
            Self::Everything => {
                let answer = get("/v1/files").await;
                if id != ANONYMOUS && !credential.standing.admits(answer.status != 401) {
                    return Err(format!("got {}", describe(&answer)));
                }
                compare(&names(&answer, "files")?, model.tree.keys(), reads)
            }
            Self::List(protocol, folder) => {
                let shown = list(store, id, *protocol, folder).await?;
                compare(
                    &shown,
                    model.tree.keys().filter(|name| parent(name) == folder && !is_folder(name)),
                    reads,
                )
            }
            Self::Read(protocol, name) => {
                let answer = store.on_file(id, *protocol, "GET", name, &[], "").await;
                if answer.status == 200 && text(&answer) != content(model, name) {
                    return Err(format!("expected {:?}, got {}", content(model, name), describe(&answer)));
                }
                judge(reads(name), &answer, &[200])
            }
            Self::Write(protocol, name) => {
                // An upload link stores beside the file, as later reads confirm.
                let (right, body) = match credential.kind {
                    Kind::UploadLink => (Right::Add, "an upload"),
                    _ => (Right::Write, content(model, name)),
                };
                let answer = store.on_file(id, *protocol, "PUT", name, &[], body).await;
                judge(model.may(id, right, name), &answer, &[200, 201, 204])
            }
            Self::Delete(protocol, name) => {
                let verdict = model.may(id, Right::Write, name);
                let mut name = name.clone();
                if verdict != Verdict::No {
                    name = format!("{}scratch", parent(&name));
                    assert_eq!(store.on_file(TOKEN, Protocol::Http, "PUT", &name, &[], "").await.status, 200);
                }
                let answer = store.on_file(id, *protocol, "DELETE", &name, &[], "").await;
                let is_gone =
                    store.on_file(TOKEN, Protocol::Http, "HEAD", &name, &[], "").await.status == 404;
                if is_gone != (answer.status == 204) || !verdict.admits(is_gone) {
                    return Err(format!("the model says {verdict:?}, and the file is gone: {is_gone}"));
                }
                judge(verdict, &answer, &[204])
            }
            Self::Cid(content) => {
                let found = get(&format!("/ipfs/{}", ChunkId::of(Codec::Raw, content.as_bytes()))).await;
                judge(model.finds_by_cid(id, content), &found, &[307])?;
                let Some(location) = found.header("location") else { return Ok(()) };
                let file = get(location).await;
                if text(&file) == content {
                    Ok(())
                } else {
                    Err(format!("{location} gave {}", describe(&file)))
                }
            }
            Self::Trash => {
                let mut shown = names(&get("/v1/trash").await, "files")?;
                shown.retain(|name| !is_scratch(name));
                let files = model.freed_names();
                compare(&shown, files.iter().filter(|name| !is_folder(name)), |name| {
                    model.sees_in_trash(id, name)
                })
            }
            Self::OldChanges | Self::OwnChanges => {
                let is_old = matches!(self, Self::OldChanges);
                let cursor = &store.cursors[if is_old { TOKEN } else { id }];
                let answer = get(&format!("/v1/changes?cursor={cursor}")).await;
                if is_old && answer.status == 410 {
                    return Ok(());
                }
                let deleted_since = model.removed.iter().filter(|(_, gone)| gone.at > credential.made_at);
                compare(&names(&answer, "changes")?, deleted_since.map(|(name, _)| name), |name| {
                    let is_promised = model.may(id, Right::Read, name).max(Verdict::Either);
                    if model.may_learn_from_feed(id, name) { is_promised } else { Verdict::No }
                })
            }
        }
    }
}

/// The files directly in a folder.
async fn list(
    store: &Store,
    id: CredentialId,
    protocol: Protocol,
    folder: &str,
) -> Result<BTreeSet<String>, String> {
    let (bucket, prefix) = folder.split_once('/').unwrap();
    let mut shown: BTreeSet<String> = match protocol {
        Protocol::Http => {
            let request = format!("GET /v1/files?prefix={folder}&delimiter=/");
            names(&store.call(id, &request, Value::Null).await, "files")?
        }
        Protocol::S3 => {
            let target = format!("{bucket}?list-type=2&delimiter=%2F&prefix={}", prefix.replace('/', "%2F"));
            let answer = store.on_file(id, protocol, "GET", &target, &[], "").await;
            judge(Verdict::Either, &answer, &[200])?;
            let keys = if answer.status == 200 { values(&answer, "Key") } else { Vec::new() };
            keys.iter().map(|key| format!("{bucket}/{key}")).collect()
        }
        Protocol::WebDav => {
            let answer = store.on_file(id, protocol, "PROPFIND", folder, &["Depth: 1"], "").await;
            judge(Verdict::Either, &answer, &[207])?;
            let hrefs = text(&answer).split("href>/dav/").skip(1);
            hrefs.map(|rest| rest.split_once('<').unwrap().0.to_owned()).collect()
        }
    };
    shown.retain(|name| !is_folder(name));
    Ok(shown)
}

/// The names in an array of a JSON answer. A refusal has none.
fn names(answer: &Answer, field: &str) -> Result<BTreeSet<String>, String> {
    judge(Verdict::Either, answer, &[200])?;
    if answer.status != 200 {
        return Ok(BTreeSet::new());
    }
    let page = answer.json();
    assert!(page["next"].is_null() && page["more"] != true, "more than one page: {page}");
    Ok(page[field]
        .as_array()
        .unwrap()
        .iter()
        .map(|entry| entry["name"].as_str().unwrap().to_owned())
        .collect())
}

/// Checks that no forbidden name is shown, and that none of the `candidates` is missing against a promise.
fn compare<'a>(
    shown: &'a BTreeSet<String>,
    candidates: impl Iterator<Item = &'a String>,
    verdict: impl Fn(&str) -> Verdict,
) -> Result<(), String> {
    match shown.iter().chain(candidates).find(|name| !verdict(name).admits(shown.contains(*name))) {
        Some(name) if shown.contains(name) => Err(format!("{name} is shown, in {shown:?}")),
        Some(name) => Err(format!("{name} is missing from {shown:?}")),
        None => Ok(()),
    }
}

fn judge(verdict: Verdict, answer: &Answer, successes: &[u16]) -> Result<(), String> {
    let is_allowed = successes.contains(&answer.status);
    // WebDAV answers 409 to a write into a folder that the caller cannot see.
    if (is_allowed || [401, 403, 404, 409].contains(&answer.status)) && verdict.admits(is_allowed) {
        return Ok(());
    }
    Err(format!("the model says {verdict:?}, got {}", describe(answer)))
}

/// Whether this is a probe's file or an editor's old one. The model does not track those.
fn is_scratch(name: &str) -> bool {
    !is_folder(name) && !FILES.contains(&&name[parent(name).len()..])
}

fn content<'a>(model: &'a Model, name: &str) -> &'a str {
    let Entry::File(content) = &model.tree[name] else { panic!("{name} is a folder") };
    content
}

fn describe(answer: &Answer) -> String {
    format!("{} {:.300}", answer.status, answer.header("location").unwrap_or(text(answer)))
}
