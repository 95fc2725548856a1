//! The API's description against the API.

use std::collections::BTreeSet;

use kepler_api::endpoint::OPERATIONS;
use kepler_http::Config;
use serde_json::{Value, json};

use super::client::Gateway;

/// Everything that a description refers to.
fn references<'a>(value: &'a Value, found: &mut BTreeSet<&'a str>) {
    match value {
        Value::Object(fields) => {
            found.extend(fields.get("$ref").and_then(Value::as_str));
            fields.values().for_each(|value| references(value, found));
        }
        Value::Array(items) => items.iter().for_each(|value| references(value, found)),
        _ => {}
    }
}

#[tokio::test]
async fn the_description_has_every_call_with_the_parameters_that_it_takes() {
    let gateway = Gateway::start(Config::default()).await;
    let description = gateway.get("/v1/openapi.json").await.json();
    let mut ids = BTreeSet::new();
    for (path, calls) in description["paths"].as_object().unwrap() {
        for (method, call) in calls.as_object().unwrap() {
            let method = method.to_uppercase();
            let names = call["parameters"].as_array().unwrap().iter().filter(|one| one["in"] == "query");
            let names: Vec<&str> = names.map(|one| one["name"].as_str().unwrap()).collect();
            let takes = if names.is_empty() { "no parameters".to_owned() } else { names.join(", ") };
            let real = path
                .replace("{name}", if path.contains("folders") { "a/" } else { "a" })
                .replace("{id}", &"0".repeat(32))
                .replace("{part}", "1")
                .replace("{folder}", "a/")
                .replace("{node}", "a")
                .replace("{version}", "a.0000000000000001.1")
                .replace("{cid}", "bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku");
            let asked = format!("{method} {real}?misspelt=1 HTTP/1.1\r\nKepler-Client: test");
            let answer = gateway.send(&asked, "").await;
            if !["/healthz", "/readyz", "/metrics"].contains(&path.as_str()) {
                let detail = answer.json()["detail"].to_string();
                assert!(detail.contains(&format!("this call accepts {takes}")), "{method} {path}: {detail}");
            }
            ids.insert(call["operationId"].as_str().unwrap());
        }
    }
    assert_eq!(ids, OPERATIONS.iter().map(|operation| operation.id).collect());
    let mut found = BTreeSet::new();
    references(&description, &mut found);
    assert!(found.len() > 30, "{found:?}");
    for reference in found {
        let place = reference.strip_prefix('#').unwrap();
        assert!(description.pointer(place).is_some(), "{reference} leads nowhere");
    }
}

#[tokio::test]
async fn the_description_has_typed_parameters_and_says_what_each_response_means() {
    let gateway = Gateway::start(Config::default()).await;
    let description = gateway.get("/v1/openapi.json").await.json();
    for operation in OPERATIONS {
        let call = &description["paths"][operation.path][operation.method.as_str().to_lowercase()];
        let success = &call["responses"][operation.status.to_string()];
        let parameters = call["parameters"].as_array().unwrap().iter().map(|one| &one["description"]);
        for text in parameters.chain([&call["summary"], &success["description"]]) {
            assert!(text.as_str().is_some_and(|text| text.ends_with('.')), "{}: {text}", operation.id);
        }
        assert_eq!(success["content"].is_null(), operation.status == 204, "{}", operation.id);
        if let Some(body) = call["requestBody"]["content"].get("application/json") {
            assert!(body["example"].is_object(), "{}", operation.id);
        }
    }
    let part = &description["paths"]["/v1/uploads/{id}/{part}"]["put"]["parameters"][1];
    assert_eq!((&part["in"], &part["schema"]["type"]), (&json!("path"), &json!("integer")));
    let durability = &description["paths"]["/v1/files/{name}"]["put"]["parameters"][1];
    assert_eq!(durability["schema"]["enum"], json!(["fast", "quorum", "all"]));
    assert_eq!(durability.get("required"), None);
    assert_eq!(description["paths"]["/v1/search"]["get"]["parameters"][0]["required"], true);
}

#[tokio::test]
async fn a_generated_client_has_64_bits_for_a_size() {
    let gateway = Gateway::start(Config::default()).await;
    let description = gateway.get("/v1/openapi.json").await.json();
    assert_eq!(description["components"]["schemas"]["FileEntry"]["properties"]["size"]["format"], "int64");
    assert!(!description.to_string().contains("uint64"));
    let parameters = description["paths"]["/v1/files/{name}"]["patch"]["parameters"].as_array().unwrap();
    let size = parameters.iter().find(|parameter| parameter["name"] == "size").unwrap();
    assert_eq!(size["schema"]["format"], "int64");
}

#[tokio::test]
async fn the_description_has_tags_plain_enums_and_the_headers_of_responses() {
    let gateway = Gateway::start(Config::default()).await;
    let description = gateway.get("/v1/openapi.json").await.json();
    for (name, schema) in description["components"]["schemas"].as_object().unwrap() {
        let mut variants = schema["oneOf"].as_array().into_iter().flatten();
        assert!(variants.all(|variant| variant.get("const").is_none()), "{name}");
    }
    let put = gateway.put("/v1/files/a%2Fb", vec![0]).await;
    for (path, method, answer) in [
        ("/v1/files/{name}", "put", put),
        ("/v1/files/{name}", "get", gateway.get("/v1/files/a/b").await),
        ("/v1/files", "get", gateway.get("/v1/files").await),
        ("/v1/archive/{folder}", "get", gateway.get("/v1/archive/a%2F").await),
    ] {
        let call = &description["paths"][path][method];
        assert_eq!((answer.status, &call["tags"]), (200, &json!(["files"])), "{method} {path}");
        for header in ["ETag", "Location", "Kepler-Cid", "Kepler-Consistency"] {
            let is_declared = call["responses"]["200"]["headers"].get(header).is_some();
            assert_eq!(
                answer.header(&header.to_lowercase()).is_some(),
                is_declared,
                "{method} {path}: {header}"
            );
        }
    }
}
