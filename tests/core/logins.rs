//! Keys, links and logins as people use them on the command line, and https.

use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Output, Stdio};

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{API_TOKEN, CLUSTER_KEY, Cluster, Node, random_bytes};
use kepler_tests::command::{text, user};
use kepler_tests::waits::eventually;
use rcgen::{BasicConstraints, Certificate, CertificateParams, IsCa, KeyPair};
use serde_json::Value;

const GUARDED: [(&str, &str); 2] = [("CLUSTER_KEY", CLUSTER_KEY), ("API_TOKEN", API_TOKEN)];

/// Runs a verb with this token against a node; it must end with this exit code.
fn kepler(node: &Node, token: &str, code: i32, args: &[&str]) -> Result<String> {
    let folder = std::env::temp_dir();
    let out = user(node, &folder).command(args).env("KEPLER_TOKEN", token).stdin(Stdio::null()).output()?;
    ensure!(out.status.code() == Some(code), "kepler {args:?}: {} {}", out.status, text(&out.stderr));
    Ok(text(&out.stdout).to_owned() + text(&out.stderr))
}

fn json(node: &Node, token: &str, args: &[&str]) -> Result<Value> {
    let said = kepler(node, token, 0, &[&["--json"], args].concat())?;
    serde_json::from_str(&said).with_context(|| format!("kepler --json {args:?}: {said}"))
}

/// `ID.SECRET`, and the id.
fn token(key: &Value) -> Result<(String, String)> {
    let id = key["id"].as_str().context("an id")?;
    Ok((format!("{id}.{}", key["secret"].as_str().context("a secret")?), id.to_owned()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_does_what_it_was_made_for_until_it_is_revoked() -> Result<()> {
    let cluster = Cluster::start_with(3, &GUARDED).await?;
    let [a, b, c] = &cluster.nodes[..] else { anyhow::bail!("three nodes") };
    for name in ["photos/cat", "www/index", "diary"] {
        a.put(name, name).await?;
    }
    let rights = ["--read", "photos/", "--write", "notes/", "--add", "inbox/", "--expires", "90d"];
    let made = json(a, API_TOKEN, &[&["key", "create", "--name", "phone"], &rights[..]].concat())?;
    let (phone, id) = token(&made)?;
    ensure!(made["grants"].as_array().map(Vec::len) == Some(3) && made["expires"].is_string(), "{made}");

    // Through another node, which has no table of secrets. Chunks are not for who may not read everything.
    let (big, here) = (random_bytes(1, 5 << 20), tempfile::tempdir()?);
    a.put("photos/big", big.clone()).await?;
    let fetched = here.path().join("big");
    kepler(b, &phone, 0, &["get", "photos/big", fetched.to_str().context("a path")?])?;
    ensure!(std::fs::read(&fetched)? == big, "other bytes");
    ensure!(kepler(b, &phone, 0, &["cat", "photos/cat"])? == "photos/cat");
    ensure!(kepler(b, &phone, 0, &["ls", "-r"])? == "photos/big\nphotos/cat\n");
    kepler(b, &phone, 3, &["cat", "diary"])?;
    let file = here.path().join("f");
    std::fs::write(&file, "f")?;
    let file = file.to_str().context("a path")?;
    kepler(b, &phone, 0, &["put", file, "notes/f"])?;
    kepler(b, &phone, 1, &["put", file, "photos/f"])?;
    let dropped = json(b, &phone, &["put", file, "inbox/f"])?;
    ensure!(dropped["name"].as_str().is_some_and(|name| name != "inbox/f"), "{dropped}");
    // Who may not let others in learns of no keys, and makes none.
    kepler(b, &phone, 1, &["key", "create", "--read", "photos/"])?;

    let told = kepler(c, API_TOKEN, 0, &["key", "create", "--admin", "photos/", "--name", "owner"])?;
    ensure!(told.contains("shown only once") && told.contains("administer photos/"), "{told}");
    let told = kepler(a, API_TOKEN, 0, &["key", "create", "--public", "--read", "www/"])?;
    ensure!(told.contains("without a secret"), "{told}");
    eventually("everybody reads what is public", async || {
        user(c, here.path()).exits(0, &["cat", "www/index"]).is_ok()
    })
    .await?;

    let listed = kepler(b, API_TOKEN, 0, &["key", "list"])?;
    ensure!(listed.lines().count() == 4 && listed.contains(&id) && !listed.contains(&phone), "{listed}");
    let told = kepler(c, API_TOKEN, 0, &["key", "revoke", &id])?;
    ensure!(told == format!("revoked {id}\n"), "{told}");
    for node in &cluster.nodes {
        eventually("it is dead on every node", async || {
            kepler(node, &phone, 1, &["cat", "photos/cat"]).is_ok()
        })
        .await?;
    }
    let listed = json(a, API_TOKEN, &["key", "list"])?;
    ensure!(listed.as_array().map(Vec::len) == Some(2), "{listed}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_opens_what_was_shared_and_nothing_else() -> Result<()> {
    let cluster = Cluster::start_with(1, &GUARDED).await?;
    let node = &cluster.nodes[0];
    for name in ["photos/cat", "photos/dog", "diary"] {
        node.put(name, name).await?;
    }
    let key_of = |link: &Value| -> Result<String> {
        let url = link["url"].as_str().context("an address")?;
        let (page, key) = url.split_once('#').context("a fragment")?;
        ensure!(page == format!("{}/share", node.url()) && key == token(link)?.0, "{url}");
        Ok(key.to_owned())
    };
    let file = key_of(&json(node, API_TOKEN, &["share", "photos/cat", "--for", "7d"])?)?;
    ensure!(kepler(node, &file, 0, &["cat", "photos/cat"])? == "photos/cat");
    kepler(node, &file, 3, &["cat", "photos/dog"])?;
    // A folder's slash may be left out where there is no such file.
    let folder = key_of(&json(node, API_TOKEN, &["share", "photos"])?)?;
    ensure!(kepler(node, &folder, 0, &["ls", "photos"])? == "photos/cat\nphotos/dog\n");
    kepler(node, API_TOKEN, 3, &["share", "nothing"])?;

    let told = kepler(node, API_TOKEN, 0, &["share", "--upload", "inbox/"])?;
    ensure!(told.contains("only on this machine") && told.contains("add files to inbox/"), "{told}");
    let upload = told.lines().next().and_then(|url| url.split_once('#')).context("an address")?.1;
    let here = tempfile::tempdir()?;
    std::fs::write(here.path().join("f"), "f")?;
    let path = here.path().join("f").display().to_string();
    kepler(node, upload, 0, &["put", &path, "inbox/f"])?;
    kepler(node, upload, 1, &["put", &path, "photos/f"])?;
    let id = upload.split('.').next().context("an id")?;
    kepler(node, API_TOKEN, 0, &["key", "revoke", id])?;
    kepler(node, upload, 1, &["put", &path, "inbox/g"])?;
    Ok(())
}

/// An authority, and the file in which clients find it.
fn authority(file: &Path) -> Result<(Certificate, KeyPair)> {
    let key = KeyPair::generate()?;
    let mut params = CertificateParams::new(Vec::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = params.self_signed(&key)?;
    std::fs::write(file, authority.pem())?;
    Ok((authority, key))
}

/// Has it sign a certificate for 127.0.0.1, in `folder`.
fn sign((authority, key): &(Certificate, KeyPair), folder: &Path) -> Result<()> {
    let own = KeyPair::generate()?;
    let signed = CertificateParams::new(vec!["127.0.0.1".to_owned()])?.signed_by(&own, authority, key)?;
    for (name, pem) in [("node.key", own.serialize_pem()), ("node.pem", signed.pem())] {
        let new = folder.join("new");
        std::fs::write(&new, pem)?;
        std::fs::set_permissions(&new, std::fs::Permissions::from_mode(0o600))?;
        std::fs::rename(new, folder.join(name))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_keeps_address_key_and_authority_of_a_node_that_speaks_https() -> Result<()> {
    let here = tempfile::tempdir()?;
    let path = |name: &str| here.path().join(name).display().to_string();
    let ours = authority(&here.path().join("ca.pem"))?;
    sign(&ours, here.path())?;
    let (chain, key) = (path("node.pem"), path("node.key"));
    let tls = [("TLS_CERT_FILE", chain.as_str()), ("TLS_KEY_FILE", key.as_str())];
    let mut cluster = Cluster::start_with(0, &[&GUARDED[..], &tls].concat()).await?;
    let node = cluster.add()?;
    let url = node.url().replace("http://", "https://");
    let run = |code: i32, args: &[&str], input: &str| -> Result<Output> {
        let mut command = user(node, here.path()).command(args);
        command.env_remove("KEPLER_URL").env("XDG_CONFIG_HOME", here.path().join("config"));
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        child.stdin.take().context("piped")?.write_all(input.as_bytes())?;
        let out = child.wait_with_output()?;
        let said = text(&out.stderr);
        ensure!(out.status.code() == Some(code), "kepler {args:?}: {} {said}", out.status);
        Ok(out)
    };
    let to_it = ["--url", &url, "--token", API_TOKEN, "--ca-file", "ca.pem"];
    eventually("it answers by https", async || run(0, &[&to_it[..], &["du"]].concat(), "").is_ok())
        .await
        .inspect_err(|_| println!("{}", node.log()))?;

    // Each refusal says what to do.
    for (url, advice) in [
        (url.as_str(), "--ca-file"),
        (&node.url(), "https://"),
        (&url.replace("127.0.0.1", "localhost"), "an address that the certificate lists"),
    ] {
        let with = ["--ca-file", "ca.pem", "--token", API_TOKEN, "--url", url, "ls"];
        let args = if advice == "--ca-file" { &with[2..] } else { &with[..] };
        let out = run(1, args, "")?;
        ensure!(text(&out.stderr).contains(advice), "{url}: {}", text(&out.stderr));
    }

    run(1, &["login", "--ca-file", "ca.pem", &url], "a-wrong-token-of-some-length\n")?;
    let kept = here.path().join("config/kepler/login.json");
    ensure!(!kept.exists(), "what no node takes is not kept");
    let out = run(0, &["login", "--ca-file", "ca.pem", &url], &format!("{API_TOKEN}\n"))?;
    ensure!(
        text(&out.stdout).contains("as root, with permission to administer everything"),
        "{}",
        text(&out.stdout)
    );
    ensure!(std::fs::metadata(&kept)?.permissions().mode() & 0o777 == 0o600);
    std::fs::write(here.path().join("f"), "by https")?;
    run(0, &["put", "f"], "")?;
    ensure!(run(0, &["cat", "f"], "")?.stdout == b"by https");
    let shared = run(0, &["share", "f"], "")?;
    ensure!(text(&shared.stdout).starts_with(&format!("{url}/share#KL")), "{}", text(&shared.stdout));
    run(1, &["--token", "another-token-of-some-length", "cat", "f"], "")?;

    // Another authority signs from now on.
    let theirs = authority(&here.path().join("new-ca.pem"))?;
    sign(&theirs, here.path())?;
    eventually("the new certificate is shown", async || {
        run(0, &["--ca-file", "new-ca.pem", "cat", "f"], "").is_ok()
    })
    .await?;
    run(1, &["cat", "f"], "")?;
    run(0, &["logout"], "")?;
    ensure!(!kept.exists());
    Ok(())
}
