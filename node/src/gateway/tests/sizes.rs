//! The sizes of folders.

use kepler_api::FolderSizes;

use super::client::Gateway;
use super::users::OWNER;

/// Each entry of all pages, as "folder files bytes".
async fn sizes(gateway: &Gateway, token: &str, query: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut next = Some(String::new());
    while let Some(after) = next {
        let page = gateway.by(token, &format!("GET /v1/sizes?{query}&after={after}"), "").await.json();
        let page: FolderSizes = serde_json::from_value(page).unwrap();
        found.extend(page.folders.iter().map(|sum| format!("{} {} {}", sum.folder, sum.files, sum.bytes)));
        next = page.next;
    }
    found
}

#[tokio::test]
async fn sizes_include_only_what_the_caller_may_list() {
    let gateway = Gateway::owned(&["a/key", "a/key2", "a/sub/x/y", "a/z", "b"]).await;
    let friend = gateway.grant("key", "read", &["a/key", "a/sub/"]).await;
    assert_eq!(sizes(&gateway, OWNER, "depth=0").await, [" 5 24"]);
    assert_eq!(sizes(&gateway, OWNER, "folder=a/&depth=1").await, ["a/ 2 11", "a/sub/ 1 9", "a/ 1 3"]);
    assert_eq!(sizes(&gateway, &friend, "depth=1").await, ["a/ 2 14"]);
    for right in ["get", "write", "add"] {
        let key = gateway.grant("key", right, &["/"]).await;
        assert_eq!(sizes(&gateway, &key, "depth=1").await, [""; 0], "{right}");
    }
}

#[tokio::test]
async fn a_large_folder_takes_several_pages_and_its_marker_is_no_file() {
    let gateway = Gateway::owned(&[]).await;
    gateway.store("d/", "").await;
    for number in 0..25 {
        gateway.store(&format!("d/{number}"), "x").await;
    }
    assert_eq!(sizes(&gateway, OWNER, "folder=d/").await, ["d/ 19 19", "d/ 6 6"]);
}
