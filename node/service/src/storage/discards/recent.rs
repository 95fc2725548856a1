//! The latest writes whose references would keep the pieces of a later, refused attempt at the same content.

use std::collections::{BTreeSet, VecDeque};

use kepler_records::multipart::UploadId;
use kepler_types::version::Dot;

/// The most writes that are remembered. Each costs every member a query in each discard.
const MAX_REMEMBERED: usize = 64;

/// Each write has the upload whose abort abandons it, or `None` if it is abandoned already.
#[derive(Default)]
pub(super) struct RecentWrites(VecDeque<(Dot, Option<UploadId>)>);

impl RecentWrites {
    pub fn insert(&mut self, dot: Dot, upload: Option<UploadId>) {
        if !self.0.contains(&(dot, upload)) {
            self.0.push_front((dot, upload));
            self.0.truncate(MAX_REMEMBERED);
        }
    }

    /// The replaced parts of an upload, or with `None` the abandoned writes.
    pub fn of(&self, upload: Option<UploadId>) -> BTreeSet<Dot> {
        self.0.iter().filter(|(_, of)| *of == upload).map(|(dot, _)| *dot).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_write_is_forgotten_and_a_replaced_part_is_not_abandoned() {
        let dot = |number: usize| format!("a.0000000000000001.{number}").parse::<Dot>().unwrap();
        let upload = Some(UploadId(Default::default()));
        let mut recent = RecentWrites::default();
        (1..=MAX_REMEMBERED).for_each(|number| recent.insert(dot(number), None));
        recent.insert(dot(1_000), upload);
        assert_eq!(recent.of(None), (2..=MAX_REMEMBERED).map(dot).collect());
        assert_eq!(recent.of(upload), [dot(1_000)].into());
    }
}
