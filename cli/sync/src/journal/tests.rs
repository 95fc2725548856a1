use std::time::Duration;

use super::*;

/// A file that was modified at the second 10, and has this change time.
fn local(changed: i64) -> Item {
    Item {
        kind: Kind::File { size: 1, cid: None },
        mtime: Time::new(10, 1),
        changed: Time::new(changed, 1),
        ..Item::implied("f")
    }
}

/// Its stored version from this second.
fn stored(written: i64) -> Item {
    let kind = Kind::File { size: 1, cid: Some(cid(written)) };
    Item { kind, version: Some(written.to_string()), ..local(written) }
}

fn cid(written: i64) -> ChunkId {
    ChunkId::of(Codec::Raw, &written.to_le_bytes())
}

/// Opens a journal for each sync.
struct Syncs(tempfile::TempDir);

impl Syncs {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("journal")
    }

    fn next(&self) -> Journal {
        Journal::open(Some(self.path()), false)
    }
}

#[test]
fn a_changed_source_is_compared_whatever_the_clocks_say() {
    let syncs = Syncs::new();
    syncs.next().note_read(&local(100), &stored(900), SystemTime::now());
    let journal = syncs.next();
    assert!(journal.vouches_for(&local(100), &stored(900)) && journal.vouches_for(&stored(900), &local(100)));
    assert!(
        !journal.vouches_for(&local(200), &stored(900)) && !journal.vouches_for(&local(50), &stored(900))
    );
    assert!(!journal.vouches_for(&stored(20), &local(100)));
    assert!(journal.is_untouched(&local(100)) && !journal.is_untouched(&local(50)));
    assert!(journal.has_content(b"f", cid(900)) && !journal.has_content(b"g", cid(900)));
}

#[test]
fn a_first_sync_compares_the_files_that_changed_after_their_copies() {
    let syncs = Syncs::new();
    let first = syncs.next();
    assert!(!first.vouches_for(&local(200), &stored(100)) && !first.vouches_for(&local(99), &stored(100)));
    assert!(first.vouches_for(&local(50), &stored(100)) && first.vouches_for(&stored(100), &local(200)));
    first.close().unwrap();
    let second = syncs.next();
    assert!(second.vouches_for(&local(50), &stored(100)));
    assert!(!second.is_untouched(&local(200)), "the download has not read it");
}

#[test]
fn a_state_that_a_write_could_keep_proves_nothing() {
    let syncs = Syncs::new();
    syncs.next().note_read(&local(100), &stored(900), SystemTime::UNIX_EPOCH + Duration::from_secs(100));
    assert!(!syncs.next().vouches_for(&local(100), &stored(900)));

    let on_fat = Item { mtime: Time::new(10, 0), changed: Time::new(10, 0), ..local(0) };
    syncs.next().note_written(&on_fat, &stored(900));
    let journal = syncs.next();
    assert!(!journal.is_untouched(&on_fat));
    assert!(!journal.has(Fact::StateInWeek(&on_fat, change_time::week() + 1)));
}

#[test]
fn a_dry_run_notes_nothing_and_a_cut_file_takes_further_facts() {
    let syncs = Syncs::new();
    Journal::open(Some(syncs.path()), true).note_written(&local(1), &stored(1));
    assert!(!syncs.path().exists());
    fs::write(syncs.path(), [0; 11]).unwrap();
    syncs.next().note_written(&local(1), &stored(1));
    assert!(syncs.next().is_untouched(&local(1)));
}

#[test]
fn pruning_keeps_the_facts_of_the_files_that_were_seen() {
    let syncs = Syncs::new();
    syncs.next().note_written(&local(1), &stored(1));
    syncs.next().note_written(&local(2), &stored(2));
    let filler: Vec<u8> = (0..SLACK as u64).flat_map(u64::to_le_bytes).collect();
    open_for_append(&syncs.path()).unwrap().write_all(&filler).unwrap();
    syncs.next().close().unwrap();
    let pruning = syncs.next();
    assert!(pruning.vouches_for(&stored(2), &local(2)), "a sync that saw no file has pruned");
    pruning.close().unwrap();
    let journal = syncs.next();
    assert_eq!(journal.known.len(), NEWEST + 4);
    assert!(journal.is_untouched(&local(2)) && journal.has_content(b"f", cid(2)));
}

/// Journals outlast releases.
#[test]
fn a_fact_keeps_its_hash() {
    let facts =
        [Fact::Version(b"f", "1"), Fact::State(&local(1)), Fact::Content(b"f", cid(1))].map(Fact::hash);
    assert_eq!(facts, [0x6c04_382b_123c_5a18, 0x88f8_0b9f_2c69_dcbf, 0x28b7_2a67_d091_ed76]);
}

#[test]
fn a_file_from_the_past_is_vouched_for_only_as_the_version_that_it_has_now() {
    let syncs = Syncs::new();
    let of_past = || Journal { fetches_past: true, ..syncs.next() };
    assert!(!of_past().vouches_for(&stored(20), &local(100)), "its age proves nothing");
    syncs.next().note_written(&local(100), &stored(90));
    of_past().note_written(&local(200), &stored(20));
    of_past().note_written(&local(300), &stored(30));
    for journal in [of_past(), syncs.next()] {
        let is_vouched_for = |written| journal.vouches_for(&stored(written), &local(300));
        assert_eq!([20, 30, 90].map(is_vouched_for), [false, true, false]);
    }
}
