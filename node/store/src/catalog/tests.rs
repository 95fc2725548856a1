//! The tables behave like plain maps, and no query of a page reads what it does not give.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use kepler_catalog::history::End;
use kepler_testkit::conformance;
use kepler_testkit::memory::MemoryStorage;
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::version::{Content, Context, Version};
use proptest::prelude::*;

use super::queries::{self, replaced};
use super::*;
use crate::database::schema;

fn database() -> Connection {
    let mut connection = schema::open_writer(std::path::Path::new(":memory:")).unwrap();
    schema::migrate(&mut connection).unwrap();
    connection
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn it_answers_like_plain_maps(seed: u64) {
        let db = database();
        let mut memory = CatalogMemory::default();
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut storage = SqlStorage::new(&db, &mut memory);
        conformance::check(&mut storage, &mut rng, 160);
        storage.flush().unwrap();
        prop_assert!(memory.writes() > 0);
        let counted = "SELECT names = (SELECT count(DISTINCT name) FROM files
             WHERE deleted = 0 AND name >= ' ' AND name NOT LIKE '%/') FROM totals";
        prop_assert!(db.query_row(counted, [], |row| row.get::<_, bool>(0)).unwrap());
    }
}

#[test]
fn a_rollback_leaves_nothing() {
    let db = database();
    let mut memory = CatalogMemory::default();
    let mut rng = fastrand::Rng::with_seed(7);
    db.execute_batch("BEGIN IMMEDIATE").unwrap();
    conformance::check(&mut SqlStorage::new(&db, &mut memory), &mut rng, 100);
    db.execute_batch("ROLLBACK").unwrap();
    memory.clear_cache();
    memory.end_transaction();
    conformance::compare(&SqlStorage::new(&db, &mut memory), &MemoryStorage::new(), &mut rng);
}

#[test]
fn a_replay_writes_the_same_rows() {
    let db = database();
    let mut memory = CatalogMemory::default();
    let rows = || {
        let values =
            |row: &Row<'_>| Ok((0..).map_while(|column| row.get(column).ok()).collect::<Vec<Value>>());
        ["files", "stubs", "seen", "records", "trash", "totals", "past_totals"]
            .map(|table| all(&db, &format!("SELECT * FROM {table}"), [], values).unwrap())
    };
    db.execute_batch("BEGIN").unwrap();
    let mut storage = SqlStorage::new(&db, &mut memory);
    conformance::check(&mut storage, &mut fastrand::Rng::with_seed(7), 100);
    storage.flush().unwrap();
    let written = rows();
    db.execute_batch("ROLLBACK").unwrap();
    memory.replay(&db).unwrap();
    assert_eq!(rows(), written);
}

#[test]
fn buffered_and_cached_rows_read_like_stored_ones() {
    let db = database();
    let mut memory = CatalogMemory::default();
    let mut plain = MemoryStorage::new();
    let mut rng = fastrand::Rng::with_seed(1);
    for _ in 0..600 {
        let mut storage = SqlStorage::new(&db, &mut memory);
        let table = rng.choice([Table::Open, Table::Barred]).unwrap();
        let key = [rng.u8(..5)];
        let value = rng.bool().then(|| vec![rng.u8(..)]);
        let survivor = survivor(rng.choice(["a", "b"]).unwrap(), rng.u64(1..6), rng.bool(), rng.bool());
        let removed = Dot { sequence: rng.u64(1..6), ..survivor.version.dot };
        let first = [rng.u8(..5)];
        let step = |storage: &mut dyn Storage| -> Result<_> {
            storage.put_record(table, &key, value.as_deref())?;
            storage.put_survivor(&survivor)?;
            let before = storage.survivor(&removed)?;
            storage.remove_survivor(&removed)?;
            let survivors = storage.survivors(&survivor.version.name)?;
            Ok((before, survivors, storage.record(table, &first)?, storage.records_from(table, &first, 2)?))
        };
        assert_eq!(step(&mut storage).unwrap(), step(&mut plain).unwrap());
        match rng.u8(..8) {
            0 | 1 => storage.flush().unwrap(),
            2 => memory.clear_cache(),
            _ => {}
        }
    }
}

#[test]
fn no_query_of_a_page_sorts_or_scans() {
    let db = database();
    for sql in [
        "SELECT name FROM files WHERE deleted = 0 AND name > ?1
         UNION SELECT name FROM files WHERE deleted = 1 AND name > ?1
         UNION SELECT name FROM stubs WHERE name > ?1 ORDER BY name LIMIT ?2",
        OF_NAME,
        queries::AFTER,
        queries::LIVE,
        "SELECT record FROM files WHERE published = 0 AND (owner_node, generation, sequence) > (?1, ?2, ?3)
         ORDER BY owner_node, generation, sequence LIMIT ?4",
        unseen::CLOSED,
        unseen::BY_NAME,
        unseen::BY_DOT,
        unseen::PAST_OF_NAME,
        history::BY_DOT,
        history::AFTER,
        history::OF_NAME,
        history::OLDEST,
        history::MOVED_TO,
        history::NEXT_PAST,
        history::NEXT_LIVE,
        FORGET_REPLACED,
        queries::REPLACED_OF_NAME,
    ] {
        let mut statement = db.prepare(&format!("EXPLAIN QUERY PLAN {sql}")).unwrap();
        let params = vec![rusqlite::types::Value::Integer(1); statement.parameter_count()];
        let plan: Vec<String> = statement
            .query_map(rusqlite::params_from_iter(params), |row| row.get(3))
            .unwrap()
            .collect::<rusqlite::Result<_>>()
            .unwrap();
        let plan = plan.join("\n");
        assert!(!plan.contains("TEMP B-TREE") && !plan.contains("SCAN"), "{sql}\n{plan}");
    }
}

fn survivor(name: &str, sequence: u64, file: bool, published: bool) -> Survivor {
    let root = ChunkId::of(Codec::Raw, &sequence.to_be_bytes());
    let content =
        Content { root, size: sequence, chunks: 1, content_type: None, attributes: Default::default() };
    let version = Version {
        name: name.parse().unwrap(),
        dot: Dot { origin: "a.0000000000000001.1".parse::<Dot>().unwrap().origin, sequence },
        context: Context::default(),
        count: 1,
        content: file.then_some(content),
        created_at: UnixMillis(sequence),
        moved: None,
        by: None,
        history: None,
        first: None,
    };
    Survivor { version, published }
}

#[test]
fn the_cache_ends_with_its_lifetime_or_a_write_of_another_connection() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("kepler.db");
    let mut db = schema::open_writer(&path).unwrap();
    schema::migrate(&mut db).unwrap();
    let other = Connection::open(&path).unwrap();
    for (deleter, seconds, is_cached) in [(&db, 1, true), (&db, 60, false), (&other, 1, false)] {
        let mut memory = CatalogMemory::default();
        let survivor = survivor("a", 1, true, true);
        memory.check_cache(&db, Instant::ZERO).unwrap();
        SqlStorage::new(&db, &mut memory).put_survivor(&survivor).unwrap();
        deleter.execute("DELETE FROM files", []).unwrap();
        memory.check_cache(&db, Instant::ZERO + Duration::from_secs(seconds)).unwrap();
        let found = SqlStorage::new(&db, &mut memory).survivors(&survivor.version.name).unwrap();
        assert_eq!(found == [survivor], is_cached);
    }
}

#[test]
fn no_flipped_bit_of_a_record_goes_unnoticed() {
    let db = database();
    let mut memory = CatalogMemory::default();
    let survivor = survivor("a", 1, true, true);
    SqlStorage::new(&db, &mut memory).put_survivor(&survivor).unwrap();
    let written: Vec<u8> = db.query_row("SELECT record FROM files", [], |row| row.get(0)).unwrap();
    let read = |record: &[u8]| {
        db.execute("UPDATE files SET record = ?1", [record]).unwrap();
        SqlStorage::new(&db, &mut CatalogMemory::default()).survivor(&survivor.version.dot)
    };
    for bit in 0..8 * written.len() {
        let mut record = written.clone();
        record[bit / 8] ^= 1 << (bit % 8);
        assert!(read(&record).is_err(), "bit {bit}");
    }
    for length in 0..written.len() {
        assert!(read(&written[..length]).is_err(), "{length} bytes");
    }
    assert_eq!(read(&written).unwrap().as_ref(), Some(&survivor));
    let of_an_earlier_version = minicbor::to_vec(&survivor).unwrap();
    assert_eq!(read(&of_an_earlier_version).unwrap(), Some(survivor));
}

#[test]
fn what_a_version_had_is_remembered_when_it_goes_and_the_oldest_is_forgotten() {
    let db = database();
    let mut memory = CatalogMemory::default();
    let mut storage = SqlStorage::new(&db, &mut memory);
    let go = |storage: &mut SqlStorage<'_>, survivor: Survivor| {
        storage.note_replaced(&survivor.version, None).unwrap();
        storage.flush().unwrap();
    };
    go(&mut storage, survivor("a", 1, true, true));
    go(&mut storage, survivor("a", 2, true, true));
    storage.forget_replaced(&[survivor("a", 2, true, true).version.dot]).unwrap();
    go(&mut storage, survivor("b", 4, true, true));
    go(&mut storage, survivor("a", 5, true, true));
    let of = |name: &str| -> Vec<u64> {
        replaced(&db, &name.parse().unwrap()).unwrap().iter().map(|r| r.dot.sequence).collect()
    };
    assert_eq!(of("a"), [5, 1], "nothing that was purged");
    let found = replaced(&db, &"a".parse().unwrap()).unwrap();
    assert_eq!((found[0].content.size, found[0].created_at), (5, UnixMillis(5)));
    assert!(found[0].gone_at > UnixMillis(1_700_000_000_000), "milliseconds of the wall clock");
    db.execute("UPDATE replaced SET number = number + ?1 WHERE name = 'b'", [KEPT_REPLACED]).unwrap();
    go(&mut storage, survivor("c", 6, true, true));
    assert!(of("a").is_empty());
    assert_eq!((of("b"), of("c")), (vec![4], vec![6]));
}

/// A record of the version `sequence`, which was written at that time and deleted or replaced at `ended`.
fn past_version(name: &str, sequence: u64, ended: u64, is_deleted: bool) -> PastVersion {
    let version = survivor(name, sequence, true, true).version;
    let ends = vec![End::of(&version, &survivor(name, ended, !is_deleted, true).version)];
    PastVersion { version, ends }
}

/// All entries of a listing by pages of one: a folder, or a name with the sequence number of its head.
fn history(db: &Connection, prefix: &str, delimiter: Option<&str>, select: &Select) -> Vec<String> {
    let (mut entries, mut after) = (Vec::new(), None);
    loop {
        let (prefix, delimiter) = (prefix.to_owned(), delimiter.map(str::to_owned));
        let listing = history::Listing::new(prefix, delimiter, after.as_deref(), 1, select.clone());
        let HistoryPage { names, prefixes, next } = listing.step(db).unwrap().page;
        entries
            .extend(names.iter().map(|name| format!("{}@{}", name.name, name.head().unwrap().dot.sequence)));
        entries.extend(prefixes);
        after = next;
        if after.is_none() {
            return entries;
        }
    }
}

#[test]
fn history_is_listed_as_trash_at_a_time_and_under_a_snapshot() {
    let db = database();
    let mut memory = CatalogMemory::default();
    let mut storage = SqlStorage::new(&db, &mut memory);
    for (name, sequence, ended, is_deleted) in
        [("a", 1, 2, false), ("a", 2, 9, true), ("d/x", 3, 4, true), ("e/y", 5, 8, false), ("z", 6, 7, true)]
    {
        storage.put_past(&past_version(name, sequence, ended, is_deleted)).unwrap();
    }
    for (name, sequence) in [("e/y", 8), ("m", 10), ("z", 11)] {
        storage.put_survivor(&survivor(name, sequence, true, true)).unwrap();
    }
    storage.flush().unwrap();
    assert_eq!(history(&db, "", None, &Select::All), ["a@2", "d/x@3", "e/y@8", "m@10", "z@11"]);
    assert_eq!(history(&db, "", Some("/"), &Select::WithPast), ["a@2", "d/", "e/", "z@11"]);
    assert_eq!(history(&db, "", Some("/"), &Select::Deleted), ["a@2", "d/"]);
    assert_eq!(history(&db, "d/", Some("/"), &Select::Deleted), ["d/x@3"]);
    assert!(history(&db, "\u{1}", None, &Select::All).is_empty());
    for (time, expected) in
        [(1, &["a@1"][..]), (3, &["a@2", "d/x@3"]), (6, &["a@2", "e/y@5", "z@6"]), (10, &["e/y@8", "m@10"])]
    {
        assert_eq!(history(&db, "", None, &Select::At(UnixMillis(time))), expected, "at {time}");
        let mut seen = Seen::default();
        (1..=time).for_each(|sequence| assert!(seen.insert(survivor("a", sequence, true, true).version.dot)));
        assert_eq!(history(&db, "", None, &Select::Under(seen.into())), expected, "under {time}");
    }
}

#[test]
fn the_records_of_a_name_come_in_pages_newest_first() {
    let db = database();
    let mut memory = CatalogMemory::default();
    let mut storage = SqlStorage::new(&db, &mut memory);
    (1..=10)
        .for_each(|sequence| storage.put_past(&past_version("a", sequence, sequence + 1, false)).unwrap());
    let (mut pages, mut before) = (Vec::new(), None);
    loop {
        let page = history::history_of(&db, "a".parse().unwrap(), &Select::All, before, 4).unwrap();
        pages.push(page.past.iter().map(|record| record.dot().sequence).collect::<Vec<_>>());
        before = page.past.last().map(PastVersion::position);
        if !page.more {
            break;
        }
    }
    assert_eq!(pages, [vec![10, 9, 8, 7], vec![6, 5, 4, 3], vec![2, 1]]);
}

#[test]
fn a_past_version_keeps_its_chunks_and_a_damaged_one_is_learned_again() {
    let mut db = database();
    let mut memory = CatalogMemory::default();
    let mut storage = SqlStorage::new(&db, &mut memory);
    let records = [past_version("a", 1, 2, false), past_version("a", 2, 3, true)];
    let mut seen = SeenSet::default();
    (1..=3).for_each(|sequence| assert!(seen.insert(sequence)));
    storage.put_seen(&records[0].dot().origin, &seen).unwrap();
    records.iter().for_each(|record| storage.put_past(record).unwrap());
    storage.flush().unwrap();
    let dots = records.map(|record| record.dot());
    assert!(dots.iter().all(|dot| holds(&db, dot).unwrap() && live(&db).unwrap().contains(dot)));

    db.execute("UPDATE past SET record = x'ff00' WHERE sequence = 2", []).unwrap();
    assert_eq!(forget_damaged(&mut db).unwrap(), 1);
    assert_eq!(dots.map(|dot| holds(&db, &dot).unwrap()), [true, false]);
    let seen = seen_of(&db, &dots[0].origin).unwrap().unwrap();
    assert_eq!([1, 2, 3].map(|sequence| seen.contains(sequence)), [true, false, true]);
}

#[test]
fn a_changed_name_brings_its_former_names_up_to_a_limit() {
    let db = database();
    SqlStorage::new(&db, &mut CatalogMemory::default()).put_past(&past_version("old", 1, 2, true)).unwrap();
    db.execute("UPDATE past SET moved_to = 'new'", []).unwrap();
    let names = |most| history::with_former_names(&db, vec!["new".parse().unwrap()], most).unwrap();
    assert_eq!(names(2).unwrap()[1].as_str(), "old");
    assert_eq!(names(1), None);
}
