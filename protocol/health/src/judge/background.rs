//! Problems with work that no client waits for: background tasks and the delivery of alerts.

use std::collections::{BTreeMap, BTreeSet};

use kepler_api::{FailingAlert, HealthProblem, NodeHealth, TaskState, TaskStatus};
use kepler_types::node_id::NodeId;

use super::{Findings, listed};
use crate::problem::{MemberPart, Problem};

pub(super) fn report(nodes: &[NodeHealth], findings: &mut Findings) {
    let mut alerts = BTreeMap::<&str, (&FailingAlert, BTreeSet<NodeId>)>::new();
    for node in nodes {
        findings.extend(node.tasks.iter().filter_map(|status| task(node.node, status)));
        for alert in &node.failing_alerts {
            let (_, senders) = alerts.entry(&alert.id).or_insert((alert, BTreeSet::new()));
            senders.insert(node.node);
        }
    }
    findings.extend(alerts.values().map(|(alert, senders)| undelivered(alert, senders)));
}

fn task(node: NodeId, status: &TaskStatus) -> Option<HealthProblem> {
    let problem = |state: &str| {
        let text = format!("the task {} on {node} {state}", status.name);
        Problem::Task(MemberPart::new(node, &status.name)).report(text).remedy("see `kepler tasks`")
    };
    match (status.state, &status.last_error) {
        (TaskState::Ok | TaskState::Retrying, _) => None,
        (TaskState::Failing, Some(error)) => Some(problem("keeps failing").caused_by(error)),
        (TaskState::Failing, None) => Some(problem("keeps failing")),
        (TaskState::Overdue, _) => Some(problem("is overdue")),
    }
}

fn undelivered(alert: &FailingAlert, senders: &BTreeSet<NodeId>) -> HealthProblem {
    let FailingAlert { id, server, error } = alert;
    let text = format!("{} cannot deliver the alert {id}", listed(senders));
    Problem::AlertFailing(id.clone())
        .report(text)
        .caused_by(&format!("{server}: {error}"))
        .remedy(format!("check the receiver with `kepler alert test {id}`, or remove the alert"))
}
