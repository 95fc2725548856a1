//! Moves one file, and tries again if it is overwritten meanwhile.

use kepler_api::{Durability, Receipt};
use kepler_catalog::command::Precondition;
use kepler_catalog::relocation::{Refusal, Relocation};
use kepler_types::attributes::Attributes;
use kepler_types::name::Name;
use kepler_types::version::{Dot, Version, count_conflicts, head};

use crate::procedure::{Call, Calls, ErrorKind, Failure, Procedure, Stop};

/// How often a move reads its source before it gives up on one that keeps changing.
const ATTEMPTS: usize = 5;

#[derive(Clone, Debug)]
pub struct Rename {
    /// The old name.
    pub from: Name,
    /// If given, any other version counts as not found.
    pub version: Option<Dot>,
    /// The new name.
    pub to: Name,
    /// What must hold of the new name.
    pub precondition: Precondition,
    pub durability: Durability,
    /// If given, they replace the file's attributes.
    pub attributes: Option<Attributes>,
}

impl Rename {
    /// An unconditional move of the head, with the default durability.
    pub fn new(from: Name, to: Name) -> Self {
        Self {
            from,
            version: None,
            to,
            precondition: Precondition::None,
            durability: Durability::Quorum,
            attributes: None,
        }
    }
}

/// Moves the head of a name.
pub fn rename(request: Rename) -> Procedure<Receipt> {
    let Rename { from, version, to, precondition, durability, attributes } = request;
    Procedure::new(async move |calls| {
        for _ in 0..ATTEMPTS {
            let mut live = calls.perform(Call::Read(from.clone())).await?.into_versions();
            live.retain(|version| !version.is_tombstone());
            if !live.is_empty() && version.is_some_and(|dot| live.iter().all(|other| other.dot != dot)) {
                return Err(Failure::NoSuchFile(from, version.map(Box::new)).into());
            }
            let live = delete_duplicates(&calls, live).await?;
            let mut relocation =
                Relocation::new(&live, from == to, durability).map_err(|refusal| match refusal {
                    Refusal::NotFound => Failure::NoSuchFile(from.clone(), None),
                    Refusal::Conflicted => Failure::Conflicted(from.clone()),
                })?;
            if let (Some(content), Some(attributes)) = (&mut relocation.version.content, &attributes) {
                content.attributes = attributes.clone();
            }
            match calls
                .perform(Call::Move { relocation: Box::new(relocation), to: to.clone(), precondition })
                .await
            {
                // The version was superseded. Only the next read tells an overwritten file from a missing one.
                Err(Stop::Call(ErrorKind::NotFound)) => {}
                moved => return Ok(moved?.into_receipt()),
            }
        }
        Err(Failure::KeepsChanging(from).into())
    })
}

/// Deletes the duplicates of a name's head, because a move ends only one version. Returns the live versions that are left to
/// move. A name with conflicts stays as it is.
pub(crate) async fn delete_duplicates(calls: &Calls, live: Vec<Version>) -> Result<Vec<Version>, Stop> {
    let Some(head) = head_without_conflicts(&live) else { return Ok(live) };
    for duplicate in live.iter().filter(|version| version.dot != head.dot) {
        // The condition keeps a duplicate that has become the last version with this content.
        let precondition = Precondition::Head(head.dot);
        let name = head.name.clone();
        calls.conditionally(Call::Delete { name, version: Some(duplicate.dot), precondition }).await?;
    }
    Ok(vec![head.clone()])
}

/// The head of a name, unless it has conflicts.
pub(crate) fn head_without_conflicts(live: &[Version]) -> Option<&Version> {
    if count_conflicts(live) == 0 { head(live) } else { None }
}

#[cfg(test)]
mod tests {
    use kepler_api::Replicas;
    use kepler_types::time::Instant;

    use super::*;
    use crate::history::as_of::tests::version;
    use crate::history::tests::world::{Error, name};
    use crate::procedure::{Reply, Step};

    fn receipt() -> Receipt {
        let moved = version(2, "new");
        let content = moved.content.unwrap();
        Receipt {
            name: name("b"),
            cid: content.root,
            size: content.size,
            chunks: content.chunks,
            version: moved.dot.to_string(),
            created_at: moved.created_at,
            durability: Durability::Quorum,
            replicas: Replicas { wanted: 0, acked: 0, nodes: Vec::new(), queued: Vec::new(), coded: None },
        }
    }

    /// The attempts and the result of a move whose source is overwritten during its first `overwrites` attempts.
    fn moved_after(overwrites: usize) -> (usize, Result<Receipt, Error>) {
        let mut procedure = rename(Rename::new(name("a"), name("b")));
        let (mut result, mut attempts) = (Ok(Reply::Done), 0);
        loop {
            result = match procedure.resume(Instant::ZERO, result) {
                Ok(Step::Call(Call::Read(_))) => Ok(Reply::Versions(vec![version(1, "new")])),
                Ok(Step::Call(_)) => {
                    attempts += 1;
                    if attempts > overwrites {
                        Ok(Reply::Written(Box::new(receipt())))
                    } else {
                        Err(Error::Call(ErrorKind::NotFound))
                    }
                }
                Ok(Step::Done(receipt)) => return (attempts, Ok(receipt)),
                Err(error) => return (attempts, Err(error)),
            };
        }
    }

    #[test]
    fn a_move_gives_up_on_a_source_that_keeps_changing() {
        assert_eq!(moved_after(0), (1, Ok(receipt())));
        assert_eq!(moved_after(ATTEMPTS - 1), (ATTEMPTS, Ok(receipt())));
        assert_eq!(moved_after(ATTEMPTS), (ATTEMPTS, Err(Failure::KeepsChanging(name("a")).into())));
    }
}
