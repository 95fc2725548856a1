//! A share link ends with its file or folder, through whichever interface that goes. It follows an editor's save.

use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_records::keys::{EditorSave, EditorSaves};
use kepler_service::GuardedServices;
use kepler_types::access::{CallerId, Key};
use kepler_types::key_records::Revocation;
use kepler_types::time::UnixMillis;
use serde_json::json;

use super::client::Gateway;
use super::users::{OWNER, id_of};

/// A request with its body.
type Step<'a> = (&'a str, &'a str);

async fn run(gateway: &Gateway, steps: &[Step<'_>]) {
    for (request, body) in steps {
        let answer = gateway.by(OWNER, request, body).await;
        assert!(
            answer.status < 300,
            "{request}: {} {}",
            answer.status,
            String::from_utf8_lossy(&answer.body)
        );
    }
}

/// The reads of `d/a` that a link's token or `ticket_url` succeed in, each of which must be refused otherwise.
async fn reads(gateway: &Gateway, link: &str, ticket_url: &str) -> usize {
    let mut statuses = vec![gateway.get(ticket_url).await.status];
    for path in [
        "/v1/files/d/a",
        "/v1/stat/d/a",
        "/v1/files?prefix=d/",
        "/v1/search?q=a",
        "/v1/sizes",
        "/v1/archive/d/",
        "/dav/d/a",
    ] {
        statuses.push(gateway.by(link, &format!("GET {path}"), "").await.status);
    }
    assert!(statuses.iter().all(|status| [200, 401, 404].contains(status)), "{statuses:?}");
    statuses.into_iter().filter(|status| *status == 200).count()
}

/// Shares `target` in a folder with the file `d/a`, runs the steps, and returns whether the link still works.
async fn survives(gateway: &Gateway, target: &str, steps: &[Step<'_>]) -> bool {
    run(
        gateway,
        &[("DELETE /v1/folders/d/", ""), ("PUT /v1/files/d/a", "first"), ("PUT /v1/files/d/a", "shared")],
    )
    .await;
    let link = gateway.grant("link", "read", &[target]).await;
    let ticket = gateway.by(&link, "POST /v1/links", r#"{"name": "d/a"}"#).await.json();
    let ticket_url = ticket["url"].as_str().unwrap();
    assert_eq!(reads(gateway, &link, ticket_url).await, 8);
    run(gateway, steps).await;
    let is_listed = gateway.by(OWNER, "GET /v1/keys", "").await.json().to_string().contains(id_of(&link));
    assert_eq!(reads(gateway, &link, ticket_url).await, if is_listed { 8 } else { 0 }, "{steps:?}");
    is_listed
}

const PRIVATE: Step<'_> = ("PUT /v1/files/d/a", "private");

#[tokio::test]
async fn a_file_link_survives_saving_and_ends_with_a_move_or_delete() {
    let gateway = Gateway::owned(&["d/a"]).await;
    let saves = [
        ("PUT /v1/files/d/a?durability=fast", "2"),
        ("PUT /dav/d/a", "3"),
        ("PATCH /v1/files/d/a", "4"),
        ("PUT /v1/files/d/tmp", "5"),
        ("POST /v1/move", r#"{"from": "d/tmp", "to": "d/a"}"#),
        ("PUT /dav/d/tmp", "6"),
        ("MOVE /dav/d/tmp\nDestination: /dav/d/a", ""),
    ];
    assert!(survives(&gateway, "d/a", &saves).await);
    let away = ("POST /v1/move", r#"{"from": "d/a", "to": "b"}"#);
    for steps in [
        [away, PRIVATE],
        [away, ("POST /v1/move", r#"{"from": "b", "to": "d/a"}"#)],
        [("DELETE /v1/files/d/a", ""), PRIVATE],
        [("DELETE /dav/d/a", ""), ("PUT /dav/d/a", "private")],
        [("MOVE /dav/d/a\nDestination: /dav/c", ""), PRIVATE],
        [("POST /v1/folders/move", r#"{"from": "d/", "to": "e/"}"#), PRIVATE],
    ] {
        assert!(!survives(&gateway, "d/a", &steps).await, "{steps:?}");
    }
}

const ASIDE: Step<'_> = ("MOVE /dav/d/a\nDestination: /dav/d/old", "");
const TO_BACKUP: Step<'_> = ("MOVE /dav/d/a\nDestination: /dav/d/a~", "");
const REFILL: Step<'_> = ("PUT /dav/d/a", "saved");
const DELETE_OLD: Step<'_> = ("DELETE /dav/d/old", "");

#[tokio::test]
async fn a_link_follows_a_save_that_moves_the_old_file_aside() {
    let gateway = Gateway::owned(&["d/a"]).await;
    let (new, into_place) = (("PUT /dav/d/new", "saved"), ("MOVE /dav/d/new\nDestination: /dav/d/a", ""));
    let by_mount = [
        ("POST /v1/move\nKepler-Client: kepler-mount/0.6.0", r#"{"from": "d/a", "to": "d/old"}"#),
        ("PUT /v1/files/d/a\nKepler-Client: kepler-mount/0.6.0", "saved"),
        ("DELETE /v1/files/d/old\nKepler-Client: kepler-mount/0.6.0", ""),
    ];
    for steps in [
        &[new, ASIDE, into_place, DELETE_OLD][..],
        &[ASIDE, ("PUT /dav/d/a", ""), REFILL, DELETE_OLD, ASIDE, REFILL, DELETE_OLD],
        &[TO_BACKUP, REFILL, TO_BACKUP, REFILL],
        &[new, ("MOVE /dav/d/a\nDestination: /dav/d/a_original", ""), into_place],
        &by_mount,
    ] {
        assert!(survives(&gateway, "d/a", steps).await, "{steps:?}");
    }
}

#[tokio::test]
async fn a_link_follows_nothing_that_only_resembles_a_save() {
    let gateway = Gateway::owned(&["d/a", "e/other"]).await;
    let archive = ("MOVE /dav/d/old\nDestination: /dav/e/old", "");
    for steps in [
        // A scanner.
        &[ASIDE, REFILL][..],
        &[ASIDE, REFILL, archive, ("PUT /dav/d/old", "other"), DELETE_OLD],
        &[ASIDE, REFILL, ASIDE, REFILL, DELETE_OLD],
        // A delete, a move to another folder, and a rename that is undone.
        &[ASIDE, DELETE_OLD, REFILL],
        &[TO_BACKUP, ("DELETE /dav/d/a~", ""), REFILL],
        &[("MOVE /dav/d/a\nDestination: /dav/e/a~", ""), REFILL, ("DELETE /dav/e/a~", "")],
        &[TO_BACKUP, ("MOVE /dav/d/a~\nDestination: /dav/d/a", "")],
        // The new file is not the one that refilled the name.
        &[ASIDE, REFILL, ("DELETE /dav/d/a", ""), REFILL, DELETE_OLD],
        &[TO_BACKUP, PRIVATE, REFILL],
        // One step is not a drive's.
        &[("POST /v1/move", r#"{"from": "d/a", "to": "d/old"}"#), REFILL, DELETE_OLD],
        &[ASIDE, PRIVATE, DELETE_OLD],
        &[ASIDE, REFILL, ("DELETE /v1/files/d/old", "")],
        // The link had ended before the save.
        &[("DELETE /dav/d/a", ""), PRIVATE, TO_BACKUP, REFILL],
    ] {
        assert!(!survives(&gateway, "d/a", steps).await, "{steps:?}");
    }
}

#[tokio::test]
async fn all_steps_of_a_save_need_the_same_key() {
    let gateway = Gateway::owned(&[]).await;
    let other = gateway.grant("key", "admin", &["d/"]).await;
    for by_other in 0..4 {
        gateway.store("d/a", "shared").await;
        let link = gateway.grant("link", "read", &["d/a"]).await;
        for (at, (request, body)) in [ASIDE, REFILL, DELETE_OLD].into_iter().enumerate() {
            let token = if at == by_other { &other } else { OWNER };
            assert!(gateway.by(token, request, body).await.status < 300, "{request}");
        }
        let status = gateway.by(&link, "GET /v1/files/d/a", "").await.status;
        assert_eq!(status == 200, by_other == 3, "step {by_other}: {status}");
    }
}

#[tokio::test]
async fn during_a_save_a_link_serves_nothing_and_the_sweep_waits() {
    let gateway = Gateway::owned(&["d/a", "d/b"]).await;
    let selection =
        gateway.by(OWNER, "POST /v1/shares", r#"{"folder": "d/", "names": ["a", "b"]}"#).await.json();
    let selection = ["id", "secret"].map(|field| selection[field].as_str().unwrap()).join(".");
    let links = [gateway.grant("link", "read", &["d/a"]).await, selection];
    run(&gateway, &[("DELETE /dav/d/b", "")]).await;
    for step in [ASIDE, REFILL, DELETE_OLD] {
        run(&gateway, &[step]).await;
        gateway.node.services.keys.sweep().await.unwrap();
        for link in &links {
            let answer = gateway.by(link, "GET /v1/files/d/a", "").await;
            if step == DELETE_OLD {
                assert_eq!((answer.status, &answer.body[..]), (200, &b"saved"[..]));
            } else {
                assert!([401, 404].contains(&answer.status), "{step:?}: {answer:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_save_that_stalls_for_a_minute_ends_the_link() {
    let gateway = Gateway::owned(&["d/a"]).await;
    let services = &gateway.node.services;
    let link = gateway.grant("link", "read", &["d/a"]).await;
    let head = async |name: &str| {
        let guarded = GuardedServices::unrestricted(services.clone());
        guarded.head(&name.parse().unwrap()).await.unwrap()
    };
    let old = head("d/a").await;
    run(&gateway, &[TO_BACKUP]).await;
    let aside = head("d/a~").await;
    let long_ago = UnixMillis(wall_clock().0 - 60_000);
    let saves = EditorSaves::default().with(EditorSave::begin(&old, aside.dot, &aside, long_ago).unwrap());
    services.records.put(&CallerId::Root, &saves, Durability::Quorum).await.unwrap();
    run(&gateway, &[REFILL]).await;
    assert_eq!(gateway.by(&link, "GET /v1/files/d/a", "").await.status, 401);

    services.keys.sweep().await.unwrap();
    assert!(services.records.get::<Revocation>(&id_of(&link).parse().unwrap()).await.unwrap().is_some());
    assert!(services.records.get::<EditorSaves>(&CallerId::Root).await.unwrap().is_none());
}

#[tokio::test]
async fn a_restore_keeps_a_link_only_if_the_version_is_of_the_shared_file() {
    let gateway = Gateway::owned(&[]).await;
    let restore =
        async |request: serde_json::Value| run(&gateway, &[("POST /v1/restore", &request.to_string())]).await;
    let read = async |link: &str| {
        let answer = gateway.by(link, "GET /v1/files/a", "").await;
        assert!([200, 401, 404].contains(&answer.status), "{answer:?}");
        (answer.status == 200).then(|| String::from_utf8_lossy(&answer.body).into_owned())
    };
    let private = gateway.store("a", "private").await;
    run(&gateway, &[("DELETE /v1/files/a", "")]).await;
    let draft = gateway.store("a", "draft").await;
    gateway.store("a", "shared").await;
    let link = gateway.grant("link", "read", &["a"]).await;
    restore(json!({ "name": "a", "version": draft["version"] })).await;
    assert_eq!(read(&link).await.as_deref(), Some("draft"));

    restore(json!({ "name": "a", "version": private["version"] })).await;
    assert_eq!((gateway.node.text("a").await.as_str(), read(&link).await), ("private", None));
    restore(json!({ "name": "a", "version": draft["version"] })).await;
    assert_eq!((gateway.node.text("a").await.as_str(), read(&link).await), ("draft", None));

    let link = gateway.grant("link", "read", &["a"]).await;
    run(&gateway, &[("DELETE /v1/files/a", "")]).await;
    restore(json!({ "name": "a" })).await;
    assert_eq!((gateway.node.text("a").await.as_str(), read(&link).await), ("draft", None));
}

#[tokio::test]
async fn a_folder_link_survives_changes_inside_and_ends_with_the_folder() {
    let gateway = Gateway::owned(&["d/a"]).await;
    let changes = [
        ("DELETE /v1/files/d/a", ""),
        ("PUT /v1/files/d/a", "new"),
        ("PUT /v1/files/d/\nKepler-Attributes: mode=700", ""),
    ];
    assert!(survives(&gateway, "d/", &changes).await);
    for step in [
        ("POST /v1/folders/move", r#"{"from": "d/", "to": "e/"}"#),
        ("DELETE /v1/folders/d/", ""),
        ("MOVE /dav/d/\nDestination: /dav/f/", ""),
        ("DELETE /dav/d/", ""),
    ] {
        assert!(!survives(&gateway, "d/", &[step, ("MKCOL /dav/d/", ""), PRIVATE]).await, "{step:?}");
    }
}

#[tokio::test]
async fn an_upload_link_begins_with_its_folder_and_ends_with_it() {
    let gateway = Gateway::owned(&[]).await;
    let link = gateway.grant("link", "add", &["inbox/"]).await;
    assert_eq!(gateway.node.names().await, ["inbox/"]);
    assert_eq!(gateway.by(&link, "PUT /v1/files/inbox/a", "a").await.status, 200);
    run(&gateway, &[("POST /v1/folders/move", r#"{"from": "inbox/", "to": "done/"}"#)]).await;
    assert!(matches!(gateway.by(&link, "PUT /v1/files/inbox/c", "c").await.status, 401 | 403));
}

#[tokio::test]
async fn a_stored_upload_link_to_a_missing_folder_is_bound_at_its_first_use() {
    let gateway = Gateway::owned(&[]).await;
    let link = gateway.grant("link", "add", &["inbox/"]).await;
    run(&gateway, &[("DELETE /v1/folders/inbox/", "")]).await;
    let records = &gateway.node.services.records;
    let stored = records.scan::<Key>().await.unwrap().records.remove(0);
    let unbound = Key { targets: Some([].into()), ..stored.value };
    records.put(&stored.key, &unbound, Durability::Quorum).await.unwrap();
    assert_eq!(gateway.by(&link, "PUT /v1/files/inbox/a", "a").await.status, 200);
    run(&gateway, &[("POST /v1/folders/move", r#"{"from": "inbox/", "to": "done/"}"#)]).await;
    assert!(matches!(gateway.by(&link, "PUT /v1/files/inbox/b", "b").await.status, 401 | 403));
}

#[tokio::test]
async fn links_of_an_earlier_release_keep_working_and_end_like_new_ones() {
    let gateway = Gateway::owned(&["a", "d/a", "gone"]).await;
    let (records, mut links) = (&gateway.node.services.records, Vec::new());
    for target in ["a", "d/", "gone"] {
        links.push(gateway.grant("link", "read", &[target]).await);
    }
    run(&gateway, &[("DELETE /v1/files/d/", ""), ("DELETE /v1/files/gone", "")]).await;
    for stored in records.scan::<Key>().await.unwrap().records {
        records.put(&stored.key, &Key { targets: None, ..stored.value }, Durability::Quorum).await.unwrap();
    }
    let status =
        async |link: &str, name: &str| gateway.by(link, &format!("GET /v1/files/{name}"), "").await.status;
    assert_eq!(status(&links[0], "a").await, 200);
    gateway.node.services.keys.sweep().await.unwrap();
    run(&gateway, &[("PUT /v1/files/a", "saved"), ("PUT /v1/files/gone", "private")]).await;
    assert_eq!(
        [status(&links[0], "a").await, status(&links[1], "d/a").await, status(&links[2], "gone").await],
        [200, 200, 401]
    );

    run(
        &gateway,
        &[("DELETE /v1/files/a", ""), ("PUT /v1/files/a", "private"), ("DELETE /v1/folders/d/", ""), PRIVATE],
    )
    .await;
    gateway.node.services.keys.sweep().await.unwrap();
    assert_eq!([status(&links[0], "a").await, status(&links[1], "d/a").await], [401, 401]);
    assert_eq!(gateway.by(OWNER, "GET /v1/keys", "").await.json()["keys"], json!([]));
}
