//! Disks that fail to give or to delete a file: a folder stands where the file was.

use std::path::Path;

use kepler_types::identity::DatabaseId;

use super::*;

/// As if the sectors of a chunk's file were bad.
fn spoil(dir: &Path, chunk: &Chunk) {
    let path = file_of(dir, chunk);
    std::fs::remove_file(&path).unwrap();
    std::fs::create_dir(&path).unwrap();
    std::fs::write(path.join("inside"), b"x").unwrap();
}

#[tokio::test]
async fn what_the_disk_fails_to_give_stays_until_it_is_given_up_and_is_then_fetched_like_rot() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let [bad, good] = ["bad", "good"].map(large);
    for chunk in [&bad, &good] {
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    }
    spoil(dir.path(), &bad);
    assert!(matches!(store.chunks().read(bad.id()).await, Err(ReadError::Io { .. })));
    assert!(
        matches!(store.release().promise(bad.id(), vec![], PROMISE).await, Err(ReadError::Io { .. })),
        "nobody is promised it"
    );
    let step = store.scrubber().scrub(true, 16).await.unwrap();
    assert_eq!((step.checked, step.bad, step.unreadable), (2, vec![], vec![bad.id()]));
    assert_eq!(
        store.scrubber().quarantine(bad.id(), Unreadable::Stays).await.unwrap(),
        RecheckOutcome::Unreadable
    );
    assert!(store.chunks().held(vec![bad.id()]).await.unwrap()[0].is_some(), "it stays");

    assert_eq!(
        store.scrubber().quarantine(good.id(), Unreadable::SetAside).await.unwrap(),
        RecheckOutcome::Intact
    );
    assert_eq!(
        store.scrubber().quarantine(bad.id(), Unreadable::SetAside).await.unwrap(),
        RecheckOutcome::SetAside
    );
    assert!(store.chunks().held(vec![bad.id()]).await.unwrap()[0].is_none());
    let lost = store.holdings().page(PassScope::all(), None).await.unwrap().holdings;
    let lost = lost.iter().find(|holding| holding.chunk == bad.id()).unwrap();
    assert!(lost.kept && !lost.file, "each pass finds it lacking until it is back");
    store.chunks().put(bad.clone(), &[]).await.unwrap();
    assert_eq!(store.chunks().read(bad.id()).await.unwrap(), bad);
    assert_eq!(store.dots_of(bad.id()).await.unwrap(), [dot(1)]);
}

/// Else a file whose every copy is rotten would be one that was collected.
#[tokio::test]
async fn a_chunk_set_aside_is_lost_until_it_is_back_and_one_that_never_was_here_is_not() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let [rotten, gone, free, never] = ["rotten", "gone", "free", "never"].map(large);
    for chunk in [&rotten, &gone] {
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    }
    store.chunks().put(free.clone(), &[]).await.unwrap();
    std::fs::write(file_of(dir.path(), &rotten), "other").unwrap();
    assert_eq!(
        store.scrubber().quarantine(rotten.id(), Unreadable::Stays).await.unwrap(),
        RecheckOutcome::SetAside
    );
    for chunk in [&gone, &free] {
        std::fs::remove_file(file_of(dir.path(), chunk)).unwrap();
    }
    for (chunk, lost) in [(&rotten, true), (&gone, true), (&free, false), (&never, false)] {
        assert!(matches!(store.chunks().read(chunk.id()).await, Err(ReadError::Missing(_))));
        assert_eq!(store.references().is_lost(chunk.id()).await.unwrap(), lost, "{}", chunk.id());
    }
    store.chunks().put(rotten.clone(), &[]).await.unwrap();
    assert_eq!(store.chunks().read(rotten.id()).await.unwrap(), rotten);

    // One that is being deleted is let go of, whatever refers to it.
    store.database().execute(|db| Ok(db.execute("UPDATE chunks SET gone = 1", [])?)).await.unwrap();
    assert!(!store.references().is_lost(gone.id()).await.unwrap());
    // What was set aside when its references were in doubt may be referred to.
    store.chunks().put(never.clone(), &[]).await.unwrap();
    store.references().mark_recovered(never.id()).await.unwrap();
    std::fs::write(file_of(dir.path(), &never), "other").unwrap();
    assert_eq!(
        store.scrubber().quarantine(never.id(), Unreadable::Stays).await.unwrap(),
        RecheckOutcome::SetAside
    );
    assert!(store.references().is_lost(never.id()).await.unwrap());
}

#[tokio::test]
async fn what_nobody_has_is_missed_until_its_version_ends_and_is_then_forgotten() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let [lost, other] = ["lost", "other"].map(|text| chunk(text).id());
    keep(&store, vec![survivor("a", 1, 1, true), survivor("b", 2, 1, true)]).await;
    deleting::end(&store, 2).await;
    store.references().miss(vec![(lost, dot(1)), (other, dot(1)), (other, dot(2))]).await.unwrap();
    let missed = async || {
        let page = store.holdings().page(PassScope::all(), None).await.unwrap();
        page.holdings.iter().map(|holding| holding.chunk).collect::<std::collections::BTreeSet<_>>()
    };
    assert_eq!(missed().await, [lost, other].into());
    remove_where(&store, "name = 'a'").await;
    assert_eq!(missed().await, [other].into());
    assert!(store.dots_of(lost).await.unwrap().is_empty(), "nothing of it is left");
    assert_eq!(store.dots_of(other).await.unwrap(), [dot(1), dot(2)]);
}

#[tokio::test]
async fn files_that_cannot_be_deleted_keep_no_others_waiting() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let mut chunks: Vec<Chunk> = (0..70).map(|i| large(&format!("gone {i}"))).collect();
    for chunk in &chunks {
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    }
    chunks.sort_by_key(|chunk| chunk.id().to_string());
    let (stuck, free) = chunks.split_at(65);
    stuck.iter().for_each(|chunk| spoil(dir.path(), chunk));
    store.database().execute(|db| Ok(db.execute("UPDATE chunks SET gone = 1", [])?)).await.unwrap();
    let next = store.release().retry_deletions(None).await.unwrap();
    assert!(next.is_some() && file_of(dir.path(), &free[0]).exists());
    assert_eq!(store.release().retry_deletions(next).await.unwrap(), None, "from the first again");
    assert!(free.iter().all(|chunk| !file_of(dir.path(), chunk).exists()));
    assert!(stuck.iter().all(|chunk| file_of(dir.path(), chunk).exists()));
}

#[tokio::test]
async fn a_database_from_the_past_doubts_its_references() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let kept = large("kept");
    store.chunks().put(kept.clone(), &[dot(1)]).await.unwrap();
    let recovered =
        async || store.references().kept(vec![kept.id()]).await.unwrap().remove(0).unwrap().recovered;
    for _ in 0..2 {
        store.references().doubt_if_other(DatabaseId([1; 16])).await.unwrap();
        assert!(!recovered().await, "it is bound as it was");
    }
    store.references().doubt_if_other(DatabaseId([2; 16])).await.unwrap();
    assert!(recovered().await, "it was found to be behind");
}

#[tokio::test]
async fn a_recheck_reaches_more_failed_pieces_than_fit_into_one_step() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    keep(&store, vec![survivor("a", 1, 1, true)]).await;
    let chunks: Vec<Chunk> = (0..150).map(|number| chunk(&format!("piece {number}"))).collect();
    let entry = |chunk: &Chunk| kepler_base::entry::Entry {
        chunk: chunk.clone(),
        dots: vec![dot(1)],
        recovered: false,
    };
    assert!(store.chunks().put_all(chunks.iter().map(entry).collect()).await.iter().all(Result::is_ok));
    // Half of them are marked as unreadable, and half are in the quarantine.
    let quarantined: Vec<ChunkId> = chunks[..75].iter().map(Chunk::id).collect();
    for chunk in &chunks[..75] {
        std::fs::write(dir.path().join(format!("data/quarantine/{}.0", chunk.id())), chunk.bytes()).unwrap();
    }
    let fail = move |db: &Connection| {
        quarantined.iter().try_for_each(|id| crate::chunks::forget_lost(db, id))?;
        Ok(db.execute("UPDATE chunks SET verified_at = 0", [])?)
    };
    store.database().execute(fail).await.unwrap();
    let (mut steps, mut after) = (Vec::new(), None);
    while steps.is_empty() || after.is_some() {
        let step = store.scrubber().recheck(after).await.unwrap();
        steps.push(step.recovered.len());
        after = step.next;
    }
    assert_eq!(steps, [64, 64, 22]);
}
