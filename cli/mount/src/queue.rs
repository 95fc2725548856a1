//! The order in which deferred changes are sent.
//!
//! Each change has a number. A change that removes or replaces something in the store waits until every earlier write has
//! succeeded, so `cp a b; rm a` never leaves the store with neither file. No write waits for a deletion.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize};

use super::store::Entry;

/// At either limit, a further change first waits for the queue.
const MAX_CHANGES: usize = 4096;
const MAX_BYTES: u64 = 1 << 30;

/// What a deferred write waits for, and what waits for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WriteOrder {
    /// Only a time or a mode has changed. It waits for nothing, and nothing waits for it.
    Attributes,
    /// It waits for nothing.
    Plain,
    /// The file got a free name by the rename with this number. It waits for earlier writes, except for others of its kind.
    Renamed(u64),
    /// The file replaces a stored one by the rename with this number. It waits for all earlier writes.
    Replacing(u64),
}

/// The place of a write in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuedWrite {
    /// The number of its first change.
    pub since: u64,
    pub order: WriteOrder,
    /// What it has in the spool.
    pub bytes: u64,
}

impl QueuedWrite {
    /// Whether other changes wait for it.
    pub fn is_ordered(&self) -> bool {
        self.order != WriteOrder::Attributes
    }

    /// Whether it may have to wait for other writes.
    pub const fn waits(&self) -> bool {
        matches!(self.order, WriteOrder::Renamed(_) | WriteOrder::Replacing(_))
    }

    const fn position(&self) -> u64 {
        match self.order {
            WriteOrder::Attributes | WriteOrder::Plain => self.since,
            WriteOrder::Renamed(number) | WriteOrder::Replacing(number) => number,
        }
    }
}

/// A name that is gone here, but not yet in the store. `R` keeps it for the next mount.
pub struct Deletion<R> {
    /// The version to delete; `None` for a folder without a marker.
    pub seen: Option<Entry>,
    pub record: R,
    /// The error of the last attempt.
    pub problem: Option<String>,
    since: u64,
    /// It waits for the writes that began before this number.
    after: u64,
}

/// A change that may be sent.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Job {
    /// An inode number, and the order that it had when it was chosen.
    Write(u64, WriteOrder),
    /// A key of [`Queue::deletions`].
    Delete(String),
}

pub struct Queue<R> {
    /// By inode number.
    writes: HashMap<u64, QueuedWrite>,
    /// By path, with a trailing slash for a folder.
    deletions: BTreeMap<String, Deletion<R>>,
    bytes: u64,
    last: u64,
}

impl<R> Default for Queue<R> {
    fn default() -> Self {
        Self { writes: HashMap::new(), deletions: BTreeMap::new(), bytes: 0, last: 0 }
    }
}

impl<R> Queue<R> {
    /// The number of the latest change.
    pub const fn last(&self) -> u64 {
        self.last
    }

    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.deletions.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.writes.len() + self.deletions.len() >= MAX_CHANGES || self.bytes >= MAX_BYTES
    }

    pub fn write(&self, inode: u64) -> Option<QueuedWrite> {
        self.writes.get(&inode).copied()
    }

    /// Queues a write that is `Attributes` or `Plain`. A file that is queued already keeps its place.
    pub fn add_write(&mut self, inode: u64, order: WriteOrder, bytes: u64) {
        let write = match self.write(inode) {
            Some(queued) if queued.is_ordered() || queued.order == order => QueuedWrite { bytes, ..queued },
            _ => QueuedWrite { since: self.last + 1, order, bytes },
        };
        self.restore(inode, write);
    }

    /// Takes the number for a change.
    pub const fn next_number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    /// The place that a queued file gets by a rename. It takes over that of the queued file `target`, which it replaces.
    pub fn place_after_rename(
        &mut self,
        inode: u64,
        target: Option<u64>,
        replaces_stored: bool,
    ) -> Option<QueuedWrite> {
        let own = self.write(inode)?;
        let replaced = target.and_then(|target| self.write(target)).filter(QueuedWrite::is_ordered);
        let since = replaced.map_or(own.since, |replaced| replaced.since.min(own.since));
        let order = if replaces_stored { WriteOrder::Replacing } else { WriteOrder::Renamed };
        Some(QueuedWrite { since, order: order(self.next_number()), bytes: own.bytes })
    }

    /// Gives a write this place.
    pub fn restore(&mut self, inode: u64, write: QueuedWrite) {
        self.finish(inode);
        self.last = self.last.max(write.position());
        self.bytes += write.bytes;
        self.writes.insert(inode, write);
    }

    /// Removes a write that has succeeded.
    pub fn finish(&mut self, inode: u64) -> Option<QueuedWrite> {
        self.writes.remove(&inode).inspect(|write| self.bytes -= write.bytes)
    }

    /// Removes a write that will never be sent. Its bytes may have been copied to any later file, so the deletions that waited
    /// for it now wait for those.
    /// `on_delay` gets each deletion to which that happens for the first time.
    pub fn discard(&mut self, inode: u64, mut on_delay: impl FnMut(&str, &mut Deletion<R>)) {
        let Some(write) = self.finish(inode).filter(QueuedWrite::is_ordered) else { return };
        let number = self.next_number();
        for (key, deletion) in self.deletions.iter_mut().filter(|(_, deletion)| deletion.after > write.since)
        {
            if std::mem::replace(&mut deletion.after, number) == deletion.since {
                on_delay(key, deletion);
            }
        }
    }

    pub fn add_deletion(&mut self, number: u64, key: String, seen: Option<Entry>, record: R) {
        self.last = self.last.max(number);
        self.deletions.insert(key, Deletion { seen, record, problem: None, since: number, after: number });
    }

    /// Removes all deletions.
    pub fn take_deletions(&mut self) -> BTreeMap<String, Deletion<R>> {
        std::mem::take(&mut self.deletions)
    }

    pub const fn deletions(&self) -> &BTreeMap<String, Deletion<R>> {
        &self.deletions
    }

    pub fn deletion_mut(&mut self, key: &str) -> Option<&mut Deletion<R>> {
        self.deletions.get_mut(key)
    }

    pub fn finish_deletion(&mut self, key: &str) -> Option<Deletion<R>> {
        self.deletions.remove(key)
    }

    /// Whether the file or folder at a path waits to be deleted.
    pub fn is_deleted(&self, path: &str) -> bool {
        self.deletions.contains_key(path) || self.deletions.contains_key(&format!("{path}/"))
    }

    /// Whether anything in the folder with this key waits to be deleted.
    pub fn has_deletions_in(&self, folder: &str) -> bool {
        let mut keys = self.deletions.range(folder.to_owned()..).map(|(key, _)| key);
        keys.find(|key| *key != folder).is_some_and(|key| key.starts_with(folder))
    }

    /// Whether a deletion or an ordered write from up to the number `upto` is left.
    pub fn has_ordered(&self, upto: u64) -> bool {
        self.deletions.values().any(|deletion| deletion.since <= upto)
            || self.writes.values().any(|write| write.is_ordered() && write.since <= upto)
    }

    /// Whether any change from up to the number `upto` is left.
    pub fn has_any(&self, upto: u64) -> bool {
        self.has_ordered(upto) || self.writes.values().any(|write| write.since <= upto)
    }

    /// The changes up to the number `upto` that wait for nothing, and the later ones that the others wait for. They may be sent
    /// in any order.
    pub fn ready(&self, upto: u64) -> Vec<Job> {
        let due_deletions = || self.deletions.iter().filter(|(_, deletion)| deletion.since <= upto);
        let horizon = due_deletions().map(|(_, deletion)| deletion.after).fold(upto, u64::max);
        let due_writes = self.writes.values().filter(|write| write.since <= horizon);
        let horizon = due_writes.map(QueuedWrite::position).fold(horizon, u64::max);

        let ordered = || self.writes.values().filter(|write| write.is_ordered());
        let oldest = ordered().map(|write| write.since).min();
        let first = ordered().map(QueuedWrite::position).min();
        let unrenamed = ordered().filter(|write| !matches!(write.order, WriteOrder::Renamed(_)));
        let first_unrenamed = unrenamed.map(QueuedWrite::position).min();
        let is_ready = |write: &QueuedWrite| match write.order {
            WriteOrder::Attributes | WriteOrder::Plain => true,
            WriteOrder::Renamed(number) => first_unrenamed.is_none_or(|first| number < first),
            WriteOrder::Replacing(number) => first == Some(number),
        };
        let mut writes: Vec<_> =
            self.writes.iter().filter(|(_, write)| write.position() <= horizon && is_ready(write)).collect();
        writes.sort_by_key(|(_, write)| write.position());

        // A folder goes last, because its names would bring it back.
        let deletions = due_deletions().filter(|(key, deletion)| {
            oldest.is_none_or(|oldest| deletion.after < oldest)
                && !(key.ends_with('/') && self.has_deletions_in(key))
        });
        let writes = writes.into_iter().map(|(inode, write)| Job::Write(*inode, write.order));
        writes.chain(deletions.map(|(key, _)| Job::Delete(key.clone()))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs steps such as `write 1` or `rm a`, and then sends all up to the step `due`, if there is one. The write of the inode 0
    /// fails. Returns the batches.
    fn sent(steps: &str) -> String {
        let mut queue = Queue::default();
        let mut upto = u64::MAX;
        for step in steps.split("; ") {
            let words: Vec<&str> = step.split(' ').collect();
            let inode = |at: usize| words.get(at).map(|word| word.parse::<u64>().unwrap());
            match words[0] {
                "write" => queue.add_write(inode(1).unwrap(), WriteOrder::Plain, 0),
                "chmod" => queue.add_write(inode(1).unwrap(), WriteOrder::Attributes, 0),
                "rename" | "replace" => {
                    let place = queue.place_after_rename(inode(1).unwrap(), inode(2), words[0] == "replace");
                    inode(2).and_then(|target| queue.finish(target));
                    queue.restore(inode(1).unwrap(), place.unwrap());
                }
                "discard" => queue.discard(inode(1).unwrap(), |_, _| {}),
                "rm" => queue.add_deletion(queue.last() + 1, words[1].to_owned(), None, ()),
                _ => upto = queue.last(),
            }
        }
        let mut batches = Vec::new();
        loop {
            let ready = queue.ready(upto);
            let finish = |job| match job {
                Job::Write(0, _) => None,
                Job::Write(inode, _) => queue.finish(inode).map(|_| inode.to_string()),
                Job::Delete(key) => queue.finish_deletion(&key).map(|_| key),
            };
            let batch: Vec<String> = ready.into_iter().filter_map(finish).collect();
            if batch.is_empty() {
                return batches.join("; ");
            }
            batches.push(batch.join(" "));
        }
    }

    #[test]
    fn what_removes_something_waits_for_every_earlier_write() {
        for (steps, batches) in [
            ("write 1; write 2; rm a; rm b", "1 2; a b"),
            ("write 0; rm a; write 1", "1"),
            ("rm a; write 0", "a"),
            ("chmod 0; rm a", "a"),
            ("write 0; chmod 0; rm a", ""),
            ("rm d/e/a; rm d/e/; rm d/; rm d0/", "d/e/a d0/; d/e/; d/"),
            // As `cp a b; rm a; cp b c; rm b`.
            ("write 1; rm a; write 0; discard 1", ""),
            ("write 1; rm a; due; write 2; discard 1", "2; a"),
            ("rm a; write 0; write 1; discard 1", "a"),
            // As rsync and git write.
            ("write 1; write 2; rename 2; write 3; rename 3; write 4; replace 4", "1; 2 3; 4"),
            ("write 1; write 2; replace 2; replace 1; write 3; rename 3", "2; 1; 3"),
            ("write 0; write 1; rename 1; write 2; replace 2", ""),
            // A file that is replaced all the time is still sent.
            ("write 1; due; write 2; write 3; rename 3 1; write 4", "2; 3"),
        ] {
            assert_eq!(sent(steps), batches, "{steps}");
        }
    }

    #[test]
    fn the_queue_is_full_by_number_or_by_bytes() {
        let mut queue = Queue::default();
        queue.add_write(1, WriteOrder::Plain, MAX_BYTES);
        assert!(queue.is_full());
        queue.add_write(1, WriteOrder::Plain, 1);
        for number in 1..MAX_CHANGES {
            assert!(!queue.is_full());
            queue.add_deletion(queue.last() + 1, number.to_string(), None, ());
        }
        assert!(queue.is_full());
    }
}
