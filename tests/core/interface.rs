//! Scripts written for a release keep working: its flags, variables, routes, JSON fields, metrics and exit codes stay.
//!
//! `tests/vectors/interface.txt` lists what releases have offered, one fact a line. The programs may offer more.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, Node, binary};
use kepler_tests::waits::eventually;
use serde_json::Value;

type Facts = BTreeSet<String>;

/// Run in this order with `--json`, in a folder that holds the files `a` and `tree/b`.
const CALLS: [&str; 30] = [
    "put a d/a",
    "put a d/a --no-clobber",
    "put absent d/x",
    "put -r tree d/tree",
    "append a d/a",
    "get d/a copy",
    "get absent none",
    "ls -r d",
    "ls absent",
    "ls --no-such-flag",
    "ls --url http://127.0.0.1:1",
    "stat d/a",
    "locate d/a",
    "du d",
    "find d",
    "cp d/a d/b",
    "mv d/b d/c",
    "mkdir d/new",
    "mkdir d/new",
    "sync tree kepler:synced",
    "quota d 1GB",
    "share d/a",
    "key create --read d/",
    "key list",
    "key generate",
    "cluster members",
    "verify",
    "rm d/c",
    "rm d/c",
    "rm -r d",
];

/// The flags and variables in the help of a command and its subcommands.
fn options(command: &[&str], facts: &mut Facts) -> Result<()> {
    let out = Command::new(binary(command[0])).args(&command[1..]).arg("--help").output()?;
    let (help, name) = (String::from_utf8(out.stdout)?, command.join(" "));
    for line in help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --")) {
        let flags = line
            .split([' ', ',', '=', '['])
            .filter(|word| !word.is_empty())
            .take_while(|word| word.starts_with('-'));
        facts.extend(flags.map(|flag| format!("flag {name} {}", flag.trim_end_matches('.'))));
    }
    let variables = help.split("[env:").skip(1).filter_map(|rest| rest.trim_start().split([']', '=']).next());
    facts.extend(variables.map(|variable| format!("variable {} {variable}", command[0])));
    let verbs = help
        .split("ommands:\n")
        .skip(1)
        .flat_map(|section| section.lines().map_while(|line| line.strip_prefix("  ")));
    // `kepler node` passes its arguments to kepler-node.
    for verb in
        verbs.filter_map(|line| line.split(' ').next()).filter(|verb| !["", "help", "node"].contains(verb))
    {
        options(&[command, &[verb]].concat(), facts)?;
    }
    Ok(())
}

/// Routes with their parameters, and the fields of each schema, from the node's OpenAPI document; and its metrics.
async fn http_api(node: &Node, facts: &mut Facts) -> Result<()> {
    fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
        value.as_object().into_iter().flatten()
    }
    let document: Value = node.json("/v1/openapi.json").await?;
    for (path, methods) in members(&document["paths"]) {
        for (method, operation) in members(methods) {
            let route = format!("route {} {path}", method.to_uppercase());
            let parameters = operation["parameters"].as_array().into_iter().flatten();
            facts.extend(
                parameters.filter_map(|parameter| Some(format!("{route} {}", parameter["name"].as_str()?))),
            );
            facts.insert(route);
        }
    }
    for (name, schema) in members(&document["components"]["schemas"]) {
        for variant in schema["oneOf"].as_array().into_iter().flatten().chain([schema]) {
            facts.extend(members(&variant["properties"]).map(|(field, _)| format!("field {name}.{field}")));
        }
    }
    let metrics = node.client().get(format!("{}/metrics", node.url())).send().await?.text().await?;
    facts
        .extend(metrics.lines().filter_map(|line| Some(format!("metric {}", line.strip_prefix("# TYPE ")?))));
    Ok(())
}

/// The exit code of each of [`CALLS`], and the fields of what it prints.
fn calls(node: &Node, facts: &mut Facts) -> Result<()> {
    let folder = tempfile::tempdir()?;
    std::fs::create_dir(folder.path().join("tree"))?;
    for file in ["a", "tree/b"] {
        std::fs::write(folder.path().join(file), file)?;
    }
    for call in CALLS {
        let mut command = Command::new(binary("kepler"));
        command
            .env_clear()
            .env("KEPLER_URL", node.url())
            .env("HOME", folder.path())
            .current_dir(folder.path());
        let out = command.arg("--json").args(call.split(' ')).stdin(Stdio::null()).output()?;
        let call = format!("call {call} => exit {}", out.status.code().unwrap_or(-1));
        for line in String::from_utf8([out.stdout, out.stderr].concat())?.lines() {
            fields(&format!("{call} "), &serde_json::from_str(line)?, facts);
        }
        facts.insert(call);
    }
    Ok(())
}

fn fields(path: &str, value: &Value, facts: &mut Facts) {
    let kind = match value {
        Value::Object(members) => {
            return members.iter().for_each(|(key, value)| fields(&format!("{path}.{key}"), value, facts));
        }
        Value::Array(items) => {
            return items.iter().for_each(|item| fields(&format!("{path}[]"), item, facts));
        }
        Value::Null => return,
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
    };
    facts.insert(format!("{path} {kind}"));
}

/// Whether the fact is a flag that has left the help but is still accepted.
fn is_hidden_flag(fact: &str) -> bool {
    let ["flag", program, arguments @ ..] = &fact.split(' ').collect::<Vec<_>>()[..] else { return false };
    let out = Command::new(binary(program)).args(arguments).arg("--help").output();
    out.is_ok_and(|out| {
        out.status.success() || String::from_utf8_lossy(&out.stderr).contains("a value is required")
    })
}

#[tokio::test]
async fn everything_that_earlier_releases_offered_to_scripts_is_still_there() -> Result<()> {
    let cluster = Cluster::start_with(1, &[("REPLICATION_FACTOR", "1")]).await?;
    let mut facts = Facts::new();
    options(&["kepler"], &mut facts)?;
    options(&["kepler-node"], &mut facts)?;
    calls(&cluster.nodes[0], &mut facts)?;
    http_api(&cluster.nodes[0], &mut facts).await?;

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("vectors/interface.txt");
    let recorded: Facts = std::fs::read_to_string(&path)?.lines().map(str::to_owned).collect();
    if std::env::var_os("RECORD_INTERFACE").is_some() {
        return Ok(std::fs::write(
            path,
            recorded.union(&facts).map(|fact| format!("{fact}\n")).collect::<String>(),
        )?);
    }
    let gone: Vec<&String> = recorded.difference(&facts).filter(|fact| !is_hidden_flag(fact)).collect();
    ensure!(gone.is_empty(), "scripts would miss these: {gone:#?}");
    ensure!(
        recorded.len() > 500 && !is_hidden_flag("flag kepler ls --no-such-flag"),
        "the check is ineffective"
    );
    println!("interface: {} recorded facts hold", recorded.len());
    Ok(())
}

#[tokio::test]
async fn a_later_date_is_not_modified_only_for_a_file_that_never_had_another_version() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    for expected in [304, 200] {
        node.put("f", "content").await?;
        let get = || node.client().get(node.file_url("f"));
        let mut later = None;
        eventually("the node's date is past the write", async || {
            let Ok(answer) = get().send().await else { return false };
            later = answer.headers().get("date").cloned();
            answer.headers().get("last-modified").is_some_and(|modified| Some(modified) != later.as_ref())
        })
        .await?;
        let status =
            get().header("If-Modified-Since", later.context("a Date header")?).send().await?.status();
        ensure!(status == expected, "{status} instead of {expected}");
    }
    Ok(())
}
