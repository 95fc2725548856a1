//! Parses the requests and answers between members. The first byte of an input selects the type.
#![no_main]

use kepler_api::wire as operations;
use kepler_chunks::replicator::message as replicator;
use kepler_fuzz::{decode_cbor, in_bounded_memory};
use kepler_members::replica;
use kepler_types::wire::{Load, Message};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((kind, bytes)) = input.split_first() else { return };
    match kind % 7 {
        0 => check::<replica::Request>(bytes),
        1 => check::<replica::Response>(bytes),
        2 => check::<replicator::Question>(bytes),
        3 => check::<replicator::Answer>(bytes),
        4 => check::<operations::Question>(bytes),
        5 => check_operations_answer(bytes),
        _ => _ = decode_cbor::<Load>(bytes),
    }
});

/// A message that was accepted must be accepted again, unchanged, when it is passed on.
fn check<M: Message + PartialEq>(bytes: &[u8]) {
    let Ok(message) = in_bounded_memory(bytes, || M::from_bytes(bytes)) else { return };
    assert!(M::from_bytes(&message.to_bytes()).unwrap() == message);
}

/// Compares bytes, because these answers can hold a NaN, which equals nothing.
fn check_operations_answer(bytes: &[u8]) {
    let Ok(answer) = in_bounded_memory(bytes, || operations::Answer::from_bytes(bytes)) else { return };
    let written = answer.to_bytes();
    assert_eq!(operations::Answer::from_bytes(&written).unwrap().to_bytes(), written);
}
