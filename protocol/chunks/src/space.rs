//! How many bytes of files a cluster holds and can still store: what `df` on a mount and WebDAV show.

use kepler_api::Space;
use kepler_catalog::roster::fitting;
use kepler_types::shard::Scheme;
use kepler_types::wire::Load;

/// The space of a cluster whose members that are up report `loads`; `None` if there is none.
///
/// With a scheme, files are taken to be large enough to be coded. New ones are stored as copies while too few members are up.
pub fn of(loads: &[Load], copies: usize, scheme: Option<Scheme>) -> Option<Space> {
    let stored = loads.iter().map(|load| load.used).fold(0, u64::saturating_add);
    // One member's chunks are all different. That counts where others lack theirs, as a witness does.
    let most_held = loads.iter().map(|load| load.used).max()?;
    let used = Overhead::of(copies.min(loads.len()), scheme).content(stored)?.max(most_held);
    let scheme = scheme.filter(|scheme| loads.len() >= scheme.width());
    Some(Space { used, free: Overhead::of(copies.min(loads.len()), scheme).capacity(rooms(loads))? })
}

/// The room of each node. Nodes on one disk share its room equally.
pub(crate) fn rooms(loads: &[Load]) -> Vec<u64> {
    let sharing = |disk| loads.iter().filter(|load| load.disk == Some(disk)).count() as u64;
    loads.iter().map(|load| load.room.unwrap_or(0) / load.disk.map_or(1, sharing)).collect()
}

/// Content is stored as `pieces` pieces on as many nodes, of which `data` together have its size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Overhead {
    data: u64,
    pieces: u64,
}

impl Overhead {
    /// Of the scheme if there is one, else of so many copies.
    pub(crate) fn of(copies: usize, scheme: Option<Scheme>) -> Self {
        let (data, pieces) = scheme.map_or((1, copies), |scheme| (scheme.data(), scheme.width()));
        Self { data: data as u64, pieces: pieces as u64 }
    }

    /// The content that takes `stored` bytes; `None` without any piece.
    pub(crate) fn content(self, stored: u64) -> Option<u64> {
        Some(stored.checked_div(self.pieces)?.saturating_mul(self.data))
    }

    /// The bytes that `content` takes.
    pub(crate) fn stored(self, content: u64) -> u64 {
        content.div_ceil(self.data).saturating_mul(self.pieces)
    }

    /// The most content for which nodes with these `rooms`, each taking at most one piece of it, have room; `None` if they
    /// are too few.
    pub(crate) fn capacity(self, rooms: Vec<u64>) -> Option<u64> {
        Some(fitting::best_possible(rooms, self.pieces as usize)?.saturating_mul(self.data))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn free(rooms: &[u64], disk: Option<u64>, replicas: usize) -> u64 {
        let loads: Vec<Load> =
            rooms.iter().map(|room| Load { used: 0, room: Some(*room), disk, ..Load::default() }).collect();
        of(&loads, replicas, None).unwrap().free
    }

    #[test]
    fn every_replica_needs_room_on_another_node() {
        assert_eq!(free(&[10, 1000, 1000], None, 3), 10);
        assert_eq!(free(&[10, 20, 1000, 1000], None, 3), 30);
        assert_eq!(free(&[30; 4], None, 3), 40);
        assert_eq!(free(&[10, 1000], None, 1), 1010);
        assert_eq!(free(&[10, 1000], None, 3), 10, "fewer members than replicas");
        assert_eq!(of(&[], 3, None), None);
    }

    #[test]
    fn shards_need_less_room_unless_too_few_members_are_up() {
        let space = |rooms: &[u64]| {
            let loads: Vec<Load> =
                rooms.iter().map(|room| Load { used: 30, room: Some(*room), ..Load::default() }).collect();
            of(&loads, 3, Some(Scheme::TwoPlusOne)).unwrap()
        };
        assert_eq!(space(&[100; 3]), Space { used: 60, free: 200 });
        assert_eq!(space(&[10, 1000, 1000]).free, 20);
        assert_eq!(space(&[100; 2]).free, 100);
    }

    #[test]
    fn files_do_not_seem_to_shrink_while_a_witness_stands_in() {
        let loads = [900, 0].map(|used| Load { used, room: Some(10), ..Load::default() });
        assert_eq!(of(&loads, 2, None), Some(Space { used: 900, free: 10 }));
    }

    #[test]
    fn a_shared_disk_counts_once() {
        assert_eq!(free(&[900; 3], Some(1), 3), 300);
    }
}
