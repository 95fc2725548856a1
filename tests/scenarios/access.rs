//! Who may do what: callers by doors by verbs, and a key that is revoked while the network is split.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use kepler_tests::cluster::{API_TOKEN, CLUSTER_KEY, Cluster, Node, client, client_with};
use kepler_tests::signed::{self, Key};
use kepler_tests::waits::{PROBES, eventually, try_eventually, until_counted};
use reqwest::Method;
use serde_json::{Value, json};

/// How a caller comes in.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Door {
    Http,
    S3,
}

async fn make_key(node: &Node, new: Value) -> Result<Key> {
    let made =
        node.client().post(format!("{}/v1/keys", node.url())).json(&new).send().await?.error_for_status()?;
    let made: Value = made.json().await?;
    let text = |field: &str| made[field].as_str().unwrap_or_default().to_owned();
    Ok(Key { id: text("id"), secret: text("secret") })
}

async fn revoke(node: &Node, key: &Key) -> Result<()> {
    let revoked = node.client().delete(format!("{}/v1/keys/{}", node.url(), key.id)).send().await?;
    revoked.error_for_status()?;
    Ok(())
}

/// Sends a request of a caller, or of nobody, and tells the status and the text of the answer.
async fn ask(
    node: &Node,
    door: Door,
    key: Option<&Key>,
    method: Method,
    name: &str,
    query: &str,
) -> Result<(u16, String)> {
    let (url, has_body) = (node.url(), method == Method::PUT);
    let request = match (door, key) {
        (Door::Http, key) => {
            let token = key.map(|key| format!("{}.{}", key.id, key.secret));
            let path = if name.is_empty() { "/v1/files".to_owned() } else { format!("/v1/files/{name}") };
            client_with(token.as_deref()).request(method, format!("{url}{path}?{query}"))
        }
        (Door::S3, Some(key)) => signed::request(&client(), method, &url, &format!("/{name}"), query, key),
        (Door::S3, None) => anyhow::bail!("whoever signs is somebody"),
    };
    let request = if has_body { request.body("x") } else { request };
    let answer = request.send().await?;
    Ok((answer.status().as_u16(), answer.text().await?))
}

/// What a caller achieves: `r` reads, `w` writes, `d` deletes in each folder, `l` where the folder is listed with what is in it.
async fn achieved(node: &Node, door: Door, key: Option<&Key>) -> Result<String> {
    let mut done = String::new();
    for folder in ["photos", "inbox", "public"] {
        let there = format!("{folder}/there");
        let fine = |(status, _): (u16, String)| (200..300).contains(&status);
        let reads = fine(ask(node, door, key, Method::GET, &there, "").await?);
        let listed = match door {
            Door::Http => ask(node, door, key, Method::GET, "", &format!("prefix={folder}/")).await?,
            Door::S3 => ask(node, door, key, Method::GET, folder, "list-type=2").await?,
        };
        let writes = fine(ask(node, door, key, Method::PUT, &format!("{folder}/new"), "").await?);
        let deletes = fine(ask(node, door, key, Method::DELETE, &format!("{folder}/new"), "").await?);
        // Whoever may not see a name is told the same as if there were none.
        let missing = ask(node, door, key, Method::GET, &format!("{folder}/missing"), "").await?;
        let hidden = ask(node, door, key, Method::GET, &there, "").await?;
        ensure!(reads || missing.0 == hidden.0, "{folder} shows by {hidden:?} what {missing:?} does not");
        let lists = fine(listed.clone()) && listed.1.contains("there");
        for (letter, is) in [('r', reads), ('l', lists), ('w', writes), ('d', deletes)] {
            done.push(if is { letter } else { '.' });
        }
        done.push(' ');
    }
    Ok(done.trim_end().to_owned())
}

#[tokio::test]
async fn every_caller_does_what_was_granted_through_every_door() -> Result<()> {
    let cluster = Cluster::start_apart(3, &[]).await?;
    let (one, other) = (&cluster.nodes[0], &cluster.nodes[2]);
    for file in ["photos/there", "inbox/there", "public/there"] {
        one.put(file, "x").await?;
    }
    let grant = |right: &str, on: &str| json!({ "right": right, "on": on });
    let photos = json!([grant("read", "photos/")]);
    let reader = make_key(one, json!({ "name": "reader", "grants": photos })).await?;
    let writer =
        make_key(one, json!({ "grants": [grant("write", "inbox/"), grant("read", "inbox/")] })).await?;
    let revoked = make_key(one, json!({ "grants": photos })).await?;
    let expired = make_key(one, json!({ "grants": photos, "expires_in_secs": 1 })).await?;
    revoke(other, &revoked).await?;
    make_key(one, json!({ "kind": "public", "grants": [grant("read", "public/")] })).await?;
    for node in [one, other] {
        let opens = async |key: Option<&Key>, name: &str| {
            anyhow::Ok(ask(node, Door::Http, key, Method::GET, name, "").await?.0 == 200)
        };
        for key in [&revoked, &expired] {
            try_eventually("the key has ended", async || Ok(!opens(Some(key), "photos/there").await?))
                .await?;
        }
        try_eventually("the folder is public", async || opens(None, "public/there").await).await?;
    }
    let root = Key { id: "root".to_owned(), secret: API_TOKEN.to_owned() };
    let nothing = ".... .... ....";
    for (who, key, expected) in [
        ("root", Some(&root), "rlwd rlwd rlwd"),
        ("reader", Some(&reader), "rl.. .... ...."),
        ("writer", Some(&writer), ".... rlwd ...."),
        ("anyone", None, ".... .... rl.."),
        ("revoked", Some(&revoked), nothing),
        ("expired", Some(&expired), nothing),
        ("forged", Some(&Key { secret: reader.secret.clone(), ..writer.clone() }), nothing),
    ] {
        for door in [Door::Http, Door::S3] {
            if key.is_none() && door == Door::S3 {
                continue;
            }
            for node in [one, other] {
                let done = achieved(node, door, key).await.with_context(|| format!("{who} {door:?}"))?;
                ensure!(done == expected, "{who} by {door:?} through {}: {done}, not {expected}", node.id);
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn events_say_who_did_what() -> Result<()> {
    let cluster = Cluster::start_apart(2, &[]).await?;
    let (one, other) = (&cluster.nodes[0], &cluster.nodes[1]);
    let phone = make_key(one, json!({ "grants": [{ "right": "write", "on": "inbox/" }] })).await?;
    one.put("inbox/own", "x").await?;
    for (door, name) in [(Door::Http, "inbox/http"), (Door::S3, "inbox/s3")] {
        for method in [Method::PUT, Method::DELETE] {
            let (status, answer) = ask(one, door, Some(&phone), method, name, "").await?;
            ensure!((200..300).contains(&status), "{name}: {status} {answer}");
        }
    }
    let mut expected = vec![("inbox/own".to_owned(), "root".to_owned())];
    for name in ["inbox/http", "inbox/http", "inbox/s3", "inbox/s3"] {
        expected.push((name.to_owned(), phone.id.clone()));
    }
    // Also those of a node that was not asked.
    let told = async || -> Result<Vec<(String, String)>> {
        let recent: Value = other.json("/v1/recent").await?;
        let events = recent["events"].as_array().context("there are events")?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let written = events.iter().map(|past| &past["event"]).filter(|event| event["type"] == "written");
        let mut told: Vec<_> = written.map(|event| (text(&event["name"]), text(&event["by"]))).collect();
        told.sort_by_key(|(name, _)| name != "inbox/own");
        Ok(told)
    };
    eventually("the other node tells the same", async || told().await.is_ok_and(|told| told == expected))
        .await
}

/// More than the keys are listed by.
const MANY_PUBLIC: usize = 1_020;

#[tokio::test]
async fn any_number_of_folders_can_be_public() -> Result<()> {
    let cluster = Cluster::start_apart(1, &[]).await?;
    let node = &cluster.nodes[0];
    let make = async |i: usize| {
        let grants = json!([{ "right": "read", "on": format!("public-{i}/") }]);
        make_key(node, json!({ "kind": "public", "grants": grants })).await.map(|key| (key.id, i))
    };
    let made = futures::stream::iter(0..MANY_PUBLIC).map(make).buffer_unordered(16);
    let mut made: Vec<_> = made.try_collect().await?;
    made.sort_unstable();
    let last = format!("public-{}/a", made.last().context("some were made")?.1);
    node.put(&last, "x").await?;
    let (status, _) = ask(node, Door::Http, None, Method::GET, &last, "").await?;
    ensure!(status == 200, "{last} is public, and answered with {status}");
    Ok(())
}

/// Sends a request whose body comes later, and returns what ends it.
async fn held_back(
    node: &Node,
    token: &str,
    path: &str,
    body: &'static str,
) -> Result<(tokio::sync::oneshot::Sender<()>, tokio::task::JoinHandle<reqwest::Result<reqwest::Response>>)> {
    let (go, gone) = tokio::sync::oneshot::channel::<()>();
    let (first, last) = body.split_at(body.len() - 1);
    let rest = futures::stream::once(async move {
        let _ = gone.await;
        Ok::<_, std::io::Error>(last)
    });
    let pieces = futures::stream::iter([Ok(first)]).chain(rest);
    let request = client_with(Some(token)).post(format!("{}{path}", node.url()));
    let request = request.header("Content-Type", "application/json").body(reqwest::Body::wrap_stream(pieces));
    let received = async || node.metric("kepler_http_received_bytes_total", "").await;
    let before = received().await?;
    let answer = tokio::spawn(request.send());
    // The node reads a body only after it has accepted the key.
    try_eventually("the node reads the body", async || Ok(received().await? > before)).await?;
    Ok((go, answer))
}

#[tokio::test]
async fn a_request_whose_body_comes_after_its_key_was_revoked_does_nothing() -> Result<()> {
    let cluster = Cluster::start_apart(1, &[]).await?;
    let node = &cluster.nodes[0];
    node.put("a/b", "x").await?;
    let owner = make_key(node, json!({ "grants": [{ "right": "admin", "on": "/" }] })).await?;
    let token = format!("{}.{}", owner.id, owner.secret);
    let mut held = Vec::new();
    for (path, body) in [
        ("/v1/keys", r#"{"name": "late", "grants": [{"right": "admin", "on": "/"}]}"#),
        ("/v1/copy", r#"{"from": "a/b", "to": "a/late"}"#),
        ("/v1/folders/move", r#"{"from": "a/", "to": "late/"}"#),
    ] {
        held.push((path, held_back(node, &token, path, body).await?));
    }
    revoke(node, &owner).await?;
    for (path, (go, answer)) in held {
        let _ = go.send(());
        let status = answer.await??.status().as_u16();
        ensure!(status == 403, "{path} was answered {status} after its key was revoked");
    }
    let names: Vec<String> = node.list().await?.into_iter().map(|file| file.name.to_string()).collect();
    ensure!(names == ["a/b"], "something was done after all: {names:?}");
    let unknown = node.client().delete(format!("{}/v1/keys/KPAAAAAAAAAAAAAAAAAA", node.url())).send().await?;
    ensure!(unknown.status() == 404, "a key that never was is revoked: {}", unknown.status());
    Ok(())
}

#[tokio::test]
async fn a_key_ends_with_the_one_that_made_it() -> Result<()> {
    let cluster = Cluster::start_apart(2, &[]).await?;
    let (one, other) = (&cluster.nodes[0], &cluster.nodes[1]);
    one.put("a/b", "x").await?;
    let owner = make_key(one, json!({ "grants": [{ "right": "admin", "on": "a/" }] })).await?;
    let by_owner = client_with(Some(&format!("{}.{}", owner.id, owner.secret)));
    let mut made = Vec::new();
    for kind in ["key", "public"] {
        let new = json!({ "kind": kind, "grants": [{ "right": "read", "on": "a/" }] });
        let answer = by_owner.post(format!("{}/v1/keys", one.url())).json(&new).send().await?;
        let answer: Value = answer.error_for_status()?.json().await?;
        let text = |field: &str| answer[field].as_str().unwrap_or_default().to_owned();
        made.push(Key { id: text("id"), secret: text("secret") });
    }
    let opens = async |key| {
        ask(other, Door::Http, key, Method::GET, "a/b", "").await.is_ok_and(|(status, _)| status == 200)
    };
    eventually("both let people in", async || opens(Some(&made[0])).await && opens(None).await).await?;
    revoke(one, &owner).await?;
    eventually("both have ended", async || !opens(Some(&made[0])).await && !opens(None).await).await
}

#[tokio::test]
async fn a_key_revoked_on_one_side_of_a_split_is_dead_on_both_after_it() -> Result<()> {
    let cluster = Cluster::start_apart(3, &[]).await?;
    cluster.nodes[0].put("a", "x").await?;
    let grants = json!([{ "right": "read", "on": "/" }]);
    let mut keys = Vec::new();
    for _ in 0..2 {
        keys.push(make_key(&cluster.nodes[0], json!({ "grants": grants })).await?);
    }
    let opens = async |node: usize, key: &Key| {
        ask(&cluster.nodes[node], Door::Http, Some(key), Method::GET, "a", "")
            .await
            .is_ok_and(|(status, _)| status == 200)
    };
    for (node, key) in (0..3).flat_map(|node| keys.iter().map(move |key| (node, key))) {
        ensure!(opens(node, key).await, "{} is not let in by node {node}", key.id);
    }
    cluster.network().split(&[&[0, 1], &[2]])?;
    let sees = async |by: usize, of: &str, status| cluster.nodes[by].sees(of).await == Some(status);
    eventually("the split is seen", async || {
        sees(2, "node-a", kepler_protocol::api::Status::Dead).await
            && sees(0, "node-c", kepler_protocol::api::Status::Dead).await
    })
    .await?;
    // One on each side; the other side goes on using it.
    let apart = &cluster.nodes[2];
    let refusal = apart.client().delete(format!("{}/v1/keys/{}", apart.url(), keys[0].id)).send().await?;
    let refusal: Value = refusal.json().await?;
    ensure!(refusal["status"] == 503 && refusal["reason"] == "revoked-here-only", "{refusal}");
    revoke(&cluster.nodes[0], &keys[1]).await?;
    ensure!(!opens(2, &keys[0]).await && !opens(0, &keys[1]).await, "who revokes a key still takes it");
    ensure!(opens(0, &keys[0]).await && opens(2, &keys[1]).await, "nobody could have told the other side");
    cluster.network().heal()?;
    eventually("both keys are dead everywhere", async || {
        for (node, key) in (0..3).flat_map(|node| keys.iter().map(move |key| (node, key))) {
            if opens(node, key).await {
                return false;
            }
        }
        true
    })
    .await?;
    // Further exchanges between the sides bring neither key back.
    until_counted(&cluster.nodes[2], PROBES, 10).await?;
    for (node, key) in (0..3).flat_map(|node| keys.iter().map(move |key| (node, key))) {
        ensure!(!opens(node, key).await, "{} is back at node {node}", key.id);
    }
    Ok(())
}

#[tokio::test]
async fn a_key_revoked_on_one_side_gets_nothing_while_the_split_heals() -> Result<()> {
    let cluster = Cluster::start_apart(3, &[]).await?;
    let (near, apart) = (&cluster.nodes[0], &cluster.nodes[2]);
    let grants = json!([{ "right": "read", "on": "/" }, { "right": "write", "on": "/" }]);
    let key = make_key(near, json!({ "grants": grants })).await?;
    ensure!(ask(apart, Door::Http, Some(&key), Method::PUT, "a", "").await?.0 == 200);
    cluster.network().split(&[&[0, 1], &[2]])?;
    revoke(near, &key).await?;
    near.put("new", "a secret").await?;
    // A node trusts its own keys for this long after it has last caught up.
    tokio::time::sleep(Duration::from_secs(4)).await;
    // The requests overlap, so that some are waiting for a majority when it returns.
    let failures = Cell::new(0);
    let retry = async |method: Method, name: &str, delay_millis: u64| {
        tokio::time::sleep(Duration::from_millis(delay_millis)).await;
        try_eventually("the key is refused", async || {
            let (status, _) = ask(apart, Door::Http, Some(&key), method.clone(), name, "").await?;
            ensure!(status != 200, "a revoked key could {method} {name}");
            failures.set(failures.get() + 1);
            Ok(status == 401)
        })
        .await
    };
    let clients =
        (0..8).flat_map(|at| [retry(Method::GET, "new", at * 400), retry(Method::PUT, "a", at * 400)]);
    let heal = async {
        eventually("the clients have begun to retry", async || failures.get() >= 4).await?;
        cluster.network().heal()
    };
    futures::try_join!(futures::future::try_join_all(clients), heal).map(drop)
}

/// Gives every node these cluster keys, one node after another.
async fn restart_with(cluster: &mut Cluster, keys: &str) -> Result<()> {
    for index in 0..cluster.nodes.len() {
        let node = &mut cluster.nodes[index];
        node.terminate().await?;
        node.set("CLUSTER_KEY", keys);
        node.start()?;
        cluster.settle().await?;
    }
    Ok(())
}

#[tokio::test]
async fn keys_outlive_the_cluster_key_that_they_were_made_under() -> Result<()> {
    let mut cluster = Cluster::start_apart(3, &[]).await?;
    cluster.nodes[0].put("a", "x").await?;
    let grants = json!([{ "right": "read", "on": "/" }]);
    let key = make_key(&cluster.nodes[0], json!({ "grants": grants })).await?;
    let new = "5e".repeat(32);
    // Each node has to take the new key before any sends with it.
    restart_with(&mut cluster, &format!("{CLUSTER_KEY},{new}")).await?;
    restart_with(&mut cluster, &format!("{new},{CLUSTER_KEY}")).await?;
    eventually("the secret of the keys is sealed anew", async || {
        let health = cluster.nodes[1].json::<Value>("/v1/health").await.unwrap_or_default();
        health["status"] == "ok" && !health.to_string().contains("CLUSTER_KEY")
    })
    .await?;
    restart_with(&mut cluster, &new).await?;
    for node in &cluster.nodes {
        let (status, _) = ask(node, Door::Http, Some(&key), Method::GET, "a", "").await?;
        ensure!(status == 200, "{} answers {status}", node.id);
    }
    Ok(())
}

#[tokio::test]
async fn the_port_for_s3_gives_everybody_what_is_public_and_pages_what_their_bucket_allows() -> Result<()> {
    let cluster = Cluster::start_apart(1, &[("S3_PORT", "9000")]).await?;
    let node = &cluster.nodes[0];
    node.put("public/a", "x").await?;
    node.put("private/a", "x").await?;
    let url = format!("{}:9000", node.url().rsplit_once(':').context("it has a port")?.0);
    let root = Key { id: "root".to_owned(), secret: API_TOKEN.to_owned() };
    let grants = json!([{ "right": "read", "on": "public/" }]);
    make_key(node, json!({ "kind": "public", "grants": grants })).await?;
    let client = client();
    for (method, path, status) in [
        (Method::GET, "public/a", 200),
        (Method::GET, "private/a", 404),
        (Method::GET, "private/none", 404),
        (Method::PUT, "public/a", 403),
        (Method::DELETE, "public/a", 403),
    ] {
        let answer = client.request(method.clone(), format!("{url}/{path}")).send().await?;
        ensure!(answer.status() == status, "{method} {path}: {}", answer.text().await?);
    }
    let asked = async |method: &str| {
        let request =
            client.request(Method::OPTIONS, format!("{url}/public/a")).header("origin", "https://page.test");
        request.header("access-control-request-method", method).send().await
    };
    ensure!(asked("GET").await?.status() == 403, "a bucket without rules lets a page in");
    let rules = "<CORSConfiguration><CORSRule><AllowedOrigin>https://*.test</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>";
    let set =
        signed::request(&client, Method::PUT, &url, "/public", "cors=", &root).body(rules).send().await?;
    ensure!(set.status() == 200, "{}", set.text().await?);
    let allowed = asked("GET").await?;
    ensure!(
        allowed
            .headers()
            .get("access-control-allow-origin")
            .is_some_and(|origin| origin == "https://page.test")
    );
    ensure!(asked("PUT").await?.status() == 403, "no rule lets a page write");
    let read = client.get(format!("{url}/public/a")).header("origin", "https://page.test").send().await?;
    ensure!(read.status() == 200 && read.headers().contains_key("access-control-allow-origin"));
    Ok(())
}
