//! What history keeps on a running node, and the permissions that destroy it.

use std::time::Duration;

use futures::StreamExt as _;
use kepler_api::FolderLine;
use kepler_base::clock::wall_clock;
use kepler_http::Config;
use kepler_records::history::bucket::LockSettings;
use kepler_records::history::lifecycle::{Expiration, Lifecycle, Rule};
use kepler_records::history::object_lock::{Edit, VersionKey};
use kepler_records::history::object_version::{Mode, Protection, Retention, Versioning};
use kepler_records::history::policy::Keep;
use kepler_records::history::purge::{Request, Scope, Target};
use kepler_records::history::{DAY, Folder, HistoryRefusal};
use kepler_service::{GuardedServices, WriteError};
use kepler_types::access::{Caller, CallerId, Right};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;
use tokio_util::sync::CancellationToken;

use super::client::{Gateway, p};
use super::node::{PATIENCE, TestNode};

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn folder(text: &str) -> Folder {
    text.parse().unwrap()
}

fn purge_of(target: Target) -> Request {
    Request { target, scope: Scope::All, bypass: true }
}

async fn put(gateway: &Gateway, name: &str, text: &str) -> Dot {
    let answer = gateway.put(&format!("/v1/files/{name}"), text).await;
    answer.json()["version"].as_str().unwrap_or_else(|| panic!("{:?}", answer.json())).parse().unwrap()
}

async fn has_record(gateway: &Gateway, file: &str, dot: Dot) -> bool {
    gateway.node.services.past.get(&name(file), dot).await.unwrap().is_some()
}

pub async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(PATIENCE, waiting).await.unwrap_or_else(|_| panic!("never happened: {what}"));
}

#[tokio::test]
async fn a_new_cluster_keeps_30_days_and_health_and_metrics_show_it() {
    let gateway = Gateway::start(Config::default()).await;
    put(&gateway, "a", "first").await;
    put(&gateway, "a", "second").await;
    let history = gateway.node.root.health().await.history.unwrap();
    assert_eq!((history.versions, history.bytes, history.keep_secs), (1, 5, 30 * DAY.as_secs()));
    assert!(
        wall_clock().0 - history.reaches_back_to.0 < DAY.as_millis() as u64,
        "it begins with the cluster"
    );
    until("the metrics count it", async || {
        gateway.node.handles.metrics.encode().contains("kepler_history_bytes 5\n")
    })
    .await;
}

#[tokio::test]
async fn a_cluster_without_a_default_keeps_history_only_where_a_policy_is_set() {
    let gateway =
        Gateway::on(TestNode::ready_with(&[("GC_GRACE_SECS", "600")]).await, Config::default()).await;
    let root = &gateway.node.root;
    let before = put(&gateway, "kept/a", "1").await;
    let kept = put(&gateway, "kept/a", "2").await;
    assert!(!has_record(&gateway, "kept/a", before).await && root.health().await.history.is_none());

    root.set_history_policy(folder("kept/"), Some(Keep::new(DAY, None).unwrap())).await.unwrap();
    let other = put(&gateway, "other", "1").await;
    put(&gateway, "kept/a", "3").await;
    put(&gateway, "other", "2").await;
    until("the sweep ends the other record", async || !has_record(&gateway, "other", other).await).await;
    assert!(has_record(&gateway, "kept/a", kept).await);
    assert_eq!(gateway.get(&format!("/v1/files/other?version={other}")).await.body, b"1", "within the grace");

    assert_eq!(gateway.send("MOVE /dav/kept/ HTTP/1.1\r\nDestination: /dav/moved/", "").await.status, 201);
    assert_eq!(root.history_policy(&folder("moved/sub/")).await.unwrap().set_on, Some(folder("moved/")));
}

#[tokio::test]
async fn a_write_key_can_neither_destroy_history_nor_lift_its_protection() {
    let gateway = Gateway::start(Config::default()).await;
    let identity = put(&gateway, "b/a", "1").await;
    let with = |right, on| {
        let caller = Caller::new(CallerId::Anyone, right, on);
        GuardedServices::new(gateway.node.services.clone(), caller, CancellationToken::new())
    };
    let (snapshot, _) = with(Right::Write, "b/").create_snapshot(folder("b/"), None).await.unwrap();
    let edit = async |caller: &GuardedServices, edit| {
        caller.edit_version(VersionKey { name: name("b/a"), identity }, Protection::default(), edit).await
    };
    for caller in [with(Right::Write, ""), with(Right::Admin, "b/other/")] {
        let results = [
            caller.purge(purge_of(Target::Name(name("b/a")))).await.map(drop),
            caller.purge(purge_of(Target::Folder(folder("b/")))).await.map(drop),
            caller.set_history_policy(folder("b/"), Some(Keep::default())).await,
            caller.delete_snapshot(&snapshot).await,
            caller.change_bucket_settings(&name("b/"), |_| {}).await,
            caller.set_lifecycle(&name("b/"), Lifecycle::default()).await,
            edit(&caller, Edit::LegalHold(false)).await,
            edit(&caller, Edit::Remove { bypass: true }).await,
            edit(&caller, Edit::Retention { to: None, bypass: true }).await,
        ];
        assert!(results.iter().all(|result| matches!(result, Err(WriteError::Denied(_)))), "{results:?}");
    }
    with(Right::Admin, "b/").delete_snapshot(&snapshot).await.unwrap();
    assert!(with(Right::Admin, "b/").purge(purge_of(Target::Name(name("b/a")))).await.is_ok());
    assert_eq!(gateway.get(&format!("/v1/files/b/a?version={identity}")).await.status, 404);
}

#[tokio::test]
async fn a_version_in_compliance_mode_survives_root_through_every_interface() {
    let gateway = Gateway::start(Config::default()).await;
    let (root, bucket) = (&gateway.node.root, name("b/"));
    let versioning = Some(Versioning { since: UnixMillis(0), is_suspended: false });
    let lock = Some(LockSettings::default());
    root.change_bucket_settings(&bucket, move |settings| {
        (settings.versioning, settings.lock) = (versioning, lock)
    })
    .await
    .unwrap();
    let identity = put(&gateway, "b/sub/locked", "precious").await;
    for file in ["b/sub/plain", "b/expiring"] {
        put(&gateway, file, "plain").await;
    }
    let to = Some(Retention { mode: Mode::Compliance, until: UnixMillis(wall_clock().0 + 86_400_000) });
    let key = VersionKey { name: name("b/sub/locked"), identity };
    root.edit_version(key, Protection::default(), Edit::Retention { to, bypass: false }).await.unwrap();

    root.set_history_policy(Folder::ROOT, Some(Keep::default())).await.unwrap();
    assert_eq!(gateway.send("MOVE /dav/b/sub/ HTTP/1.1\r\nDestination: /dav/c/", "").await.status, 403);
    for target in [Target::Name(name("b/sub/locked")), Target::Version(name("b/sub/locked"), identity)] {
        assert!(matches!(
            root.purge(purge_of(target)).await,
            Err(WriteError::History(HistoryRefusal::Locked { .. }))
        ));
    }
    let lines: Vec<_> = root.purge(purge_of(Target::Folder(folder("b/sub/")))).await.unwrap().collect().await;
    assert_eq!(*lines.last().unwrap(), FolderLine::Total { done: 1, failed: 1 }, "{lines:?}");
    let mut sent = lines.iter().map(|line| serde_json::to_value(line).unwrap());
    assert!(sent.any(|line| line["type"] == "failed" && line["code"] == "locked"), "{lines:?}");
    put(&gateway, "b/sub/locked", "overwritten").await;
    assert_eq!(gateway.send("DELETE /dav/b/sub/ HTTP/1.1", "").await.status, 204);
    assert!(matches!(root.forget_bucket(&bucket).await, Err(WriteError::History(_))));

    let rule = Rule { enabled: true, expiration: Some(Expiration::Date(UnixMillis(0))), ..Rule::default() };
    root.set_lifecycle(&bucket, Lifecycle::new(vec![rule])).await.unwrap();
    until("the rule expires the other object", async || {
        gateway.get("/v1/files/b/expiring").await.status == 404
    })
    .await;
    let unprotected = put(&gateway, "outside", "1").await;
    put(&gateway, "outside", "2").await;
    until("a sweep has run", async || !has_record(&gateway, "outside", unprotected).await).await;
    assert!(has_record(&gateway, "b/sub/locked", identity).await);
    assert_eq!(gateway.get(&format!("/v1/files/b/sub/locked?version={identity}")).await.body, b"precious");
}

#[tokio::test]
async fn the_size_of_history_leaves_out_what_current_files_have_and_a_dry_run_purges_nothing() {
    let gateway = Gateway::on(TestNode::ready_with(&[("CHUNK_SIZE_MB", "1")]).await, Config::default()).await;
    let root = &gateway.node.root;
    for end in ["one", "two", "end"] {
        put(&gateway, "image", &("x".repeat(1 << 20) + end)).await;
    }
    let usage = async || root.history_usage(&folder("/"), 0).await.unwrap()[0].bytes;
    assert_eq!(usage().await, 6);
    let is_small =
        async || root.health().await.history.unwrap().unique_bytes.is_some_and(|it| (6..1_000).contains(&it));
    until("only the ends and the manifests count", is_small).await;

    let request = Request { target: Target::Name(name("image")), scope: Scope::All, bypass: false };
    let lines: Vec<_> = root.purge_unchanged(request, None, true).await.unwrap().collect().await;
    assert_eq!(lines[0], FolderLine::Listed { name: name("image"), versions: 3 });
    assert_eq!((usage().await, gateway.get("/v1/files/image").await.status), (6, 200));
}

#[tokio::test]
async fn a_snapshot_counts_against_a_quota_and_ordinary_history_does_not() {
    let gateway = Gateway::start(Config::default()).await;
    let (root, text) = (&gateway.node.root, "x".repeat(400));
    root.set_quota(name("q/"), Some(kepler_api::NewQuota::new(1_000))).await.unwrap();
    for letter in ["a", "b"] {
        put(&gateway, "q/a", &letter.repeat(400)).await;
    }
    let (snapshot, _) = root.create_snapshot(folder("q/"), None).await.unwrap();
    put(&gateway, "q/a", &text).await;
    let used = async || root.quotas().await.unwrap()[0].used;
    until("the snapshot is counted", async || used().await == 800).await;
    assert_eq!(gateway.put("/v1/files/q/b", &text).await.problem(), p(507, "quota-exceeded"));
    root.delete_snapshot(&snapshot).await.unwrap();
    until("the snapshot no longer counts", async || used().await == 400).await;
}

#[tokio::test]
async fn an_upload_without_a_size_leaves_room_and_an_idle_one_goes_before_history() {
    let settings = [("CAPACITY", "2MB"), ("COMPRESSION", "off")];
    let gateway = Gateway::on(TestNode::ready_with(&settings).await, Config::default()).await;
    let keep = Keep::new(DAY, Some(Duration::ZERO)).unwrap();
    gateway.node.root.set_history_policy(Folder::ROOT, Some(keep)).await.unwrap();
    let old = put(&gateway, "f", &"o".repeat(100_000)).await;
    put(&gateway, "f", "").await;

    let upload = gateway.post("/v1/uploads", r#"{"name": "film"}"#).await.json();
    let path = format!("/v1/uploads/{}", upload["id"].as_str().unwrap());
    let send = async |bytes: usize| gateway.put(&format!("{path}/1"), "x".repeat(bytes)).await.status;
    assert_eq!([send(1_870_000).await, send(1_830_000).await], [507, 200]);
    until("the upload is aborted", async || gateway.get(&path).await.status == 404).await;
    assert!(has_record(&gateway, "f", old).await);
}

#[tokio::test]
async fn one_eviction_frees_the_missing_room_from_compressed_history() {
    let gateway = Gateway::on(TestNode::ready_with(&[("CAPACITY", "2MB")]).await, Config::default()).await;
    let keep = Keep::new(DAY, Some(Duration::ZERO)).unwrap();
    gateway.node.root.set_history_policy(Folder::ROOT, Some(keep)).await.unwrap();
    // Each version takes 4,095 bytes on disk.
    for letter in 'a'..='l' {
        put(&gateway, &format!("dump-{letter}"), &letter.to_string().repeat(200_000)).await;
        put(&gateway, &format!("dump-{letter}"), "").await;
    }
    let history = async || gateway.get("/v1/health").await.json()["history"].clone();
    until("history is measured", async || history().await["unique_bytes"] == 12 * 4095).await;

    // This leaves about 19,000 bytes less than a twentieth of the capacity.
    let noise: Vec<u8> = std::iter::repeat_with(|| fastrand::u8(..)).take(1_870_000).collect();
    assert!(gateway.put("/v1/files/film", noise).await.status < 300);
    let versions = async || history().await["versions"].as_u64().unwrap();
    until("history is evicted", async || versions().await < 12).await;
    assert_eq!(versions().await, 7);
}

#[tokio::test]
async fn a_full_disk_evicts_history_beyond_the_minimum_and_then_refuses_writes_until_a_purge() {
    let settings = [
        ("CAPACITY", "2MB"),
        ("COMPRESSION", "off"),
        ("GC_GRACE_SECS", "1"),
        ("INVENTORY_INTERVAL_SECS", "1"),
    ];
    let gateway = Gateway::on(TestNode::ready_with(&settings).await, Config::default()).await;
    let root = &gateway.node.root;
    for (path, minimum) in [("old/", Duration::ZERO), ("young/", DAY)] {
        root.set_history_policy(folder(path), Some(Keep::new(DAY, Some(minimum)).unwrap())).await.unwrap();
    }
    // Four of these leave less than a twentieth of the capacity.
    let quarter = |letter: &str| letter.repeat(485_000);
    let try_put = async |letter: &str| gateway.put(&format!("/v1/files/{letter}"), quarter(letter)).await;
    let young = put(&gateway, "young/f", &quarter("y")).await;
    let old = put(&gateway, "old/f", &quarter("o")).await;
    for file in ["young/f", "old/f"] {
        put(&gateway, file, "").await;
    }
    assert!(has_record(&gateway, "old/f", old).await);
    for letter in ["a", "b"] {
        put(&gateway, letter, &quarter(letter)).await;
    }
    until("the eviction makes room", async || try_put("c").await.status < 300).await;
    assert!(!has_record(&gateway, "old/f", old).await && has_record(&gateway, "young/f", young).await);

    let refused = try_put("d").await;
    assert_eq!(refused.problem(), p(507, "disk-full"));
    assert!(refused.json()["detail"].as_str().unwrap().contains("kepler rm --purge"));
    assert!(root.purge(purge_of(Target::Name(name("young/f")))).await.is_ok());
    until("the purge makes room", async || try_put("d").await.status < 300).await;
}
