//! What every [`Storage`] must do: what one answers is compared with what [`MemoryStorage`] answers, after random
//! programs. So the node's database and the simulator's are held against each other.
//!
//! The tests of each implementation call it.

use std::collections::BTreeSet;
use std::fmt::Debug;

use fastrand::Rng;
use kepler_catalog::history::{End, PastVersion};
use kepler_catalog::seen::{Seen, SeenSet};
use kepler_catalog::storage::{Result, Storage, Stub, Survivor, Table};
use kepler_types::attributes::Attributes;
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Content, Context, Dot, Origin, Version};

use crate::memory::MemoryStorage;

const TABLES: [Table; 10] = [
    Table::Catalog,
    Table::Council,
    Table::Open,
    Table::Reservation,
    Table::Vote,
    Table::Mark,
    Table::Tombstone,
    Table::Barred,
    Table::Awaited,
    Table::Deferred,
];

/// Runs `steps` random steps on an empty storage and on one in memory, comparing what they answer.
///
/// # Panics
/// If they differ, or the storage fails.
pub fn check(storage: &mut dyn Storage, rng: &mut Rng, steps: usize) {
    let mut memory = MemoryStorage::new();
    for _ in 0..steps {
        let change = change(&memory, rng);
        change(storage).expect("a change");
        change(&mut memory).expect("a change in memory");
        if rng.u8(..8) == 0 {
            compare(storage, &memory, rng);
        }
    }
    compare(storage, &memory, rng);
}

type Change = Box<dyn Fn(&mut dyn Storage) -> Result<()>>;

fn change(memory: &MemoryStorage, rng: &mut Rng) -> Change {
    match rng.u8(..14) {
        0..4 => {
            let survivor = survivor(rng);
            Box::new(move |storage| storage.put_survivor(&survivor))
        }
        4 => {
            let dot = survivor_in(memory, rng);
            Box::new(move |storage| storage.remove_survivor(&dot))
        }
        5 | 6 => {
            let stub = stub(rng);
            Box::new(move |storage| storage.put_stub(&stub))
        }
        7 => {
            let dot = stub_in(memory, rng);
            Box::new(move |storage| storage.remove_stub(&dot))
        }
        8 => {
            let (origin, set) = (origin(rng), seen_set(rng));
            Box::new(move |storage| storage.put_seen(&origin, &set))
        }
        9..12 => {
            let past_version = past(rng);
            Box::new(move |storage| storage.put_past(&past_version))
        }
        12 => {
            let dot = past_in(memory, rng);
            Box::new(move |storage| storage.remove_past(&dot))
        }
        _ => {
            let (table, key) = (TABLES[rng.usize(..TABLES.len())], bytes(rng, 3));
            let value = rng.bool().then(|| bytes(rng, 40));
            Box::new(move |storage| storage.put_record(table, &key, value.as_deref()))
        }
    }
}

/// Compares every answer of the two.
///
/// # Panics
/// If they differ, or the storage fails.
pub fn compare(storage: &dyn Storage, memory: &MemoryStorage, rng: &mut Rng) {
    let both: [&dyn Storage; 2] = [storage, memory];
    let name = name(rng);
    same(both, "survivors of a name", |s| s.survivors(&name));
    for dot in [survivor_in(memory, rng), stub_in(memory, rng), past_in(memory, rng), dot(rng)] {
        same(both, "a past version", |s| s.past(&dot));
        same(both, "a survivor", |s| s.survivor(&dot));
        same(both, "a stub", |s| s.stub(&dot));
    }

    let (after, limit, theirs) = (rng.bool().then(|| dot(rng)), rng.usize(..12), seen(memory, rng));
    same(both, "stubs of a name", |s| s.stubs(&name, after.as_ref(), limit));
    same(both, "unpublished", |s| s.unpublished(after.as_ref(), limit));
    same(both, "stubs", |s| s.stubs_after(after.as_ref(), limit));
    same(both, "past versions", |s| s.past_after(after.as_ref(), limit));
    for past_version in memory.all_past().take(4) {
        let name = &past_version.version.name;
        same(both, "unseen past versions", |s| s.past_unseen_by(&theirs, name, after.as_ref(), limit));
    }
    same(both, "closed dots", |s| s.closed_unseen_by(&theirs, after.as_ref(), limit));

    let (after, page) = (rng.bool().then(|| self::name(rng)), limit.max(1));
    same(both, "names", |s| s.names(after.as_ref(), limit));
    same(both, "deleted names", |s| s.deleted_names(after.as_ref(), limit));
    let names = pages(page, |after| storage.names(after, page).expect("names"));
    assert_eq!(names, memory.names(None, usize::MAX).expect("names"), "all pages of names");

    // Rows with the same name, or with the same dot, come in any order.
    let first = survivor_in(memory, rng);
    let last = first.sequence.saturating_add(if rng.bool() { rng.u64(..20) } else { u64::MAX });
    same(both, "rows by name", |s| s.rows_by_name(after.as_ref(), usize::MAX).map(BTreeSet::from_iter));
    same(both, "rows by dot", |s| s.rows_by_dot(&first, last, usize::MAX).map(BTreeSet::from_iter));
    same(both, "the order by name", |s| {
        Ok(Vec::from_iter(s.rows_by_name(after.as_ref(), limit)?.into_iter().map(|row| row.name)))
    });
    same(both, "the order by dot", |s| {
        Ok(Vec::from_iter(s.rows_by_dot(&first, last, limit)?.into_iter().map(|row| row.dot)))
    });

    same(both, "seen", |s| s.seen());
    for table in TABLES {
        same(both, "records", |s| s.records(table));
        for (key, _) in memory.records(table).expect("records") {
            same(both, "a record", |s| s.record(table, &key));
        }
    }
    same(both, "no record", |s| s.record(Table::Vote, b"never written"));
}

fn same<T: Debug + PartialEq>(both: [&dyn Storage; 2], what: &str, ask: impl Fn(&dyn Storage) -> Result<T>) {
    let [storage, memory] = both.map(|storage| ask(storage).expect(what));
    assert_eq!(storage, memory, "{what}");
}

fn pages(limit: usize, mut page: impl FnMut(Option<&Name>) -> Vec<Name>) -> Vec<Name> {
    let mut found: Vec<Name> = Vec::new();
    loop {
        let next = page(found.last());
        let last = next.len() < limit;
        found.extend(next);
        if last {
            return found;
        }
    }
}

fn survivor_in(memory: &MemoryStorage, rng: &mut Rng) -> Dot {
    let dots: Vec<Dot> = memory.all_survivors().map(|survivor| survivor.version.dot).collect();
    rng.choice(dots).unwrap_or_else(|| dot(rng))
}

fn stub_in(memory: &MemoryStorage, rng: &mut Rng) -> Dot {
    let dots: Vec<Dot> = memory.all_stubs().map(|stub| stub.dot).collect();
    rng.choice(dots).unwrap_or_else(|| dot(rng))
}

fn past_in(memory: &MemoryStorage, rng: &mut Rng) -> Dot {
    let dots: Vec<Dot> = memory.all_past().map(PastVersion::dot).collect();
    rng.choice(dots).unwrap_or_else(|| dot(rng))
}

/// Few names and dots, so that steps meet; the ones that sort oddly among them.
fn name(rng: &mut Rng) -> Name {
    let stems = ["a", "a/b", "a-", "a.b", "b", "é", "z\u{10ffff}", "日本", "A"];
    let stem = stems[rng.usize(..stems.len())];
    let text = format!("{stem}{}{}", rng.u8(..4), if rng.u8(..8) == 0 { "/" } else { "" });
    let name = if rng.u8(..8) == 0 { Name::system(&text) } else { text.parse() };
    name.expect("a valid name")
}

fn origin(rng: &mut Rng) -> Origin {
    let nodes = ["a", "a-1", "a.1", "aa", "b"];
    let node: NodeId = nodes[rng.usize(..nodes.len())].parse().expect("a valid id");
    Origin { node, generation: [0, 1, 9, 10, u64::MAX / 2, u64::MAX][rng.usize(..6)] }
}

fn dot(rng: &mut Rng) -> Dot {
    let sequence = match rng.u8(..8) {
        0 => u64::MAX - rng.u64(..3),
        1 => i64::MAX as u64 + rng.u64(..3),
        _ => rng.u64(1..30),
    };
    Dot { origin: origin(rng), sequence }
}

fn attributes(rng: &mut Rng) -> Attributes {
    let mut attributes = Attributes::default();
    for key in 0..rng.u8(..3) {
        attributes.insert(&key.to_string(), bytes(rng, 9)).expect("they are few");
    }
    attributes
}

fn survivor(rng: &mut Rng) -> Survivor {
    let content = (rng.u8(..4) > 0).then(|| Content {
        root: ChunkId::of(Codec::Raw, &bytes(rng, 4)),
        size: rng.u64(..),
        chunks: rng.u64(..3),
        content_type: rng.bool().then(|| "text/plain".into()),
        attributes: attributes(rng),
    });
    let context = Context::new((0..rng.usize(..3)).map(|_| dot(rng))).expect("few dots");
    let version = Version {
        name: name(rng),
        dot: dot(rng),
        context,
        count: rng.u64(1..5),
        content,
        created_at: UnixMillis(rng.u64(..)),
        moved: None,
        by: None,
        history: None,
        first: None,
    };
    Survivor { version, published: rng.bool() }
}

fn past(rng: &mut Rng) -> PastVersion {
    let version = survivor(rng).version;
    let ends = (0..rng.u8(..3)).map(|_| End::of(&version, &survivor(rng).version)).collect();
    PastVersion { version, ends }
}

fn stub(rng: &mut Rng) -> Stub {
    match rng.bool() {
        true => Stub { dot: dot(rng), name: None, by: None },
        false => Stub { dot: dot(rng), name: Some(name(rng)), by: Some(dot(rng)) },
    }
}

fn seen_set(rng: &mut Rng) -> SeenSet {
    let mut set = SeenSet::default();
    (1..rng.u64(1..12)).for_each(|sequence| {
        set.insert(sequence);
    });
    (0..rng.u8(..4)).for_each(|_| {
        set.insert(dot(rng).sequence);
    });
    set
}

/// Something between nothing and all that is in memory.
fn seen(memory: &MemoryStorage, rng: &mut Rng) -> Seen {
    let mut seen = Seen::default();
    let share = rng.u8(..=4);
    let survivors = memory.all_survivors().map(|survivor| survivor.version.dot);
    for dot in survivors
        .chain(memory.all_stubs().map(|stub| stub.dot))
        .chain(memory.all_past().map(PastVersion::dot))
    {
        if rng.u8(..4) < share {
            seen.insert(dot);
        }
    }
    for _ in 0..rng.u8(..4) {
        seen.union_origin(&origin(rng), &seen_set(rng));
    }
    seen
}

fn bytes(rng: &mut Rng, most: usize) -> Vec<u8> {
    (0..rng.usize(..most)).map(|_| rng.u8(..)).collect()
}
