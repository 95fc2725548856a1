//! Taking over the chunk disk of another node.

use std::fs;
use std::time::{Duration, SystemTime};

use kepler_api::{DiskAction, DiskRequest, DiskState};

use super::*;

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
    write(&only);
    write(&twice).set_modified(SystemTime::now() + Duration::from_secs(86_400)).unwrap();

    let stranger = open_as(dir, "stranger", "theirs").await;
    let refusal = adopt(&stranger, dir).await.unwrap_err().to_string();
    assert!(refusal.contains("another cluster") && refusal.contains("kepler-node export"), "{refusal}");
    stranger.close().await;

    let store = open_as(dir, "new", "ours").await;
    assert_eq!(store.disks().status().await.unwrap()[1].state, DiskState::Refused);
    store.chunks().put(twice.clone(), &[dot(1)]).await.unwrap();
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
    assert!(unlink(&only) && unlink(&twice));
    write(&later).set_modified(SystemTime::now()).unwrap();
    assert!(!unlink(&later), "the node's own chunks are deleted as usual");
    fs::remove_dir_all(disk.adopted()).unwrap();
    write(&only).set_modified(SystemTime::UNIX_EPOCH).unwrap();
    assert!(!unlink(&only));
}
