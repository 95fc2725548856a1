//! How many bytes of files a cluster holds and can still store: what `df` on a mount and WebDAV show.

use crate::api::Space;
use crate::wire::Load;

/// The space of a cluster whose members that are up report `loads`; `None` if there is none.
///
/// Each byte needs room on `replicas` different nodes, and a replica that a full owner refuses goes to the next node. So the
/// free space is the largest amount for which the nodes, each taking at most one copy of it, have room for all copies.
pub fn of(loads: &[Load], replicas: usize) -> Option<Space> {
    let copies = replicas.min(loads.len()) as u64;
    let used = loads.iter().map(|load| load.used).fold(0, u64::saturating_add).checked_div(copies)?;
    let sharing = |disk| loads.iter().filter(|load| load.disk == Some(disk)).count() as u64;
    let mut rooms: Vec<u64> =
        loads.iter().map(|load| load.room.unwrap_or(0) / load.disk.map_or(1, sharing)).collect();
    rooms.sort_unstable();
    // Even if the `large` roomiest nodes take a whole copy each, the other copies must fit on the rest.
    let bound = |large: u64| {
        let rest = &rooms[..rooms.len() - large as usize];
        rest.iter().copied().fold(0, u64::saturating_add) / (copies - large)
    };
    Some(Space { used, free: (0..copies).map(bound).min()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn free(rooms: &[u64], disk: Option<u64>, replicas: usize) -> u64 {
        let loads: Vec<Load> = rooms.iter().map(|room| Load { used: 0, room: Some(*room), disk }).collect();
        of(&loads, replicas).unwrap().free
    }

    #[test]
    fn every_replica_needs_room_on_another_node() {
        assert_eq!(free(&[10, 1000, 1000], None, 3), 10);
        assert_eq!(free(&[10, 20, 1000, 1000], None, 3), 30);
        assert_eq!(free(&[30; 4], None, 3), 40);
        assert_eq!(free(&[10, 1000], None, 1), 1010);
        assert_eq!(free(&[10, 1000], None, 3), 10, "fewer members than replicas");
        assert_eq!(of(&[], 3), None);
    }

    #[test]
    fn a_shared_disk_counts_once() {
        assert_eq!(free(&[900; 3], Some(1), 3), 300);
    }
}
