//! Keeps the disk busy during a download, so that the last flush has little left to do.
//!
//! Written pages are freed, and the next chunks reuse them. That is cheaper than filling the cache, and evicts no other file.

use std::fs::File;
use std::io::{self, Write};

use kepler_local::platform::flush;
use tokio::task::{JoinHandle, spawn_blocking};

/// How many bytes are handed to the disk at once, at least.
const BATCH_BYTES: usize = 4 << 20;

/// Wraps a writer of `file`.
pub struct WriteBehind<'a, W> {
    writer: W,
    file: &'a File,
    unreleased_bytes: usize,
    releasing: Option<JoinHandle<()>>,
}

impl<'a, W> WriteBehind<'a, W> {
    pub const fn new(writer: W, file: &'a File) -> Self {
        Self { writer, file, unreleased_bytes: 0, releasing: None }
    }

    /// Waits until no other thread holds the file, and with it its lock.
    pub async fn finish(self) -> io::Result<()> {
        if let Some(releasing) = self.releasing {
            releasing.await?;
        }
        Ok(())
    }
}

impl<W: Write> Write for WriteBehind<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.writer.write(bytes)?;
        self.unreleased_bytes = self.unreleased_bytes.saturating_add(written);
        if self.unreleased_bytes >= BATCH_BYTES
            && self.releasing.as_ref().is_none_or(JoinHandle::is_finished)
            && let Ok(file) = self.file.try_clone()
        {
            self.unreleased_bytes = 0;
            self.releasing = Some(spawn_blocking(move || flush::release_pages(&file)));
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}
