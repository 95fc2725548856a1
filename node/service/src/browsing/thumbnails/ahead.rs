//! Renders the thumbnails of HEIC photos after their upload, because each takes seconds.
//!
//! The queue is in memory. A photo that misses it is rendered when it is first viewed.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use kepler_base::tasks::{Spec, Step, Worker};
use kepler_types::name::Name;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{IDLE_NICE, MAX_WAITING, ThumbnailError, ThumbnailSize, Thumbnails};
use crate::ReadError;
use crate::common::steps::step_after;
use crate::files::Files;

/// The most photos that wait. The default cache has room for about as many.
const MAX_QUEUED: usize = 1_000;

/// How long the worker pauses while clients wait for thumbnails.
const PAUSE: Duration = Duration::from_millis(500);

/// The photos that wait.
#[derive(Default)]
pub(super) struct PhotoQueue {
    names: Mutex<VecDeque<Name>>,
    grew: Notify,
}

impl PhotoQueue {
    /// Adds a photo, and returns whether there was room.
    pub fn push(&self, name: &Name) -> bool {
        let mut names = self.names.lock();
        let has_room = names.len() < MAX_QUEUED;
        if has_room {
            names.push_back(name.clone());
            self.grew.notify_one();
        }
        has_room
    }
}

/// Whether a file is worth queueing. Its content still decides how it is decoded.
pub(super) fn is_heic(name: &Name) -> bool {
    let extension = name.as_str().rsplit_once('.').map_or("", |(_, extension)| extension);
    ["heic", "heif"].iter().any(|known| extension.eq_ignore_ascii_case(known))
}

/// Works off the queue, one photo at a time.
pub struct Prerenderer {
    pub files: Arc<Files>,
    pub thumbnails: Arc<Thumbnails>,
}

impl Prerenderer {
    async fn render(&self, name: &Name) -> Result<(), ThumbnailError> {
        let Self { files, thumbnails } = self;
        if thumbnails.is_nearly_full().await {
            thumbnails.count("skipped");
            return Ok(());
        }
        let file = files.open(name, None).await?;
        thumbnails.find_or_render(&file, ThumbnailSize::Small, IDLE_NICE).await?;
        thumbnails.count("prepared");
        Ok(())
    }
}

impl Worker for Prerenderer {
    fn spec(&self) -> Spec {
        Spec::new("thumbnail-render", "renders thumbnails of uploaded HEIC photos")
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let thumbnails = &self.thumbnails;
        if thumbnails.waiting.available_permits() < MAX_WAITING {
            return Ok(Step::NotDue);
        }
        let Some(name) = thumbnails.uploaded.names.lock().pop_front() else { return Ok(Step::Idle) };
        let Err(error) = self.render(&name).await else { return Ok(Step::Worked) };
        thumbnails.count("skipped");
        match error {
            // A client that asks for this thumbnail is told the cause.
            ThumbnailError::None(_) | ThumbnailError::Busy | ThumbnailError::Read(ReadError::NotFound(_)) => {
                Ok(Step::Worked)
            }
            ThumbnailError::Read(error) => step_after(Err(error.into())),
        }
    }

    async fn wait(&mut self) {
        let queue = &self.thumbnails.uploaded;
        let is_empty = queue.names.lock().is_empty();
        if is_empty { queue.grew.notified().await } else { tokio::time::sleep(PAUSE).await }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn photos_beyond_the_queue_are_left_out() {
        let queue = PhotoQueue::default();
        let name = "IMG_0001.HEIC".parse().unwrap();
        assert!(is_heic(&name));
        assert_eq!((0..=MAX_QUEUED).filter(|_| queue.push(&name)).count(), MAX_QUEUED);
    }
}
