//! What a folder job does with one name.
//!
//! A delete or a move first tries the version that was listed. If that is outdated, the majority refuses the write. Every other
//! attempt reads the name from a majority first, so it is safe after an earlier attempt with an unknown outcome, by this node or
//! by one that died.

use std::sync::Arc;
use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::command::Precondition;
use kepler_catalog::relocation::{Relocation, is_to_copy};
use kepler_catalog::seen::Seen;
use kepler_types::name::{InvalidName, Name};
use kepler_types::version::{Version, head};

use super::{FolderWork, OverwritePolicy};
use crate::history::object_version::is_copy;
use crate::procedure::{Call, Calls, ErrorKind, Failure, ListedName, Procedure, Stop};
use crate::rename::{delete_duplicates, head_without_conflicts};

/// Attempts at a name for which too few replicas answer, and writes to a target that keeps changing.
const ATTEMPTS: u32 = 3;

/// A copy that takes longer is begun anew, because its check of the target is stale by then.
const COPY_WITHIN: Duration = Duration::from_secs(4);

/// What a copy may take longer for each chunk.
const COPY_PER_CHUNK: Duration = Duration::from_millis(5);

/// The part of `work` that concerns a listed name. It touches only versions that are in `seen`.
pub(super) fn change(work: Arc<FolderWork>, seen: Arc<Seen>, listed: ListedName) -> Procedure<()> {
    Procedure::new(async move |calls| {
        let change = Change { calls, work, seen, name: listed.head.name.clone() };
        let mut attempts = ATTEMPTS;
        if let Some(call) = change.without_read(listed) {
            match change.calls.perform(call).await {
                Ok(_) => return Ok(()),
                Err(Stop::Call(ErrorKind::Unavailable | ErrorKind::Unknown)) => attempts -= 1,
                // Only a read shows whether the error concerns a file that is still there.
                Err(_) => {}
            }
        }
        for _ in 1..attempts {
            match change.attempt().await {
                Err(Stop::Call(ErrorKind::Unavailable | ErrorKind::Unknown)) => {}
                result => return result,
            }
        }
        change.attempt().await
    })
}

struct Change {
    calls: Calls,
    work: Arc<FolderWork>,
    seen: Arc<Seen>,
    name: Name,
}

impl Change {
    fn copies(&self) -> bool {
        matches!(*self.work, FolderWork::Copy { .. })
    }

    fn was_seen(&self, version: &Version) -> bool {
        self.seen.contains(&version.dot)
    }

    fn name_in(&self, folder: &Name) -> Result<Name, InvalidName> {
        format!("{folder}{}", &self.name.as_str()[self.work.from().as_str().len()..]).parse()
    }

    /// The one write that changes a name which is still as it was listed; `None` if the name must be read first.
    fn without_read(&self, ListedName { head, has_other_versions }: ListedName) -> Option<Call> {
        // No replica checks the source of a copy, and a target that may be overwritten is often taken.
        if has_other_versions || self.copies() || self.work.existing() == OverwritePolicy::Overwrite {
            return None;
        }
        let Some(folder) = self.work.to() else {
            return Some(Call::Delete {
                name: head.name,
                version: Some(head.dot),
                precondition: Precondition::None,
            });
        };
        let relocation = Relocation::new(&[head], false, Durability::Quorum).ok()?;
        Some(self.write(relocation, self.name_in(folder).ok()?, Precondition::Absent))
    }

    async fn attempt(&self) -> Result<(), Stop> {
        let mut live = self.calls.perform(Call::Read(self.name.clone())).await?.into_versions();
        live.retain(|version| !version.is_tombstone());
        let Some(folder) = self.work.to() else { return self.delete(&live).await };
        // The name was deleted or written since the job began.
        if live.is_empty() || !live.iter().all(|version| self.was_seen(version)) {
            return Ok(());
        }
        let to = self.name_in(folder)?;
        if !self.copies() {
            live = delete_duplicates(&self.calls, live).await?;
        } else if let Some(head) = head_without_conflicts(&live) {
            live = vec![head.clone()];
        }
        let relocation = Relocation::new(&live, false, Durability::Quorum);
        self.transfer(relocation.map_err(|_| Failure::Conflicted(self.name.clone()))?, to).await
    }

    async fn delete(&self, live: &[Version]) -> Result<(), Stop> {
        for Version { dot, .. } in live.iter().rev().filter(|version| self.was_seen(version)) {
            let name = self.name.clone();
            let precondition = Precondition::None;
            self.calls.conditionally(Call::Delete { name, version: Some(*dot), precondition }).await?;
            self.calls.leave(Some(format!("{} still has some of its conflicting versions", self.name)));
        }
        Ok(())
    }

    async fn transfer(&self, relocation: Relocation, to: Name) -> Result<(), Stop> {
        for write in 0..ATTEMPTS {
            // A move usually finds its target free, and its source shows whether it was done before.
            let precondition = match write == 0 && !self.copies() {
                true => Some(Precondition::Absent),
                false => self.read_target(&relocation.version, &to).await?,
            };
            let Some(precondition) = precondition else { return Ok(()) };
            match self.calls.perform(self.write(relocation.clone(), to.clone(), precondition)).await {
                Err(Stop::Call(ErrorKind::PreconditionFailed)) => {}
                // Another client deleted or moved the source since it was read.
                Err(Stop::Call(ErrorKind::NotFound)) => return Ok(()),
                result => return result.map(drop),
            }
        }
        Err(Failure::Exists(to).into())
    }

    /// The precondition under which `source` is written to `to`; `None` if it needs no write.
    async fn read_target(&self, source: &Version, to: &Name) -> Result<Option<Precondition>, Stop> {
        let survivors = self.calls.perform(Call::Read(to.clone())).await?.into_versions();
        let live = || survivors.iter().filter(|version| !version.is_tombstone());
        Ok(match head(&survivors) {
            None if self.copies() && !is_to_copy(&survivors, |dot| self.seen.contains(dot)) => None,
            None => Some(Precondition::Absent),
            Some(there) if to.is_folder() || is_copy(there, source) => {
                (!self.copies()).then_some(Precondition::Head(there.dot))
            }
            Some(_) if self.work.existing() == OverwritePolicy::Keep || !live().all(|v| self.was_seen(v)) => {
                return Err(Failure::Exists(to.clone()).into());
            }
            // A conditional write would leave the target's conflicts behind.
            Some(_) if live().count() > 1 => Some(Precondition::None),
            Some(there) => Some(Precondition::Head(there.dot)),
        })
    }

    fn write(&self, relocation: Relocation, to: Name, precondition: Precondition) -> Call {
        if !self.copies() {
            return Call::Move { relocation: Box::new(relocation), to, precondition };
        }
        let chunks = relocation.version.content.as_ref().map_or(0, |content| content.chunks);
        let within = COPY_WITHIN + COPY_PER_CHUNK * u32::try_from(chunks).unwrap_or(u32::MAX);
        Call::Copy { version: Box::new(relocation.version), to, precondition, within }
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::time::Instant;

    use super::*;
    use crate::history::as_of::tests::version;
    use crate::history::tests::world::{Error, name};
    use crate::procedure::{Reply, Step};

    /// A change with its first call.
    fn begin(work: &FolderWork, has_other_versions: bool) -> (Procedure<()>, Call) {
        let head = Version { name: name("a/file"), ..version(1, "new") };
        let mut change =
            change(Arc::new(work.clone()), Arc::default(), ListedName { head, has_other_versions });
        let Ok(Step::Call(call)) = change.resume::<Error>(Instant::ZERO, Ok(Reply::Done)) else {
            panic!("no call")
        };
        (change, call)
    }

    #[test]
    fn a_listed_name_is_read_only_if_it_has_other_versions_or_its_write_fails() {
        let rename = FolderWork::Move { from: name("a/"), to: name("b/"), existing: OverwritePolicy::Keep };
        for work in [rename, FolderWork::Delete(name("a/"))] {
            assert!(matches!(begin(&work, true).1, Call::Read(_)));
            let after = |result: Result<Reply, Error>| {
                let (mut change, call) = begin(&work, false);
                assert!(matches!(call, Call::Move { .. } | Call::Delete { .. }));
                change.resume(Instant::ZERO, result)
            };
            assert!(matches!(after(Ok(Reply::Done)), Ok(Step::Done(()))));
            for kind in [ErrorKind::NotFound, ErrorKind::PreconditionFailed, ErrorKind::Unknown] {
                assert!(matches!(after(Err(Error::Call(kind))), Ok(Step::Call(Call::Read(_)))));
            }
        }
    }
}
