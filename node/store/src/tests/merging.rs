//! A restored data directory, beside a chunk disk with newer copies of its database.

use std::fs;
use std::process::Command;
use std::time::Duration;

use kepler_catalog::roster::council::Council;
use kepler_testkit::samples::founder;
use kepler_types::time::Instant;

use super::copies::{learn, names_in, open_with_disk, renew};
use super::*;

/// Stores a file whose only chunk is `content`.
async fn save(store: &Store, name: &str, sequence: u64, content: Chunk) {
    store.chunks().put(content, &[dot(sequence)]).await.unwrap();
    learn(store, name, sequence).await;
    write(store, |storage| Council::open(founder().council, storage, Instant::ZERO)?.note_commit(storage))
        .await;
}

fn copy_folder(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// Restores a data directory that has `kept` and `deleted`. The disk's first copy has `second` too. Its last has `third` in
/// place of `deleted`. Returns the copies.
async fn restore(dir: &Path) -> Vec<PathBuf> {
    let store = open_with_disk(dir, 0);
    save(&store, "kept", 1, chunk("kept")).await;
    save(&store, "deleted", 2, chunk("deleted")).await;
    store.close().await;
    copy_folder(&dir.join("data"), &dir.join("image"));

    let store = open_with_disk(dir, 0);
    save(&store, "second", 3, chunk("second")).await;
    renew(&store, dir, Duration::ZERO).await;
    remove_where(&store, "name = 'deleted'").await;
    save(&store, "third", 4, chunk(&"third".repeat(8_000))).await;
    let copies = renew(&store, dir, Duration::ZERO).await;
    store.close().await;
    put_image_back(dir);
    copies
}

fn put_image_back(dir: &Path) {
    fs::remove_dir_all(dir.join("data")).unwrap();
    copy_folder(&dir.join("image"), &dir.join("data"));
}

/// Starts the store, and does its background work.
async fn start(dir: &Path) -> Store {
    let store = open_with_disk(dir, 0);
    while store.disks().work().await.unwrap().has_more {}
    store
}

async fn names(store: &Store) -> Vec<String> {
    let sql = "SELECT name FROM files ORDER BY name";
    store.database().query(move |db| columns::all(db, sql, [], |row| Ok(row.get(0)?))).await.unwrap()
}

fn older_databases(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir.join("data")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.to_string_lossy().contains("kepler.db.older")).collect()
}

#[tokio::test]
async fn the_files_and_deletions_of_a_newer_copy_come_back_and_the_older_database_stays() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let copies = restore(dir).await;
    // With a wrong clock, the later copy has the earlier name.
    fs::rename(&copies[1], copies[1].with_file_name("node-a-1970.db")).unwrap();
    for _ in 0..2 {
        let store = start(dir).await;
        assert_eq!(names(&store).await, ["kept", "second", "third"]);
        for content in [chunk("kept"), chunk("second"), chunk(&"third".repeat(8_000))] {
            assert_eq!(store.chunks().read(content.id()).await.unwrap(), content);
        }
        assert!(store.unclaimed().evidence().restored.is_some());
        assert_eq!(store.disks().newer_database_copy().await.unwrap(), None);
        assert_eq!(store.disks().restore_check_failure(), None);
        store.close().await;
        let [older] = &older_databases(dir)[..] else { panic!("{:?}", older_databases(dir)) };
        assert_eq!(names_in(older), ["kept", "deleted"]);
    }
}

#[tokio::test]
async fn a_damaged_copy_deletes_nothing_and_is_reported_while_the_one_before_it_is_merged() {
    let dir = tempfile::tempdir().unwrap();
    let copies = restore(dir.path()).await;
    let damage = "UPDATE files SET name = 'kepu' WHERE name = 'kept'";
    Connection::open(&copies[1]).unwrap().execute(damage, []).unwrap();
    fs::write(copies[1].with_file_name("node-a-2999.db"), "no database").unwrap();
    let store = start(dir.path()).await;
    assert_eq!(names(&store).await, ["deleted", "kept", "second"]);
    assert_eq!(store.disks().newer_database_copy().await.unwrap().as_ref(), Some(&copies[1]));
    assert!(store.disks().restore_check_failure().unwrap().contains("node-a-2999.db"));
}

#[tokio::test]
async fn a_merge_that_ends_before_its_commit_changes_nothing_and_is_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    restore(dir).await;
    let db = schema::open_reader(&dir.join("data/kepler.db")).unwrap();
    let mut memory = catalog::CatalogMemory::default();
    let mark =
        kepler_catalog::roster::council::stored_mark(&catalog::SqlStorage::new(&db, &mut memory)).unwrap();
    drop(db);
    // Keeping the older database is the last step, and a loop of links fails it.
    let older = Layout { root: dir.join("data") }.older_database(mark);
    std::os::unix::fs::symlink(&older, &older).unwrap();
    let store = start(dir).await;
    assert_eq!(names(&store).await, ["deleted", "kept"]);
    assert!(store.disks().newer_database_copy().await.unwrap().is_some());
    store.close().await;

    fs::remove_file(older).unwrap();
    assert_eq!(names(&start(dir).await).await, ["kept", "second", "third"]);
}

#[tokio::test]
async fn the_copy_of_another_node_is_not_merged() {
    let dir = tempfile::tempdir().unwrap();
    for copy in restore(dir.path()).await {
        columns::set_meta(&Connection::open(copy).unwrap(), "node", "node-b").unwrap();
    }
    let store = start(dir.path()).await;
    assert_eq!(names(&store).await, ["deleted", "kept"]);
    assert_eq!(store.disks().newer_database_copy().await.unwrap(), None);
}

#[tokio::test]
async fn a_disk_that_is_mounted_after_the_start_is_reported_and_merged_by_the_next_one() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    restore(dir).await;
    fs::rename(dir.join("disk"), dir.join("unmounted")).unwrap();
    let store = start(dir).await;
    save(&store, "meanwhile", 9, chunk("meanwhile")).await;
    fs::rename(dir.join("unmounted"), dir.join("disk")).unwrap();
    store.disks().check().await.unwrap();
    while store.disks().work().await.unwrap().has_more {}
    assert!(store.disks().newer_database_copy().await.unwrap().is_some());
    store.close().await;
    assert_eq!(names(&start(dir).await).await, ["kept", "meanwhile", "second", "third"]);
}

#[tokio::test]
async fn a_chunk_that_is_newer_than_the_database_is_noticed_by_a_clock_that_was_restored_too() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    open_with_disk(dir, 0).close().await;
    let stray = large("stray");
    let path = dir.join("disk").join(Layout::relative(&stray.id()));
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, stray.bytes()).unwrap();
    let tomorrow = std::time::SystemTime::now() + Duration::from_secs(86_400);
    for written in [path, dir.join("disk/chunks")] {
        fs::File::open(written).unwrap().set_modified(tomorrow).unwrap();
    }
    assert_eq!(start(dir).await.unclaimed().orphans().await.unwrap(), Orphans::Newer);
}

/// Restores a data directory after `change`. The disk has its stamp.
async fn restore_after(dir: &Path, change: impl AsyncFnOnce(&Store)) {
    let store = start(dir).await;
    save(&store, "kept", 1, chunk("kept")).await;
    store.disks().renew_database_stamp().await.unwrap();
    store.close().await;
    copy_folder(&dir.join("data"), &dir.join("image"));
    let store = start(dir).await;
    change(&store).await;
    store.disks().renew_database_stamp().await.unwrap();
    store.close().await;
    put_image_back(dir);
}

#[tokio::test]
async fn a_restore_that_loses_one_small_file_is_noticed_once() {
    let dir = tempfile::tempdir().unwrap();
    restore_after(dir.path(), async |store| learn(store, "lost", 2).await).await;
    for is_noticed in [true, false] {
        let store = start(dir.path()).await;
        assert_eq!(store.unclaimed().evidence().restored.is_some(), is_noticed);
        assert_eq!(store.disks().newer_database_copy().await.unwrap(), None);
        store.unclaimed().settle(0).await.unwrap();
        store.close().await;
    }
}

#[tokio::test]
async fn a_node_whose_files_do_not_change_touches_no_stamp_and_reports_no_restore() {
    let dir = tempfile::tempdir().unwrap();
    let write_record = async |store: &Store, sequence| {
        learn(store, "record", sequence).await;
        let sql = "UPDATE changes SET name = char(1) || name WHERE name = 'record'";
        store.database().execute(move |db| Ok(db.execute(sql, [])?)).await.unwrap();
    };
    restore_after(dir.path(), async |store| write_record(store, 2).await).await;
    let store = start(dir.path()).await;
    assert_eq!(store.unclaimed().evidence().restored, None);

    store.disks().renew_database_stamp().await.unwrap();
    fs::write(dir.path().join("disk/database-stamp"), "any read of this fails").unwrap();
    write_record(&store, 3).await;
    store.disks().renew_database_stamp().await.unwrap();
    store.close().await;
    assert!(start(dir.path()).await.disks().restore_check_failure().unwrap().contains("database-stamp"));
}

#[tokio::test]
async fn the_stamp_of_a_disk_that_is_mounted_late_is_reported_and_stays_for_the_next_start() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    restore_after(dir, async |store| learn(store, "lost", 2).await).await;
    fs::rename(dir.join("disk"), dir.join("unmounted")).unwrap();
    let store = start(dir).await;
    learn(&store, "meanwhile", 9).await;
    fs::rename(dir.join("unmounted"), dir.join("disk")).unwrap();
    store.disks().check().await.unwrap();
    store.disks().renew_database_stamp().await.unwrap();
    while store.disks().work().await.unwrap().has_more {}
    assert!(store.disks().newer_database_copy().await.unwrap().is_some());
    store.close().await;
    assert!(start(dir).await.unclaimed().evidence().restored.is_some());
}

#[tokio::test]
async fn a_merged_database_has_caught_up_only_if_no_file_changed_after_its_copy() {
    for is_idle in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let change = async |store: &Store| {
            save(store, "copied", 2, chunk("copied")).await;
            renew(store, dir.path(), Duration::ZERO).await;
            if !is_idle {
                learn(store, "lost", 3).await;
            }
        };
        restore_after(dir.path(), change).await;
        assert_eq!(start(dir.path()).await.unclaimed().evidence().restored.unwrap().is_caught_up, is_idle);
    }
}
