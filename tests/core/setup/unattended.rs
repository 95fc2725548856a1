//! The manual's unattended set-up, and what a playbook learns from `init`, `health` and `stop`.

use anyhow::{Context as _, Result, ensure};
use kepler_tests::homes::{Homes, Router};
use kepler_tests::machine::Machine;
use kepler_tests::programs::demand;
use kepler_tests::repository::read;
use serde_json::Value;

/// What a second run must leave as it is.
const STATE: &str = "cat $ENV kepler.token; kepler key list --json | jq -r '.[].id'; kepler user list --json | jq -r '.users[].name'; \
                     kepler quota --json; kepler ls -rl --json";

#[test]
fn the_unattended_set_up_changes_nothing_when_it_is_repeated() -> Result<()> {
    demand("jq")?;
    demand("curl")?;
    let page = read("docs/guide/UNATTENDED.md")?;
    let blocks = page.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let [found, join, configure, change] = blocks.collect::<Vec<_>>()[..] else {
        anyhow::bail!("the page has other blocks");
    };
    let homes = Homes::new(&[Router::None; 2])?;
    let [first, second] = Machine::all(&homes)?;
    let has_changed = |machine: &Machine, script| -> Result<bool> {
        let said = machine.shell(script)?;
        let report: Value = serde_json::from_str(said.lines().next().context("no output")?)?;
        report["changed"].as_bool().context(said)
    };
    let mut states = Vec::new();
    for is_first_run in [true, false] {
        ensure!(has_changed(&first, found)? == is_first_run);
        std::fs::copy(first.path("invitation"), second.path("invitation"))?;
        ensure!(has_changed(&second, join)? == is_first_run);
        first.shell(configure)?;
        ensure!(has_changed(&second, change)? == is_first_run);
        states.push(first.shell(STATE)?);
    }
    ensure!(states[0] == states[1], "{states:?}");
    let metrics = first
        .shell(r#"curl -fsS -H "Authorization: Bearer $(cat kepler.token)" http://127.0.0.1:3000/metrics"#)?;
    ensure!(metrics.contains("kepler_quota_limit_bytes{"), "{metrics}");

    let said = second.shell("kepler stop 2>&1")?;
    ensure!(
        said.contains("warning: with 1 of 2 machines off") && said.contains("stopped the node"),
        "{said}"
    );
    first.fails(5, "not ok after 1 second", &["health", "--watch", "--timeout", "1s"])?;
    first.run(&["stop"])?;
    first.fails(5, "not ok after 1 second", &["health", "--watch", "--timeout", "1s"])
}
