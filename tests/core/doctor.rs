//! `kepler doctor` on real clusters with faults.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use anyhow::{Context as _, Result};
use kepler_tests::cluster::{API_TOKEN, CLUSTER_KEY, Cluster, Node, binary};
use kepler_tests::waits::eventually;
use serde_json::Value;

/// The exit code, and the findings of one check.
fn doctor(node: &Node, check: &str) -> Result<(Option<i32>, Vec<Value>)> {
    let out = Command::new(binary("kepler"))
        .args(["doctor", "--json"])
        .envs([("KEPLER_URL", node.url().as_str()), ("KEPLER_TOKEN", API_TOKEN)])
        .output()?;
    let report: Value = serde_json::from_slice(&out.stdout).with_context(|| format!("{out:?}"))?;
    let found = report["checks"].as_array().into_iter().flatten().find(|one| one["name"] == check);
    let findings =
        found.and_then(|check| check["findings"].as_array()).with_context(|| format!("{report}"))?;
    Ok((out.status.code(), findings.clone()))
}

/// Waits until a check fails with a problem that contains `words`, and a fix.
async fn finds(node: &Node, check: &str, words: &str) -> Result<()> {
    let matches = |finding: &Value| {
        finding["problem"].as_str().is_some_and(|problem| problem.contains(words))
            && finding["fix"].as_str().is_some_and(|fix| !fix.is_empty())
    };
    let is_found =
        async || doctor(node, check).is_ok_and(|(code, all)| code == Some(1) && all.iter().any(matches));
    eventually(words, is_found).await.with_context(|| format!("{:?}", doctor(node, check)))
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_finds_a_dead_node_another_token_and_an_expired_certificate() -> Result<()> {
    let mut cluster =
        Cluster::start_with(3, &[("CLUSTER_KEY", CLUSTER_KEY), ("API_TOKEN", API_TOKEN)]).await?;
    for check in ["ports", "peers", "certificates", "tokens", "versions"] {
        let is_clean =
            async || doctor(&cluster.nodes[0], check).is_ok_and(|(_, findings)| findings.is_empty());
        eventually(check, is_clean).await?;
    }
    cluster.nodes[2].kill();
    finds(&cluster.nodes[0], "peers", "node-c does not answer").await?;

    let folder = tempfile::tempdir()?;
    let (key, mut params) =
        (rcgen::KeyPair::generate()?, rcgen::CertificateParams::new(["localhost".to_owned()])?);
    params.not_after = rcgen::date_time_ymd(2020, 1, 2);
    let node = &mut cluster.nodes[2];
    for (setting, pem) in
        [("TLS_CERT_FILE", params.self_signed(&key)?.pem()), ("TLS_KEY_FILE", key.serialize_pem())]
    {
        let path = folder.path().join(setting);
        std::fs::write(&path, pem)?;
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
        node.set(setting, &path.to_string_lossy());
    }
    node.set("API_TOKEN", "a-token-of-this-node-alone");
    node.start()?;
    finds(&cluster.nodes[0], "certificates", "expired at 2020-01-02").await?;
    finds(&cluster.nodes[0], "tokens", "node-c").await
}
