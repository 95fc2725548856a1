//! Search by name.

use serde_json::json;

use super::client::{Gateway, p};
use super::users::OWNER;

/// All matches in order, fetched in pages of `limit`.
async fn search(gateway: &Gateway, token: &str, words: &str, prefix: &str, limit: usize) -> Vec<String> {
    let (mut found, mut after) = (Vec::new(), String::new());
    loop {
        let mut query = form_urlencoded::Serializer::new(format!("limit={limit}"));
        let query = query.extend_pairs([("q", words), ("prefix", prefix), ("after", &after)]).finish();
        let page = gateway.by(token, &format!("GET /v1/search?{query}"), "").await.json();
        let files = page["files"].as_array().unwrap().iter().map(|file| &file["name"]);
        let names = files.chain(page["prefixes"].as_array().unwrap());
        let mut names: Vec<String> = names.map(|name| name.as_str().unwrap().to_owned()).collect();
        assert!(names.len() <= limit);
        names.sort();
        found.append(&mut names);
        let Some(next) = page["next"].as_str() else { return found };
        next.clone_into(&mut after);
    }
}

#[tokio::test]
async fn names_are_found_in_all_subfolders_in_any_case_and_form() {
    let files =
        ["Café/café/cafe\u{301}.txt", "Café/menu", "cafe.gone", "x/", "x/y/CAFÉ 2.jpg", "x/z", "z-cafe/"];
    let gateway = Gateway::owned(&files).await;
    gateway.by(OWNER, "DELETE /v1/files/cafe.gone", "").await;
    let all = ["Café/", "Café/café/", "Café/café/cafe\u{301}.txt", "x/y/CAFÉ 2.jpg", "z-cafe/"];
    for limit in [1, 2, 5, 1000] {
        assert_eq!(search(&gateway, OWNER, "CAFE\u{301}", "", limit).await, all, "{limit}");
        assert_eq!(search(&gateway, OWNER, "café", "Café", limit).await, all[1..3], "{limit}");
    }
    assert_eq!(search(&gateway, OWNER, "menu café", "/", 10).await, ["Café/menu"]);
    for query in [
        "",
        "q=",
        "q=+",
        "q=a&limit=1001",
        &format!("q={}", "a+".repeat(17)),
        &format!("q={}", "a".repeat(1025)),
    ] {
        let refused = gateway.by(OWNER, &format!("GET /v1/search?{query}"), "").await;
        assert_eq!(refused.problem(), p(400, "bad-parameter"), "{query}");
    }
}

#[tokio::test]
async fn a_search_finds_only_what_the_caller_may_list() {
    let gateway = Gateway::owned(&["a/key", "a/key2", "a/sub/key", "b/key", "keys/x"]).await;
    let friend = gateway.grant("link", "read", &["a/key", "a/sub/"]).await;
    for limit in [1, 10] {
        assert_eq!(search(&gateway, &friend, "key", "", limit).await, ["a/key", "a/sub/key"]);
    }
    assert_eq!(search(&gateway, &friend, "key", "b/", 10).await, [""; 0]);
    for right in ["get", "write", "add"] {
        let key = gateway.grant("key", right, &["/"]).await;
        assert_eq!(search(&gateway, &key, "key", "", 10).await, [""; 0], "{right}");
    }
    // The keys above are records under system names.
    assert_eq!(search(&gateway, OWNER, "access", "", 10).await, [""; 0]);
    assert_eq!(
        gateway.by(OWNER, "GET /v1/search?q=k&prefix=%01access/", "").await.problem(),
        p(400, "bad-name")
    );
}

#[tokio::test]
async fn results_have_the_date_that_an_upload_link_gave() {
    let gateway = Gateway::owned(&[]).await;
    let friend = gateway.grant("link", "add", &["inbox/"]).await;
    gateway
        .by(&friend, "PUT /v1/files/inbox/cat.jpg\nKepler-Attributes: mtime=2011-01-01T12:00:00Z", "x")
        .await;
    let found = gateway.by(OWNER, "GET /v1/search?q=cat", "").await.json();
    assert_eq!(found["files"][0]["attributes"], json!({ "mtime": "2011-01-01T12:00:00Z" }));
}
