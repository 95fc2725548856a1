//! A catalog on a full disk refuses each request at once, and no request waits behind another.

use std::time::Instant as Wall;

use kepler_api::Durability;
use kepler_catalog::command::{Consistency, Precondition};
use kepler_chunks::replicator::rules::PROMISE;
use kepler_members::swim::Announcement;
use kepler_store::{Config, Store};
use kepler_testkit::samples::founder;
use kepler_types::identity::DatabaseId;
use kepler_types::version::Origin;

use super::*;

/// The catalog of a cluster of one, with no task that executes its outputs.
async fn handle(store: &Store) -> CatalogHandle {
    store.database().open_replica(founder(), |_| {}).await.unwrap();
    CatalogHandle { store: store.clone(), waiting: Arc::default(), patience: Arc::new(Patience::default) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_asks_a_catalog_without_room_is_refused_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config {
        data_dir: dir.path().join("data"),
        chunk_dirs: Vec::new(),
        min_free: 0,
        compresses: true,
        promise: PROMISE,
        repair_delay: std::time::Duration::from_secs(30),
        capacity: None,
        node: "node-a".parse().unwrap(),
    };
    let (store, _) = Store::open(config).unwrap();
    let catalog = handle(&store).await;
    store.plant_full(u64::MAX);
    let name: kepler_types::name::Name = "a".parse().unwrap();
    let begin = Command::Begin {
        name: name.clone(),
        precondition: Precondition::None,
        durability: Durability::Quorum,
        moved: None,
    };
    let first = catalog.command(begin).await;
    assert!(matches!(first, Err(CommandError::Full)), "{first:?}");
    assert!(catalog.is_stuck());
    // More than wait at most: none of them takes the place of what has to end.
    for _ in 0..10_000 {
        let read = catalog.command(Command::Read { name: name.clone(), least: Consistency::Local });
        let at_once = futures::FutureExt::now_or_never(read);
        assert!(matches!(at_once, Some(Err(CommandError::Full))), "{at_once:?}");
    }
    let me = "node-a".parse().unwrap();
    let announcement =
        Announcement { seen_digest: [0; 16], database: DatabaseId([1; 16]), mark: 1, roster: 1 };
    let news = Input::Announced { from: me, announcement };
    tokio::time::timeout(Duration::from_secs(120), catalog.tell(news))
        .await
        .expect("there is room for news of members")
        .unwrap();
    assert!(catalog.waiting.commands.lock().len() <= 1, "only the first was handed over");
    // What ends something is handed over all the same: it is done once there is room.
    for sequence in 1..=50 {
        let before = catalog.waiting.commands.lock().len();
        let dot = Dot { origin: Origin { node: me, generation: 1 }, sequence };
        let ended = catalog.command(Command::Abort { dot }).await;
        assert!(matches!(ended, Err(CommandError::Lost)), "{ended:?}");
        assert_eq!(catalog.waiting.commands.lock().len(), before + 1, "an abort was left out");
    }
    store.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dot_is_closed_however_busy_the_catalog_was_when_its_upload_failed() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config {
        data_dir: dir.path().join("data"),
        chunk_dirs: Vec::new(),
        min_free: 0,
        compresses: true,
        promise: PROMISE,
        repair_delay: std::time::Duration::from_secs(30),
        capacity: None,
        node: "node-a".parse().unwrap(),
    };
    let (store, _) = Store::open(config).unwrap();
    let catalog = handle(&store).await;
    catalog.waiting.backlog.store(MAX_BACKLOG, Ordering::Relaxed);
    let closing = catalog.clone();
    let origin = Origin { node: "node-a".parse().unwrap(), generation: 1 };
    let stop = CancellationToken::new();
    tokio::spawn(async move { closing.close(Dot { origin, sequence: 1 }, &stop).await });
    tokio::time::sleep(Duration::from_millis(300)).await;
    let taken = || catalog.waiting.commands.lock().len();
    assert_eq!(taken(), 0, "it is busy");
    catalog.waiting.backlog.store(MAX_BACKLOG - 1, Ordering::Relaxed);
    let begun = Wall::now();
    while taken() == 0 {
        assert!(begun.elapsed() < Duration::from_secs(120), "the dot stays open until a restart");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    store.close().await;
}
