use kepler_testkit::fuzz;
use kepler_types::chunk::Codec;
use kepler_types::shard::Scheme;

use super::*;

fn text(size: usize) -> Vec<u8> {
    (0..).flat_map(|line| format!("row {}\n", line % 50).into_bytes()).take(size).collect()
}

fn noise(size: usize) -> Vec<u8> {
    let mut bytes = vec![0; size];
    fastrand::Rng::with_seed(1).fill(&mut bytes);
    bytes
}

fn file_of(id: ChunkId, size: usize, frames: impl IntoIterator<Item = Bytes>) -> Vec<u8> {
    let mut table = FrameTable::new(id, size as u32);
    let mut file = Vec::new();
    for frame in frames {
        table.push(&frame);
        file.extend(frame);
    }
    [file, table.encode()].concat()
}

fn compressed(plain: &[u8]) -> (ChunkId, Vec<u8>) {
    let id = ChunkId::of(Codec::Raw, plain);
    (id, file_of(id, plain.len(), compress(&[Bytes::copy_from_slice(plain)])))
}

#[test]
fn only_large_pieces_whose_samples_shrink_are_compressed() {
    let is_compressed =
        |parts: &[Vec<u8>]| is_worthwhile(&Vec::from_iter(parts.iter().cloned().map(Bytes::from)));
    assert!(is_compressed(&[text(SMALL_BYTES + 1)]));
    assert!(!is_compressed(&[text(SMALL_BYTES)]));
    assert!(!is_compressed(&[text(60_000), noise(2 << 20)]), "a photo with a long header");
    assert!(is_compressed(&[noise(900_000), text(200_000)]));
    assert!(!is_compressed(&[noise(1 << 20), text(1 << 20)]), "only the first MiB is sampled");
}

#[test]
fn frames_do_not_depend_on_how_the_bytes_are_sliced() {
    let plain = Bytes::from(text(2 * FRAME_BYTES + 9));
    let slices = [plain.slice(..7), plain.slice(7..FRAME_BYTES + 1), plain.slice(FRAME_BYTES + 1..)];
    assert_eq!(Vec::from_iter(compress(&slices)), Vec::from_iter(compress(&[plain])));
}

#[test]
fn a_file_is_a_zstd_stream_and_noise_stays_within_the_bounds() {
    for plain in [text(FRAME_BYTES), text(FRAME_BYTES + 1), noise(2 * FRAME_BYTES)] {
        let (id, file) = compressed(&plain);
        assert!(zstd::decode_all(&file[..]).unwrap() == plain);
        assert!(plain_bytes(id, file).unwrap() == plain);
    }
}

#[test]
fn the_table_of_the_largest_piece_fits_its_bound() {
    let id = ChunkId::of(Codec::Raw, b"").piece(Scheme::FourPlusTwo.shard(5));
    for first_length in 1..=4096 {
        let mut table = FrameTable::new(id, MAX_CHUNK_BYTES as u32);
        table.push(&vec![0; first_length]);
        (1..MAX_CHUNK_BYTES / FRAME_BYTES).for_each(|_| table.push(&[0]));
        assert!(table.encode().len() <= MAX_TABLE_BYTES);
    }
}

#[test]
fn a_stored_copy_of_a_compressed_file_is_plain() {
    let (_, file) = compressed(&text(FRAME_BYTES));
    assert_eq!(plain_bytes(ChunkId::of(Codec::Raw, &file), file.clone()), Ok(file));
}

#[test]
fn every_flipped_or_missing_byte_is_noticed() {
    let plain = text(FRAME_BYTES + 100);
    let (id, file) = compressed(&plain);
    let passes = |file| plain_bytes(id, file).is_ok_and(|read| read == plain);
    assert!(passes(file.clone()));
    for at in 0..file.len() {
        let mut flipped = file.clone();
        flipped[at] ^= 1 << (at % 8);
        let mut shorter = file.clone();
        shorter.remove(at);
        assert!(!passes(flipped) && !passes(shorter), "byte {at}");
    }
}

#[test]
fn a_forged_frame_or_size_cannot_exceed_a_chunk() {
    let id = ChunkId::of(Codec::Raw, b"");
    let bomb =
        zstd::encode_all(std::io::Read::take(std::io::repeat(0), 2 * MAX_CHUNK_BYTES as u64), 1).unwrap();
    assert_eq!(plain_bytes(id, file_of(id, FRAME_BYTES, [bomb.into()])), Err(Corrupt { expected: id }));

    let zeros = compress(&[vec![0; FRAME_BYTES].into()]).next().unwrap();
    let count = MAX_CHUNK_BYTES / FRAME_BYTES + 1;
    assert!(plain_bytes(id, file_of(id, count * FRAME_BYTES, vec![zeros.clone(); count])).is_err());
    assert!(plain_bytes(id, file_of(id, FRAME_BYTES - 1, [zeros])).is_err());
}

#[test]
fn no_bytes_make_the_table_parser_panic() {
    let (id, file) = compressed(&text(3 * FRAME_BYTES));
    let length = file.len() as u64;
    let entries = file[file.len() - 120..].strip_suffix(id.to_string().as_bytes()).unwrap().to_vec();
    fuzz::bears_anything(&[entries], 1 << 12, 2_000, |entries| {
        FrameTable::parse(
            id,
            length,
            &[&file[..file.len() - 120], entries, id.to_string().as_bytes()].concat(),
        )
    });
}

#[test]
fn sizes_convert_by_their_ratio() {
    let dumps = StoredSize { plain: 1_000, on_disk: 100 };
    assert_eq!((dumps.plain_of(5), dumps.on_disk_of(50), dumps.saved()), (50, 5, 900));
    assert_eq!((StoredSize::default().plain_of(5), StoredSize::default().on_disk_of(5)), (5, 5));
}
