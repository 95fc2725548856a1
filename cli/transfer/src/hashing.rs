//! Verifies chunks on all cores, while the runtime's thread receives and writes others.

use std::num::NonZero;
use std::sync::LazyLock;
use std::thread::available_parallelism;

use anyhow::Result;
use bytes::Bytes;
use kepler_protocol::chunk::{Chunk, ChunkId, Corrupt};
use parking_lot::{Condvar, Mutex};
use tokio::task::spawn_blocking;

/// A chunk up to this size, in bytes, is hashed on the runtime's own thread.
const HASHED_IN_PLACE: usize = 256 << 10;

static IDLE_CORES: LazyLock<Mutex<usize>> =
    LazyLock::new(|| Mutex::new(available_parallelism().map_or(1, NonZero::get)));
static CORE_RELEASED: Condvar = Condvar::new();

/// Limits hashing to one chunk for each core. More would starve the runtime's thread, and all reach the disk at once.
///
/// The hashing thread waits for it, so a download that is not polled holds none.
struct CorePermit;

impl CorePermit {
    fn acquire() -> Self {
        let mut idle = IDLE_CORES.lock();
        CORE_RELEASED.wait_while(&mut idle, |idle| *idle == 0);
        *idle -= 1;
        Self
    }
}

impl Drop for CorePermit {
    fn drop(&mut self) {
        *IDLE_CORES.lock() += 1;
        CORE_RELEASED.notify_one();
    }
}

/// [`Chunk::verify`]. The outer error means that the runtime is shutting down.
pub async fn verify(id: ChunkId, bytes: Bytes) -> Result<Result<Chunk, Corrupt>> {
    if bytes.len() <= HASHED_IN_PLACE {
        return Ok(Chunk::verify(id, bytes));
    }
    let hashing = spawn_blocking(move || {
        let _core = CorePermit::acquire();
        Chunk::verify(id, bytes)
    });
    Ok(hashing.await?)
}
