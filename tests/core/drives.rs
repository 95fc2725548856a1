//! The drive: WebDAV as file managers use it, through any node.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::stream;
use kepler_protocol::api::CreatedKey;
use kepler_tests::cluster::{Cluster, Node, full_or, random_bytes};
use kepler_tests::waits::eventually;
use reqwest::{Method, Response, StatusCode};

const EXCLUSIVE: &str =
    "<lockinfo xmlns='DAV:'><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>";

async fn ask(
    node: &Node,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<Response> {
    let request =
        node.client().request(Method::from_bytes(method.as_bytes())?, format!("{}{path}", node.url()));
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    Ok(request.body(body.to_owned()).send().await?)
}

#[tokio::test]
async fn a_folder_shows_what_its_quota_leaves_and_stays_when_it_is_emptied() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    node.put("phone/photos/only", "four").await?;
    let json = [("content-type", "application/json")];
    ask(node, "PUT", "/v1/quotas/phone/", &json, r#"{"bytes": 5000}"#).await?.error_for_status()?;
    let wish = "<propfind xmlns='DAV:'><prop><quota-available-bytes/></prop></propfind>";
    let free = async || {
        anyhow::Ok(ask(node, "PROPFIND", "/dav/phone/photos/", &[("depth", "0")], wish).await?.text().await?)
    };
    let is_counted = async || free().await.is_ok_and(|said| said.contains(">4996<"));
    eventually("the quota is shown", is_counted).await?;
    ask(node, "DELETE", "/dav/phone/photos/only", &[], "").await?.error_for_status()?;
    ensure!(free().await?.contains(">5000<"), "the folder went with its last file");
    Ok(())
}

#[tokio::test]
async fn what_is_locked_at_one_node_is_locked_at_all() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let [first, second, third] = &cluster.nodes[..] else { anyhow::bail!("three were started") };
    first.put("notes/a b", "before").await?;
    let path = "/dav/notes/a%20b";
    let locked = ask(first, "LOCK", path, &[("timeout", "Second-60")], EXCLUSIVE).await?;
    ensure!(locked.status() == StatusCode::OK, "{locked:?}");
    let token = locked.headers().get("lock-token").context("it has a token")?.to_str()?.to_owned();
    ensure!(ask(second, "PUT", path, &[], "other").await?.status() == StatusCode::LOCKED);
    ensure!(
        ask(third, "MOVE", path, &[("destination", "/dav/notes/c")], "").await?.status()
            == StatusCode::LOCKED
    );
    ensure!(ask(third, "LOCK", path, &[], EXCLUSIVE).await?.status() == StatusCode::LOCKED);
    let shown = format!("({token})");
    let written = ask(second, "PUT", path, &[("if", &shown)], "after").await?;
    ensure!(written.status() == StatusCode::NO_CONTENT, "{written:?}");
    // As editors save: beside it, and then over it.
    ask(second, "PUT", "/dav/notes/new", &[], "after").await?;
    let over = [("destination", path), ("if", &*format!("<{}{path}> {shown}", third.url()))];
    let replaced = ask(third, "MOVE", "/dav/notes/new", &over, "").await?;
    ensure!(replaced.status() == StatusCode::NO_CONTENT, "{replaced:?}");
    ensure!(
        ask(second, "PUT", path, &[], "other").await?.status() == StatusCode::LOCKED,
        "the lock went along"
    );
    let ended = ask(third, "UNLOCK", path, &[("lock-token", &token)], "").await?;
    ensure!(ended.status() == StatusCode::NO_CONTENT, "{ended:?}");
    let late = ask(first, "PUT", path, &[("if", &shown)], "late").await?;
    ensure!(late.status() == StatusCode::PRECONDITION_FAILED, "the lock has ended: {late:?}");
    // A new file, in the middle of one, and at its end.
    let new = ask(second, "PUT", "/dav/notes/part", &[("content-range", "bytes 0-3/4")], "part").await?;
    ensure!(new.status() == StatusCode::CREATED && third.get("notes/part").await? == "part", "{new:?}");
    let middle = ask(second, "PUT", path, &[("content-range", "bytes 1-2/5")], "--").await?;
    ensure!(middle.status() == StatusCode::NO_CONTENT, "{middle:?}");
    let partial = [("content-type", "application/x-sabredav-partialupdate"), ("x-update-range", "append")];
    let appended = ask(third, "PATCH", path, &partial, "!").await?;
    ensure!(appended.status() == StatusCode::NO_CONTENT, "{appended:?}");
    for node in &cluster.nodes {
        ensure!(node.get("notes/a b").await? == "a--er!", "{}: other bytes", node.id);
    }
    Ok(())
}

#[tokio::test]
async fn a_lock_holds_against_a_file_that_is_on_its_way_and_beside_many_others() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    node.put("notes/file", "before").await?;
    let (sender, pieces) = futures::channel::mpsc::unbounded();
    let put = node.client().put(format!("{}/dav/notes/file", node.url()));
    let put = tokio::spawn(put.body(reqwest::Body::wrap_stream(pieces)).send());
    sender.unbounded_send(anyhow::Ok(random_bytes(1, 5 << 20)))?;
    eventually("it has begun", async || !node.chunk_files().is_empty()).await?;
    let locked = ask(node, "LOCK", "/dav/notes/file", &[], EXCLUSIVE).await?.error_for_status()?;
    ensure!(locked.text().await?.contains(">/dav/notes/file<"), "it says that something else is locked");
    drop(sender);
    ensure!(put.await??.status() == StatusCode::LOCKED && node.get("notes/file").await? == "before");

    // More than a name's attributes hold, until there is no room.
    let long = vec!["x".repeat(240); 4].join("/");
    node.put(&format!("notes/{long}/here"), "x").await?;
    let lock = async |number| ask(node, "LOCK", &format!("/dav/notes/{long}/{number}"), &[], EXCLUSIVE).await;
    let mut set = 0;
    while set < 300 && lock(set).await?.status().is_success() {
        set += 1;
    }
    ensure!(set > 200 && lock(set).await?.status() == StatusCode::INSUFFICIENT_STORAGE, "{set} were set");
    ensure!(lock(0).await?.status() == StatusCode::LOCKED);
    Ok(())
}

#[tokio::test]
async fn a_lock_ends_with_the_key_that_set_it() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    node.put("notes/file", "before").await?;
    let json = [("content-type", "application/json"), ("kepler-client", "test")];
    let key =
        ask(node, "POST", "/v1/keys", &json, r#"{"grants": [{"right": "write", "on": "notes/"}]}"#).await?;
    let CreatedKey { id, secret, .. } = key.error_for_status()?.json().await?;
    let bearer = format!("Bearer {id}.{}", secret.context("a key has a secret")?);
    ask(node, "LOCK", "/dav/notes/file", &[("authorization", &bearer)], EXCLUSIVE)
        .await?
        .error_for_status()?;
    ensure!(ask(node, "PUT", "/dav/notes/file", &[], "after").await?.status() == StatusCode::LOCKED);
    ask(node, "DELETE", &format!("/v1/keys/{id}"), &[], "").await?.error_for_status()?;
    ensure!(ask(node, "PUT", "/dav/notes/file", &[], "after").await?.status() == StatusCode::NO_CONTENT);
    Ok(())
}

#[tokio::test]
async fn a_listing_needs_a_majority_and_is_refused_whole_without_one() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    cluster.nodes[0].put("folder/file", "x").await?;
    for (killed, expected) in [(2, StatusCode::MULTI_STATUS), (1, StatusCode::SERVICE_UNAVAILABLE)] {
        cluster.nodes[killed].kill();
        for path in ["/dav/", "/dav/folder/"] {
            let listed = ask(&cluster.nodes[0], "PROPFIND", path, &[("depth", "1")], "").await?;
            ensure!(listed.status() == expected, "{path}: {listed:?}");
            listed.text().await.context("the answer broke off")?;
        }
    }
    Ok(())
}

/// A client asks again where it loses patience, or its node.
#[tokio::test]
async fn repeated_moves_lose_no_file_and_crossing_ones_only_what_they_replace() -> Result<()> {
    let cluster = Cluster::start(2).await?;
    let [first, second] = &cluster.nodes[..] else { anyhow::bail!("two were started") };
    let shift = async |node, from: &str, to: &str, after| {
        tokio::time::sleep(Duration::from_millis(after)).await;
        ask(node, "MOVE", &format!("/dav/{from}/"), &[("destination", &format!("/dav/{to}/"))], "").await
    };
    for (round, after) in [0, 5, 20, 50, 100, 200, 400].into_iter().step_by(full_or(1, 2)).enumerate() {
        let [a, b, c] = ["a", "b", "c"].map(|folder| format!("{round}/{folder}"));
        let names = (0..40).map(|file| format!("{a}/{file}")).chain([format!("{c}/40")]);
        first.put_many(names.map(|name| (name, "x"))).await?;
        let (one, other) = tokio::try_join!(shift(first, &a, &b, 0), shift(second, &a, &b, after))?;
        ensure!(one.status().is_success() || other.status().is_success(), "{one:?} {other:?}");
        let files = async || {
            let is_counted = |name: &str| name.starts_with(&format!("{round}/")) && !name.ends_with('/');
            anyhow::Ok(first.list().await?.iter().filter(|file| is_counted(file.name.as_str())).count())
        };
        ensure!(files().await? == 41, "files were lost in round {round}");
        // Each of these replaces the other's source, so one folder may go, but as a whole.
        tokio::try_join!(shift(first, &b, &c, 0), shift(second, &c, &b, 0))?;
        let left = files().await?;
        ensure!([1, 40, 41].contains(&left), "{left} files after round {round}");
    }
    Ok(())
}

/// What the library alone would do to them.
#[tokio::test]
async fn no_request_takes_files_along_that_it_does_not_name() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    for name in ["a/b", "a/c/d", "full/b", "other"] {
        node.put(name, name.to_owned()).await?;
    }
    let deep = "<a>".repeat(20_000);
    let to = |place: &'static str| ("destination", place);
    for (method, path, header, body, expected) in [
        ("PROPFIND", "/dav/", ("depth", "0"), deep.as_str(), 400),
        ("DELETE", "/dav/", ("depth", "infinity"), "", 403),
        ("DELETE", "/dav/a/..", ("depth", "infinity"), "", 403),
        ("MOVE", "/dav/a/b", to("/dav/a"), "", 403),
        ("MOVE", "/dav/a/", to("/dav/a/c/"), "", 403),
        ("COPY", "/dav/other", to("/dav/"), "", 403),
        ("MOVE", "/dav/other", to("http://127.0.0.1/dav/x/%2e%2e"), "", 403),
        ("MOVE", "/dav/other", to("http://elsewhere.example/dav/x"), "", 502),
        ("MOVE", "/dav/other", to("/davy/x"), "", 502),
        ("PUT", "/dav/other", ("if-none-match", "*"), "new", 412),
        ("PUT", "/dav/other", ("if", "garbage"), "new", 400),
        ("PUT", "/dav/other", ("if", "(["), "new", 400),
        ("PUT", "/dav/other", ("content-range", "bytes */5"), "new", 400),
        ("PUT", "/dav/nowhere/x", ("depth", "0"), "new", 409),
    ] {
        let answer = ask(node, method, path, &[header], body).await?;
        ensure!(answer.status() == expected, "{method} {path} {header:?}: {answer:?}");
    }
    for (overwrite, expected) in [("f", 412), ("no", 400)] {
        let answer = ask(node, "MOVE", "/dav/other", &[to("/dav/a"), ("overwrite", overwrite)], "").await?;
        ensure!(answer.status() == expected, "Overwrite: {overwrite}: {answer:?}");
    }
    // It announces more than it sends, in the way of macOS.
    let short = reqwest::Body::wrap_stream(stream::iter([anyhow::Ok("short")]));
    let request =
        node.client().put(format!("{}/dav/other", node.url())).header("x-expected-entity-length", "100");
    ensure!(!request.body(short).send().await?.status().is_success(), "half a file was taken");
    for name in ["a/b", "a/c/d", "full/b", "other"] {
        ensure!(node.get(name).await? == name, "{name} is not what it was");
    }
    // One file replaces another, and what it was is gone.
    let moved = ask(node, "MOVE", "/dav/a/b", &[to("/dav/other")], "").await?;
    ensure!(moved.status() == StatusCode::NO_CONTENT && node.get("other").await? == "a/b", "{moved:?}");
    let page = node.client().get(format!("{}/dav/other", node.url())).send().await?;
    let policy = page.headers().get("content-security-policy").context("what is stored is no page")?;
    ensure!(policy.to_str()?.starts_with("sandbox"), "{policy:?}");
    Ok(())
}

/// A file is read 8 MiB at a time, and a folder a thousand names.
#[tokio::test]
async fn a_large_file_and_a_large_folder_are_whole() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    let (address, body) = (format!("{}/dav/large", node.url()), random_bytes(7, (20 << 20) + 1));
    let written = node.client().put(&address).body(body.clone()).send().await?;
    ensure!(written.status() == StatusCode::CREATED, "{written:?}");
    ensure!(node.client().get(&address).send().await?.bytes().await? == body, "other bytes");
    let names = full_or(2_100, 1_050);
    node.put_many((0..names).map(|name| (format!("many/{name}"), "x"))).await?;
    let listed = ask(node, "PROPFIND", "/dav/many/", &[("depth", "1")], "").await?.text().await?;
    let found = listed.matches("<D:href>").count();
    ensure!(found == names + 1, "{found} of {names} names and their folder");
    Ok(())
}
