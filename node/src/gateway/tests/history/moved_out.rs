//! A later key or member sees no version of a single file that was moved out of its reach.

use kepler_types::access::Right;

use super::*;
use crate::gateway::tests::accounts::grants;
use crate::gateway::tests::s3_client::S3;
use crate::gateway::tests::users::OWNER;

/// The ways in which [`reads`] tries to get a version.
const WAYS: [&str; 8] = ["version", "ticket", "as_of", "listing", "versions", "earlier", "copy", "restore"];

/// A version, and a time at which it was current.
struct Saved {
    name: &'static str,
    version: String,
    at: UnixMillis,
}

async fn save(api: &Api<'_>, name: &'static str, content: &str) -> Saved {
    Saved { name, version: api.put(name, content).await, at: instant().await }
}

/// The [`WAYS`] in which a client gets at a version. They write to `team/copies/`.
async fn reads(api: &Api<'_>, Saved { name, version, at }: &Saved) -> Vec<&'static str> {
    let shows = async |path: String, word: &str| {
        let answer = api.get(&path).await;
        answer.status == 200 && String::from_utf8_lossy(&answer.body).contains(word)
    };
    let to = format!("team/copies/{}", instant().await.0);
    let copy = json!({ "from": name, "version": version, "to": to });
    let restore = json!({ "name": name, "version": version, "to": format!("{to}-restored") });
    let ticket = api.post("/v1/links", json!({ "name": name, "version": version })).await.json();
    let has_read = [
        shows(format!("/v1/files/{name}?version={version}"), "").await,
        api.0.get(ticket["url"].as_str().unwrap_or("/v1/files/none")).await.status == 200,
        shows(format!("/v1/files/{name}?as_of={at}"), "").await,
        shows(format!("/v1/files?prefix=team/&as_of={at}"), version).await,
        shows(format!("/v1/versions/{name}"), version).await,
        shows(format!("/v1/earlier/{name}"), version).await,
        api.post("/v1/copy", copy).await.status == 200,
        api.post("/v1/restore", restore).await.status == 200,
    ];
    WAYS.into_iter().zip(has_read).filter(|(_, has_read)| *has_read).map(|(way, _)| way).collect()
}

/// Saves a file under two names, and another that stays. Returns the versions of the first, and one of the second.
async fn draft_and_rename(api: &Api<'_>) -> ([Saved; 4], Saved) {
    let stayed = save(api, "team/notes", "notes").await;
    api.put("team/notes", "more notes").await;
    api.rename("team/notes", "team/minutes").await;
    let drafts = [save(api, "team/draft", "one").await, save(api, "team/draft", "two").await];
    api.rename("team/draft", "team/pay").await;
    let [first, second] = drafts;
    ([first, second, save(api, "team/pay", "three").await, save(api, "team/pay", "four").await], stayed)
}

#[tokio::test]
async fn a_later_key_gets_no_version_of_the_file_under_any_of_its_names() {
    for is_name_reused in [false, true] {
        let gateway = gateway(Anonymous::None).await;
        let api = Api::root(&gateway);
        let (moved, stayed) = draft_and_rename(&api).await;
        let earlier = api.with_key("key", &["read", "write"], "team/").await;
        instant().await;
        api.rename("team/pay", "private/pay").await;
        if is_name_reused {
            api.put("team/pay", "another file").await;
        }
        instant().await;
        let later = api.with_key("key", &["read", "write"], "team/").await;

        assert_eq!(reads(&later, &stayed).await, WAYS);
        for saved in &moved {
            assert_eq!(reads(&earlier, saved).await, WAYS, "{}", saved.name);
            assert_eq!(reads(&later, saved).await, [""; 0], "{}", saved.name);
        }
        let log = later.get("/v1/versions/team/pay?follow=1").await.json();
        assert_eq!(log["versions"].as_array().map(Vec::len), is_name_reused.then_some(1), "{log}");
        let listing = later.get(&format!("/v1/files?prefix=team/&as_of={}", moved[0].at)).await.json();
        assert!(!listing.to_string().contains("draft"), "{listing}");
    }
}

#[tokio::test]
async fn a_later_key_gets_no_version_from_before_an_editors_save_or_a_restore() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let unrelated = save(&api, "team/pay", "another file").await;
    api.delete("team/pay").await;
    let set_aside = save(&api, "team/pay", "one").await;
    api.rename("team/pay", "team/pay~").await;
    let deleted = save(&api, "team/pay", "two").await;
    api.delete("team/pay~").await;
    api.delete("team/pay").await;
    api.restore(json!({ "name": "team/pay" })).await;
    api.rename("team/pay", "private/pay").await;
    instant().await;
    let later = api.with_key("key", &["read", "write"], "team/").await;
    for (saved, ways) in [(unrelated, &WAYS[..]), (set_aside, &[]), (deleted, &[])] {
        assert_eq!(reads(&later, &saved).await, ways);
    }
}

#[tokio::test]
async fn a_file_that_only_passed_through_a_moved_folder_keeps_its_history() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let saved = save(&api, "team/scan", "scan").await;
    api.put("team/inbox/other", "other").await;
    api.rename("team/scan", "team/inbox/scan").await;
    api.rename("team/inbox/scan", "team/letter").await;
    api.move_folder("team/inbox/", "private/").await;
    instant().await;
    assert_eq!(reads(&api.with_key("key", &["read", "write"], "team/").await, &saved).await, WAYS);
}

#[tokio::test]
async fn a_later_key_finds_no_earlier_name_of_the_file_in_the_trash() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("team/old/pay", "pay").await;
    api.rename("team/old/pay", "crew/pay").await;
    instant().await;
    api.move_folder("crew/", "team/crew/").await;
    api.rename("team/crew/pay", "private/pay").await;
    instant().await;
    assert_eq!(api.with_key("key", &["read"], "team/").await.names("/v1/trash?prefix=").await, [""; 0]);
}

#[tokio::test]
async fn a_later_member_gets_no_version_of_a_file_that_left_with_a_folder() {
    let gateway = Gateway::owned(&["team/kept"]).await;
    let api = Api(&gateway, OWNER.to_owned());
    assert!(api.send("PUT /v1/history", r#"{"keep_secs": 604800}"#).await.status < 300);
    let (moved, stayed) = draft_and_rename(&api).await;
    api.rename("team/pay", "team/staff/pay").await;
    api.move_folder("team/staff/", "private/").await;
    instant().await;
    let ben = Api(&gateway, gateway.add_user("ben", grants(&["read", "write"], "team/")).await);
    assert_eq!(reads(&ben, &stayed).await, WAYS);
    for saved in &moved {
        assert_eq!(reads(&ben, saved).await, [""; 0], "{}", saved.name);
    }
}

#[tokio::test]
async fn a_later_key_does_not_bring_the_file_back_by_restoring_its_folder() {
    for is_by_key in [false, true] {
        let gateway = gateway(Anonymous::None).await;
        let api = Api::root(&gateway);
        let app = api.with_key("key", &["read", "write"], "team/").await;
        api.put("team/kept", "kept").await;
        let then = save(&api, "team/pay", "one").await.at;
        app.put("team/pay", "two").await;
        app.delete("team/kept").await;
        api.rename("team/pay", "private/pay").await;
        instant().await;
        let later = api.with_key("key", &["read", "write"], "team/").await;
        later.restore(json!({ "name": "team/", "as_of": then, "by": is_by_key.then(|| app.id()) })).await;
        assert_eq!(gateway.node.names().await, ["private/pay", "team/kept"]);
    }
}

#[tokio::test]
async fn hidden_versions_do_not_end_the_list_of_a_names_versions() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let unrelated = api.put("team/pay", "another file").await;
    api.delete("team/pay").await;
    api.put("team/pay", "pay").await;
    api.rename("team/pay", "private/pay").await;
    instant().await;
    let later = api.with_key("key", &["read"], "team/").await;
    assert_eq!(later.get("/v1/versions/team/pay?limit=1").await.json()["versions"][0]["version"], unrelated);
}

#[tokio::test]
async fn a_restore_keeps_a_renamed_file_whose_old_name_it_cannot_bring_back() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("team/kept", "kept").await;
    let then = save(&api, "team/a", "one").await.at;
    api.rename("team/a", "team/b").await;
    api.rename("team/b", "team/b.bak").await;
    api.put("team/b", "two").await;
    api.rename("team/b.bak", "private/b").await;
    instant().await;
    let later = api.with_key("key", &["read", "write"], "team/").await;
    later.lines("/v1/restore", json!({ "name": "team/", "as_of": then })).await;
    assert_eq!(gateway.node.names().await, ["private/b", "team/b", "team/kept"]);
}

#[tokio::test]
async fn a_member_who_came_before_the_move_keeps_the_history_from_before_the_folders_rename() {
    let gateway = Gateway::owned(&["team/kept"]).await;
    let api = Api(&gateway, OWNER.to_owned());
    assert!(api.send("PUT /v1/history", r#"{"keep_secs": 604800}"#).await.status < 300);
    let first = api.put("team/a", "one").await;
    api.put("team/a", "two").await;
    api.rename("team/a", "team/sub/a").await;
    instant().await;
    let ben = Api(&gateway, gateway.add_user("ben", grants(&["read"], "team/")).await);
    api.move_folder("team/", "crew/").await;
    instant().await;
    api.move_folder("crew/sub/", "private/").await;
    assert_eq!(ben.get(&format!("/v1/files/crew/a?version={first}")).await.body, b"one");
}

#[tokio::test]
async fn a_later_key_gets_no_s3_version_of_the_file() {
    let gateway = gateway(Anonymous::None).await;
    let root = S3::with_key(&gateway, &[Right::Admin], "").await;
    root.ok("PUT /team", &[], "").await;
    root.set_versioning("team", "Enabled").await;
    let stayed = root.put("/team/notes", "notes").await;
    root.delete("/team/notes").await;
    let moved = [root.put("/team/pay", "one").await, root.put("/team/pay", "two").await];
    Api::root(&gateway).rename("team/pay", "private/pay").await;
    instant().await;
    let later = S3::with_key(&gateway, &[Right::Read, Right::Write], "team/").await;

    // Any deletion of a version first writes the marker that the move implies.
    later.ok(&format!("DELETE /team/pay?versionId={stayed}"), &[], "").await;
    let listing = later.get("/team?versions").await;
    assert!(listing.contains(&stayed) && !listing.contains("pay"), "{listing}");
    let marker = root.versions("team", "&prefix=pay").await.remove(0);
    for id in moved.iter().map(String::as_str).chain(marker.split(' ').nth(1)) {
        assert_eq!(later.send(&format!("DELETE /team/pay?versionId={id}"), &[], "").await.status, 403);
    }
    for id in moved {
        for (client, status) in [(&root, 200), (&later, 404)] {
            assert_eq!(client.send(&format!("GET /team/pay?versionId={id}"), &[], "").await.status, status);
        }
    }
}
