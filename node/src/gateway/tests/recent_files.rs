//! `GET /v1/recent-files`

use std::collections::BTreeSet;
use std::sync::Arc;

use kepler_base::clock::wall_clock;
use kepler_catalog::history::Fate;
use kepler_store::{RecentCursor, RecentQuery};
use serde_json::{Value, json};

use super::accounts::grants;
use super::client::{Gateway, p};
use super::retention::until;
use super::users::OWNER;

/// Waits for the next millisecond, so that the times of writes are in their order.
async fn tick() {
    let now = wall_clock();
    until("the clock", async || wall_clock() > now).await;
}

async fn save(gateway: &Gateway, token: &str, name: &str) {
    assert_eq!(gateway.by(token, &format!("PUT /v1/files/{name}"), "text").await.status, 200);
    tick().await;
}

/// The files of each page.
async fn pages(gateway: &Gateway, token: &str, limit: usize) -> Vec<Vec<Value>> {
    let mut pages = Vec::new();
    let mut next = Some(String::new());
    while let Some(after) = next {
        let page =
            gateway.by(token, &format!("GET /v1/recent-files?limit={limit}&after={after}"), "").await.json();
        pages.push(page["files"].as_array().unwrap_or_else(|| panic!("{page}")).clone());
        next = page["next"].as_str().map(str::to_owned);
    }
    pages
}

/// A line for each file: its name, who added it, and who edited it.
async fn recent(gateway: &Gateway, token: &str) -> Vec<String> {
    let line = |file: &Value| {
        let mut words = vec![&file["file"]["name"], &file["added_by"]];
        if file["is_new"] == false {
            words.push(&file["saved_by"]);
        }
        words.into_iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
    };
    pages(gateway, token, 2).await.iter().flatten().map(line).collect()
}

#[tokio::test]
async fn a_file_is_listed_once_with_its_authors_and_a_move_changes_only_its_name() {
    let gateway = Gateway::owned(&[]).await;
    let anna = gateway.add_user("anna", grants(&["read", "write"], "f/")).await;
    let ben = gateway.add_user("ben", grants(&["read", "write"], "f/")).await;
    for name in ["f/first", "anna/photo", "f/list", "f/gone", "f/note", "f/note"] {
        save(&gateway, &anna, name).await;
    }
    save(&gateway, &ben, "f/list.tmp").await;
    gateway.move_as(&ben, "f/list.tmp", "f/list").await;
    gateway.move_as(&ben, "f/first", "f/renamed").await;
    gateway.by(&ben, "DELETE /v1/files/f/gone", "").await;
    assert_eq!(recent(&gateway, &ben).await, ["f/list anna ben", "f/note anna", "f/renamed anna"]);

    // Ben learns neither who added the photo to Anna's home, nor when.
    gateway.move_as(OWNER, "anna/photo", "f/photo").await;
    gateway.move_as(OWNER, "f/", "g/").await;
    assert_eq!(recent(&gateway, &ben).await, ["g/photo", "g/list anna ben", "g/note anna", "g/renamed anna"]);
    assert_eq!(
        recent(&gateway, &anna).await,
        ["g/list anna ben", "g/note anna", "g/photo anna", "g/renamed anna"]
    );
}

#[tokio::test]
async fn an_old_file_is_not_recent_because_the_log_has_it_or_it_was_moved() {
    let gateway = Gateway::owned(&["old", "a"]).await;
    let without_history = gateway.store("b", "").await["version"].as_str().unwrap().parse().unwrap();
    tick().await;
    let since = wall_clock();
    gateway.store("new", "").await;
    gateway.move_as(OWNER, "a", "moved a").await;
    gateway.move_as(OWNER, "b", "moved b").await;
    gateway.node.services.past.end(vec![without_history], Fate::Expired, None).await.unwrap();
    let query = RecentQuery {
        cursor: RecentCursor::default(),
        limit: 10,
        window_rows: 100,
        since,
        may_list: Arc::new(|_| true),
        may_see: Arc::new(|_| true),
    };
    let page = gateway.node.handles.store.catalog().recent_files(query).await.unwrap();
    let names: Vec<&str> = page.files.iter().map(|file| file.live.head.name.as_str()).collect();
    assert_eq!(names, ["new"]);
}

#[tokio::test]
async fn a_page_examines_a_limited_number_of_changes() {
    let gateway = Gateway::owned(&["mine/a"]).await;
    for number in 0..60 {
        gateway.store(&format!("other/{number}"), "").await;
    }
    let key = gateway.grant("key", "read", &["mine/"]).await;
    for (token, expected) in [(key.as_str(), &[0, 1][..]), (OWNER, &[30, 20, 11][..])] {
        let pages = pages(&gateway, token, 30).await;
        assert_eq!(pages.iter().map(Vec::len).collect::<Vec<_>>(), expected);
        let names: BTreeSet<_> = pages.iter().flatten().map(|file| file["file"]["name"].as_str()).collect();
        assert_eq!(names.len(), expected.iter().sum::<usize>());
    }
}

#[tokio::test]
async fn links_and_bad_parameters_are_refused_and_a_key_that_cannot_list_gets_nothing() {
    let gateway = Gateway::owned(&["d/a"]).await;
    for right in ["read", "add"] {
        let link = gateway.grant("link", right, &["d/"]).await;
        assert_eq!(gateway.by(&link, "GET /v1/recent-files", "").await.status, 403);
    }
    for right in ["get", "add", "write"] {
        let key = gateway.grant("key", right, &["d/"]).await;
        assert_eq!(gateway.by(&key, "GET /v1/recent-files", "").await.json(), json!({ "files": [] }));
    }
    for query in ["after=x", "after=-1", "after=0-x", "after=99999999", "limit=0", "limit=1001"] {
        let refused = gateway.by(OWNER, &format!("GET /v1/recent-files?{query}"), "").await;
        assert_eq!(refused.problem(), p(400, "bad-parameter"), "{query}");
    }
}
