//! The words for a machine that runs, but is slow, unfit or fenced, and what to do about it.

use kepler_api::{MachineState, Remedy};
use kepler_types::fitness::Fitness;
use kepler_types::node_id::NodeId;

use super::SummaryFacts;
use super::machines::{MOST_NAMED, Machines};

/// For example `attic's disk does not answer.`, for each machine that is not fit.
pub(super) fn sentences(facts: &SummaryFacts<'_>, machines: &Machines) -> Vec<String> {
    let sentence = |id: NodeId| match facts.view.fitness(&id) {
        _ if facts.view.is_fenced(&id) => Some(format!("{id} needs an upgrade.")),
        Fitness::Fit => None,
        Fitness::SlowDisk => Some(format!("{id}'s disk is slow.")),
        Fitness::SlowLinks => Some(format!("{id}'s network is slow.")),
        Fitness::HungDisk => Some(format!("{id}'s disk does not answer.")),
        Fitness::CutOff => Some(format!("{id} cannot reach the other machines.")),
    };
    let sentences: Vec<String> = machines.all.iter().filter_map(|machine| sentence(machine.id)).collect();
    if sentences.len() <= MOST_NAMED {
        return sentences;
    }
    vec![format!("{} of {} machines do not work well.", sentences.len(), machines.all.len())]
}

pub(super) fn remedies(facts: &SummaryFacts<'_>, machines: &Machines) -> Vec<Remedy> {
    let remedy = |id: NodeId| {
        let (action, text) = match facts.view.fitness(&id) {
            _ if facts.view.is_fenced(&id) => ("upgrade-machine", format!("Upgrade KeplerFS on {id}.")),
            // A slow disk is a problem of health, with a remedy of its own.
            Fitness::Fit | Fitness::SlowDisk => return None,
            Fitness::SlowLinks => ("check-network", format!("Check the cable or the Wi-Fi of {id}.")),
            Fitness::HungDisk => ("restart-machine", format!("Restart or unplug {id}.")),
            Fitness::CutOff => ("check-network", format!("Check the firewall and the network of {id}.")),
        };
        Some(Remedy::new(action, text).about(id.as_str()))
    };
    let mut remedies: Vec<Remedy> = machines.all.iter().filter_map(|machine| remedy(machine.id)).collect();
    if reaches_no_other(facts, machines) {
        let text = format!("Check the network of {} first: it reaches no other machine.", facts.me);
        remedies.push(Remedy::new("check-network", text).about(facts.me.as_str()));
    }
    remedies
}

/// Whether several machines have fallen silent, and only this one is left. One fault here is then likelier than several there.
fn reaches_no_other(facts: &SummaryFacts<'_>, machines: &Machines) -> bool {
    let mut others = machines.all.iter().filter(|machine| machine.id != facts.me);
    machines.all.len() > 2 && others.all(|machine| machine.state == MachineState::Unreachable)
}
