//! Shards are stored, checked, referenced and deleted like chunks.

use kepler_chunks::coding::codec;
use kepler_chunks::coding::stripe::HeldPiece;
use kepler_chunks::replicator::holding::{Note, digest_of};
use kepler_types::crc::Crc64;
use kepler_types::shard::{self, Redundancy, Scheme};
use kepler_types::sliced::SlicedChunk;

use super::*;

/// A chunk with two of its shards: one that has a file, and one that is packed.
fn stripe() -> [Chunk; 3] {
    let whole = Chunk::new(Codec::Raw, b"kepler!".repeat(40_000).into());
    let filed = codec::encode(&whole, Scheme::TwoPlusOne).remove(2);
    let packed = codec::encode(&whole, Scheme::EightPlusThree).remove(10);
    assert!(packed.bytes().len() <= SMALL_BYTES && SMALL_BYTES < filed.bytes().len());
    [whole, filed, packed]
}

fn piece(of: &Chunk, dots: &[Dot]) -> HeldPiece {
    HeldPiece { shard: of.id().shard(), references: digest_of(dots), kept: !dots.is_empty() }
}

#[tokio::test]
async fn a_shard_whose_bit_has_flipped_in_memory_is_not_stored() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let [whole, filed, packed] = stripe();
    let whole = SlicedChunk::from(whole);
    for intact in [filed, packed] {
        let mut payload = shard::split(intact.bytes()).unwrap().0.to_vec();
        let crc = Crc64::of(&payload);
        payload[5] ^= 1;
        let flipped = whole.seal_shard(intact.id().shard().unwrap(), vec![payload.into()], crc);
        let stored = store.chunks().put_sliced(flipped, &[dot(1)]).await;
        assert!(matches!(stored, Err(WriteError::Corrupt(_))), "{stored:?}");
        assert!(!file_of(dir.path(), &intact).exists());
    }
}

#[tokio::test]
async fn the_pieces_of_a_chunk_are_found_and_referred_to_by_its_cid() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let ([whole, filed, packed], other) = (stripe(), chunk("other"));
    store.chunks().put(filed.clone(), &[dot(1)]).await.unwrap();
    store.chunks().put(packed.clone(), &[]).await.unwrap();
    let ids = vec![other.id(), whole.id()];
    let needs = ids.iter().map(|id| (*id, dot(1))).collect();
    assert_eq!(store.references().unknown(needs).await.unwrap(), [(other.id(), dot(1))]);
    assert!(store.references().was_current_after(whole.id(), UnixMillis(0)).await.unwrap());
    assert!(!store.references().is_lost(whole.id()).await.unwrap());

    store.chunks().put(whole.clone(), &[dot(3)]).await.unwrap();
    let referred = store.chunks().refer_shards(ids.clone(), Scheme::TwoPlusOne, dot(2)).await.unwrap();
    assert_eq!(referred, [vec![], vec![filed.id().shard().unwrap()]]);
    let all = vec![piece(&whole, &[dot(3)]), piece(&filed, &[dot(1), dot(2)]), piece(&packed, &[])];
    assert_eq!(store.holdings().pieces(ids.clone()).await.unwrap(), [vec![], all.clone()]);
    let page = store.holdings().page(PassScope::all(), Some(whole.id())).await.unwrap();
    let listed: Vec<ChunkId> = page.holdings.iter().map(|holding| holding.chunk).collect();
    assert_eq!(listed, [filed.id(), packed.id()]);

    std::fs::remove_file(file_of(dir.path(), &filed)).unwrap();
    assert_eq!(store.holdings().pieces(ids.clone()).await.unwrap()[1], [all[0], all[2]]);
    let referred = store.chunks().refer_shards(ids, Scheme::TwoPlusOne, dot(4)).await.unwrap();
    assert!(referred.concat().is_empty());
}

#[tokio::test]
async fn a_shard_is_received_only_intact_and_under_its_own_id() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let [_, filed, packed] = stripe();
    for shard in [filed, packed] {
        let sibling = shard.id().piece(shard.id().shard().unwrap().scheme().shard(0));
        for (id, is_stored) in [(sibling, false), (shard.id().whole(), false), (shard.id(), true)] {
            let mut incoming = store.chunks().receive(id, shard.bytes().len() as u64).await.unwrap();
            incoming.write(shard.bytes().clone()).await.unwrap();
            assert_eq!(incoming.finish(&[dot(1)]).await.is_ok(), is_stored, "{id}");
        }
        assert_eq!(store.chunks().read(shard.id()).await.unwrap(), shard);
    }
}

#[tokio::test]
async fn the_scrub_resumes_after_a_shard_and_quarantines_a_corrupt_one() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let [whole, filed, packed] = stripe();
    for shard in [&filed, &packed] {
        store.chunks().put(shard.clone(), &[dot(1)]).await.unwrap();
    }
    for (checked, finished) in [(1, false), (1, false), (0, true)] {
        let step = store.scrubber().scrub(false, 1).await.unwrap();
        assert_eq!(step, ScrubStep { checked, finished, ..ScrubStep::default() });
    }
    let mut bytes = filed.bytes().to_vec();
    bytes[9] ^= 1;
    std::fs::write(file_of(dir.path(), &filed), bytes).unwrap();
    assert_eq!(store.scrubber().scrub(true, 9).await.unwrap().bad, [filed.id()]);
    for (id, is_lost) in
        [(filed.id(), true), (whole.id(), true), (whole.id().piece(Scheme::TwoPlusOne.shard(0)), false)]
    {
        assert_eq!(store.references().is_lost(id).await.unwrap(), is_lost, "{id}");
    }
    store.chunks().put(filed.clone(), &[]).await.unwrap();
    assert_eq!(store.dots_of(filed.id()).await.unwrap(), [dot(1)]);
}

#[tokio::test]
async fn a_shard_file_outlives_the_database_and_gets_the_references_of_its_chunk() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let [whole, filed, _] = stripe();
    store.chunks().put(filed.clone(), &[dot(1)]).await.unwrap();
    store.close().await;
    std::fs::remove_file(dir.path().join("data/kepler.db")).unwrap();
    let (store, _) = open(dir.path());
    let found = store.holdings().pieces(vec![whole.id()]).await.unwrap();
    assert_eq!(found, [[HeldPiece { kept: true, ..piece(&filed, &[]) }]]);
    store.references().refer(vec![(whole.id(), dot(1))]).await.unwrap();
    assert!(store.references().trust(store.references().doubts()).await.unwrap());
    let kept = ChunkReferences { size: filed.bytes().len() as u64, dots: vec![dot(1)], recovered: false };
    assert_eq!(store.references().of_pieces(whole.id()).await.unwrap(), [(filed.id(), kept)]);
}

#[tokio::test]
async fn an_interrupted_deletion_of_a_shard_is_finished_at_the_next_start() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let [_, filed, _] = stripe();
    store.chunks().put(filed.clone(), &[]).await.unwrap();
    store.database().execute(|db| Ok(db.execute("UPDATE chunks SET gone = 1", [])?)).await.unwrap();
    store.close().await;
    let (store, _) = open(dir.path());
    assert!(!file_of(dir.path(), &filed).exists());
    assert_eq!(store.space().usage().await.unwrap().chunks, 0);
}

#[tokio::test]
async fn bytes_are_counted_by_form_with_their_surplus_and_promises() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open_plain(dir.path());
    let ([whole, filed, _], small) = (stripe(), chunk("small"));
    for piece in [&whole, &filed, &small, &chunk("owned")] {
        store.chunks().put(piece.clone(), &[dot(1)]).await.unwrap();
    }
    let surplus = [&whole, &small].map(|piece| (piece.id(), vec!["b".parse().unwrap()])).into();
    store.holdings().note(Note { surplus, ..Note::default() }).await.unwrap();
    for piece in [&filed, &small] {
        assert!(store.release().promise(piece.id(), Vec::new(), PROMISE).await.unwrap());
    }
    let forms = store.holdings().forms(store.space().load().await.unwrap()).await.unwrap();
    let (copies, coded) = (Redundancy::Copies, Redundancy::Coded(Scheme::TwoPlusOne));
    assert_eq!(forms.large, [(copies, 280_000), (coded, filed.bytes().len() as u64)].into());
    assert_eq!(forms.large_promised, [(coded, filed.bytes().len() as u64)].into());
    assert_eq!((forms.surplus, forms.large_surplus), (280_005, [(copies, 280_000), (coded, 0)].into()));
}
