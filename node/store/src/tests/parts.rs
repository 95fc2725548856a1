//! Parts of chunks that are read without hashing the whole.

use super::packed::rot;
use super::*;
use crate::chunks::blobs::IN_DATABASE;

#[tokio::test]
async fn a_part_is_given_as_long_as_its_bytes_are_those_that_were_hashed() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let (whole, small) = (large("kepler"), chunk("kepler"));
    let size = whole.bytes().len() as u64;
    let part = async |store: &Store| store.chunks().read_part(whole.id(), size, 1_000..70_000).await;
    assert_eq!(part(&store).await, None, "it is not here");
    for chunk in [&whole, &small] {
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    }
    assert_eq!(part(&store).await, None, "it has no so many bytes");
    let given = store.chunks().read_part(whole.id(), size, 1_000..60_000).await.unwrap();
    assert_eq!(given.concat(), whole.bytes().slice(1_000..60_000));
    let again = store.chunks().read_part(whole.id(), size, 1_000..60_000).await.unwrap();
    assert_eq!(again, given, "its file is open now, and its pages are in memory");
    assert_eq!(store.chunks().read_part(whole.id(), size + 1, 0..9).await, None, "a manifest that lies");
    assert_eq!(store.chunks().read_part(small.id(), 6, 0..6).await, None, "it has no checksum");

    let path = file_of(dir.path(), &whole);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[7] ^= 1;
    std::fs::write(&path, &bytes).unwrap();
    assert_eq!(store.chunks().read_part(whole.id(), size, 0..9).await, None);
    assert_eq!(
        store.scrubber().quarantine(whole.id(), Unreadable::Stays).await.unwrap(),
        RecheckOutcome::SetAside
    );
    assert_eq!(store.chunks().read_part(whole.id(), size, 0..9).await, None);

    // One from before: the scrub sums its blocks.
    store.chunks().put(whole.clone(), &[]).await.unwrap();
    store.database().execute(|db| Ok(db.execute("DELETE FROM blocks", [])?)).await.unwrap();
    assert_eq!(store.chunks().read_part(whole.id(), size, 0..9).await, None);
    store.scrubber().scrub(true, 9).await.unwrap();
    assert_eq!(
        store.chunks().read_part(whole.id(), size, 0..9).await.unwrap().concat(),
        whole.bytes().slice(..9)
    );
}

#[tokio::test]
async fn a_packed_chunk_is_read_by_its_checksum() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let chunks = store.chunks();
    for size in [IN_DATABASE + 1, SMALL_BYTES] {
        let packed = chunk(&"kepler".repeat(size)[..size]);
        let size = size as u64;
        let read = async |part| chunks.read_part(packed.id(), size, part).await.map(|pieces| pieces.concat());
        chunks.put(packed.clone(), &[dot(1)]).await.unwrap();
        assert_eq!(read(0..size).await.unwrap(), *packed.bytes());
        assert_eq!(read(602..607).await.unwrap(), b"plerk");
        assert_eq!(read(0..size + 1).await, None);
        assert_eq!(chunks.read_part(packed.id(), 20_000, 0..9).await, None, "a manifest that lies");

        rot(&store, &packed, b"?").await;
        assert_eq!(read(602..607).await, None);
        chunks.put(packed.clone(), &[]).await.unwrap();
        assert_eq!(read(0..6).await.unwrap(), b"kepler");

        // Earlier releases stored no checksum. The scrub adds it.
        store.database().execute(|db| Ok(db.execute("DELETE FROM blocks", [])?)).await.unwrap();
        assert_eq!(read(0..6).await, None);
        store.scrubber().scrub(true, 9).await.unwrap();
        assert_eq!(read(0..6).await.unwrap(), b"kepler");
    }
}
