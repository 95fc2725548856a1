//! What history means for a whole folder: moving it, and deleting it as a bucket.

use kepler_types::name::Name;
use kepler_types::time::UnixMillis;

use super::bucket::Bucket;
use super::calls::{sync, time, timelines};
use super::lifecycle::Lifecycle;
use super::object_lock::{is_locked, protection_of};
use super::refusal::HistoryRefusal;
use super::rules::{Case, Rules};
use super::timeline::Query;
use super::walk::Walk;
use super::{Folder, policy};
use crate::procedure::{Call, Calls, Procedure, Stop};
use crate::records::{get, update};

/// Refuses to move a folder that has snapshots or locked objects, which would stay behind under its old name. Otherwise
/// copies its policies to the new one. The caller has synced the local catalog. Returns whether it copied any.
///
/// A move takes only the permission to write. So a policy that keeps less than the one at its target is copied only if the
/// caller `is_admin` there, and the target has neither files nor history.
pub fn prepare_move(from: Folder, to: Folder, is_admin: bool) -> Procedure<bool> {
    Procedure::new(async move |calls| {
        let rules = Rules::read(&calls).await?;
        rules.check_decodable_below(from.as_str())?;
        if let Some(snapshot) = rules.snapshots().find(|snapshot| from.contains(snapshot.key.folder.as_str()))
        {
            return Err(HistoryRefusal::HasSnapshots(snapshot.key.describe()).into());
        }
        let has_lock = rules.bucket(from.as_str()).is_some_and(|bucket| bucket.lock.is_some());
        let own: Vec<_> = rules.policies.own().filter(|(folder, _)| from.contains(folder.as_str())).collect();
        if !has_lock && own.is_empty() {
            return Ok(false);
        }
        let now = time(&calls).await?.agreed;
        if has_lock {
            visit(&calls, &rules, from.as_str(), |case| check_unlocked(case, now)).await?;
        }
        let mut has_copied = false;
        for (folder, keep) in own {
            let target: Folder =
                format!("{}{}", to.as_str(), &folder.as_str()[from.as_str().len()..]).parse()?;
            let there = rules.policies.effective(target.as_str(), now)?.keep;
            let query =
                Query::Page { prefix: target.as_str().to_owned(), after: None, until: None, with_live: true };
            if keep.keep >= there.keep && keep.minimum >= there.minimum
                || is_admin && timelines(&calls, query).await?.0.is_empty()
            {
                policy::write(&calls, &rules.policies, target, Some(keep), now).await?;
                calls.leave(Some(copied_policies(&to)));
                has_copied = true;
            }
        }
        Ok(has_copied)
    })
}

/// What a move leaves that fails after [`prepare_move`] has copied a policy.
pub fn copied_policies(to: &Folder) -> String {
    format!("no file was moved, but {to} got the folder's history policies, which `kepler history` shows")
}

/// The first step of deleting a bucket: refuses while it has versions or locked objects, and removes its lifecycle rules. A new
/// bucket of the same name must not inherit them.
pub fn prepare_bucket_deletion(bucket: Name) -> Procedure<()> {
    Procedure::new(async move |calls| {
        check_without_versions(&calls, &bucket).await?;
        let lifecycle = get::<Lifecycle>(&calls, &bucket).await?;
        if lifecycle.is_some_and(|stored| !stored.value.rules.is_empty()) {
            update(&calls, &bucket, |_| Ok(Some(Lifecycle::default()))).await?;
        }
        Ok(())
    })
}

/// The last step: resets versioning and object lock, and returns what they were. A versioned bucket exists until then, so an
/// interrupted deletion leaves it its lock.
pub fn forget_bucket(bucket: Name) -> Procedure<Bucket> {
    Procedure::new(async move |calls| {
        let settings = check_without_versions(&calls, &bucket).await?;
        if settings != Bucket::default() {
            update(&calls, &bucket, |_| Ok(Some(Bucket::default()))).await?;
        }
        Ok(settings)
    })
}

/// Gives a deleted bucket its `settings` back, and refuses, if an object has arrived during the deletion.
pub fn keep_bucket_if_used(bucket: Name, settings: Bucket) -> Procedure<()> {
    Procedure::new(async move |calls| {
        sync(&calls).await?;
        let list = Call::List { prefix: bucket.to_string(), after: Some(bucket.to_string()), limit: 1 };
        let Some(object) = calls.perform(list).await?.into_page().0.pop() else { return Ok(()) };
        let restore = |now: Option<Bucket>| {
            Ok([Bucket::default(), settings].contains(&now.unwrap_or_default()).then_some(settings))
        };
        update(&calls, &bucket, restore).await?;
        Err(HistoryRefusal::HasVersions(object.name).into())
    })
}

/// Refuses while a bucket has versions or locked objects. Returns its settings.
async fn check_without_versions(calls: &Calls, bucket: &Name) -> Result<Bucket, Stop> {
    let settings = get::<Bucket>(calls, bucket).await?.map(|stored| stored.value).unwrap_or_default();
    if settings != Bucket::default() {
        sync(calls).await?;
        let now = time(calls).await?.agreed;
        let rules = Rules::read(calls).await?;
        let check = |case: &Case<'_>| {
            let name = &case.timeline.name;
            if name != bucket && case.chain.as_ref().is_some_and(|chain| !chain.entries().is_empty()) {
                return Err(HistoryRefusal::HasVersions(name.clone()));
            }
            check_unlocked(case, now)
        };
        visit(calls, &rules, bucket.as_str(), check).await?;
    }
    Ok(settings)
}

fn check_unlocked(case: &Case<'_>, now: UnixMillis) -> Result<(), HistoryRefusal> {
    let mut locks = case.timeline.versions().map(|version| protection_of(version, &case.states));
    let lock = locks.find(|protection| is_locked(protection, now, false));
    lock.map_or(Ok(()), |protection| {
        Err(HistoryRefusal::Locked { name: case.timeline.name.clone(), protection })
    })
}

/// Looks at all versions below `prefix`.
async fn visit(
    calls: &Calls,
    rules: &Rules,
    prefix: &str,
    mut look: impl FnMut(&Case<'_>) -> Result<(), HistoryRefusal>,
) -> Result<(), Stop> {
    let mut walk = Walk::folder(prefix, true);
    while let Some(timeline) = walk.next(calls).await? {
        look(&walk.case(calls, rules, &timeline).await??)?;
    }
    Ok(())
}
