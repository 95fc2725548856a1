//! The checks that several targets share: bounded memory, and round trips through CBOR.

use std::alloc::{GlobalAlloc, Layout, System};
use std::fmt::Debug;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use minicbor::{Decode, Encode};

/// The memory that a parser may use for any input. The longest batch of answers takes 100 KiB.
const BASE_BYTES: usize = 128 << 10;

/// What it may use for each byte of input. A node id of two bytes takes 64 in a vector, which can be half empty.
const BYTES_PER_BYTE: usize = 80;

static IN_USE: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// Runs a parser, and panics if its memory was out of proportion to `input`.
pub fn in_bounded_memory<T>(input: &[u8], parse: impl FnOnce() -> T) -> T {
    let before = IN_USE.load(Relaxed);
    PEAK.store(before, Relaxed);
    let parsed = parse();
    let used = PEAK.load(Relaxed) - before;
    let allowed = BASE_BYTES + BYTES_PER_BYTE * input.len();
    assert!(used <= allowed, "{} bytes of input took {used} bytes of memory", input.len());
    parsed
}

/// Decodes `input` in bounded memory, and checks that the value survives being written and read again.
pub fn decode_cbor<T>(input: &[u8]) -> Option<T>
where
    T: Encode<()> + for<'b> Decode<'b, ()> + PartialEq + Debug,
{
    let value: T = in_bounded_memory(input, || minicbor::decode(input)).ok()?;
    let written = minicbor::to_vec(&value).unwrap();
    assert_eq!(minicbor::decode::<T>(&written).unwrap(), value);
    Some(value)
}

struct CountingAllocator;

// SAFETY: every call is passed on unchanged to the system's allocator.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        IN_USE.fetch_sub(layout.size(), Relaxed);
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        IN_USE.fetch_sub(layout.size(), Relaxed);
        count(size);
        unsafe { System.realloc(pointer, layout, size) }
    }
}

fn count(bytes: usize) {
    let in_use = IN_USE.fetch_add(bytes, Relaxed) + bytes;
    PEAK.fetch_max(in_use, Relaxed);
}
