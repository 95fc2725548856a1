//! `/kepler/operations/1`: what an operator asks of one node for all, and what people look at.
//!
//! Whoever holds the cluster key may ask it. A question that a node does not know is answered by an
//! error of the stream. An answer is bounded by what a call may carry; lists have caps of their own.

mod condition;

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::access::Grant;
use kepler_types::chunk::ChunkId;
use kepler_types::lock_out::{RotationPlan, Round};
use kepler_types::name::Name;
use kepler_types::shard::Redundancy;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Content, Context, Dot, Version};
use kepler_types::wire::{Load, Message};
use minicbor::bytes::{ByteArray, ByteVec};
use minicbor::{Decode, Encode};

pub use self::condition::{FillStage, NodeCondition, RestoreReport};
use crate::{Action, DiskAction, DiskStatus, NodeHealth, Sample, WriteBurst};

/// The most chunks that a question or an answer lists.
pub const MAX_CHUNKS: usize = 1_024;

/// The most bytes of an explanation.
pub const MAX_DETAIL_BYTES: usize = 1_024;

/// The most replaced versions of a name that an answer lists.
pub const MAX_REPLACED: usize = 64;

/// The most bytes of events in an answer.
pub const MAX_EVENT_BYTES: usize = 512 << 10;

/// What is asked. The reply is an [`Answer`], unless the question names another type.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Question {
    /// What it knows of its own chunks.
    #[n(0)]
    Health,
    /// To re-hash its disk now, or not.
    #[n(1)]
    Scrub(#[n(0)] Action),
    /// To hurry, pause or go on with repair, and from now on so many bytes a second of background
    /// traffic at most.
    #[n(2)]
    Repair(#[n(0)] Action, #[n(1)] Option<u64>),
    /// When it last checked its copies of these; at most [`MAX_CHUNKS`].
    #[n(3)]
    Verified(#[n(0)] Vec<ChunkId>),
    /// To hash what follows this chunk in the order of their texts, for as long as a call may take.
    #[n(4)]
    Verify(#[n(0)] Option<ChunkId>),
    /// What it remembers of versions of this name that do not survive.
    #[n(5)]
    Replaced(#[n(0)] Name),
    /// What it measured and what happened in the last so many milliseconds.
    #[n(6)]
    Recent(#[n(0)] u64),
    /// What its wall clock shows.
    #[n(7)]
    Clock,
    /// Whether its copy of a chunk belongs to a version that survives, or that ended after this time.
    #[n(8)]
    CurrentAfter(#[n(0)] ChunkId, #[n(1)] UnixMillis),
    /// The dots that its catalog has seen.
    #[n(9)]
    Seen,
    /// How many bytes it stores in each form.
    #[n(20)]
    Forms,
    /// To catch up and drop its cached settings of buckets.
    #[n(21)]
    RevokeBuckets,
    /// A page of its change feed, for a client that has brought its cursor to another member.
    #[n(22)]
    Changes(#[n(0)] FeedQuery),
    /// Its disks.
    #[n(40)]
    ListDisks,
    /// To change a disk, and list all.
    #[n(41)]
    ChangeDisk {
        /// What to do.
        #[n(0)]
        action: DiskAction,
        /// The disk's folder or id.
        #[n(1)]
        disk: String,
        /// Accept a folder that looks like an empty mount point.
        #[n(2)]
        force: bool,
    },
    /// Whether a new backup could use the folder at this absolute path.
    #[n(42)]
    TryBackupFolder(#[n(0)] String),
    /// To discard the pieces of refused writes, or of the parts of an aborted upload. The reply is the number of freed bytes.
    #[n(60)]
    Discard(#[n(0)] BTreeSet<Dot>),
    /// To save this round of a lock-out, and use its secrets. The reply is a `Result<(), RoundRefusal>`.
    #[n(75)]
    EnterRound(#[n(0)] RotationPlan, #[n(1)] Round),
    /// To render a thumbnail. The reply is a [`ThumbnailAnswer`].
    #[n(100)]
    RenderThumbnail {
        /// The file.
        #[n(0)]
        name: Name,
        /// Its version.
        #[n(1)]
        version: Dot,
        /// Whether the large size is wanted.
        #[n(2)]
        is_large: bool,
    },
    /// The encoded selection of an archive with this hash. The reply is an `Option<String>`.
    #[n(101)]
    ArchiveSelection(#[n(0)] ChunkId),
}

/// What is answered.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub enum Answer {
    /// To [`Question::Health`]: the part that the API shows, and the part that only members see.
    #[n(0)]
    Health(#[n(0)] Box<NodeHealth>, #[n(1)] Option<Box<NodeCondition>>),
    /// It will be done.
    #[n(1)]
    Accepted,
    /// It will not be done, and why; at most [`MAX_DETAIL_BYTES`].
    #[n(2)]
    Refused(#[n(0)] String),
    /// To [`Question::Verified`]: in the order asked.
    #[n(3)]
    Verified(#[n(0)] Vec<Copied>),
    /// To [`Question::Verify`].
    #[n(4)]
    Page(#[n(0)] Page),
    /// To [`Question::Replaced`]: at most [`MAX_REPLACED`].
    #[n(5)]
    Replaced(#[n(0)] Vec<Replaced>),
    /// To [`Question::Recent`].
    #[n(6)]
    Recent(#[n(0)] Recent),
    /// To [`Question::Clock`].
    #[n(7)]
    Clock(#[n(0)] UnixMillis),
    /// To [`Question::CurrentAfter`].
    #[n(8)]
    CurrentAfter(#[n(0)] bool),
    /// To [`Question::Seen`]: the catalog's `Seen` in CBOR.
    #[n(9)]
    Seen(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    /// To [`Question::Forms`].
    #[n(20)]
    Forms(#[n(0)] Forms),
    /// To [`Question::Changes`]; `None` if the cursor is not valid.
    #[n(22)]
    Changes(#[n(0)] Option<FeedChanges>),
    /// To [`Question::ListDisks`] and [`Question::ChangeDisk`]: the disks, the data directory first.
    #[n(40)]
    Disks(#[n(0)] Vec<DiskStatus>),
    /// The member has no such disk. The text names those that it has.
    #[n(41)]
    NoSuchDisk(#[n(0)] String),
    /// A question about a disk or a backup folder was refused or has failed, for this reason.
    #[n(42)]
    DiskFailed(#[n(0)] String),
    /// To [`Question::TryBackupFolder`]: a backup can use the folder.
    #[n(43)]
    UsableFolder {
        /// Whether a repository is in it already.
        #[n(0)]
        has_repository: bool,
        /// Whether it is on a file system that holds the member's data. An earlier release does not say.
        #[n(1)]
        is_on_data_disk: Option<bool>,
    },
    /// To [`Question::TryBackupFolder`]: the folder is outside the member's `BACKUP_DIRS`.
    #[n(44)]
    UnlistedFolder {
        /// The present `BACKUP_DIRS`.
        #[n(0)]
        listed: Vec<String>,
        /// Whether systemd runs the node, so that only root can change its settings.
        #[n(1)]
        is_system_service: bool,
    },
}

/// The reply to [`Question::RenderThumbnail`]. Its indexes overlap with those of [`Answer`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum ThumbnailAnswer {
    /// The thumbnail.
    #[n(0)]
    Jpeg(#[n(0)] ByteVec),
    /// The member lacks the decoder too, or cannot read the file.
    #[n(1)]
    Unable,
    /// The member is still rendering.
    #[n(2)]
    Busy,
    /// No member would do better with this file.
    #[n(3)]
    Undecodable,
    /// The file has too many bytes or pixels.
    #[n(4)]
    TooLarge,
}

impl Message for Question {
    fn checked(self) -> Result<Self, &'static str> {
        Ok(self)
    }
}

impl Message for Answer {
    fn checked(self) -> Result<Self, &'static str> {
        Ok(self)
    }
}

/// What to read of a member's change feed.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct FeedQuery {
    /// Only names with this prefix.
    #[n(0)]
    pub prefix: String,
    /// Only names that these permissions allow to list.
    #[n(1)]
    pub grants: Vec<Grant>,
    /// Without one, the answer has only the current cursor.
    #[n(2)]
    pub cursor: Option<FeedPosition>,
    /// The most names.
    #[n(3)]
    pub limit: usize,
    /// Whether the member first catches up with the others.
    #[n(4)]
    pub catches_up: bool,
}

/// A row of one member's log of changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct FeedPosition {
    /// The row's number.
    #[n(0)]
    pub number: i64,
    /// Its random tag.
    #[n(1)]
    pub tag: i64,
}

/// A page of a member's log of changes.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct FeedChanges {
    /// Each name once, in the order of their last change.
    #[n(0)]
    pub changes: Vec<FeedChange>,
    /// The last row that was examined.
    #[n(1)]
    pub cursor: FeedPosition,
    /// Whether rows follow.
    #[n(2)]
    pub more: bool,
    /// Whether the member first caught up with a majority.
    #[n(3)]
    pub has_caught_up: bool,
}

/// The current state of a name that changed.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct FeedChange {
    /// The name.
    #[n(0)]
    pub name: Name,
    /// `None` if it is deleted.
    #[n(1)]
    pub head: Option<Version>,
    /// The live versions beside the head.
    #[n(2)]
    pub conflicts: usize,
    /// Its last tombstone in this page.
    #[n(3)]
    pub tombstone: Option<Version>,
}

/// The bytes on a node that a change of the redundancy concerns. The rest of its load is small chunks and manifests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Forms {
    /// All its bytes, and its room.
    #[n(0)]
    pub load: Load,
    /// The bytes of copies that are large enough to be coded, and of the shards of each scheme.
    #[n(1)]
    pub large: BTreeMap<Redundancy, u64>,
    /// The part of `load.used` that belongs to other nodes and awaits its handoff.
    #[n(2)]
    #[cbor(default)]
    pub surplus: u64,
    /// The same part of `large`.
    #[n(3)]
    #[cbor(default)]
    pub large_surplus: BTreeMap<Redundancy, u64>,
    /// The part of `large` that a running promise keeps from being deleted.
    #[n(4)]
    #[cbor(default, skip_if = "BTreeMap::is_empty")]
    pub large_promised: BTreeMap<Redundancy, u64>,
    /// In a coded cluster, the copies that writes have fallen back to. Health counts them only after the next inventory.
    #[n(5)]
    pub uncoded: Option<Uncoded>,
    /// The bytes that compression has taken off `large`.
    #[n(6)]
    #[cbor(default, skip_if = "BTreeMap::is_empty")]
    pub large_saved: BTreeMap<Redundancy, u64>,
    /// The part of `large_saved` that comes from parity shards.
    #[n(7)]
    #[cbor(default, skip_if = "BTreeMap::is_empty")]
    pub parity_saved: BTreeMap<Redundancy, u64>,
    /// Whether it compresses new pieces.
    #[n(8)]
    #[cbor(default, skip_if = "std::ops::Not::not")]
    pub compresses: bool,
}

/// Needed copies that are still to be coded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Uncoded {
    /// Their number.
    #[n(0)]
    pub copies: u64,
    /// Their size.
    #[n(1)]
    pub bytes: u64,
}

/// What a version had that does not survive.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Replaced {
    /// Which version it was.
    #[n(0)]
    pub dot: Dot,
    /// The file.
    #[n(1)]
    pub content: Content,
    /// When it was written, by the writer's wall clock.
    #[n(2)]
    pub created_at: UnixMillis,
    /// When this node learnt that it was superseded, by its own.
    #[n(3)]
    pub gone_at: UnixMillis,
}

impl Replaced {
    /// The version as it was, of the file `name`.
    pub fn into_version(self, name: &Name) -> Version {
        Version {
            name: name.clone(),
            dot: self.dot,
            context: Context::default(),
            count: 0,
            content: Some(self.content),
            created_at: self.created_at,
            moved: None,
            by: None,
            history: None,
            first: None,
        }
    }
}

/// What a node remembers of the last hour.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Recent {
    /// What it measured; at most [`crate::recent::MOST_SAMPLES`].
    #[n(0)]
    pub samples: Vec<Sample>,
    /// What happened; at most [`MAX_EVENT_BYTES`], the latest.
    #[n(1)]
    pub events: Vec<Told>,
    /// The writes before those.
    #[n(2)]
    #[cbor(default, skip_if = "Vec::is_empty")]
    pub bursts: Vec<WriteBurst>,
}

/// An event as text: one of a kind that a node does not know is left out, not the answer.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Told {
    /// When, by the node's wall clock.
    #[n(0)]
    pub at: UnixMillis,
    /// Its place among the events of that process.
    #[n(1)]
    pub number: u64,
    /// [`crate::Event`] as JSON.
    #[n(2)]
    pub event: String,
}

/// Whether a node has a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Copied {
    /// Whether it holds it.
    #[n(0)]
    pub held: bool,
    /// When it last checked it, on arrival or by hashing it.
    #[n(1)]
    pub verified_at: Option<UnixMillis>,
}

/// Chunks of one node, just hashed, in the order of their texts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Page {
    /// What was found; at most [`MAX_CHUNKS`].
    #[n(0)]
    pub chunks: Vec<Checked>,
    /// Whether nothing follows the last of them.
    #[n(1)]
    pub last: bool,
    /// How many chunks the node holds in all, for progress.
    #[n(2)]
    pub total: u64,
}

/// A chunk that was just hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Checked {
    /// The chunk.
    #[n(0)]
    pub id: ChunkId,
    /// Its bytes.
    #[n(1)]
    pub bytes: u64,
    /// How it is.
    #[n(2)]
    pub state: CopyState,
    /// Set where nothing refers to it, so that it waits to be collected.
    #[n(3)]
    pub unneeded: Option<bool>,
    /// Set where the references were lost with a database, so that the node cannot say yet whether anything needs it.
    #[n(4)]
    pub in_doubt: Option<bool>,
    /// Of an intact shard.
    #[n(5)]
    pub fold: Option<ShardFold>,
}

/// The size of a [`ShardFold`]. It is prime, so that errors at the strides of memory do not cancel.
pub const FOLD_BYTES: usize = 31;

/// The XOR of a shard's payload in rows of [`FOLD_BYTES`].
pub type ShardFold = ByteArray<FOLD_BYTES>;

/// How a copy is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum CopyState {
    /// Its bytes are what its name says.
    #[n(0)]
    Intact,
    /// They are not; it has been set aside.
    #[n(1)]
    Rotten,
    /// The node has it by its database, and there is no file.
    #[n(2)]
    FileMissing,
    /// The disk does not give it.
    #[n(3)]
    Unreadable,
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use kepler_testkit::vectors::MESSAGES;
    use kepler_testkit::{fuzz, vectors};
    use kepler_types::access::Right;
    use kepler_types::chunk::Codec;
    use kepler_types::shard::Scheme;
    use kepler_types::wire::MAX_CALL_BYTES;

    use super::*;
    use crate::{Adopted, Awaited, DiskId, MarginReport, RepairProgress, Standing, Unclaimed};

    fn examples() -> (Vec<Question>, Vec<Answer>) {
        let id = ChunkId::of(Codec::Raw, b"a");
        let cursor = FeedPosition { number: 7, tag: -2 };
        let grants = vec![Grant { right: Right::Read, on: "a/".to_owned() }];
        let feed =
            FeedQuery { prefix: String::new(), grants, cursor: Some(cursor), limit: 9, catches_up: true };
        let deleted = FeedChange { name: "a/b".parse().unwrap(), head: None, conflicts: 0, tombstone: None };
        let questions = vec![
            Question::Health,
            Question::Scrub(Action::Pause),
            Question::Repair(Action::Start, Some(2)),
            Question::Verified(vec![id]),
            Question::Verify(None),
            Question::Verify(Some(id)),
            Question::Replaced("a/b".parse().unwrap()),
            Question::Recent(3_600_000),
            Question::Clock,
            Question::RevokeBuckets,
            Question::CurrentAfter(id, UnixMillis(9)),
            Question::Seen,
            Question::Changes(feed),
        ];
        let mut health = NodeHealth::idle("a".parse().unwrap());
        health.scrub.progress = 0.5;
        let repair = RepairProgress { lacking_bytes: 1 << 20, copies_per_second: 3, bytes_per_second: 9 };
        let repairing = NodeHealth { repair: Some(repair), ..health.clone() };
        let comparing = NodeHealth { comparing: true, comparing_secs: Some(7), ..health.clone() };
        let full = NodeHealth { room_left: Some(5), ..health.clone() };
        let checked = Checked {
            id,
            bytes: 7,
            state: CopyState::Unreadable,
            unneeded: None,
            in_doubt: None,
            fold: None,
        };
        let unneeded = Checked { unneeded: Some(true), ..checked };
        let in_doubt = Checked { in_doubt: Some(true), ..checked };
        let answers = vec![
            Answer::Health(Box::new(health), None),
            Answer::Accepted,
            Answer::Refused("no".to_owned()),
            Answer::Verified(vec![Copied { held: true, verified_at: Some(UnixMillis(3)) }]),
            Answer::Page(Page { chunks: vec![checked], last: true, total: 1 }),
            Answer::Replaced(vec![replaced(None)]),
            Answer::Recent(Recent {
                samples: vec![Sample { at: UnixMillis(9), queue: 3, ..Sample::default() }],
                events: vec![Told { at: UnixMillis(9), number: 1, event: "{}".to_owned() }],
                bursts: Vec::new(),
            }),
            Answer::Health(Box::new(repairing), None),
            Answer::Page(Page { chunks: vec![unneeded], last: true, total: 1 }),
            Answer::Health(Box::new(comparing), None),
            Answer::Health(Box::new(full), None),
            Answer::Page(Page { chunks: vec![in_doubt], last: true, total: 1 }),
            Answer::Clock(UnixMillis(9)),
            Answer::CurrentAfter(true),
            Answer::Seen(vec![0xa0]),
            Answer::Changes(Some(FeedChanges {
                changes: vec![deleted],
                cursor,
                more: false,
                has_caught_up: true,
            })),
        ];
        (questions, answers)
    }

    fn answers_about_coding() -> [Answer; 5] {
        let [b, c] = ["b", "c"].map(|node| node.parse().unwrap());
        let margin = MarginReport {
            redundancy: Redundancy::Coded(Scheme::EightPlusThree),
            surveyed: Some(-1),
            absent: vec![b],
            replaced: vec![b],
            owed_to: vec![c],
            ..MarginReport::default()
        };
        let health = NodeHealth {
            margin: Some(margin),
            unconverted: Some(2),
            unconverted_bytes: Some(100),
            ..NodeHealth::idle("a".parse().unwrap())
        };
        let forms = Forms {
            load: Load { used: 610, room: Some(7), disk: Some(9), ..Load::default() },
            large: [(Redundancy::Copies, 100), (Redundancy::Coded(Scheme::FourPlusTwo), 200)].into(),
            surplus: 10,
            large_surplus: [(Redundancy::Copies, 8)].into(),
            ..Forms::default()
        };
        let promised = Forms { large_promised: [(Redundancy::Copies, 5)].into(), ..forms.clone() };
        let uncoded = Forms { uncoded: Some(Uncoded { copies: 1, bytes: 2 }), ..forms.clone() };
        let folded = Checked {
            id: ChunkId::of(Codec::Raw, b"a"),
            bytes: 7,
            state: CopyState::Unreadable,
            unneeded: None,
            in_doubt: None,
            fold: Some([9; FOLD_BYTES].into()),
        };
        let page = Page { chunks: vec![folded], last: true, total: 1 };
        [
            Answer::Health(Box::new(health), None),
            Answer::Forms(forms),
            Answer::Forms(promised),
            Answer::Forms(uncoded),
            Answer::Page(page),
        ]
    }

    fn health_after_faults() -> Answer {
        let (b, text) = ("b".parse().unwrap(), |text: &str| Some(text.to_owned()));
        let holds = vec!["h.0123456789abcdef.1".parse().unwrap()];
        let disk = DiskStatus {
            id: Some(DiskId(7)),
            path: "/d".to_owned(),
            copy_failure: text("c"),
            adopted: Some(Adopted { bytes: 8, complete: true, failure: text("f") }),
            ..DiskStatus::default()
        };
        Answer::Health(
            Box::new(NodeHealth {
                unreadable: Some(1),
                unclaimed: Some(Unclaimed { chunks: 2, bytes: 3, counting: true, holds }),
                standing: Some(Standing {
                    roster: 4,
                    is_registered: true,
                    lost: vec![b],
                    waiting_for: text("w"),
                }),
                is_recount_blocked: true,
                relays: vec![b],
                lagging: vec![b],
                disks: vec![disk],
                is_at_capacity: Some(true),
                awaited: Some(Awaited { chunks: 5, single_copy: 6, bytes: 7 }),
                ..NodeHealth::idle("a".parse().unwrap())
            }),
            None,
        )
    }

    #[test]
    fn forms_without_a_surplus_are_read() {
        let forms = Forms { large: [(Redundancy::Copies, 100)].into(), ..Forms::default() };
        let mut encoder = minicbor::Encoder::new(Vec::new());
        encoder.map(2).unwrap();
        encoder.u8(0).unwrap().encode(forms.load).unwrap().u8(1).unwrap().encode(&forms.large).unwrap();
        assert_eq!(minicbor::decode::<Forms>(encoder.writer()).unwrap(), forms);
    }

    fn replaced(content_type: Option<String>) -> Replaced {
        let root = ChunkId::of(Codec::Raw, b"a");
        Replaced {
            dot: "a.0123456789abcdef.7".parse().unwrap(),
            content: Content { content_type, ..Content::new(root, u64::MAX, 1) },
            created_at: UnixMillis(u64::MAX),
            gone_at: UnixMillis(u64::MAX),
        }
    }

    fn encoded<T: Encode<()>>(messages: &[T]) -> Vec<Vec<u8>> {
        messages.iter().map(fuzz::encode).collect()
    }

    fn question(bytes: &[u8]) -> Option<Question> {
        minicbor::decode(bytes).ok()
    }

    fn answer(bytes: &[u8]) -> Option<Answer> {
        minicbor::decode(bytes).ok()
    }

    #[test]
    fn questions_and_answers_survive_the_wire() {
        let (questions, answers) = examples();
        for (example, bytes) in questions.iter().zip(encoded(&questions)) {
            assert_eq!(question(&bytes).as_ref(), Some(example));
        }
        for (example, bytes) in answers.iter().zip(encoded(&answers)) {
            assert_eq!(answer(&bytes).as_ref(), Some(example));
        }
    }

    #[test]
    fn questions_and_answers_are_written_and_read_as_recorded() {
        let (mut questions, mut answers) = examples();
        questions.push(Question::Forms);
        answers.extend(answers_about_coding());
        answers.push(health_after_faults());
        let idle = NodeHealth::idle("a".parse().unwrap());
        answers.push(Answer::Health(Box::new(idle), Some(Box::default())));
        let (kind, write) = (|q: &Question| format!("{q:?}"), |q: &Question| minicbor::to_vec(q).unwrap());
        vectors::hold(MESSAGES, "operations.question", &questions, kind, write, question);
        let (kind, write) = (|a: &Answer| format!("{a:?}"), |a: &Answer| minicbor::to_vec(a).unwrap());
        vectors::hold(MESSAGES, "operations.answer", &answers, kind, write, answer);
    }

    /// Holds messages that are recorded under `PLACE.KIND`.
    fn hold<T: Debug + PartialEq + Encode<()> + for<'a> Decode<'a, ()>>(name: &str, examples: &[T]) {
        let (place, kind) = name.rsplit_once('.').unwrap();
        let read = |bytes: &[u8]| minicbor::decode(bytes).ok();
        vectors::hold(MESSAGES, place, examples, |_| kind.to_owned(), fuzz::encode, read);
    }

    #[test]
    fn messages_about_disks_keep_their_bytes() {
        use DiskAction::{Adopt, Drain, Forget, Replace, Resume};
        let change = |action| Question::ChangeDisk { action, disk: "/a".to_owned(), force: true };
        hold("disks.question.List", &[Question::ListDisks]);
        hold("disks.question.Change", &[Drain, Resume, Replace, Forget, Adopt].map(change));
        hold("disks.question.TryBackupFolder", &[Question::TryBackupFolder("/a".to_owned())]);
        hold("disks.answer.Disks", &[Answer::Disks(Vec::new())]);
        hold("disks.answer.NoSuchDisk", &[Answer::NoSuchDisk("no".to_owned())]);
        hold("disks.answer.Failed", &[Answer::DiskFailed("no".to_owned())]);
        let usable = |is_on_data_disk| Answer::UsableFolder { has_repository: true, is_on_data_disk };
        hold("disks.answer.UsableFolder", &[None, Some(true)].map(usable));
        let unlisted = Answer::UnlistedFolder { listed: vec!["/a".to_owned()], is_system_service: false };
        hold("disks.answer.UnlistedFolder", &[unlisted]);
    }

    #[test]
    fn the_question_for_a_selection_keeps_its_bytes() {
        hold("archive.request.Selection", &[Question::ArchiveSelection(ChunkId::of(Codec::Raw, b"a"))]);
    }

    #[test]
    fn discards_and_thumbnails_keep_their_bytes() {
        let version = "a.0000000000000001.1".parse().unwrap();
        hold("room.request.Discard", &[Question::Discard([version].into())]);
        let render = Question::RenderThumbnail { name: "a".parse().unwrap(), version, is_large: true };
        hold("thumbnail.request.Render", &[render]);
        hold("thumbnail.answer.Jpeg", &[ThumbnailAnswer::Jpeg(vec![0xff].into())]);
        hold("thumbnail.answer.Unable", &[ThumbnailAnswer::Unable]);
        hold("thumbnail.answer.Busy", &[ThumbnailAnswer::Busy]);
        hold("thumbnail.answer.Undecodable", &[ThumbnailAnswer::Undecodable]);
        hold("thumbnail.answer.TooLarge", &[ThumbnailAnswer::TooLarge]);
    }

    #[test]
    fn the_rounds_of_a_lock_out_keep_their_bytes() {
        let plan = RotationPlan {
            stolen: ["b".parse().unwrap()].into(),
            staying: [("a".parse().unwrap(), [1; 32])].into(),
            cluster_key: "first-key".to_owned(),
            api_token: "first-token".to_owned(),
        };
        let rounds = [Round::Accept, Round::Send, Round::Retire, Round::Finish];
        hold("lock-out.request.Enter", &rounds.map(|round| Question::EnterRound(plan.clone(), round)));
    }

    #[test]
    fn no_bytes_make_the_parsers_panic_or_linger() {
        let (questions, answers) = examples();
        let (questions, answers) = (encoded(&questions), encoded(&answers));
        let both = [questions.clone(), answers.clone()].concat();
        fuzz::bears_anything(&both, MAX_CALL_BYTES, 1_000, |bytes| (question(bytes), answer(bytes)));
        fuzz::is_quick_with_much(&questions, MAX_CALL_BYTES, question);
        fuzz::is_quick_with_much(&answers, MAX_CALL_BYTES, answer);
    }

    #[test]
    fn nothing_is_reserved_by_a_declared_length() {
        let (questions, answers) = examples();
        fuzz::trusts_no_length(&encoded(&questions), question);
        fuzz::trusts_no_length(&encoded(&answers), answer);
    }

    #[test]
    fn fields_of_later_versions_are_ignored() {
        fuzz::ignores_later_fields(&encoded(&examples().1), answer);
    }

    #[test]
    fn the_longest_answers_fit_into_a_call() {
        let id = ChunkId::of(Codec::Raw, b"a");
        let state = CopyState::Unreadable;
        let fold = Some([0xff; FOLD_BYTES].into());
        let checked =
            Checked { id, bytes: u64::MAX, state, unneeded: Some(true), in_doubt: Some(true), fold };
        let page = Answer::Page(Page { chunks: vec![checked; MAX_CHUNKS], last: false, total: u64::MAX });
        assert!(minicbor::to_vec(&page).unwrap().len() < 1 << 20);
        let mut health = crate::NodeHealth::idle("a".parse().unwrap());
        (health.lost, health.fetching) = (vec![id; crate::MAX_LISTED], vec![id; crate::MAX_LISTED]);
        assert!(minicbor::to_vec(Answer::Health(Box::new(health), None)).unwrap().len() < 1 << 20);
        let longest = replaced(Some("a".repeat(kepler_types::version::MAX_CONTENT_TYPE_BYTES)));
        let answer = Answer::Replaced(vec![longest; MAX_REPLACED]);
        assert!(minicbor::to_vec(&answer).unwrap().len() < 1 << 20);
        let wide = u64::MAX;
        let sample = Sample {
            at: UnixMillis(wide),
            received: wide,
            sent: wide,
            queue: wide,
            under_replicated: wide,
            moving: wide,
        };
        let told = Told { at: UnixMillis(wide), number: wide, event: "e".repeat(MAX_EVENT_BYTES / 500) };
        let (first_at, last_at) = (UnixMillis(wide), UnixMillis(wide));
        let burst =
            WriteBurst { by: None, folder: "f".repeat(1_024), first_at, last_at, saved: wide, deleted: wide };
        let recent = Recent {
            samples: vec![sample; crate::recent::MOST_SAMPLES],
            events: vec![told; 500],
            bursts: vec![burst; crate::recent::bursts::MAX_BURSTS],
        };
        assert!(minicbor::to_vec(Answer::Recent(recent)).unwrap().len() < 1 << 20);
    }
}
