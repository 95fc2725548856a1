//! Sends a range of an archive's bytes.
//!
//! The central directory comes last and is sent only if every file had its announced length, so an archive that broke off
//! does not open. A file outside the range is read only if the range has its checksum and the node does not remember it.

use std::ops::Range;

use futures::{StreamExt as _, stream};
use kepler_types::version::Content;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::checksums::Prefix;
use super::output::{Output, overlap};
use super::prefetch::Prefetch;
use super::zip::{self, Directory};
use super::{Archive, Entry, Source};
use crate::{ByteStream, MissingResource, ReadError};

impl Archive {
    /// The bytes of `range`, which must lie within the archive. Dropping the stream ends all reading.
    pub fn into_stream(self, range: Range<u64>) -> ByteStream {
        let (sender, mut receiver) = mpsc::channel(1);
        let task = AbortOnDropHandle::new(self.tasks.clone().spawn(async move {
            let mut output = Output::new(range.clone(), sender);
            match self.send(&range, &mut output).await {
                Ok(()) => output.flush().await,
                Err(error) => output.fail(error).await,
            }
        }));
        let batches = stream::poll_fn(move |context| {
            let _owned_by_the_stream = &task;
            receiver.poll_recv(context)
        });
        Box::pin(batches.flat_map(stream::iter))
    }

    /// The bytes of a part of an entry.
    pub(super) fn read(&self, entry: &Entry, part: Range<u64>) -> ByteStream {
        let Some(Source { root, chunks, dot }) = entry.source else { return Box::pin(stream::empty()) };
        self.reader.read_range(&Content::new(root, entry.member.size, chunks), dot, part)
    }

    async fn send(&self, range: &Range<u64>, output: &mut Output) -> Result<(), ReadError> {
        let known = |entry: &Entry| Some(self.checksums.get(entry.source?.root, entry.member.size));
        let mut checksums: Vec<_> =
            self.entries.iter().map(|entry| known(entry).unwrap_or_default()).collect();
        self.send_members(range, &mut checksums, output).await?;
        if output.position < range.end {
            self.send_directory(range, &checksums, output).await?;
        }
        Ok(())
    }

    async fn send_members(
        &self,
        range: &Range<u64>,
        checksums: &mut [Prefix],
        output: &mut Output,
    ) -> Result<(), ReadError> {
        let parts = self.parts_in(range);
        let mut prefetch = Prefetch::new(self, parts.iter().cloned());
        for ((entry, part), checksum) in self.entries.iter().zip(&parts).zip(checksums) {
            let member = &entry.member;
            output.push(member.header());
            let start = output.position;
            if !part.is_empty() {
                output.position += zip::deflated_length(part.start);
                let bytes = prefetch.next_part().await?;
                self.consume(entry, part.clone(), bytes, checksum, Some(&mut *output)).await?;
            }
            output.position = start + zip::deflated_length(member.size);
            let needs_checksum =
                !overlap(range, output.position, member.descriptor(0).len() as u64).is_empty();
            let unread = checksum.bytes..member.size;
            if needs_checksum && !unread.is_empty() {
                output.flush().await;
                self.consume(entry, unread.clone(), self.read(entry, unread), checksum, None).await?;
            }
            output.push(member.descriptor(checksum.crc));
            output.flush_if_full().await;
        }
        Ok(())
    }

    async fn send_directory(
        &self,
        range: &Range<u64>,
        checksums: &[Prefix],
        output: &mut Output,
    ) -> Result<(), ReadError> {
        let unread = self.unread_parts(range, output.position, checksums);
        let mut prefetch = Prefetch::new(self, unread.iter().cloned());
        let mut directory = Directory::default();
        for ((entry, unread), checksum) in self.entries.iter().zip(&unread).zip(checksums) {
            let mut checksum = *checksum;
            if !unread.is_empty() {
                // Each record goes out at once, so that clients and proxies see progress.
                output.flush().await;
                let bytes = prefetch.next_part().await?;
                self.consume(entry, unread.clone(), bytes, &mut checksum, None).await?;
            }
            output.push(directory.add(&entry.member, checksum.crc));
            output.flush_if_full().await;
        }
        output.push(directory.finish());
        Ok(())
    }

    /// The part of each entry that it takes to send `range`.
    fn parts_in(&self, range: &Range<u64>) -> Vec<Range<u64>> {
        let mut offset = 0;
        let parts = self.entries.iter().map(|Entry { member, .. }| {
            let start = offset + member.header().len() as u64;
            offset += member.stored_length();
            member.blocks_in(overlap(range, start, zip::deflated_length(member.size)))
        });
        parts.collect()
    }

    /// The part of each entry that its checksum lacks, if `range` has its record in the directory at `offset`.
    fn unread_parts(&self, range: &Range<u64>, mut offset: u64, checksums: &[Prefix]) -> Vec<Range<u64>> {
        let mut directory = Directory::default();
        let parts = self.entries.iter().zip(checksums).map(|(Entry { member, .. }, checksum)| {
            let length = directory.add(member, 0).len() as u64;
            let is_sent = !overlap(range, offset, length).is_empty();
            offset += length;
            if is_sent { checksum.bytes..member.size } else { 0..0 }
        });
        parts.collect()
    }

    async fn check_present(&self, entry: &Entry) -> Result<(), ReadError> {
        let name = format!("{}{}", self.folder, entry.stored_path());
        match name.parse() {
            Ok(name) if self.names.local_head(&name).await?.is_some() => Ok(()),
            _ => Err(ReadError::NotFound(MissingResource::Permission)),
        }
    }

    /// Adds the `bytes` of a part of an entry to its checksum, and sends them if there is an `output`.
    async fn consume(
        &self,
        entry: &Entry,
        part: Range<u64>,
        mut bytes: ByteStream,
        checksum: &mut Prefix,
        mut output: Option<&mut Output>,
    ) -> Result<(), ReadError> {
        let Entry { member, source, .. } = entry;
        let mut offset = part.start;
        while let Some(piece) = bytes.next().await {
            if self.needs_present_files && output.is_some() {
                self.check_present(entry).await?;
            }
            let piece = piece.map_err(|error| match member.path.parse() {
                Ok(name) => error.of_file(&name),
                Err(_) => error,
            })?;
            checksum.extend(offset, &piece);
            if let Some(source) = source {
                self.checksums.remember(source.root, member.size, *checksum);
            }
            let length = piece.len() as u64;
            if let Some(output) = &mut output {
                member.deflate(offset, piece, |bytes| output.push(bytes));
                output.flush_if_full().await;
            }
            offset += length;
        }
        if offset != part.end {
            let path = &member.path;
            let end = part.end;
            return Err(ReadError::Store(anyhow::anyhow!(
                "reading {path} ended at byte {offset}, not {end}"
            )));
        }
        Ok(())
    }
}
