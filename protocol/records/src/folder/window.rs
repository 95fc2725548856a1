//! How many names a folder job changes at a time.
//!
//! Names that are changed together share their messages and commits, so a wide window is cheap. It also delays other clients,
//! and on a slow machine its writes would time out. So it is only as wide as the cluster answers promptly.

use std::time::Duration;

use kepler_types::version::Content;

use super::FolderWork;

/// The names that are always admitted, whatever they weigh.
const NARROWEST: usize = 16;

/// The most weight in flight.
const WIDEST: usize = 512;

/// A change that takes longer narrows the window. A catalog request is repeated after twice this time.
const PROMPT: Duration = Duration::from_secs(1);

/// The bytes of a copied file that weigh as much as a name. A copy has a deadline, so few may wait to transfer their chunks.
const BYTES_OF_A_NAME: u64 = 128 << 10;

/// What changing a file costs, in names.
pub(super) fn weight(work: &FolderWork, content: Option<&Content>) -> usize {
    let names = match (work, content) {
        (FolderWork::Delete(_), _) | (_, None) => 1,
        (FolderWork::Move { .. }, Some(content)) => content.chunks,
        (FolderWork::Copy { .. }, Some(content)) => content.chunks.max(content.size / BYTES_OF_A_NAME),
    };
    names.clamp(1, WIDEST as u64) as usize
}

/// The changes in flight.
#[derive(Debug)]
pub(super) struct Window {
    width: usize,
    names: usize,
    weight: usize,
}

impl Window {
    pub const fn new() -> Self {
        Self { width: NARROWEST, names: 0, weight: 0 }
    }

    /// Counts a change as started, if there is room for it.
    pub const fn admit(&mut self, weight: usize) -> bool {
        let has_room = self.names < NARROWEST || self.weight + weight <= self.width;
        if has_room {
            self.names += 1;
            self.weight += weight;
        }
        has_room
    }

    /// A change has ended. A window of prompt ones doubles the width.
    pub fn finish(&mut self, weight: usize, took: Duration) {
        self.names -= 1;
        self.weight -= weight;
        let width = if took <= PROMPT { self.width + 1 } else { self.width - 1 };
        self.width = width.clamp(NARROWEST, WIDEST);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fills the window, ends all of its changes, and returns their number.
    fn round(window: &mut Window, weight: usize, took: Duration) -> usize {
        let count = (0..10_000).take_while(|_| window.admit(weight)).count();
        (0..count).for_each(|_| window.finish(weight, took));
        count
    }

    #[test]
    fn it_widens_up_to_its_limit_and_narrows_for_large_files_and_a_slow_cluster() {
        let mut window = Window::new();
        assert_eq!([(); 7].map(|()| round(&mut window, 1, PROMPT)), [16, 32, 64, 128, 256, 512, 512]);
        assert_eq!([4, WIDEST].map(|weight| round(&mut window, weight, PROMPT)), [128, 16]);
        assert_eq!([(); 3].map(|()| round(&mut window, 1, PROMPT * 2)), [512, 16, 16]);
    }
}
