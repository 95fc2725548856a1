//! What a restore does with one name.
//!
//! A restore replaces or deletes only the versions that it has read, so a file that is written meanwhile stays. A name
//! that is already as wanted needs no change, so a restore can be repeated on any node after any failure.

use std::time::Duration;

use kepler_api::RestoreAction;
use kepler_catalog::command::Precondition;
use kepler_types::name::Name;
use kepler_types::version::{Dot, Version, head};

use super::as_of::{State, is_same_file};
use crate::procedure::{Call, Calls, ErrorKind, Failure, Procedure, Stop};

/// Attempts at a name for which too few replicas answer.
const ATTEMPTS: u32 = 3;

/// The time for a copy, which may have to outwait the reservation of a node that has died.
const COPY_WITHIN: Duration = Duration::from_secs(30);

/// What a copy may take longer for each chunk.
const COPY_PER_CHUNK: Duration = Duration::from_millis(20);

/// Gives one name an earlier content, or deletes it.
#[derive(Debug)]
pub struct Change {
    name: Name,
    action: RestoreAction,
    /// The version that is restored, or the head that is deleted.
    version: Version,
    /// The versions that may still be ended. A write replaces only the head, and a delete ends conflicts too.
    replaceable: Vec<Dot>,
}

impl Change {
    /// The change that takes `name` from its `live` versions to `wanted`; `None` if it needs none.
    pub fn plan(name: Name, live: &[Version], wanted: Option<&Version>) -> Option<Self> {
        let (action, version, replaceable) = match (head(live), wanted) {
            (None, None) => return None,
            (Some(head), Some(wanted)) if is_same_file(head, wanted) => return None,
            (None, Some(wanted)) => (RestoreAction::Create, wanted, Vec::new()),
            (Some(head), Some(wanted)) => (RestoreAction::Replace, wanted, vec![head.dot]),
            (Some(head), None) => (RestoreAction::Delete, head, live.iter().map(|v| v.dot).collect()),
        };
        Some(Self { name, action, version: version.clone(), replaceable })
    }

    /// The change that takes `name` to an earlier `state`. It deletes only a name that provably had no file.
    pub fn plan_for(name: Name, live: &[Version], state: &State) -> Option<Self> {
        Self::plan(name, live, state.version.as_ref())
            .filter(|_| state.version.is_some() || state.is_absent())
    }

    /// The change that puts `wanted` under another `name`, where nothing may be replaced.
    ///
    /// # Errors
    /// A different file has that name.
    pub fn plan_elsewhere(name: Name, live: &[Version], wanted: &Version) -> Result<Option<Self>, Failure> {
        match Self::plan(name, live, Some(wanted)) {
            // The folder is there, with a mode and time of its own.
            Some(change) if change.action == RestoreAction::Replace && change.name.is_folder() => Ok(None),
            Some(change) if change.action == RestoreAction::Replace => Err(Failure::Exists(change.name)),
            change => Ok(change),
        }
    }

    pub const fn name(&self) -> &Name {
        &self.name
    }

    pub const fn action(&self) -> RestoreAction {
        self.action
    }

    /// The version that is restored, or the head that is deleted.
    pub const fn version(&self) -> &Version {
        &self.version
    }

    fn write(&self) -> Call {
        let name = self.name.clone();
        let replaced = self.replaceable.last().copied();
        if self.action == RestoreAction::Delete {
            return Call::Delete { name, version: replaced, precondition: Precondition::None };
        }
        let chunks = self.version.content.as_ref().map_or(0, |content| content.chunks);
        Call::Copy {
            version: Box::new(self.version.clone()),
            to: name,
            precondition: replaced.map_or(Precondition::Absent, Precondition::Head),
            within: COPY_WITHIN + COPY_PER_CHUNK * u32::try_from(chunks).unwrap_or(u32::MAX),
        }
    }

    pub fn apply(mut self) -> Procedure<()> {
        Procedure::new(async move |calls| {
            let mut attempts = 1;
            let mut result = calls.perform(self.write()).await.map(drop);
            loop {
                result = match result {
                    Ok(()) => {
                        self.replaceable.pop();
                        if self.replaceable.is_empty() {
                            return Ok(());
                        }
                        calls
                            .leave(Some(format!("{} still has some of its conflicting versions", self.name)));
                        calls.perform(self.write()).await.map(drop)
                    }
                    Err(Stop::Call(kind)) if kind != ErrorKind::Other && attempts < ATTEMPTS => {
                        attempts += 1;
                        match self.is_still_needed(&calls).await {
                            Ok(true) => calls.perform(self.write()).await.map(drop),
                            Ok(false) => return Ok(()),
                            Err(stop) => Err(stop),
                        }
                    }
                    Err(stop) => return Err(stop),
                };
            }
        })
    }

    /// Reads the name again after a write that failed or has an unknown outcome.
    async fn is_still_needed(&mut self, calls: &Calls) -> Result<bool, Stop> {
        let mut live = calls.perform(Call::Read(self.name.clone())).await?.into_versions();
        live.retain(|version| !version.is_tombstone());
        let wanted = (self.action != RestoreAction::Delete).then_some(&self.version);
        let Some(rest) = Self::plan(self.name.clone(), &live, wanted) else { return Ok(false) };
        if rest.action != self.action || !rest.replaceable.iter().all(|dot| self.replaceable.contains(dot)) {
            return Err(Failure::Changed(self.name.clone()).into());
        }
        self.replaceable = rest.replaceable;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::time::Instant;

    use super::*;
    use crate::history::as_of::Doubt;
    use crate::history::as_of::tests::version;
    use crate::history::tests::world::Error;
    use crate::procedure::{Reply, Step};

    fn name() -> Name {
        "a".parse().unwrap()
    }

    fn describe(call: &Call) -> String {
        match call {
            Call::Copy { precondition: Precondition::Head(dot), .. } => format!("replace {}", dot.sequence),
            Call::Copy { precondition: Precondition::Absent, .. } => "create".to_owned(),
            Call::Delete { version: Some(dot), .. } => format!("delete {}", dot.sequence),
            Call::Read(_) => "read".to_owned(),
            other => panic!("{other:?} could end a version that was not read"),
        }
    }

    /// Restores the text `wanted` over `live`, and returns the calls that were answered with `replies`.
    fn run(
        live: &[Version],
        wanted: Option<&str>,
        replies: Vec<Result<Reply, ErrorKind>>,
    ) -> Result<String, Error> {
        let mut change =
            Change::plan(name(), live, wanted.map(|text| version(1, text)).as_ref()).unwrap().apply();
        let mut calls = Vec::new();
        for reply in std::iter::once(Ok(Reply::Done)).chain(replies) {
            match change.resume(Instant::ZERO, reply.map_err(Error::Call))? {
                Step::Call(call) => calls.push(describe(&call)),
                Step::Done(()) => return Ok(calls.join(", ")),
            }
        }
        panic!("unfinished after {calls:?}")
    }

    fn found(live: &[Version]) -> Result<Reply, ErrorKind> {
        Ok(Reply::Versions(live.to_vec()))
    }

    #[test]
    fn each_write_names_the_version_that_it_ends() {
        let done = || Ok(Reply::Done);
        let conflicted = [version(5, "x"), version(6, "y")];
        assert_eq!(run(&[], Some("old"), vec![done()]).unwrap(), "create");
        assert_eq!(run(&conflicted, Some("old"), vec![done()]).unwrap(), "replace 6");
        assert_eq!(run(&conflicted, None, vec![done(), done()]).unwrap(), "delete 6, delete 5");
        assert!(Change::plan(name(), &[version(5, "old")], Some(&version(1, "old"))).is_none());
        assert!(Change::plan(name(), &[], None).is_none());
    }

    #[test]
    fn a_file_that_changes_meanwhile_is_left_alone() {
        let (read, newer) = ([version(5, "x")], [version(7, "newer")]);
        for (live, wanted, error, then) in [
            (&[][..], Some("old"), ErrorKind::PreconditionFailed, &newer[..]),
            (&read, Some("old"), ErrorKind::PreconditionFailed, &newer),
            (&read, Some("old"), ErrorKind::Unknown, &[]),
            (&read, None, ErrorKind::NotFound, &newer),
        ] {
            assert_eq!(
                run(live, wanted, vec![Err(error), found(then)]),
                Err(Failure::Changed(name()).into())
            );
        }
    }

    #[test]
    fn a_write_is_repeated_only_if_it_did_not_happen() {
        let read = [version(5, "x")];
        let happened = vec![Err(ErrorKind::Unknown), found(&[version(7, "old")])];
        assert_eq!(run(&read, Some("old"), happened).unwrap(), "replace 5, read");
        let lost = vec![Err(ErrorKind::Unknown), found(&read), Ok(Reply::Done)];
        assert_eq!(run(&read, Some("old"), lost).unwrap(), "replace 5, read, replace 5");
        let down = (0..ATTEMPTS).map(|_| Err(ErrorKind::Unavailable)).collect();
        assert_eq!(run(&read, Some("old"), down), Err(Error::Call(ErrorKind::Unavailable)));
        let cut_off = [ErrorKind::Unknown, ErrorKind::Unavailable, ErrorKind::Unavailable].map(Err).to_vec();
        assert!(
            matches!(run(&read, Some("old"), cut_off), Err(Error::Unfinished(_))),
            "the write may surface"
        );
    }

    #[test]
    fn a_file_is_deleted_only_if_history_proves_that_it_is_newer() {
        let plan = |doubt| Change::plan_for(name(), &[version(5, "x")], &State { version: None, doubt });
        assert_eq!(plan(None).map(|change| change.action()), Some(RestoreAction::Delete));
        assert!(plan(Some(Doubt::Forgotten)).is_none());
    }

    #[test]
    fn under_another_name_nothing_is_replaced() {
        let plan = |name: &str, live: &[Version]| {
            let change = Change::plan_elsewhere(name.parse().unwrap(), live, &version(1, "old"));
            change.map(|change| change.map(|change| change.action()))
        };
        assert_eq!(plan("a", &[]), Ok(Some(RestoreAction::Create)));
        assert_eq!(plan("a", &[version(5, "old")]), Ok(None));
        assert_eq!(plan("a", &[version(5, "x")]), Err(Failure::Exists(name())));
        assert_eq!(plan("a/", &[version(5, "x")]), Ok(None));
    }
}
