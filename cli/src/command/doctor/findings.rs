//! What `kepler doctor` reports.

use kepler_protocol::node_id::NodeId;
use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Ok,
    /// Something could not be checked, or may be intended.
    Note,
    Warning,
    Problem,
}

#[derive(Serialize)]
pub struct Check {
    pub name: &'static str,
    /// The severity of its worst finding.
    pub status: Severity,
    pub findings: Vec<Finding>,
}

impl Check {
    pub fn new(name: &'static str, findings: Vec<Finding>) -> Self {
        let status = findings.iter().map(|finding| finding.severity).max().unwrap_or(Severity::Ok);
        Self { name, status, findings }
    }
}

/// Something that is wrong, and what to do about it.
#[derive(Clone, Serialize)]
pub struct Finding {
    pub severity: Severity,
    pub nodes: Vec<NodeId>,
    pub problem: String,
    pub fix: String,
}

/// A finding about these members.
pub fn finding(severity: Severity, nodes: &[NodeId], problem: String, fix: impl Into<String>) -> Finding {
    Finding { severity, nodes: nodes.to_vec(), problem, fix: fix.into() }
}
