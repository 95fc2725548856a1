//! Reads a compressed chunk file: its table, and a frame.
#![no_main]

use kepler_chunks::compression::{FrameTable, plain_bytes};
use kepler_fuzz::in_bounded_memory;
use kepler_types::chunk::{ChunkId, MAX_CHUNK_BYTES};

const ID: ChunkId = ChunkId::LEAST;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    check_table(input);
    check_frames(input);
});

/// Takes the input for all that precedes the id.
fn check_table(input: &[u8]) {
    let tail = [input, ID.to_string().as_bytes()].concat();
    let file_length = tail.len() as u64 | 4095;
    if let Ok(Some(table)) = in_bounded_memory(&tail, || FrameTable::parse(ID, file_length, &tail)) {
        assert!(table.plain_size() <= MAX_CHUNK_BYTES as u64 && table.frames_length() < file_length);
    }
}

/// Gives the input a valid table, so that the decoder gets it.
fn check_frames(frame: &[u8]) {
    const SIZE: u32 = 100_000;
    let mut table = FrameTable::new(ID, SIZE);
    table.push(frame);
    let file = [frame, &table.encode()].concat();
    if let Ok(plain) = in_bounded_memory(&file, || plain_bytes(ID, file.clone())) {
        assert_eq!(plain.len(), SIZE as usize);
    }
}
