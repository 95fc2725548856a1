//! What must be said of each problem, and the entry of the API that follows from it.

use kepler_api::{Health, HealthProblem, HealthStatus, Remedy};
use kepler_types::node_id::NodeId;

use super::Problem;
use super::proof::Proof;

/// How much a problem usually matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Weight {
    /// No fault. Only the details of health show it.
    Note,
    /// No fault, but the summary and the alerts name it.
    AnnouncedNote,
    Degraded,
    AtRisk,
    Unavailable,
}

/// When the summary's answers already say what a problem means for the owner, so that it is not listed beside them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    Never,
    Always,
    /// While the summary names this machine as away or restored.
    WhileAway(NodeId),
    WhileAnyIsAway,
    WhileComparisonIsShort,
}

/// What a problem means. Without the optional parts, it is listed in the judge's words.
#[derive(Clone, Debug)]
pub struct Meaning {
    weight: Weight,
    /// A page of `docs/guide` and its anchor. The web UI takes it from the table in `docs/reference/ALERTS.md`.
    pub guide: &'static str,
    pub(super) proof: Proof,
    /// While one of these lasts, health may not show this problem.
    pub(super) hidden_by: Vec<Problem>,
    pub coverage: Coverage,
    plain: Option<&'static str>,
    plain_if_unavailable: Option<&'static str>,
    /// What the summary advises.
    pub remedy: Option<Remedy>,
}

impl Meaning {
    pub(super) const fn new(weight: Weight, guide: &'static str, proof: Proof) -> Self {
        Self {
            weight,
            guide,
            proof,
            hidden_by: Vec::new(),
            coverage: Coverage::Never,
            plain: None,
            plain_if_unavailable: None,
            remedy: None,
        }
    }

    pub(super) fn hidden_by(self, problems: impl Into<Vec<Problem>>) -> Self {
        Self { hidden_by: problems.into(), ..self }
    }

    pub(super) fn covered(self, coverage: Coverage) -> Self {
        Self { coverage, ..self }
    }

    pub(super) fn plain(self, text: &'static str) -> Self {
        Self { plain: Some(text), ..self }
    }

    pub(super) fn plain_if_unavailable(self, text: &'static str) -> Self {
        Self { plain_if_unavailable: Some(text), ..self }
    }

    pub(super) fn remedy(self, remedy: Remedy) -> Self {
        Self { remedy: Some(remedy), ..self }
    }

    /// The words that an alert uses in place of the judge's, if the summary explains the problem.
    pub fn plain_text(&self, severity: HealthStatus) -> Option<&'static str> {
        self.plain_if_unavailable.filter(|_| severity == HealthStatus::Unavailable).or(self.plain)
    }
}

impl Problem {
    /// The problem behind an entry of the API; `None` for one of a later release.
    pub fn of(entry: &HealthProblem) -> Option<Self> {
        Self::parse(&entry.id())
    }

    /// The entry for a sighting that `text` describes.
    pub fn report(&self, text: impl Into<String>) -> HealthProblem {
        let severity = match self.meaning().weight {
            Weight::Note | Weight::AnnouncedNote => HealthStatus::Ok,
            Weight::Degraded => HealthStatus::Degraded,
            Weight::AtRisk => HealthStatus::AtRisk,
            Weight::Unavailable => HealthStatus::Unavailable,
        };
        self.report_as(severity, text)
    }

    /// The same, for a sighting whose facts make it better or worse than usual.
    pub fn report_as(&self, severity: HealthStatus, text: impl Into<String>) -> HealthProblem {
        let id = self.id();
        let mut entry = HealthProblem::new(id.kind, severity, text).about(id.subject);
        entry.node = self.node();
        entry
    }

    /// Whether `entry` is a sighting of it.
    pub fn is(&self, entry: &HealthProblem) -> bool {
        self.id() == entry.id()
    }

    /// Whether `health` lists it.
    pub fn is_in(&self, health: &Health) -> bool {
        let id = self.id();
        health.problems.iter().any(|entry| entry.kind == id.kind && entry.subject == id.subject)
    }
}

/// Whether the owner is told of it.
pub fn needs_attention(entry: &HealthProblem) -> bool {
    entry.is_fault()
        || Problem::of(entry).is_some_and(|problem| problem.meaning().weight == Weight::AnnouncedNote)
}
