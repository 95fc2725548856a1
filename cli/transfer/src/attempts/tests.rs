use std::cell::RefCell;
use std::collections::VecDeque;

use futures::executor::block_on;
use kepler_protocol::api::Problem;
use kepler_protocol::chunk::Codec;
use kepler_requests::Failure;
use serde_json::json;

use super::*;

/// What happens to the next attempt.
#[derive(Clone, Copy)]
enum Fate {
    /// It never arrives, and the client cannot tell.
    Dropped,
    /// It is applied, and its answer is lost.
    Unanswered,
    /// As `Unanswered`, and then another client stores this text.
    Overtaken(&'static str),
    /// It never arrives, and another client stores this text.
    Beaten(&'static str),
    /// As `Unanswered`, and then another client deletes the file.
    Removed,
}

/// A cluster with one name. Attempts beyond `fates` are answered.
#[derive(Default)]
struct Cluster {
    head: RefCell<Option<Remote>>,
    /// The last head, if it was deleted.
    removed: RefCell<Option<Remote>>,
    /// The text of each version so far.
    history: RefCell<Vec<&'static str>>,
    fates: RefCell<VecDeque<Fate>>,
}

impl Cluster {
    fn new(old: Option<&'static str>, fates: &[Fate]) -> Self {
        let cluster = Self { fates: RefCell::new(fates.iter().copied().collect()), ..Self::default() };
        if let Some(text) = old {
            cluster.store(text, Attributes::default());
            cluster.head.borrow_mut().as_mut().unwrap().age = Some(Duration::from_secs(86_400));
        }
        cluster
    }

    fn store(&self, text: &'static str, attributes: Attributes) {
        self.history.borrow_mut().push(text);
        let version = Some(format!("v{}", self.history.borrow().len()));
        let head = Remote::new("f".parse().unwrap(), version, root(text), text.len() as u64);
        self.head.replace(Some(Remote { attributes, age: Some(Duration::ZERO), ..head }));
    }

    /// Writes "ours". Returns whether that succeeded, and the history afterwards.
    fn write(mut self, base: Base, is_marked: bool) -> (bool, Vec<&'static str>) {
        let mut write =
            Write { base, attributes: Attributes::default(), marked_size: is_marked.then_some(4) };
        let settled = block_on(Attempts::default().settle(&mut write, &mut self));
        (settled.is_ok(), self.history.take())
    }
}

impl Channel for Cluster {
    async fn send(&self, write: &Write) -> Result<Receipt> {
        let current = condition_of(self.head.borrow().as_ref());
        if ![Condition::None, current].contains(&write.condition()) {
            let problem = json!({ "type": "precondition-failed", "title": "", "status": 412, "detail": "" });
            bail!(Failure::Problem(Box::new(serde_json::from_value::<Problem>(problem)?)));
        }
        let fate = self.fates.borrow_mut().pop_front();
        if !matches!(fate, Some(Fate::Dropped | Fate::Beaten(_))) {
            self.store("ours", write.attributes.clone());
        }
        if let Some(Fate::Overtaken(text) | Fate::Beaten(text)) = fate {
            self.store(text, Attributes::default());
        }
        if let Some(Fate::Removed) = fate {
            self.removed.replace(self.head.take());
        }
        if fate.is_some() {
            bail!(Failure::Interrupted("the node".to_owned()));
        }
        Ok(serde_json::from_value(json!({
            "name": "f", "cid": root("ours"), "size": 4, "chunks": 1, "version": "v", "created_at": "2026-03-01T12:00:00Z",
            "durability": "quorum", "replicas": { "wanted": 1, "acked": 1, "nodes": [], "queued": [] },
        }))?)
    }

    async fn wait(&mut self, _: Error) -> Result<()> {
        Ok(())
    }

    async fn head(&self) -> Result<Option<Remote>> {
        Ok(self.head.borrow().clone())
    }

    async fn last_removed(&self) -> Result<Option<Remote>> {
        Ok(self.removed.borrow().clone())
    }

    /// The head, and beside it a version of another client.
    async fn versions(&self) -> Result<Vec<VersionInfo>> {
        let version = |text| {
            json!({
                "version": text, "head": false, "cid": root(text), "size": 4, "chunks": 1,
                "created_at": "2026-03-01T12:00:00Z", "supersedes": [],
            })
        };
        Ok(serde_json::from_value(json!([version("ours"), version("hers")]))?)
    }

    async fn has_our_bytes(&self, _: &Write, version: &Remote) -> Result<bool> {
        Ok(version.root == root("ours"))
    }
}

fn root(text: &str) -> ChunkId {
    ChunkId::of(Codec::Raw, text.as_bytes())
}

/// Each way to replace the file "old", or to create a file, and whether the write is marked.
fn writes(old: Option<&'static str>) -> Vec<(Base, bool)> {
    let head = Cluster::new(old, &[]).head.take();
    let condition = Base::Condition(condition_of(head.as_ref()));
    vec![
        (Base::Condition(Condition::None), false),
        (condition.clone(), false),
        (condition, true),
        (Base::Content(head.map(Box::new)), true),
    ]
}

#[test]
fn a_write_succeeds_however_its_answers_are_lost() {
    use Fate::{Dropped, Unanswered};
    for old in [None, Some("old")] {
        for fates in
            [&[Dropped][..], &[Unanswered], &[Dropped, Unanswered], &[Unanswered, Dropped, Unanswered]]
        {
            for (base, is_marked) in writes(old) {
                let (is_stored, history) = Cluster::new(old, fates).write(base.clone(), is_marked);
                assert!(is_stored && history.last() == Some(&"ours"), "{base:?}: {history:?}");
            }
        }
    }
}

#[test]
fn a_retry_never_replaces_what_another_client_wrote_meanwhile() {
    for old in [None, Some("old")] {
        for fate in [Fate::Overtaken("hers"), Fate::Beaten("hers")] {
            for (base, is_marked) in writes(old) {
                let (is_stored, history) = Cluster::new(old, &[fate]).write(base.clone(), is_marked);
                assert!(!is_stored && history.last() == Some(&"hers"), "{base:?}: {history:?}");
            }
        }
    }
}

#[test]
fn a_retry_does_not_bring_back_what_another_client_has_removed() {
    for (base, is_marked) in writes(None) {
        assert_eq!(Cluster::new(None, &[Fate::Removed]).write(base, is_marked), (false, vec!["ours"]));
    }
}

#[test]
fn a_marked_write_does_not_take_equal_bytes_of_another_client_for_its_own() {
    let cluster = Cluster::new(None, &[Fate::Beaten("ours")]);
    assert_eq!(cluster.write(Base::Content(None), true), (false, vec!["ours"]));
}

#[test]
fn a_conditional_write_does_not_win_beside_another_winner() {
    let mut cluster = Cluster::new(Some("ours"), &[]);
    cluster.head.get_mut().as_mut().unwrap().conflicts = 1;
    let mut attempts = Attempts { unanswered: vec![("lost".to_owned(), 0)], ..Attempts::default() };
    let base = Base::Condition(Condition::Absent);
    let mut write = Write { base, attributes: Attributes::default(), marked_size: None };
    assert!(block_on(attempts.settle(&mut write, &mut cluster)).is_err_and(|error| is_outdated(&error)));
}

#[test]
fn a_write_that_is_based_on_content_follows_a_change_of_mode() {
    let mode = |mode| FileMeta { mode: Some(mode), ..FileMeta::default() }.to_attributes().unwrap();
    for (ours, expected) in [(0o644, 0o600), (0o755, 0o755)] {
        let mut cluster = Cluster::default();
        cluster.store("old", mode(0o644));
        let base = Base::Content(cluster.head.borrow().clone().map(Box::new));
        cluster.store("old", mode(0o600));
        let mut write = Write { base, attributes: mode(ours), marked_size: Some(4) };
        block_on(Attempts::default().settle(&mut write, &mut cluster)).unwrap();
        assert_eq!(cluster.head.take().unwrap().meta().mode, Some(expected));
    }
}

#[test]
fn the_journal_of_a_released_mount_is_read() {
    let mut attempts: Attempts =
        serde_json::from_str(r#"{"unanswered": [["00ff", 4]], "unused": null}"#).unwrap();
    let mut cluster = Cluster::default();
    let mut marked = Attributes::default();
    marked.insert("attempt", "00ff").unwrap();
    cluster.store("ours", marked);
    let mut write =
        Write { base: Base::Content(None), attributes: Attributes::default(), marked_size: Some(4) };
    let SuccessfulWrite { strays, .. } = block_on(attempts.settle(&mut write, &mut cluster)).unwrap();
    // Its bytes may be those of an earlier state of the spool.
    assert!(matches!(&strays[..], [Attempt { id, size: 4, root: None }] if id == "00ff"));
}

#[test]
fn the_journal_is_capped() {
    let mut cluster = Cluster::new(None, &[Fate::Dropped; MAX_UNANSWERED + 9]);
    let mut write =
        Write { base: Base::Content(None), attributes: Attributes::default(), marked_size: Some(4) };
    let settled = block_on(Attempts::default().settle(&mut write, &mut cluster)).unwrap();
    assert_eq!(settled.strays.len(), MAX_UNANSWERED);
}

#[test]
fn a_resumed_series_recognizes_an_attempt_that_its_journal_lacks() {
    let write = |attempts: &mut Attempts, cluster: &mut Cluster| {
        let mut write =
            Write { base: Base::Content(None), attributes: Attributes::default(), marked_size: Some(4) };
        block_on(attempts.settle(&mut write, cluster))
    };
    let mut killed = Attempts::default();
    killed.begin_series();
    let mut saved = killed.clone();
    let mut cluster = Cluster::new(None, &[]);
    write(&mut killed, &mut cluster).unwrap();

    let mut another = Attempts::default();
    another.begin_series();
    another.resume_series(4);
    assert!(write(&mut another, &mut cluster).is_err(), "equal bytes prove nothing");
    saved.resume_series(4);
    assert!(write(&mut saved, &mut cluster).unwrap().strays.is_empty(), "it would delete its own write");
}
