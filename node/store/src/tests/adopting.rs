//! Taking over a chunk disk or the data directory of another node.

use std::fs;
use std::time::{Duration, SystemTime};

use kepler_api::{Adopted, DiskAction, DiskRequest, DiskState};
use kepler_base::entry::Entry;

use super::*;
use crate::recovery::offline::Remains;

/// The store of a node in this cluster that lists the folder `disk`.
async fn open_as(dir: &Path, node: &str, cluster: &str) -> Store {
    let config = Config {
        data_dir: dir.join(node),
        chunk_dirs: vec![dir.join("disk")],
        node: node.parse().unwrap(),
        ..config(dir)
    };
    let store = Store::open(config).unwrap().0;
    fs::write(dir.join(node).join("cluster"), cluster).unwrap();
    store.disks().check().await.unwrap();
    store
}

async fn adopt(store: &Store, dir: &Path) -> Result<(), DiskCommandError> {
    let disk = dir.join("disk").display().to_string();
    store.disks().command(DiskRequest { action: DiskAction::Adopt, disk, force: false }).await
}

/// The state of `adopted/` once the background work is done.
async fn adopted(store: &Store) -> Option<Adopted> {
    while store.disks().work().await.unwrap().has_more {}
    store.disks().status().await.unwrap().remove(1).adopted
}

#[tokio::test]
async fn an_adopted_disk_is_read_and_keeps_its_files_until_the_operator_removes_them() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, disk) = (dir.path(), Layout { root: dir.path().join("disk") });
    fs::create_dir(&disk.root).unwrap();
    open_as(dir, "lost", "ours").await.close().await;
    let write = |chunk: &Chunk| {
        fs::create_dir_all(disk.folder(&chunk.id())).unwrap();
        fs::write(disk.chunk(&chunk.id()), chunk.bytes()).unwrap();
        fs::File::open(disk.chunk(&chunk.id())).unwrap()
    };
    let [only, twice, later] = ["only", "twice", "later"].map(large);
    let many: Vec<Chunk> = (0..40).map(|number| large(&format!("chunk {number}"))).collect();
    many.iter().for_each(|chunk| drop(write(chunk)));
    write(&only);
    write(&twice).set_modified(SystemTime::now() + Duration::from_secs(86_400)).unwrap();

    let stranger = open_as(dir, "stranger", "theirs").await;
    let refusal = adopt(&stranger, dir).await.unwrap_err().to_string();
    assert!(refusal.contains("another cluster") && refusal.contains("kepler-node export"), "{refusal}");
    stranger.close().await;

    let store = open_as(dir, "new", "ours").await;
    assert_eq!(store.disks().status().await.unwrap()[1].state, DiskState::Refused);
    store.chunks().put(twice.clone(), &[dot(1)]).await.unwrap();
    let marker = fs::read_to_string(disk.marker()).unwrap();
    fs::write(disk.marker(), marker.replace(r#""format":1"#, r#""format":2"#)).unwrap();
    assert!(adopt(&store, dir).await.unwrap_err().to_string().contains("newer release"));
    fs::write(disk.marker(), marker).unwrap();
    adopt(&store, dir).await.unwrap();
    while store.disks().work().await.unwrap().has_more {}
    let status = store.disks().status().await.unwrap().remove(1);
    assert_eq!(status.state, DiskState::Ok);
    assert_eq!(store.chunks().read(only.id()).await.unwrap(), only);
    assert!(adopt(&store, dir).await.unwrap_err().to_string().contains("already"));

    let unlink = |chunk: &Chunk| {
        store.chunks().blobs().unlink(&[(chunk.id(), status.id.unwrap())]).unwrap();
        assert!(!disk.chunk(&chunk.id()).exists());
        fs::read(disk.adopted().join(chunk.id().to_string())).is_ok_and(|bytes| bytes == *chunk.bytes())
    };
    let before = adopted(&store).await.unwrap();
    assert!(before.complete && unlink(&only) && unlink(&twice));
    assert_eq!(
        adopted(&store).await.unwrap().bytes - before.bytes,
        (only.bytes().len() + twice.bytes().len()) as u64
    );
    // As if the clock of the lost member had been ahead.
    for chunk in &many {
        fs::File::open(disk.chunk(&chunk.id())).unwrap().set_modified(SystemTime::now()).unwrap();
        assert!(unlink(chunk));
    }
    write(&later).set_modified(SystemTime::UNIX_EPOCH).unwrap();
    assert!(!unlink(&later), "the node's own chunks are deleted as usual");
    fs::remove_dir_all(disk.adopted()).unwrap();
    write(&only);
    assert!(!unlink(&only));
    assert_eq!(adopted(&store).await, None);
}

#[tokio::test]
async fn an_adopted_data_directory_gives_its_files_rows_and_packs() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, disk) = (dir.path(), Layout { root: dir.path().join("disk") });
    let lost = || Config { data_dir: disk.root.clone(), node: "lost".parse().unwrap(), ..config(dir) };
    let old = Store::open(lost()).unwrap().0;
    let mut chunks: Vec<Chunk> = (0..300).map(|number| chunk(&format!("row {number}"))).collect();
    chunks.extend([large("file"), chunk(&"packed".repeat(6_000))]);
    let entry = |chunk: &Chunk| Entry { chunk: chunk.clone(), dots: vec![dot(1)], recovered: false };
    assert!(old.chunks().put_all(chunks.iter().map(entry).collect()).await.iter().all(Result::is_ok));
    fs::write(disk.cluster(), "ours").unwrap();

    let store = open_as(dir, "new", "ours").await;
    assert!(adopt(&store, dir).await.unwrap_err().to_string().contains("is running on it"));
    old.close().await;
    fs::write(disk.cluster(), "theirs").unwrap();
    assert!(adopt(&store, dir).await.unwrap_err().to_string().contains("another cluster"));
    fs::write(disk.cluster(), "ours").unwrap();
    adopt(&store, dir).await.unwrap();
    assert!(matches!(Store::open(lost()), Err(OpenError::ChunkDisk { .. })));

    // A pack that cannot be read keeps the adoption incomplete, also after a restart.
    let pack = fs::read_dir(disk.packs()).unwrap().next().unwrap().unwrap().path();
    fs::rename(&pack, dir.join("pack")).unwrap();
    fs::create_dir(&pack).unwrap();
    let failed = adopted(&store).await.unwrap();
    assert!(!failed.complete && failed.failure.is_some(), "{failed:?}");
    assert_eq!(store.chunks().read(chunks[0].id()).await.unwrap(), chunks[0]);
    store.close().await;
    let pack = disk.adopted().join("packs").join(pack.file_name().unwrap());
    fs::remove_dir(&pack).unwrap();
    fs::rename(dir.join("pack"), pack).unwrap();

    let store = open_as(dir, "new", "ours").await;
    assert!(adopted(&store).await.unwrap().complete);
    for chunk in &chunks {
        assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), *chunk);
        assert!(store.references().kept(vec![chunk.id()]).await.unwrap().remove(0).unwrap().recovered);
    }
    let [Ok(database)] = &Remains::open(&disk.root).unwrap().databases()[..] else {
        panic!("export needs it")
    };
    assert!(database.path.ends_with("adopted/kepler.db"));
}
