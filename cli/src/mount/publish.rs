//! What was written here, on its way into the store.
//!
//! A file is published in one step, whatever was changed in it, and only in place of the version that was opened. Where somebody
//! else has written it meanwhile, it is kept beside theirs.

use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, anyhow};
use fuser::Errno;
use indicatif::ProgressBar;
use kepler_protocol::api::{Durability, Receipt};
use kepler_protocol::name::Name;
use reqwest::{Body, Method};
use tokio::runtime::Handle;

use super::drive::Drive;
use super::inode::Stat;
use super::paths::conflict_path;
use super::reader::Pattern;
use super::retry::{errno, is_outdated};
use super::spool::{self, Spool};
use super::state::random_id;
use super::store::{Entry, Found, Write};
use crate::client::{Client, SILENCE};
use crate::upload::{self, Source, Upload};

/// Places that a node writes in one request.
const MOST_PLACES: usize = 1000;

/// Bytes of a base that are fetched at a time.
const FILLED: u64 = 4 << 20;

/// Bytes a second that a node takes at least, or is given up.
const SLOWEST: u64 = 32 << 10;

/// Bytes of a request's body that are read at a time.
const PIECE: u64 = 256 << 10;

impl Drive {
    /// Has all that was written of a file in the store. What was deleted while it is open is nobody's business.
    ///
    /// # Errors
    /// What stopped it. Its spool is kept, and tried again later.
    pub async fn flush(&self, number: u64) -> Result<(), Errno> {
        if !self.tree.lock().is_dirty(number) {
            return Ok(());
        }
        let Ok(_held) = self.hold(number).await else { return Ok(()) };
        self.publish(number).await
    }

    /// The same for who holds its path.
    pub(super) async fn publish(&self, number: u64) -> Result<(), Errno> {
        let mut slot = self.spool(number).await?;
        let Some(spool) = &mut *slot else { return Ok(()) };
        let mut sent = self.send(number, spool).await;
        if sent.as_ref().is_err_and(is_outdated) {
            sent = async {
                self.step_aside(number, spool).await?;
                self.send(number, spool).await
            }
            .await;
        }
        match sent {
            Ok(entry) => {
                // Another machine may have changed it meanwhile.
                let mode = Stat::of(&Found::File(entry.clone())).mode;
                self.tree
                    .lock()
                    .get(number)
                    .map(|inode| (inode.base, inode.problem, inode.stat.mode) = (Some(entry), None, mode))?;
                spool.unkeep()?;
                *slot = None;
                self.tree.lock().mark_clean(number);
                Ok(())
            }
            Err(error) => {
                self.keep(number, spool, &format!("{error:#}"));
                Err(if is_outdated(&error) { Errno::EIO } else { errno(error) })
            }
        }
    }

    /// The path of a file, what it is based on, and what it is now.
    fn describe(&self, number: u64) -> Result<(String, Option<Entry>, Stat)> {
        let mut tree = self.tree.lock();
        let described = tree
            .get(number)
            .ok()
            .and_then(|inode| Some((inode.path.clone()?, inode.base.clone(), inode.stat)));
        described.ok_or_else(|| anyhow!("it was deleted"))
    }

    fn name(&self, path: &str) -> Result<Name> {
        self.store.name(path).map_err(|_| anyhow!("{path:?} cannot be a name"))
    }

    /// Somebody else has written the name: this file is a conflict copy from now on.
    async fn step_aside(&self, number: u64, spool: &mut Spool) -> Result<()> {
        let (path, base, _) = self.describe(number)?;
        // Theirs is seen here from now on, also if ours can never be put together.
        self.tree.lock().unlist(number, Some(path.clone()));
        let now =
            kepler_protocol::time::UnixMillis::from(SystemTime::now()).to_seconds_string().replace(':', ".");
        // Two may be in conflict with a third within one second.
        let beside = conflict_path(&path, &format!("{now} {:.4}", random_id()), self.store.longest_path());
        let (name, unchanged, mut copy) = (self.name(&beside)?, spool.unchanged(), None);
        if let Some(base) = base.filter(|_| !unchanged.is_empty()) {
            match self.store.copy(&base, name).await {
                Ok(entry) => copy = Some(entry),
                // Whoever may not name chunks sends them anew.
                Err(_) => self.fill(spool, &base, unchanged).await?,
            }
        }
        self.store.abandon(&self.name(&path)?, &mut spool.attempts);
        let mut tree = self.tree.lock();
        tree.relocate(number, &beside);
        if let Ok(inode) = tree.get(number) {
            (inode.base, inode.set_aside) = (copy, Some(Instant::now()));
        }
        Ok(())
    }

    async fn send(&self, number: u64, spool: &mut Spool) -> Result<Entry> {
        let (path, base, stat) = self.describe(number)?;
        if let Some(base) = &base {
            // So much of the base is sent too that the places are not too many, the smallest gaps first.
            let mut gaps = spool.changed().gaps();
            gaps.truncate((gaps.len() + 1).saturating_sub(MOST_PLACES));
            self.fill(spool, base, gaps).await?;
        }
        let (name, attributes) = (self.name(&path)?, stat.attributes(base.as_ref())?);
        let (file, places) = (spool.path().to_owned(), spool.changed().iter().collect::<Vec<_>>());
        let write = Write { name, base, size: spool.size(), attributes };
        self.store.write(write, &mut spool.attempts, |write| self.request(write, &file, &places)).await
    }

    /// Sends these places of a spool's file, once.
    async fn request(&self, write: Write, file: &Path, places: &[Range<u64>]) -> Result<Receipt> {
        let (client, path) = (&self.store.client, Client::file_path(&write.name));
        let length: u64 = places.iter().map(|place| place.end - place.start).sum();
        let request = if length < write.size {
            let at: Vec<_> =
                places.iter().map(|place| format!("{}:{}", place.start, place.end - place.start)).collect();
            let mut query = format!("size={}", write.size);
            query.extend((!at.is_empty()).then(|| format!("&at={}", at.join(","))));
            client.upload(Method::PATCH, &format!("{path}?{query}"))
        } else if length < upload::LARGE {
            client.upload(Method::PUT, &path)
        } else {
            return in_parts(client.clone(), write, file).await;
        };
        let request =
            write.put_on(request).header("Content-Length", length).body(body(File::open(file)?, places));
        let (node, patience) = (client.nodes.current(), SILENCE + Duration::from_secs(length / SLOWEST));
        tokio::time::timeout(patience, self.store.receipt(request)).await.unwrap_or_else(|_| {
            client.nodes.pass_over(node);
            Err(client.silent("it did not take what was written").into())
        })
    }

    /// Has parts of the base in the spool too.
    async fn fill(&self, spool: &mut Spool, base: &Entry, mut parts: Vec<Range<u64>>) -> Result<()> {
        parts.sort_by_key(|part| part.start);
        for part in cut(parts, FILLED) {
            let bytes = self.reader.read(base, part.clone(), Pattern::Sequential).await;
            // Whatever it was, it does not say that somebody else has written the name.
            let bytes = bytes.map_err(|error| anyhow!("read what it is based on: {error:#}"))?;
            spool.write(part.start, &bytes.concat())?;
        }
        Ok(())
    }
}

/// Stores a large file as `kepler put` does: a node that dies costs a part of it.
async fn in_parts(client: Client, write: Write, file: &Path) -> Result<Receipt> {
    let upload = Upload {
        source: Source::File(file.to_owned()),
        append: false,
        content_type: write.content_type(),
        durability: Durability::Quorum,
        condition: write.condition(),
        name: write.name,
        attributes: write.attributes,
    };
    // That future stays on the thread that it begins on, as the command line has but one.
    let store = move || Handle::current().block_on(upload::store(&client, &upload, &ProgressBar::hidden()));
    tokio::task::spawn_blocking(store).await?
}

/// Places of a file, one behind another.
fn body(file: File, places: &[Range<u64>]) -> Body {
    Body::wrap_stream(futures::stream::iter(
        cut(places.to_vec(), PIECE).map(move |piece| spool::read(&file, piece)),
    ))
}

/// Ranges in pieces of `most` bytes at most.
fn cut(ranges: Vec<Range<u64>>, most: u64) -> impl Iterator<Item = Range<u64>> {
    ranges.into_iter().flat_map(move |Range { start, end }| {
        (start..end).step_by(most as usize).map(move |start| start..end.min(start + most))
    })
}
