//! Compressed files read like plain ones, and count with the room that they take.

use std::fs;

use kepler_chunks::compression::{self, FRAME_BYTES};
use kepler_types::shard::{Redundancy, Scheme};
use kepler_types::sliced::SlicedChunk;
use kepler_types::wire::Load;

use super::*;
use crate::recovery::offline::read_chunk_file;

fn open_with(dir: &Path, compresses: bool) -> Store {
    Store::open(Config { compresses, ..config(dir) }).unwrap().0
}

fn dump(label: &str, size: usize) -> Chunk {
    let rows = (0..).flat_map(|row| format!("INSERT INTO {label} VALUES ({});\n", row % 100).into_bytes());
    Chunk::new(Codec::Raw, rows.take(size).collect())
}

/// Runs of text, zeros and noise.
fn mixture(rng: &mut fastrand::Rng) -> Chunk {
    let size = rng.usize(SMALL_BYTES + 1..6 * FRAME_BYTES);
    let mut bytes = Vec::new();
    while bytes.len() < size {
        let mut run = vec![0; rng.usize(1..2 * FRAME_BYTES)];
        match rng.u8(..3) {
            0 => rng.fill(&mut run),
            1 => run = dump(&rng.u32(..).to_string(), run.len()).bytes().to_vec(),
            _ => {}
        }
        bytes.extend(run);
    }
    bytes.truncate(size);
    Chunk::new(Codec::Raw, bytes.into())
}

fn length(dir: &Path, chunk: &Chunk) -> u64 {
    fs::metadata(file_of(dir, chunk)).unwrap().len()
}

/// The bytes on disk, and the saved ones.
async fn usage(store: &Store) -> (u64, u64) {
    let usage = store.space().usage().await.unwrap();
    (usage.bytes, usage.saved)
}

async fn receive_frames(store: &Store, chunk: &Chunk, frames: &[Bytes]) -> Result<(), WriteError> {
    let mut incoming = store.chunks().receive(chunk.id(), chunk.bytes().len() as u64).await?;
    assert!(incoming.expect_frames());
    for frame in frames {
        incoming.write(frame.clone()).await?;
    }
    incoming.finish(&[dot(1)]).await
}

fn frames_of(chunk: &Chunk) -> Vec<Bytes> {
    compression::compress(std::slice::from_ref(chunk.bytes())).collect()
}

#[tokio::test]
async fn mixtures_read_back_whole_and_in_ranges_however_they_arrive() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_with(dir.path(), true);
    let mut rng = fastrand::Rng::with_seed(148);
    let mut on_disk = 0;
    let mut compressed = 0;
    for case in 0..32 {
        let chunk = mixture(&mut rng);
        let size = chunk.bytes().len() as u64;
        match case % 4 {
            0 => store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap(),
            1 => {
                let mut sliced = SlicedChunk::from(chunk.clone());
                store.chunks().compress(&mut sliced).await;
                store.chunks().put_sliced(sliced, &[dot(1)]).await.unwrap();
            }
            2 => receive_frames(&store, &chunk, &frames_of(&chunk)).await.unwrap(),
            _ => {
                let mut incoming = store.chunks().receive(chunk.id(), size).await.unwrap();
                for piece in chunk.bytes().chunks(rng.usize(1_000..2 * FRAME_BYTES)) {
                    incoming.write(chunk.bytes().slice_ref(piece)).await.unwrap();
                }
                incoming.finish(&[dot(1)]).await.unwrap();
            }
        }
        assert_eq!(store.chunks().read(chunk.id()).await.unwrap(), chunk, "case {case}");
        assert!(read_chunk_file(&chunk.id(), &file_of(dir.path(), &chunk)).unwrap() == *chunk.bytes());
        for _ in 0..10 {
            let start = rng.u64(..size);
            let end = size.min(start + (1 << rng.u32(..21)));
            let part = store.chunks().read_part(chunk.id(), size, start..end).await.unwrap().concat();
            assert!(part == chunk.bytes()[start as usize..end as usize], "case {case}: {start}..{end}");
        }
        on_disk += length(dir.path(), &chunk);
        compressed += u32::from(length(dir.path(), &chunk) < size);
    }
    assert_eq!(usage(&store).await.0, on_disk);
    assert!((16..32).contains(&compressed), "{compressed} were compressed");
}

#[tokio::test]
async fn frames_of_other_bytes_are_never_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_with(dir.path(), true);
    let chunk = dump("right", 2 * FRAME_BYTES);
    let wrong = frames_of(&dump("wrong", 2 * FRAME_BYTES));
    let garbage = vec![Bytes::from_static(b"no frame"); 2];
    for frames in [wrong, garbage] {
        assert!(matches!(receive_frames(&store, &chunk, &frames).await, Err(WriteError::Corrupt(_))));
        for chunk in [chunk.clone(), Chunk::with_checksum(Codec::Raw, chunk.bytes().clone())] {
            let mut sliced = SlicedChunk::from(chunk);
            sliced.set_frames(frames.clone().into());
            assert!(matches!(
                store.chunks().put_sliced(sliced, &[dot(1)]).await,
                Err(WriteError::Corrupt(_))
            ));
        }
    }
    let right = frames_of(&chunk);
    for frames in [&right[..1], &[&right[..], &right[..]].concat()] {
        assert!(matches!(receive_frames(&store, &chunk, frames).await, Err(WriteError::Size { .. })));
    }
    assert!(!file_of(dir.path(), &chunk).exists());
}

#[tokio::test]
async fn a_damaged_file_is_corrupt_and_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_with(dir.path(), true);
    let chunk = dump("rotting", 2 * FRAME_BYTES);
    store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    let path = file_of(dir.path(), &chunk);
    let intact = fs::read(&path).unwrap();
    let flipped = |at: usize| [&intact[..at], &[!intact[at]], &intact[at + 1..]].concat();
    // A frame, the zeros, an entry of the table, the size, the id, and the length.
    let end = intact.len();
    let mut damaged = Vec::from([20, end - 200, end - 70, end - 61, end - 1].map(flipped));
    damaged.push(intact[..end - 1].to_vec());
    for (case, bytes) in damaged.iter().enumerate() {
        fs::write(&path, bytes).unwrap();
        assert!(matches!(store.chunks().read(chunk.id()).await, Err(ReadError::Corrupt(_))), "case {case}");
        if case % 2 == 0 {
            assert_eq!(store.scrubber().scrub(true, 10).await.unwrap().bad, [chunk.id()]);
            assert_eq!(usage(&store).await, (0, 0));
        }
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
        assert!(fs::read(&path).unwrap() == intact, "case {case}");
    }
}

#[tokio::test]
async fn a_range_read_needs_only_its_own_frame() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_with(dir.path(), true);
    let chunk = dump("ranges", 2 * FRAME_BYTES);
    store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    let mut file = fs::read(file_of(dir.path(), &chunk)).unwrap();
    file[20] ^= 1;
    fs::write(file_of(dir.path(), &chunk), file).unwrap();
    let frame = FRAME_BYTES as u64;
    assert!(store.chunks().read_part(chunk.id(), 2 * frame, frame..frame + 9).await.is_some());
    assert!(store.chunks().read_part(chunk.id(), 2 * frame, frame - 1..frame + 9).await.is_none());
}

#[tokio::test]
async fn both_forms_stay_as_they_are_when_the_setting_changes_or_the_database_is_rebuilt() {
    let dir = tempfile::tempdir().unwrap();
    let chunks = [dump("old", FRAME_BYTES), dump("new", FRAME_BYTES), dump("later", FRAME_BYTES)];
    for (count, compresses) in [(1, false), (2, true), (3, false)] {
        let store = open_with(dir.path(), compresses);
        for chunk in &chunks[..count] {
            store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
        }
        assert_eq!(
            store.chunks().receive(ChunkId::LEAST, 1 << 20).await.unwrap().expect_frames(),
            compresses
        );
        store.close().await;
    }
    let size = FRAME_BYTES as u64;
    assert_eq!(chunks.each_ref().map(|chunk| length(dir.path(), chunk)), [size, 4095, size]);

    fs::remove_file(dir.path().join("data/kepler.db")).unwrap();
    let store = open_with(dir.path(), false);
    assert_eq!(usage(&store).await, (2 * size + 4095, size - 4095));
    let ids = Vec::from(chunks.each_ref().map(Chunk::id));
    assert!(store.chunks().held(ids.clone()).await.unwrap().iter().all(|held| held.unwrap().size == size));
    assert_eq!(store.scrubber().scrub(true, 10).await.unwrap().bad, []);
    assert_eq!(store.chunks().refer_known(ids, dot(2)).await.unwrap(), [true; 3]);
}

#[tokio::test]
async fn the_file_decides_its_form_and_the_scrub_corrects_the_row() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_with(dir.path(), true);
    let chunk = dump("restored", FRAME_BYTES);
    let size = FRAME_BYTES as u64;
    keep(&store, vec![survivor("one", 1, 1, true)]).await;
    store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
    let compressed = fs::read(file_of(dir.path(), &chunk)).unwrap();
    for file in [&chunk.bytes()[..], &compressed] {
        assert_eq!(sums::pass(&store, sums::HOUR).await, 1);
        fs::remove_file(file_of(dir.path(), &chunk)).unwrap();
        fs::write(file_of(dir.path(), &chunk), file).unwrap();
        assert_eq!(store.chunks().read_part(chunk.id(), size, 0..6).await.unwrap().concat(), b"INSERT");
        assert_eq!(store.chunks().refer_known(vec![chunk.id()], dot(1)).await.unwrap(), [true]);
        assert_eq!(sums::drift(&store).await, 0);
        assert_eq!(usage(&store).await, (file.len() as u64, size - file.len() as u64));
        assert_eq!(sums::drift(&store).await, 0, "the sums follow the new size");
    }
}

#[tokio::test]
async fn a_release_reports_the_room_that_it_frees() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_with(dir.path(), true);
    let chunk = dump("surplus", FRAME_BYTES);
    store.chunks().put(chunk.clone(), &[]).await.unwrap();
    assert_eq!(store.release().delete(chunk.id(), |_, _| Ok(())).await.unwrap(), Ok(4095));
    assert_eq!(usage(&store).await, (0, 0));
}

#[tokio::test]
async fn capacity_and_the_forecast_count_bytes_on_disk() {
    let dir = tempfile::tempdir().unwrap();
    let size = 1 << 20;
    let store =
        Store::open(Config { compresses: true, capacity: Some(2 * size), ..config(dir.path()) }).unwrap().0;
    let mut on_disk = 0;
    for label in ["a", "b", "c", "d"] {
        let chunk = dump(label, size as usize);
        store.chunks().put(chunk.clone(), &[dot(1)]).await.unwrap();
        on_disk += length(dir.path(), &chunk);
    }
    assert_eq!(store.space().usage().await.unwrap().free, 2 * size - on_disk);

    let shards = kepler_chunks::coding::codec::encode(&dump("coded", size as usize), Scheme::TwoPlusOne);
    let mut saved = Vec::new();
    for shard in &shards {
        store.chunks().put(shard.clone(), &[dot(1)]).await.unwrap();
        assert_eq!(&store.chunks().read(shard.id()).await.unwrap(), shard);
        saved.push(shard.bytes().len() as u64 - length(dir.path(), shard));
    }
    let forms = store.holdings().forms(Load::default()).await.unwrap();
    let coded = Redundancy::Coded(Scheme::TwoPlusOne);
    assert_eq!(forms.large[&Redundancy::Copies], on_disk);
    assert_eq!(
        forms.large_saved,
        [(Redundancy::Copies, 4 * size - on_disk), (coded, saved.iter().sum())].into()
    );
    assert_eq!(forms.parity_saved, [(coded, saved[2])].into());
}
