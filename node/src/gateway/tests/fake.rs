//! Files in memory: what the gateway is tested against.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use kepler_protocol::access::{Caller, CallerId, Grant, Key, KeyId, KeyKind, RANDOM};
use kepler_protocol::api;
use kepler_protocol::attributes::Attributes;
use kepler_protocol::catalog::command::{Consistency, Precondition};
use kepler_protocol::chunk::{ChunkId, Codec};
use kepler_protocol::lock::Lock;
use kepler_protocol::name::Name;
use kepler_protocol::node_id::NodeId;
use kepler_protocol::quota::Quota;
use kepler_protocol::sums::Sums;
use kepler_protocol::time::UnixMillis;
use kepler_protocol::version::{Content, Context, Dot, Origin, Version};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Notify, broadcast};

use crate::service::*;

/// When every file was written: Tue, 29 Feb 2000 12:34:56 GMT.
pub const WRITTEN: UnixMillis = UnixMillis(951_827_696_789);

/// What a write was asked to do.
#[derive(Clone, Debug)]
pub struct Put {
    pub durability: api::Durability,
    pub content_type: Option<String>,
}

pub struct Fake {
    files: Mutex<BTreeMap<Name, (Version, Bytes)>>,
    sequence: Mutex<u64>,
    /// Returned by the next write instead of doing it.
    pub fail_write: Mutex<Option<WriteError>>,
    /// Returned by the next read instead of doing it.
    pub fail_read: Mutex<Option<ReadError>>,
    /// Downloads fail after so many bytes.
    pub break_after: Mutex<Option<u64>>,
    /// What the answers to opens say beside the file.
    pub marks: Mutex<(usize, Consistency)>,
    /// Writes wait for it after they have read their body.
    pub hold: Mutex<Option<std::sync::Arc<Notify>>>,
    /// Why the node is not ready.
    pub waiting_for: Mutex<Option<String>>,
    pub puts: Mutex<Vec<Put>>,
    /// Returned by the next operator's verb instead of doing it.
    pub fail_verb: Mutex<Option<OperatorError>>,
    /// What operators asked for.
    pub verbs: Mutex<Vec<String>>,
    pub events: broadcast::Sender<api::Event>,
    keys: Mutex<BTreeMap<KeyId, Key>>,
    quotas: Mutex<BTreeMap<Name, u64>>,
    locks: Mutex<Vec<Lock>>,
}

impl Fake {
    pub fn new() -> Self {
        Self {
            files: Mutex::default(),
            sequence: Mutex::default(),
            fail_write: Mutex::default(),
            fail_read: Mutex::default(),
            break_after: Mutex::default(),
            marks: Mutex::new((0, Consistency::Majority)),
            hold: Mutex::default(),
            waiting_for: Mutex::default(),
            puts: Mutex::default(),
            fail_verb: Mutex::default(),
            locks: Mutex::default(),
            verbs: Mutex::default(),
            events: broadcast::channel(4).0,
            keys: Mutex::default(),
            quotas: Mutex::default(),
        }
    }

    /// Removes all files and locks.
    pub fn clear(&self) {
        self.files.lock().unwrap().clear();
        self.locks.lock().unwrap().clear();
    }

    pub fn names(&self) -> Vec<String> {
        self.files.lock().unwrap().keys().map(ToString::to_string).collect()
    }

    pub fn bytes(&self, name: &str) -> Option<Bytes> {
        self.files.lock().unwrap().get(&name.parse().unwrap()).map(|(_, bytes)| bytes.clone())
    }

    pub fn dot(sequence: u64) -> Dot {
        Dot { origin: Origin { node: "node-a".parse().unwrap(), generation: 0xab }, sequence }
    }

    fn check(&self, name: &Name, precondition: Precondition) -> Result<(), WriteError> {
        let head = self.files.lock().unwrap().get(name).map(|(v, _)| v.dot);
        let holds = match precondition {
            Precondition::None => true,
            Precondition::Head(dot) => head == Some(dot),
            Precondition::Absent => head.is_none(),
        };
        if holds { Ok(()) } else { Err(WriteError::PreconditionFailed { head }) }
    }

    fn store(
        &self,
        name: Name,
        bytes: Bytes,
        Description { content_type, attributes }: Description,
        durability: api::Durability,
    ) -> api::Receipt {
        let dot = {
            let mut sequence = self.sequence.lock().unwrap();
            *sequence += 1;
            Self::dot(*sequence)
        };
        let root = ChunkId::of(Codec::Raw, &bytes);
        let size = bytes.len() as u64;
        let version = Version {
            name: name.clone(),
            dot,
            context: Context::default(),
            count: dot.sequence,
            content: Some(Content { root, size, chunks: 1, content_type, attributes }),
            created_at: WRITTEN,
            moved: None,
            by: None,
        };
        self.files.lock().unwrap().insert(name.clone(), (version, bytes));
        api::Receipt {
            name,
            cid: root,
            size,
            chunks: 1,
            version: dot.to_string(),
            created_at: WRITTEN,
            durability,
            replicas: api::Replicas { wanted: 3, acked: 3, nodes: vec![dot.origin.node], queued: vec![] },
        }
    }

    fn source(&self, from: Source) -> Result<(Bytes, Description), WriteError> {
        let files = self.files.lock().unwrap();
        let (found, bytes) = match from {
            Source::Name(name, version) => files
                .get(&name)
                .filter(|(found, _)| version.is_none_or(|dot| dot == found.dot))
                .ok_or(WriteError::NotFound(name.to_string()))?,
            Source::Version(version) => &files[&version.name],
            Source::Root(root) => files
                .values()
                .find(|(_, bytes)| ChunkId::of(Codec::Raw, bytes) == root)
                .ok_or(WriteError::Collected(root))?,
        };
        let content = found.content.clone().unwrap();
        let description = Description { content_type: content.content_type, attributes: content.attributes };
        Ok((bytes.clone(), description))
    }

    fn verb(&self, verb: String) -> Result<api::Accepted, OperatorError> {
        if let Some(error) = self.fail_verb.lock().unwrap().take() {
            return Err(error);
        }
        self.verbs.lock().unwrap().push(verb);
        let node = "node-a".parse().unwrap();
        Ok(api::Accepted { nodes: vec![api::Answered { node, accepted: true, detail: None }] })
    }

    fn get(&self, name: &Name) -> Result<(Version, Bytes), ReadError> {
        let found = self.files.lock().unwrap().get(name).cloned();
        found.ok_or_else(|| ReadError::NotFound(name.to_string()))
    }
}

#[async_trait::async_trait]
impl Files for Fake {
    async fn write(&self, request: WriteRequest) -> Result<api::Receipt, WriteError> {
        if let Some(error) = self.fail_write.lock().unwrap().take() {
            return Err(error);
        }
        let WriteRequest { name, pieces, mut description, precondition, durability, .. } = request;
        let (mut whole, mut sent) = (Vec::new(), false);
        for piece in pieces {
            let (from, offset, length) = match piece {
                Piece::Bytes(mut body) | Piece::Announced(_, mut body) => {
                    sent = true;
                    while let Some(piece) = body.next().await {
                        let piece = piece?;
                        assert!(!piece.is_empty() && piece.len() <= 256 << 10, "pieces are bounded");
                        whole.extend_from_slice(&piece);
                    }
                    continue;
                }
                Piece::Whole(from) => (from, 0, None),
                Piece::Part { from, offset, length } => (from, offset, length),
            };
            let (bytes, described) = self.source(from)?;
            description = description.or(Some(described));
            let size = bytes.len() as u64;
            let (offset, end) = length.map_or((offset.min(size), size), |length| (offset, offset + length));
            if offset > end || end > bytes.len() as u64 {
                return Err(WriteError::NoSuchPart(format!("there are no bytes {offset} to {end}")));
            }
            whole.extend_from_slice(&bytes[offset as usize..end as usize]);
        }
        let hold = self.hold.lock().unwrap().clone();
        if let Some(hold) = hold.filter(|_| sent) {
            hold.notified().await;
        }
        self.check(&name, precondition)?;
        let description = description.unwrap_or_default();
        let content_type = description.content_type.clone();
        self.puts.lock().unwrap().push(Put { durability, content_type });
        Ok(self.store(name, whole.into(), description, durability))
    }

    async fn open(&self, name: &Name, version: Option<Dot>) -> Result<OpenFile, ReadError> {
        if let Some(error) = self.fail_read.lock().unwrap().take() {
            return Err(error);
        }
        let (found, bytes) = self.get(name)?;
        if version.is_some_and(|dot| dot != found.dot) {
            return Err(ReadError::NotFound(name.to_string()));
        }
        let break_after = *self.break_after.lock().unwrap();
        let (conflicts, consistency) = *self.marks.lock().unwrap();
        let read = move |range: Range<u64>| -> ByteStream {
            let part = bytes.slice(range.start as usize..range.end as usize);
            match break_after {
                None => Box::pin(stream::iter(pieces(part))),
                Some(after) => {
                    let error = ReadError::ChunkUnavailable(ChunkId::of(Codec::Raw, b""));
                    Box::pin(stream::iter([Ok(part.slice(..after as usize)), Err(error)]))
                }
            }
        };
        Ok(OpenFile {
            version: found,
            conflicts,
            is_only_version: false,
            consistency,
            reader: Box::new(read),
        })
    }

    async fn head(&self, name: &Name) -> Result<Version, ReadError> {
        Ok(self.get(name)?.0)
    }

    async fn delete(
        &self,
        name: &Name,
        version: Option<Dot>,
        precondition: Precondition,
        _: api::Durability,
    ) -> Result<(), WriteError> {
        if let Some(error) = self.fail_write.lock().unwrap().take() {
            return Err(error);
        }
        self.check(name, precondition)?;
        let (found, _) = self.get(name).map_err(|_| WriteError::NotFound(name.to_string()))?;
        if version.is_some_and(|dot| dot != found.dot) {
            return Err(WriteError::NotFound(name.to_string()));
        }
        self.files.lock().unwrap().remove(name);
        Ok(())
    }

    async fn rename(
        &self,
        from: Name,
        version: Option<Dot>,
        to: Name,
        precondition: Precondition,
        durability: api::Durability,
    ) -> Result<api::Receipt, WriteError> {
        let pieces = vec![Piece::Whole(Source::Name(from.clone(), version))];
        let copy = WriteRequest { name: to, pieces, description: None, precondition, durability, sums: None };
        let receipt = self.write(copy).await?;
        self.files.lock().unwrap().remove(&from);
        Ok(receipt)
    }

    async fn stat(&self, name: &Name) -> Result<api::Stat, ReadError> {
        self.get(name)?;
        Ok(api::Stat {
            name: name.clone(),
            versions: vec![],
            chunks: vec![],
            consistency: "majority".to_owned(),
        })
    }

    async fn earlier(&self, name: &Name) -> Result<api::Earlier, ReadError> {
        if let Some(error) = self.fail_read.lock().unwrap().take() {
            return Err(error);
        }
        Ok(api::Earlier { name: name.clone(), versions: vec![] })
    }

    async fn list(&self, query: ListQuery) -> Result<(Page, Consistency), ReadError> {
        let files = self.files.lock().unwrap();
        let (mut page, mut last) = (Page::default(), query.after.unwrap_or_default());
        for (version, _) in files.values() {
            let name = version.name.as_str();
            let Some(rest) = name.strip_prefix(&query.prefix) else { continue };
            let folded =
                query.delimiter.as_ref().and_then(|delimiter| Some(rest.find(delimiter)? + delimiter.len()));
            let entry = folded.map_or(name, |length| &name[..query.prefix.len() + length]);
            if entry <= last.as_str() {
                continue;
            }
            if page.files.len() + page.prefixes.len() == query.limit {
                page.next = Some(last);
                break;
            }
            last = entry.to_owned();
            match folded {
                Some(_) => page.prefixes.push(last.clone()),
                None => page.files.push(Listed { head: version.clone(), conflicts: 0 }),
            }
        }
        Ok((page, Consistency::Majority))
    }

    async fn chunk(&self, id: ChunkId) -> Result<OpenChunk, ReadError> {
        if let Some(error) = self.fail_read.lock().unwrap().take() {
            return Err(error);
        }
        let files = self.files.lock().unwrap();
        let found = files.values().find(|(_, bytes)| ChunkId::of(Codec::Raw, bytes) == id);
        found
            .map(|(_, bytes)| {
                let bytes = bytes.clone();
                let size = bytes.len() as u64;
                let read = move |range: Range<u64>| -> ByteStream {
                    let part = bytes.slice(range.start as usize..range.end as usize);
                    Box::pin(stream::iter(pieces(part)))
                };
                OpenChunk { size, reader: Box::new(read) }
            })
            .ok_or_else(|| ReadError::NotFound(id.to_string()))
    }
}

#[async_trait::async_trait]
impl Folders for Fake {
    async fn make_folder(
        &self,
        name: Name,
        attributes: Attributes,
        precondition: Precondition,
    ) -> Result<api::Receipt, WriteError> {
        self.check(&name, precondition)?;
        let description = Description { content_type: None, attributes };
        Ok(self.store(name, Bytes::new(), description, api::Durability::Quorum))
    }

    async fn change_folder(&self, work: FolderWork) -> Result<FolderStream, WriteError> {
        self.verbs.lock().unwrap().push(format!("{work:?}"));
        let lines =
            [api::FolderLine::Progress { done: 1, total: 2 }, api::FolderLine::Total { done: 2, failed: 0 }];
        Ok(Box::pin(stream::iter(lines)))
    }
}

#[async_trait::async_trait]
impl Uploads for Fake {
    async fn begin_upload(&self, new: api::NewUpload) -> Result<api::Upload, WriteError> {
        Ok(upload(new.name))
    }

    async fn put_part(
        &self,
        _: &UploadId,
        number: u32,
        piece: Piece,
        _: Option<SumsLater>,
    ) -> Result<api::UploadPart, WriteError> {
        let Piece::Bytes(mut body) = piece else { panic!("a part comes from a client") };
        let mut whole = Vec::new();
        while let Some(piece) = body.next().await {
            whole.extend_from_slice(&piece?);
        }
        let cid = ChunkId::of(Codec::Raw, &whole);
        Ok(api::UploadPart {
            number,
            size: whole.len() as u64,
            cid,
            version: String::new(),
            created_at: WRITTEN,
            sums: None,
        })
    }

    async fn upload(&self, _: &UploadId) -> Result<api::Upload, WriteError> {
        Ok(upload("a".parse().unwrap()))
    }

    async fn parts(&self, _: &UploadId) -> Result<api::Upload, WriteError> {
        Ok(upload("a".parse().unwrap()))
    }

    async fn uploads(&self) -> Result<api::Uploads, ReadError> {
        Ok(api::Uploads { uploads: vec![upload("a".parse().unwrap())] })
    }

    async fn complete_upload(
        &self,
        _: &UploadId,
        parts: Vec<ChosenPart>,
        _: Option<Sums>,
        precondition: Precondition,
        durability: api::Durability,
    ) -> Result<api::Receipt, WriteError> {
        let name: Name = "a".parse().unwrap();
        self.check(&name, precondition)?;
        Ok(self.store(name, parts.len().to_string().into(), Description::default(), durability))
    }

    async fn abort_upload(&self, id: &UploadId) -> Result<(), WriteError> {
        self.verbs.lock().unwrap().push(format!("abort {id:?}"));
        Ok(())
    }
}

fn upload(name: Name) -> api::Upload {
    let id = "0123456789abcdef0123456789abcdef".to_owned();
    api::Upload {
        id,
        name,
        content_type: None,
        attributes: Attributes::default(),
        created_at: WRITTEN,
        part_bytes: 4,
        parts: vec![],
        complete: false,
    }
}

#[async_trait::async_trait]
impl Operations for Fake {
    async fn locate(&self, name: &Name, if_down: Option<NodeId>) -> Result<api::Located, ReadError> {
        let (version, bytes) = self.get(name)?;
        if if_down.is_some_and(|node| node != version.dot.origin.node) {
            return Err(ReadError::NotAMember(if_down.unwrap()));
        }
        let node = version.dot.origin.node;
        let chunk = api::LocatedChunk {
            cid: ChunkId::of(Codec::Raw, &bytes),
            size: bytes.len() as u64,
            key: "0".repeat(16),
            tokens_walked: 1,
            walk: vec![],
            owners: vec![node],
            holders: vec![api::Holder { node, verified_at: None }],
            owners_if_down: if_down.map(|_| vec![]),
        };
        let version = version.dot.to_string();
        Ok(api::Located { name: name.clone(), version, replication_factor: 3, if_down, chunks: vec![chunk] })
    }

    async fn scrub(&self, request: api::ScrubRequest) -> Result<api::Accepted, OperatorError> {
        self.verb(format!("{request:?}"))
    }

    async fn repair(&self, request: api::RepairRequest) -> Result<api::Accepted, OperatorError> {
        self.verb(format!("{request:?}"))
    }

    fn verify(&self, all: bool) -> Result<VerifyStream, OperatorError> {
        self.verb(format!("verify {all}"))?;
        let total = api::VerifyTotal { ok: true, chunks: 1, ..Default::default() };
        let progress = api::VerifyLine::Progress { chunks: 1, copies: 1, bytes: 2 };
        Ok(Box::pin(stream::iter([progress, api::VerifyLine::Total(total)])))
    }
}

#[async_trait::async_trait]
impl Cluster for Fake {
    async fn recent(&self, all: bool, past: std::time::Duration) -> api::Recent {
        let node = "node-a".parse().unwrap();
        // What was asked for can be told from the answer.
        let cluster = all.then(Vec::new);
        api::Recent {
            node,
            interval_secs: past.as_secs(),
            samples: vec![],
            cluster,
            events: vec![],
            silent: vec![],
        }
    }

    async fn health(&self) -> api::Health {
        api::Health {
            status: api::HealthStatus::AtRisk,
            reasons: vec!["so".to_owned()],
            ..Default::default()
        }
    }

    async fn stay(&self) -> Result<api::Accepted, OperatorError> {
        Err(OperatorError::Conflict("this node is not leaving".to_owned()))
    }

    async fn leave(&self, fewer_copies: bool) -> Result<api::Accepted, OperatorError> {
        self.verb(format!("leave {fewer_copies}"))
    }

    async fn forget(&self, nodes: BTreeSet<NodeId>, lost: bool) -> Result<api::Accepted, OperatorError> {
        self.verb(format!("forget {nodes:?} {lost}"))
    }

    async fn cluster(&self) -> api::Cluster {
        let ring = self.ring().ring;
        api::Cluster { members: vec![], ring, roster: None, space: None }
    }

    fn ring(&self) -> api::RingDump {
        let ring = api::RingInfo { version: "kepler-ring-v1".to_owned(), digest: "00".to_owned() };
        api::RingDump { ring, replication_factor: 3, tokens: vec![] }
    }

    async fn status(&self) -> Result<api::NodeStatus, ReadError> {
        Ok(api::NodeStatus {
            id: "node-a".parse().unwrap(),
            version: "0.1.0".to_owned(),
            uptime_secs: 1,
            ready: true,
            waiting_for: None,
            storage: api::StorageStatus::default(),
            queue: api::QueueStatus::default(),
            files: self.files.lock().unwrap().len() as u64,
            transfers: 0,
            healing: None,
            bandwidth: api::Bandwidth::default(),
        })
    }

    fn readiness(&self) -> Result<(), String> {
        self.waiting_for.lock().unwrap().clone().map_or(Ok(()), Err)
    }

    fn events(&self) -> EventStream {
        let next = async |mut events: broadcast::Receiver<api::Event>| match events.recv().await {
            Ok(event) => Some((Ok(event), events)),
            Err(RecvError::Lagged(missed)) => Some((Err(missed), events)),
            Err(RecvError::Closed) => None,
        };
        Box::pin(stream::unfold(self.events.subscribe(), next))
    }
}

#[async_trait::async_trait]
impl Keys for Fake {
    async fn create_key(&self, new: api::NewKey) -> Result<api::CreatedKey, WriteError> {
        let mut keys = self.keys.lock().unwrap();
        let id = KeyId::new(new.kind, [keys.len() as u8; RANDOM]);
        let secret = (new.kind != KeyKind::Public).then(|| secret(&id));
        let key = Key {
            id: id.clone(),
            name: new.name,
            grants: new.grants.clone(),
            created_at: WRITTEN,
            expires: None,
            made_by: CallerId::Root,
        };
        keys.insert(id.clone(), key);
        Ok(api::CreatedKey { id, secret, grants: new.grants, expires: None })
    }

    async fn keys(&self, _: Option<KeyId>) -> Result<api::Keys, ReadError> {
        let keys = self.keys.lock().unwrap();
        let keys = keys.values().map(|key| api::KeyInfo::new(key.clone(), None));
        Ok(api::Keys { keys: keys.collect(), next: None })
    }

    async fn key(&self, id: &KeyId) -> Result<Option<Key>, ReadError> {
        Ok(self.keys.lock().unwrap().get(id).cloned())
    }

    async fn revoke_key(&self, id: &KeyId) -> Result<(), WriteError> {
        self.keys.lock().unwrap().remove(id);
        Ok(())
    }
}

#[async_trait::async_trait]
impl Quotas for Fake {
    async fn quotas(&self) -> Result<Vec<Quota>, ReadError> {
        let quotas = self.quotas.lock().unwrap();
        let quotas =
            quotas.iter().map(|(folder, bytes)| Quota { folder: folder.clone(), bytes: *bytes, used: 7 });
        Ok(quotas.collect())
    }

    async fn set_quota(&self, folder: Name, bytes: Option<u64>) -> Result<(), WriteError> {
        let mut quotas = self.quotas.lock().unwrap();
        match bytes {
            Some(bytes) => drop(quotas.insert(folder, bytes)),
            None => drop(quotas.remove(&folder)),
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Locks for Fake {
    async fn locks(&self, path: &str) -> Result<Vec<Lock>, ReadError> {
        let locks = self.locks.lock().unwrap();
        Ok(locks.iter().filter(|lock| lock.holds_for(path)).cloned().collect())
    }

    async fn lock(&self, lock: Lock) -> Result<Result<(), Lock>, WriteError> {
        Ok(kepler_protocol::lock::set(&mut self.locks.lock().unwrap(), lock))
    }

    async fn end_lock(
        &self,
        _: &str,
        token: &str,
        _: Option<UnixMillis>,
    ) -> Result<Option<Lock>, WriteError> {
        let mut locks = self.locks.lock().unwrap();
        Ok(locks.iter().position(|lock| lock.token == token).map(|place| locks.remove(place)))
    }

    async fn drop_locks(&self, path: &str) -> Result<(), WriteError> {
        self.locks.lock().unwrap().retain(|lock| lock.path != path);
        Ok(())
    }
}

fn secret(id: &KeyId) -> String {
    format!("secret-of-{id}")
}

#[async_trait::async_trait]
impl Credentials for Fake {
    async fn secret(&self, id: &KeyId) -> Result<Option<String>, ReadError> {
        Ok(Some(secret(id)))
    }

    async fn caller(&self, id: &KeyId) -> Result<Option<Caller>, ReadError> {
        Ok(self.keys.lock().unwrap().get(id).map(Key::caller))
    }

    async fn public(&self) -> Result<Vec<Grant>, ReadError> {
        let keys = self.keys.lock().unwrap();
        let public = keys.values().filter(|key| key.id.kind() == KeyKind::Public);
        Ok(public.flat_map(|key| key.grants.clone()).collect())
    }
}

#[async_trait::async_trait]
impl Services for Fake {
    fn asked_by(self: Arc<Self>, _: &CallerId) -> Arc<dyn Services> {
        self
    }

    async fn finish_writes(&self) {}
}

/// Bytes as the services give them.
fn pieces(mut bytes: Bytes) -> Vec<Result<Bytes, ReadError>> {
    let next = || (!bytes.is_empty()).then(|| Ok(bytes.split_to(bytes.len().min(256 << 10))));
    std::iter::from_fn(next).collect()
}

/// Waits until `holds`, without a fixed pause.
pub async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = std::time::Instant::now() + Duration::from_secs(10);
    while !holds() {
        assert!(std::time::Instant::now() < deadline, "never happened: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
