//! The replica on the writer's thread: what it says leaves after the commit, and not at all if there is none.

use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::command::{Command, CommandId, Outcome, Precondition};
use kepler_catalog::message as catalog_message;
use kepler_catalog::roster::council;
use kepler_catalog::roster::council::Bootstrap;
use kepler_catalog::seen::SeenSet;
use kepler_members::replica::{Config, Input, Output, Request, Unreachable};
use kepler_testkit::samples::founder;
use kepler_types::view::{Member, Metadata, State, View};
use tokio::sync::mpsc::UnboundedReceiver;

use super::*;

/// What the replica says, each with the names that a reader of the database saw at that moment.
pub(super) struct ReplicaOutputs(UnboundedReceiver<(Output, i64)>);

impl ReplicaOutputs {
    pub(super) async fn by(store: &Store, config: Config) -> Self {
        let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
        let reader = schema::open_reader(&store.root().join("kepler.db")).unwrap();
        let say = move |said: Vec<Output>| {
            let names = reader.query_row("SELECT count(*) FROM files", [], |row| row.get(0)).unwrap();
            said.into_iter().for_each(|output| drop(sender.send((output, names))));
        };
        store.database().open_replica(config, say).await.unwrap();
        Self(receiver)
    }

    /// The next that `wanted` takes; `None` once the replica is gone.
    pub(super) async fn next<T>(&mut self, wanted: impl Fn(Output) -> Option<T>) -> Option<(T, i64)> {
        while let Some((output, names)) = self.0.recv().await {
            if let Some(found) = wanted(output) {
                return Some((found, names));
            }
        }
        None
    }

    /// The next name that has a new version.
    pub(super) async fn written(&mut self) -> Option<(String, i64)> {
        let written = |output| match output {
            Output::Written { name, .. } => Some(name.to_string()),
            _ => None,
        };
        self.next(written).await
    }

    /// Begins to write these names, once the replica is ready. Publishing them is left.
    pub(super) async fn begin(&mut self, store: &Store, names: &[String]) -> Vec<Input> {
        self.next(|output| matches!(output, Output::Ready { standing: Ok(()), .. }).then_some(()))
            .await
            .unwrap();
        let mut publish = Vec::new();
        for (id, name) in (0..).zip(names) {
            let (name, durability) = (name.parse().unwrap(), Durability::Quorum);
            let begin = Command::Begin { name, precondition: Precondition::None, durability, moved: None };
            store.database().tell_replica(Input::Command(CommandId(id), begin)).await.unwrap();
            let begun = |output| match output {
                Output::Completed(_, Outcome::Begun { dot }) => Some(dot),
                _ => None,
            };
            let (dot, _) = self.next(begun).await.unwrap();
            let content = survivor(&names[0], 1, 1, true).version.content;
            let (created_at, within) = (UnixMillis(1), Duration::from_secs(9));
            publish.push(Input::Command(
                CommandId(id),
                Command::Publish {
                    dot,
                    content,
                    source_file: None,
                    is_deferred: false,
                    created_at,
                    by: None,
                    within,
                },
            ));
        }
        publish
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_replica_says_leaves_only_after_the_commit_and_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let mut said = ReplicaOutputs::by(&store, founder()).await;
    let names: Vec<String> = (1..=300).map(|number| format!("n{number:03}")).collect();
    for publish in said.begin(&store, &names).await {
        store.database().tell_replica(publish).await.unwrap();
    }
    for (number, name) in (1..).zip(names) {
        let (written, seen) = said.written().await.unwrap();
        assert_eq!(written, name);
        assert!(seen >= number, "{name} was told of before it was committed: {seen}");
    }
}

/// Says that a node-b is here.
fn a_second_node() -> Input {
    let metadata = Metadata {
        key: [7; 32],
        addr: [127, 0, 0, 1].into(),
        gossip_port: 4000,
        transfer_port: 4001,
        http_port: 4002,
        zone: None,
        clock_unset: None,
        capacity: 1 << 30,
        version: String::new(),
        level: kepler_types::level::CURRENT,
        host: None,
        relays: Vec::new(),
        local: None,
    };
    let member = Member { id: "node-b".parse().unwrap(), state: State::Alive, incarnation: 1, metadata };
    Input::View(Arc::new(View::new(1 << 30, [member])))
}

/// While one page of names is merged the peer is to look for the next.
#[tokio::test(flavor = "multi_thread")]
async fn the_next_names_are_asked_for_before_the_last_ones_are_merged() {
    let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let ((asker, _), (peer, _)) = (open(here.path()), open(there.path()));
    let node = "node-b".parse().unwrap();
    let names: Vec<Survivor> = (1..=2_500)
        .map(|sequence| {
            let mut survivor = survivor(&format!("n{sequence:04}"), sequence, 1, true);
            survivor.version.dot.origin.node = node;
            survivor
        })
        .collect();
    let mut seen = SeenSet::default();
    for survivor in &names {
        seen.insert(survivor.version.dot.sequence);
    }
    let origin = names[0].version.dot.origin;
    keep(&peer, names).await;
    write(&peer, move |storage| storage.put_seen(&origin, &seen)).await;

    let of_peer = Config {
        council: council::Config { node, ..founder().council },
        catalog: kepler_catalog::Config::new(node),
        ..founder()
    };
    let mut peer_said = ReplicaOutputs::by(&peer, of_peer).await;
    let mut asker_said = ReplicaOutputs::by(&asker, founder()).await;
    let announced = |output| match output {
        Output::Announce(announcement) => Some(announcement),
        _ => None,
    };
    let (announcement, _) = peer_said.next(announced).await.unwrap();
    asker.database().tell_replica(a_second_node()).await.unwrap();
    asker.database().tell_replica(Input::Announced { from: node, announcement }).await.unwrap();
    let mut merged = Vec::new();
    while merged.len() < 3 {
        let asked = |output| match output {
            Output::Request { id, request, .. } => Some((id, request)),
            _ => None,
        };
        let ((id, request), names) = asker_said.next(asked).await.unwrap();
        if matches!(request, Request::Catalog(catalog_message::Request::Pull(_), _)) {
            merged.push(names);
        }
        let from = council::Peer { node: "node-a".parse().unwrap(), key: [1; 32] };
        peer.database().tell_replica(Input::Request { from, token: 1, request }).await.unwrap();
        let answered = |output| match output {
            Output::Response { token: 1, response } => Some(response),
            _ => None,
        };
        let (response, _) = peer_said.next(answered).await.unwrap();
        asker
            .database()
            .tell_replica(Input::Response { id, from: node, result: Ok(response) })
            .await
            .unwrap();
    }
    assert_eq!(merged, [0, 0, 1_000], "names that were merged when the next were asked for");
}

#[tokio::test]
async fn what_is_due_is_done_though_nothing_comes() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let joins = council::Config { founding: Bootstrap::Join, ..founder().council };
    let mut said = ReplicaOutputs::by(&store, Config { council: joins, ..founder() }).await;
    store.database().tell_replica(a_second_node()).await.unwrap();
    let asked = |output| match output {
        Output::Request { to, id, .. } => Some((to, id)),
        _ => None,
    };
    let ((from, id), _) = said.next(asked).await.unwrap();
    store.database().tell_replica(Input::Response { id, from, result: Err(Unreachable) }).await.unwrap();
    // Much sooner than the writer looks up by itself.
    let again = tokio::time::timeout(Duration::from_secs(120), said.next(asked)).await;
    assert!(again.unwrap().is_some(), "it asks again");
}

#[tokio::test]
async fn each_commit_of_the_catalog_raises_the_mark_that_others_are_told() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let mut said = ReplicaOutputs::by(&store, founder()).await;
    let mut last = 0;
    for publish in said.begin(&store, &["a".into(), "b".into()]).await {
        store.database().tell_replica(publish).await.unwrap();
        said.written().await.unwrap();
        let mark = |output| match output {
            Output::Announce(announcement) => Some(announcement.mark),
            _ => None,
        };
        let (mark, _) =
            tokio::time::timeout(Duration::from_secs(120), said.next(mark)).await.unwrap().unwrap();
        assert!(mark > last, "{mark} after {last}");
        last = mark;
    }
}

#[tokio::test]
async fn a_replica_that_cannot_write_ends_all_writes_aloud() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let kept = chunk("kepler");
    store.chunks().put(kept.clone(), &[]).await.unwrap();
    let mut said = ReplicaOutputs::by(&store, founder()).await;
    let mut publish = said.begin(&store, &["a".into(), "b".into(), "c".into()]).await;
    let after = publish.pop().unwrap();
    store.database().tell_replica(publish.remove(0)).await.unwrap();
    assert_eq!(said.written().await, Some(("a".into(), 1)));
    let plant = "CREATE TRIGGER planted AFTER INSERT ON files BEGIN SELECT RAISE(ABORT, 'planted'); END";
    store.database().execute(move |db| Ok(db.execute_batch(plant)?)).await.unwrap();
    store.database().tell_replica(publish.remove(0)).await.unwrap();
    assert!(store.stopped().await.contains("planted"));
    assert_eq!(said.written().await, None, "the replica is gone, with what it had to say");
    assert!(matches!(store.database().tell_replica(after).await, Err(DatabaseError::Stopped(_))));
    let refused = store.chunks().put(chunk("after"), &[]).await;
    assert!(matches!(refused, Err(WriteError::Database(DatabaseError::Stopped(_)))));
    assert!(matches!(store.cluster().save_peers(vec![]).await, Err(DatabaseError::Stopped(_))));
    assert_eq!(store.chunks().read(kept.id()).await.unwrap(), kept);
    store.close().await;
    let (store, opened) = open(dir.path());
    assert!(!opened.fresh);
    assert!(store.database().failure().is_none());
    assert_eq!(store.catalog().survivors(&"a".parse().unwrap()).await.unwrap().len(), 1);
    assert!(
        store.catalog().survivors(&"b".parse().unwrap()).await.unwrap().is_empty(),
        "nothing of it is kept"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn each_request_of_a_batch_takes_a_place_in_the_queue() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let _said = ReplicaOutputs::by(&store, founder()).await;
    let offer = || {
        let push =
            catalog_message::Request::Push(catalog_message::Push { roster: None, versions: Vec::new() });
        let from = council::Peer { node: "node-b".parse().unwrap(), key: [7; 32] };
        let request = Request::Batch(vec![push; 64], None);
        store.database().try_tell_replica(Input::Request { from, token: 1, request }).unwrap()
    };
    let (entered, has_entered) = tokio::sync::oneshot::channel();
    let (release, released) = std::sync::mpsc::channel();
    let blocking = store.database().execute(move |_| {
        entered.send(()).unwrap();
        released.recv().unwrap();
        Ok(())
    });
    let offering = async {
        has_entered.await.unwrap();
        let accepted = (0..100).filter(|_| offer()).count();
        release.send(()).unwrap();
        accepted
    };
    let (blocked, accepted) = tokio::join!(blocking, offering);
    blocked.unwrap();
    assert_eq!(accepted, 4_096 / 64);
}
