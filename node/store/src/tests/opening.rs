//! Data directories that are refused, and those that are shut.

use std::os::unix::fs::PermissionsExt as _;

use super::*;

#[tokio::test]
async fn a_second_process_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let refused = Store::open(config(dir.path())).err().unwrap();
    assert!(matches!(refused, OpenError::InUse(_)), "{refused}");
    store.close().await;
    let other = Config { node: "node-b".parse().unwrap(), ..config(dir.path()) };
    let refused = Store::open(other).err().unwrap();
    assert!(matches!(refused, OpenError::OtherNode { .. }), "{refused}");
    open(dir.path()).0.close().await;
}

#[tokio::test]
async fn a_newer_schema_is_refused_and_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.close().await;
    let path = dir.path().join("data/kepler.db");
    Connection::open(&path).unwrap().pragma_update(None, "user_version", 99).unwrap();
    let refused = Store::open(config(dir.path())).err().unwrap();
    assert!(matches!(refused, OpenError::NewerSchema { found: 99, known: schema::NEWEST, .. }), "{refused}");
    assert!(!dir.path().join("data/kepler.db.damaged-1").exists());
}

#[tokio::test]
async fn a_directory_that_was_open_to_others_is_so_no_more() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    std::fs::create_dir(&data).unwrap();
    std::fs::set_permissions(&data, std::fs::Permissions::from_mode(0o755)).unwrap();
    let (store, _) = open(dir.path());
    assert_eq!(std::fs::metadata(&data).unwrap().permissions().mode() & 0o777, 0o700);
    store.close().await;
}

#[test]
fn a_planted_link_is_no_lock() {
    let dir = tempfile::tempdir().unwrap();
    let victim = dir.path().join("victim");
    std::fs::write(&victim, "precious").unwrap();
    for name in ["lock", "ballast"] {
        let data = dir.path().join("data");
        std::fs::create_dir(&data).unwrap();
        std::os::unix::fs::symlink(&victim, data.join(name)).unwrap();
        let opened = Store::open(config(dir.path()));
        assert_eq!(opened.is_err(), name == "lock");
        drop(opened);
        assert_eq!(std::fs::read(&victim).unwrap(), b"precious", "{name}");
        std::fs::remove_dir_all(&data).unwrap();
    }
}

#[tokio::test]
async fn an_identity_that_others_can_read_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.close().await;
    let key = dir.path().join("data/identity.key");
    assert_eq!(std::fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o640)).unwrap();
    assert!(matches!(Store::open(config(dir.path())), Err(OpenError::IdentityMode { mode: 0o640, .. })));
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600)).unwrap();
    std::fs::write(&key, "not a key").unwrap();
    assert!(matches!(Store::open(config(dir.path())), Err(OpenError::Identity(_))));
}

#[tokio::test]
async fn the_check_of_the_trash_goes_on_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    // The second wrong row lies before the position.
    for (name, corrections) in [("b", 1), ("a", 0)] {
        let (store, _) = open(dir.path());
        store
            .database()
            .execute(move |db| Ok(db.execute("INSERT INTO trash VALUES (?1)", [name])?))
            .await
            .unwrap();
        assert_eq!(store.catalog().check_trash(1).await.unwrap(), corrections);
        store.close().await;
    }
}

/// Tests that need root.
mod scenarios {
    use super::*;

    #[tokio::test]
    async fn a_directory_of_another_user_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        std::fs::create_dir(&data).unwrap();
        if std::os::unix::fs::chown(&data, Some(65_534), None).is_err() {
            return kepler_skip::skip("root, for files of another user");
        }
        assert!(matches!(Store::open(config(dir.path())), Err(OpenError::OtherUser { owner: 65_534, .. })));
        assert_eq!(std::fs::read_dir(&data).unwrap().count(), 0, "nothing was written");
    }
}
