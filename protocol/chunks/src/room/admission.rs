//! Whether an upload is refused for room before its body.
//!
//! Content that is stored already needs no room, and only the body shows what is. So an upload that exceeds the free room gets
//! one attempt. If that fills the disks, its repeats are refused until there is more room. An upload that exceeds the whole
//! store fits only if it repeats its chunks, as a sparse disk image does. Its attempt has a [`RoomAllowance`].

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kepler_api::headroom;
use kepler_catalog::roster::Roster;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::wire::Load;

use super::ClusterRoom;
use crate::space::Overhead;

/// The most attempts that a node remembers, and for how long.
const MAX_ATTEMPTS: usize = 4_096;
const REMEMBERED_FOR: Duration = Duration::from_secs(86_400);

/// So much more room is worth another attempt, as is an eighth of the upload. Other programs free a little all the time.
const NOTABLE_BYTES: u64 = 256 << 20;

/// An upload's leaves in flight are at most this fraction of its credit, because no measurement shows them yet.
const IN_FLIGHT_DIVISOR: u64 = 8;

/// Whether an upload may send its body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoomVerdict {
    Admitted,
    /// It is larger than the whole store, and needs a [`RoomAllowance`].
    Limited,
    Refused,
}

/// Stops an upload once half of the room that was free at its start is used, so that other saves still fit.
///
/// Only the members' reports show how much of the content was new. They are asked again whenever the upload has sent as many
/// bytes as it had left.
#[derive(Debug)]
pub struct RoomAllowance {
    /// The latest report of each member.
    room: ClusterRoom,
    /// The bytes of new content that must still fit.
    floor: u64,
    /// The bytes that may be sent before the next measurement.
    credit: u64,
}

impl RoomAllowance {
    pub fn new(roster: &Roster, room: ClusterRoom) -> Self {
        let half = room.new_content(roster).unwrap_or(0) / 2;
        Self { room, floor: half, credit: half }
    }

    /// Counts a leaf. Returns false if the room must be measured before it is sent.
    pub const fn spend(&mut self, bytes: u64) -> bool {
        let is_covered = bytes <= self.credit;
        self.credit = self.credit.saturating_sub(bytes);
        is_covered
    }

    /// Whether the upload may go on with a leaf of `bytes`. A member that is missing from `room` keeps its last report.
    pub fn renew(&mut self, roster: &Roster, room: ClusterRoom, bytes: u64) -> bool {
        self.room.loads.extend(room.loads);
        let left = self.room.new_content(roster).unwrap_or(0).checked_sub(self.floor);
        self.credit = left.unwrap_or(0).saturating_sub(bytes);
        left.is_some()
    }

    /// How many leaves of `bytes` one request may have in flight.
    pub fn leaves_at_once(&self, bytes: u64) -> usize {
        usize::try_from(self.credit / IN_FLIGHT_DIVISOR / bytes.max(1)).unwrap_or(usize::MAX).max(1)
    }
}

/// The latest uploads that were admitted although they exceeded the free room.
#[derive(Debug, Default)]
pub struct OversizedUploads(VecDeque<UploadAttempt>);

#[derive(Debug)]
struct UploadAttempt {
    name: Name,
    bytes: u64,
    began: Instant,
    /// The free bytes of all members when it began.
    free: u64,
    has_failed: bool,
}

impl OversizedUploads {
    /// Decides on an upload of `bytes`. `room` has the members that have just answered.
    pub fn admit(
        &mut self,
        now: Instant,
        roster: &Roster,
        room: &ClusterRoom,
        name: &Name,
        bytes: u64,
    ) -> RoomVerdict {
        if room.fits_new_content(roster, bytes) {
            return RoomVerdict::Admitted;
        }
        let free = room.free_bytes(roster).into_iter().fold(0, u64::saturating_add);
        let attempt = UploadAttempt { name: name.clone(), bytes, began: now, free, has_failed: false };
        if self.0.iter().any(|earlier| earlier.has_failed && attempt.repeats(earlier)) {
            return RoomVerdict::Refused;
        }
        self.0.retain(|earlier| earlier.name != *name);
        self.0.push_front(attempt);
        self.0.truncate(MAX_ATTEMPTS);
        if bytes > room.largest_file(roster) { RoomVerdict::Limited } else { RoomVerdict::Admitted }
    }

    /// An upload to `name` has run out of room. Returns its size, if it was known to exceed the room.
    pub fn handle_no_room(&mut self, name: &Name) -> Option<u64> {
        let attempt = self.0.iter_mut().find(|attempt| attempt.name == *name)?;
        attempt.has_failed = true;
        Some(attempt.bytes)
    }
}

impl UploadAttempt {
    /// Whether it has no better chance than an earlier one.
    fn repeats(&self, earlier: &Self) -> bool {
        let has_more_room = self.free.saturating_sub(earlier.free) >= (self.bytes / 8).min(NOTABLE_BYTES);
        let is_recent = self.began.since(earlier.began) < REMEMBERED_FOR;
        self.name == earlier.name && self.bytes >= earlier.bytes && is_recent && !has_more_room
    }
}

impl ClusterRoom {
    /// From the members' free bytes alone.
    pub fn of_free_bytes(free: BTreeMap<NodeId, u64>) -> Self {
        let load = |(node, room)| (node, Load { room: Some(room), ..Load::default() });
        Self { loads: free.into_iter().map(load).collect() }
    }

    /// Whether the members that have reported are likely to take `bytes` of new content.
    pub fn fits_new_content(&self, roster: &Roster, bytes: u64) -> bool {
        Some(bytes) <= self.new_content(roster)
    }

    /// Whether `bytes` of new content [leave room](Self::leaves_room_after) whatever the members' sizes are.
    pub fn is_ample_for(&self, roster: &Roster, bytes: u64) -> bool {
        self.fits_new_content(roster, bytes.saturating_add(headroom(u64::MAX)))
    }

    /// Whether half of the headroom stays free for other saves after `bytes` of new content. Silence proves no lack of room.
    pub fn leaves_room_after(&self, roster: &Roster, bytes: u64) -> bool {
        let members = roster.members.keys();
        let spare = |node: &NodeId| {
            let room =
                self.loads.get(node).and_then(|load| load.room).unwrap_or(roster.members[node].capacity);
            (*node, room.saturating_sub(headroom(self.size(roster, node)) / 2))
        };
        Self::of_free_bytes(members.map(spare).collect()).fits_new_content(roster, bytes)
    }

    /// The most bytes of new content that they are likely to take.
    fn new_content(&self, roster: &Roster) -> Option<u64> {
        let free = self.free_bytes(roster);
        let in_full = Overhead::of(roster.copies(), roster.scheme_in_use()).capacity(free.clone());
        in_full.max(on_a_quorum(roster, free))
    }

    /// An upper bound on the size of a file without repeated chunks, even if it shares all that is stored.
    fn largest_file(&self, roster: &Roster) -> u64 {
        let sizes = self.sizes(roster);
        let bound = match roster.redundancy().scheme() {
            Some(scheme) => Overhead::of(roster.copies(), Some(scheme))
                .content(sizes.into_iter().fold(0, u64::saturating_add)),
            // Every member gets every chunk for as long as it has room.
            None if sizes.len() <= roster.copies() => on_a_quorum(roster, sizes),
            None => Overhead::of(roster.copies_needed(), None).capacity(sizes),
        };
        // A member's chunks all differ, so that much content is stored.
        bound.unwrap_or(u64::MAX).max(self.least_stored())
    }

    /// The free bytes of each member that takes new content. A silent member has none.
    fn free_bytes(&self, roster: &Roster) -> Vec<u64> {
        let sole_holder = roster.sole_holder();
        let holders = roster.members.keys().filter(|node| sole_holder.is_none_or(|holder| holder == **node));
        holders.map(|node| self.loads.get(node).and_then(|load| load.room).unwrap_or(0)).collect()
    }
}

/// The most bytes that fit into as many of these `rooms` as a write needs copies.
fn on_a_quorum(roster: &Roster, mut rooms: Vec<u64>) -> Option<u64> {
    rooms.sort_unstable();
    rooms.into_iter().nth_back(roster.copies_needed().checked_sub(1)?)
}

#[cfg(test)]
mod tests {
    use kepler_catalog::roster::recoding::Goal;
    use kepler_testkit::samples::{GB, grown_roster};

    use super::*;

    const NOW: Instant = Instant::ZERO;

    /// Three copies on three machines of 100 GB.
    fn roster() -> Roster {
        Goal::copies(3).outcome(&grown_roster(&[100; 3]))
    }

    /// The machines that answer have the GB in `free`.
    fn room(free: &[u64]) -> ClusterRoom {
        let loads = free.iter().map(|free| Load {
            used: (100 - free) * GB,
            room: Some(free * GB),
            ..Load::default()
        });
        ClusterRoom::new(roster().members.keys().copied().zip(loads).collect())
    }

    fn admits(uploads: &mut OversizedUploads, now: Instant, free: &[u64], name: &str, size: u64) -> bool {
        uploads.admit(now, &roster(), &room(free), &name.parse().unwrap(), size * GB) != RoomVerdict::Refused
    }

    fn after_a_failure() -> OversizedUploads {
        let mut uploads = OversizedUploads::default();
        assert!(admits(&mut uploads, NOW, &[10; 3], "a", 50));
        assert!(admits(&mut uploads, NOW, &[10; 3], "a", 50), "the first attempt may have been interrupted");
        uploads.handle_no_room(&"a".parse().unwrap());
        uploads
    }

    #[test]
    fn an_upload_of_unknown_size_leaves_half_of_the_headroom() {
        let fits = |free: &[u64], size| room(free).leaves_room_after(&roster(), size * GB);
        assert!(fits(&[5, 5, 0], 2) && !fits(&[5, 5, 0], 3));
        assert!(fits(&[0], 3), "the silent members may have room");
    }

    #[test]
    fn an_upload_that_exceeds_the_whole_store_gets_one_limited_attempt() {
        let name = "a".parse().unwrap();
        for free in [&[0, 0, 0][..], &[100, 100, 100], &[10]] {
            let mut uploads = OversizedUploads::default();
            assert_eq!(uploads.admit(NOW, &roster(), &room(free), &name, 100 * GB), RoomVerdict::Admitted);
            assert_eq!(uploads.admit(NOW, &roster(), &room(free), &name, 101 * GB), RoomVerdict::Limited);
            uploads.handle_no_room(&name);
            assert_eq!(uploads.admit(NOW, &roster(), &room(free), &name, 101 * GB), RoomVerdict::Refused);
        }
    }

    /// Sends 500 leaves of 1 GB into 40 GB, of which the first `new` differ. Returns the free GB if the upload is stopped.
    fn stopped_with(new: u64, answering: usize) -> Option<u64> {
        let mut allowance = RoomAllowance::new(&roster(), room(&[40; 3]));
        let mut free_before_leaf = (0..500).map(|sent: u64| 40 - sent.min(new));
        free_before_leaf.find(|free| {
            !allowance.spend(GB) && !allowance.renew(&roster(), room(&[*free; 3][..answering]), GB)
        })
    }

    #[test]
    fn an_allowance_ends_when_half_of_the_free_room_is_used() {
        assert_eq!(stopped_with(20, 3), None);
        assert_eq!(stopped_with(500, 3), Some(19));
        assert_eq!(stopped_with(5, 1), None, "silent members are not taken for full ones");
    }

    #[test]
    fn fewer_leaves_are_in_flight_as_the_credit_ends() {
        let mut allowance = RoomAllowance::new(&roster(), room(&[100; 3]));
        assert_eq!(allowance.leaves_at_once(GB), 6);
        assert!(allowance.spend(45 * GB));
        assert_eq!(allowance.leaves_at_once(GB), 1);
    }

    #[test]
    fn a_failed_upload_is_refused_until_it_has_a_better_chance() {
        assert!(!admits(&mut after_a_failure(), NOW, &[10; 3], "a", 50));
        assert!(!admits(&mut after_a_failure(), NOW, &[9; 3], "a", 51));
        assert!(admits(&mut after_a_failure(), NOW, &[11; 3], "a", 50));
        assert!(admits(&mut after_a_failure(), NOW, &[10; 3], "a", 49));
        assert!(admits(&mut after_a_failure(), NOW, &[10; 3], "b", 50));
        assert!(admits(&mut after_a_failure(), NOW + REMEMBERED_FOR, &[10; 3], "a", 50));
    }

    #[test]
    fn an_upload_that_lost_its_room_to_another_is_admitted_again() {
        let mut uploads = OversizedUploads::default();
        assert!(admits(&mut uploads, NOW, &[60, 60, 0], "a", 50));
        uploads.handle_no_room(&"a".parse().unwrap());
        assert!(admits(&mut uploads, NOW, &[60, 60, 0], "a", 50));
    }

    #[test]
    fn the_oldest_attempt_is_forgotten_at_the_limit() {
        let mut uploads = after_a_failure();
        for number in 1..MAX_ATTEMPTS {
            let name = number.to_string().parse().unwrap();
            uploads.0.push_front(UploadAttempt { name, bytes: 0, began: NOW, free: 0, has_failed: true });
        }
        assert!(admits(&mut uploads, NOW, &[10; 3], "b", 50));
        assert!(admits(&mut uploads, NOW, &[10; 3], "a", 50));
        assert_eq!(uploads.0.len(), MAX_ATTEMPTS);
    }
}
