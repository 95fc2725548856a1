//! Random sequences of changes through HTTP, S3 and WebDAV. After each step, every credential ever made is probed.
//!
//! The judge is `model` with `history` and `rules`. They are written from the manual, and import nothing of the product. If they disagree
//! with the product, the manual decides which is wrong.

mod generator;
mod history;
mod model;
mod probes;
mod requests;
mod rules;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use kepler_testkit::effort::{find_seed, seeds};
use kepler_types::planted::{Bug, Bugs};

use self::generator::Generator;
use self::model::{Kind, Model};
use self::requests::Store;
use self::rules::Step;

/// How long a mismatch may last. The manual allows about a second, and any process can stall for three.
const GRACE: Duration = Duration::from_secs(4);

#[test]
fn every_credential_has_exactly_its_rights_after_each_step() {
    for seed in seeds(10, 1) {
        run(seed, 1).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

mod scenarios {
    use super::*;

    #[test]
    fn every_credential_has_exactly_its_rights_in_long_sequences() {
        for seed in seeds(40, 1) {
            run(seed, 2).unwrap_or_else(|failure| panic!("{failure}"));
        }
    }

    #[test]
    fn the_sequences_find_each_planted_bug() {
        for (bug, known_seed, symptom) in [
            (Bug::EmptySelectionInherits, 2, "Selection"),
            (Bug::LinkGoesByName, 19, "Link"),
            (Bug::DeletedFolderKeepsMembers, 1, "Trash"),
        ] {
            let _planted = Bugs::from([bug]).plant();
            let has_symptom = |failure: &String| failure.lines().next().unwrap().contains(symptom);
            find_seed(bug, known_seed, 20, |seed| run(seed, 1).err().filter(has_symptom));
        }
    }
}

/// Runs one sequence on a new node, with every kind of step at least `rounds` times.
fn run(seed: u64, rounds: usize) -> Result<(), String> {
    // Bugs are planted in one thread, and all tasks of the node end with the runtime.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut steps = Vec::new();
    runtime.block_on(play(seed, rounds, &mut steps)).map_err(|mismatch| {
        format!("seed {seed}, step {}: {mismatch}\nThe steps so far:\n{}", steps.len(), steps.join("\n"))
    })
}

async fn play(seed: u64, rounds: usize, steps: &mut Vec<String>) -> Result<(), String> {
    let mut store = Store::start().await;
    let mut model = Model::new();
    let mut generator = Generator::new(seed, rounds);
    let mut rng = fastrand::Rng::with_seed(seed);
    while let Some(step) = generator.next(&model) {
        steps.push(format!(
            "{:3} #{} by {:?}: {:?}",
            steps.len() + 1,
            step.actor,
            step.protocol,
            step.action
        ));
        let known = model.credentials.len();
        let outcome = if take_step(&mut store, &model, &step).await? {
            model.apply(&step);
            generator.record_success();
            if model.credentials.len() > known { format!(" = #{known}") } else { String::new() }
        } else {
            " (refused)".to_owned()
        };
        steps.last_mut().unwrap().push_str(&outcome);

        for (id, probe) in probes::choose(&model, &mut rng) {
            let deadline = Instant::now() + GRACE;
            while let Err(mismatch) = probe.check(&store, &model, id).await {
                if !may_retry(deadline).await {
                    let credential = &model.credentials[id];
                    return Err(format!(
                        "{:?} #{id}, {probe:?}: {mismatch}\n{credential:?}",
                        credential.kind
                    ));
                }
            }
        }
    }
    let kinds: BTreeSet<Kind> = model.credentials.iter().map(|credential| credential.kind).collect();
    assert_eq!(kinds, Kind::ALL.into(), "seed {seed} lacks a kind of credential");
    println!("seed {seed}: {} steps, {} credentials", steps.len(), model.credentials.len());
    Ok(())
}

/// Returns whether the store has accepted the step.
async fn take_step(store: &mut Store, model: &Model, step: &Step) -> Result<bool, String> {
    let verdict = model.allows(step);
    let deadline = Instant::now() + GRACE;
    loop {
        match store.perform(step).await? {
            Ok(()) if verdict.admits(true) => return Ok(true),
            Ok(()) => return Err("the step was accepted".to_owned()),
            Err(_) if verdict.admits(false) => return Ok(false),
            Err(_) if may_retry(deadline).await => {}
            Err(refusal) => return Err(format!("the step was refused: {refusal}")),
        }
    }
}

async fn may_retry(deadline: Instant) -> bool {
    tokio::time::sleep(Duration::from_millis(50)).await;
    Instant::now() < deadline
}
