//! Listings, reads and restores say which files history does not have exactly.

use super::*;

#[tokio::test]
async fn every_view_of_the_past_names_the_files_that_are_not_exact() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    api.put("d/exact", "then").await;
    api.put("d/older", "draft").await;
    let lost =
        [("d/older", api.put("d/older", "then").await), ("d/sub/gone", api.put("d/sub/gone", "then").await)];
    let then = instant().await;
    for (name, version) in lost {
        api.put(name, "now").await;
        api.lines("/v1/purge", json!({ "name": name, "version": version })).await;
    }

    let inexact = async |api: &Api<'_>| {
        let page = api.get(&format!("/v1/files?as_of={then}")).await.json();
        page["inexact"].as_array().into_iter().flatten().map(|one| text(&one["name"])).collect::<Vec<_>>()
    };
    assert_eq!(inexact(&api).await, ["d/older", "d/sub/gone"]);
    assert_eq!(inexact(&api.with_key("key", &["read"], "d/sub/").await).await, ["d/sub/gone"]);
    assert!(inexact(&api.with_key("key", &["read"], "d/sub/g").await).await.is_empty());
    let listed = api.names(&format!("/v1/files?prefix=d/&delimiter=/&as_of={then}")).await;
    assert_eq!(listed, ["d/exact", "d/older", "d/sub/"]);

    let read = async |name: &str| api.get(&format!("/v1/files/{name}?as_of={then}")).await;
    assert_eq!(read("d/exact").await.header("kepler-inexact"), None);
    let older = read("d/older").await;
    assert!(older.body == b"draft" && older.header("kepler-inexact").is_some());
    assert!(text(&read("d/sub/gone").await.json()["detail"]).contains("may have existed"));

    let lines = api.lines("/v1/restore", json!({ "name": "d/", "as_of": then })).await;
    let named =
        lines.iter().filter(|line| line["type"] == "failed").map(|line| json!([line["name"], line["older"]]));
    assert_eq!(named.collect::<Value>(), json!([["d/older", true], ["d/sub/gone", null]]));
    assert_eq!([gateway.node.text("d/older").await, gateway.node.text("d/sub/gone").await], ["draft", "now"]);
}

#[tokio::test]
async fn many_inexact_names_come_in_several_pages() {
    let gateway = gateway(Anonymous::None).await;
    let api = Api::root(&gateway);
    let then = instant().await;
    for name in ["a", "b", "c", "d"].repeat(2) {
        api.put(name, "").await;
    }
    api.lines("/v1/purge", json!({ "name": "/", "scope": "history" })).await;
    for (after, names, next) in [("", 3, json!("c")), ("c", 1, Value::Null)] {
        let page = api.get(&format!("/v1/files?as_of={then}&after={after}")).await.json();
        assert_eq!((items(&page["inexact"]).len(), &page["next"]), (names, &next));
    }
}
