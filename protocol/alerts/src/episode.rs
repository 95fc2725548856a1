//! How long one problem has lasted, or has been gone, by one node's checks.

use std::time::Duration;

use kepler_api::{HealthProblem, ProblemKind};
use kepler_types::time::Instant;

use crate::records::Severity;

/// One problem, from its first sighting until it is forgotten.
#[derive(Debug)]
pub struct Episode {
    /// Its last sighting; `None` if this node knows it only from a notice.
    pub problem: Option<HealthProblem>,
    /// Since when it is known to be gone; `None` while it is present.
    pub gone_since: Option<Instant>,
    /// Whether it was gone for a while and came back.
    pub has_flapped: bool,
    /// Since when the receiver is owed a message about it.
    pub owed_since: Option<Instant>,
    /// Whether only checks without a majority speak for it.
    pub is_doubtful: bool,
    /// The notices that stood at the last check.
    pub notices: Vec<u64>,
    /// For each severity, how long the problem was at least that bad, less half the time that it was not. So a problem
    /// that is present over a third of the time gets announced, and an occasional blip does not.
    lasted: [Duration; Severity::ALL.len()],
}

impl Episode {
    pub const fn new(now: Instant) -> Self {
        Self {
            problem: None,
            gone_since: Some(now),
            has_flapped: false,
            owed_since: None,
            is_doubtful: false,
            notices: Vec::new(),
            lasted: [Duration::ZERO; Severity::ALL.len()],
        }
    }

    /// Notes a check that found the problem, `elapsed` after the one before. Time beyond `enough` is not counted.
    pub fn seen(&mut self, problem: &HealthProblem, elapsed: Duration, enough: Duration) {
        let severity = Severity::of(problem.severity);
        // The first sighting at a severity says nothing about the time before it.
        let before = self.problem.as_ref().map(|before| Severity::of(before.severity));
        for (lasted, level) in self.lasted.iter_mut().zip(Severity::ALL) {
            if level > severity {
                *lasted = lasted.saturating_sub(elapsed / 2);
            } else if Some(level) <= before {
                *lasted = (*lasted + elapsed).min(enough);
            }
        }
        self.problem = Some(problem.clone());
        self.gone_since = None;
    }

    /// Notes a check that did not find it.
    pub fn missed(&mut self, now: Instant, elapsed: Duration) {
        for lasted in &mut self.lasted {
            *lasted = lasted.saturating_sub(elapsed / 2);
        }
        self.gone_since.get_or_insert(now);
    }

    /// The problem, if the last check found it.
    pub fn present(&self) -> Option<&HealthProblem> {
        if self.gone_since.is_none() { self.problem.as_ref() } else { None }
    }

    pub fn gone_for(&self, now: Instant) -> Option<Duration> {
        self.gone_since.map(|since| now.since(since))
    }

    /// The worst severity that it has now, and has had for `time`.
    pub fn severity_for(&self, time: Duration) -> Option<Severity> {
        let problem = self.present()?;
        let current = Severity::of(problem.severity);
        // Corruption is a finding, not a state that may pass. A restart would also forget it.
        if problem.kind == ProblemKind::CORRUPTION {
            return Some(current);
        }
        let lasting = Severity::ALL.into_iter().zip(self.lasted).filter(|(_, lasted)| *lasted >= time);
        lasting.map(|(level, _)| level.min(current)).max()
    }

    /// Whether no past sighting counts any more.
    pub fn is_spent(&self) -> bool {
        self.lasted.iter().all(Duration::is_zero)
    }
}
