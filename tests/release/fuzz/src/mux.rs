//! Feeds arbitrary frames to the multiplexer, while its streams are opened, read, written and dropped.
#![no_main]

#[allow(dead_code, reason = "the target plays only a listener")]
#[path = "../../../../node/net/src/swarm"]
mod swarm {
    pub mod mux;
}

#[path = "../../../../node/net/src/swarm/mux/tests/hostile.rs"]
mod hostile;

/// The bytes at the start of an input that act on streams. The peer sends the rest.
const ACTIONS: usize = 48;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let (actions, script) = input.split_at(input.len().min(ACTIONS));
    hostile::play(script, actions);
});
