//! Databases that are older than their chunks, and the inventory of disks that rest.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use kepler_api::MAX_HOLDS;
use kepler_base::clock::wall_millis;
use kepler_base::entry::Entry;
use kepler_catalog::hold;
use kepler_chunks::replicator::rules::GcGrace;

use super::deleting::CALM;
use super::*;
use crate::chunks::restored::{LockFileNote, MAX_GAPS, examine, gaps};
use crate::database::columns::set_meta;

#[tokio::test]
async fn an_old_copy_of_the_database_is_noticed_until_that_is_acted_on() {
    let dir = tempfile::tempdir().unwrap();
    let (database, copy) = (dir.path().join("data/kepler.db"), dir.path().join("copy"));
    let is_noticed = async || {
        let (store, _) = open(dir.path());
        store.close().await;
        store.unclaimed().evidence().restored.is_some()
    };
    assert!(!is_noticed().await);
    fs::copy(&database, &copy).unwrap();
    assert!(!is_noticed().await);
    fs::copy(&copy, &database).unwrap();
    assert!(is_noticed().await && is_noticed().await);
    let (store, _) = open(dir.path());
    store.unclaimed().settle(3).await.unwrap();
    store.close().await;
    let (store, _) = open(dir.path());
    let evidence = store.unclaimed().evidence();
    assert_eq!((evidence.losses, evidence.restored), (Some(3), None));
}

#[tokio::test]
async fn only_a_chunk_from_when_the_database_was_not_in_use_is_newer_than_it() {
    const HOUR: Duration = Duration::from_secs(3600);
    let (dir, stray) = (tempfile::tempdir().unwrap(), large("stray"));
    let (store, _) = open(dir.path());
    store.chunks().put(stray.clone(), &[]).await.unwrap();
    store.references().mark_recovered(stray.id()).await.unwrap();
    store.close().await;
    let db = Connection::open(dir.path().join("data/kepler.db")).unwrap();
    set_meta(&db, "in_use_at", wall_millis() - 2 * 3_600_000).unwrap();
    drop(db);
    let (store, _) = open(dir.path());
    for (age, expected) in [(3 * HOUR, Orphans::Some), (HOUR, Orphans::Newer)] {
        File::open(file_of(dir.path(), &stray)).unwrap().set_modified(SystemTime::now() - age).unwrap();
        assert_eq!(store.unclaimed().orphans().await.unwrap(), expected);
    }
}

#[tokio::test]
async fn a_hold_keeps_and_counts_only_the_chunks_that_no_file_named_when_it_was_opened() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let [named, orphan, later] = ["named", "orphan", "later"].map(chunk);
    store.chunks().put(named.clone(), &[dot(1)]).await.unwrap();
    keep(&store, vec![survivor("named", 1, 1, true)]).await;
    store.chunks().put(orphan.clone(), &[]).await.unwrap();
    assert_eq!(store.unclaimed().report().await.unwrap(), None);
    let hold = store.unclaimed().open_hold().await.unwrap();
    assert!(store.unclaimed().report().await.unwrap().unwrap().counting);

    store.chunks().put(later.clone(), &[]).await.unwrap();
    store.unclaimed().hold(hold).await.unwrap();
    assert!(store.references().trust(store.references().doubts()).await.unwrap());
    store.unclaimed().close_hold().await.unwrap();
    let report = store.unclaimed().report().await.unwrap().unwrap();
    assert_eq!((report.chunks, report.bytes, report.counting, report.holds), (1, 6, false, vec![hold]));
    let all = vec![named.id(), orphan.id(), later.id()];
    let note = kepler_chunks::replicator::holding::Note { unreferenced: all.clone(), ..Default::default() };
    store.holdings().note(note).await.unwrap();
    assert_eq!(store.collect(all, GcGrace::new(Duration::ZERO), CALM).await.unwrap(), (1, 5));
}

#[tokio::test]
async fn a_chunk_file_that_is_found_after_the_hold_was_opened_is_in_doubt_too() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.chunks().put(large("newer than the database"), &[]).await.unwrap();
    store.database().execute(|db| Ok(db.execute("DELETE FROM chunks", [])?)).await.unwrap();
    store.unclaimed().open_hold().await.unwrap();
    let handle = store.clone();
    tokio::task::spawn_blocking(move || handle.scrubber().adopt_strays()).await.unwrap().unwrap();
    assert_eq!(store.unclaimed().orphans().await.unwrap(), Orphans::Some);
}

#[tokio::test]
async fn the_inventory_does_not_look_at_a_disk_that_rests() {
    let dir = tempfile::tempdir().unwrap();
    let disk = dir.path().join("disk");
    fs::create_dir(&disk).unwrap();
    let (store, _) = Store::open(Config { chunk_dirs: vec![disk.clone()], ..config(dir.path()) }).unwrap();
    let mut texts = (0..500).map(|number| format!("chunk {number} "));
    let mut put_on_disk = async || loop {
        let chunk = large(&texts.next().expect("the disk gets no chunks"));
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
        let path = disk.join(Layout::relative(&chunk.id()));
        if path.exists() {
            return (chunk.id(), path);
        }
    };
    let (id, path) = put_on_disk().await;
    let files = vec![(id, store.chunks().held(vec![id]).await.unwrap()[0].unwrap().disk)];
    fs::remove_file(path).unwrap();
    let looks = async |minutes: u64| {
        let now = store.now() + Duration::from_secs(60 * minutes);
        store.holdings().present_or_resting(files.clone(), now).await.unwrap().is_empty()
    };
    assert!(looks(0).await);
    assert!(!looks(10).await);
    put_on_disk().await;
    assert!(looks(20).await);
    assert!(!looks(30).await);
}

#[tokio::test]
async fn a_report_names_a_limited_number_of_holds_and_the_others_after_their_release() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let holds: Vec<Dot> = (0..MAX_HOLDS as u64 + 5).map(hold::new).collect();
    let entry = |hold: &Dot| Entry { chunk: chunk(&hold.to_string()), dots: vec![*hold], recovered: false };
    assert!(store.chunks().put_all(holds.iter().map(entry).collect()).await.iter().all(Result::is_ok));
    let own = store.unclaimed().open_hold().await.unwrap();
    let first = store.unclaimed().report().await.unwrap().unwrap();
    assert_eq!((first.chunks, first.holds.len(), first.holds[0]), (holds.len() as u64, MAX_HOLDS, own));
    let release = move |db: &Connection| {
        first.holds.iter().try_for_each(|hold| {
            let mut seen = catalog::seen_of(db, &hold.origin)?.unwrap_or_default();
            seen.insert(hold.sequence);
            catalog::put_seen(db, &hold.origin, &seen)
        })
    };
    store.database().execute(release).await.unwrap();
    store.holdings().unnamed(None).await.unwrap();
    let rest = store.unclaimed().report().await.unwrap().unwrap();
    assert_eq!((rest.chunks, rest.holds.len()), (6, 6));
}

#[tokio::test]
async fn periods_out_of_use_are_merged_instead_of_forgotten() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let now = wall_millis();
    let start_often = move |db: &Connection| {
        for hours in (1..=MAX_GAPS as i64 + 4).rev() {
            set_meta(db, "in_use_at", now - hours * 3_600_000)?;
            examine(db, LockFileNote { epoch: 0, mark: None }, Duration::ZERO, None)?;
        }
        gaps(db)
    };
    let gaps = store.database().execute(start_often).await.unwrap();
    let in_the_first = now - (MAX_GAPS as i64 + 4) * 3_600_000 + 60_000;
    assert!(gaps.len() == MAX_GAPS && gaps.iter().any(|(from, to)| (*from..*to).contains(&in_the_first)));
}
