//! The forecast for a change of the redundancy: the space before and after, the traffic, and any warnings.
//!
//! The content is estimated from the stored bytes, as if every chunk had all its pieces. After a join, former owners keep
//! surplus pieces for the handoff grace; these are left out. While pieces move, no node knows how many each chunk has, and the
//! plan says so.
//!
//! Sizes are those on disk, after compression. The traffic is in plain bytes.

use std::collections::BTreeMap;

use bytesize::ByteSize;
use kepler_api::wire::Forms;
use kepler_api::{Health, RedundancyPlan};
use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Redundancy, Scheme};

use crate::compression::scale;
use crate::outlook;
use crate::room::ClusterRoom;
use crate::space::Overhead;

/// The keys at which two rings are compared.
const SAMPLES: u64 = 1 << 12;

/// The plan for converting `roster` to `next`, given what the members that answered store. Its refusal concerns space alone.
pub fn plan(
    roster: &Roster,
    next: &Roster,
    stored: &BTreeMap<NodeId, Forms>,
    health: &Health,
) -> RedundancyPlan {
    let unsettled = unsettled_warning(health);
    // Until its owner has a piece, the surplus one stands for it.
    let lasting =
        |bytes: u64, surplus| if unsettled.is_none() { bytes.saturating_sub(surplus) } else { bytes };
    let to = next.redundancy();
    let keeps_size = |form: Redundancy| form.scheme().is_some() || next.copies() == roster.copies();
    let total = |bytes: &dyn Fn(&Forms) -> u64| stored.values().map(bytes).fold(0, u64::saturating_add);
    let content =
        |form: Redundancy, bytes| Overhead::of(roster.copies(), form.scheme()).content(bytes).unwrap_or(0);
    let copied = Overhead::of(next.copies(), None);
    let wanted = Overhead::of(next.copies(), to.scheme());
    let all_compress = stored.values().all(|forms| forms.compresses);

    let bytes_before = total(&|forms| forms.load.used);
    let mut small = total(&|forms| lasting(forms.load.used, forms.surplus));
    let mut bytes_after = 0_u64;
    let mut bytes_to_move = 0_u64;
    for form in Scheme::ALL.into_iter().map(Redundancy::Coded).chain([Redundancy::Copies]) {
        let of_form = |bytes: &BTreeMap<Redundancy, u64>| bytes.get(&form).copied().unwrap_or(0);
        let bytes = total(&|forms| lasting(of_form(&forms.large), of_form(&forms.large_surplus)));
        small = small.saturating_sub(bytes);
        // Surplus pieces are taken to compress like the others.
        let saved = |saved: fn(&Forms) -> &BTreeMap<Redundancy, u64>| {
            scale(total(&|forms| of_form(saved(forms))), bytes, total(&|forms| of_form(&forms.large)))
        };
        let all_saved = saved(|forms| &forms.large_saved);
        let data_saved = all_saved.saturating_sub(saved(|forms| &forms.parity_saved));
        let plain = content(form, bytes.saturating_add(all_saved));
        let (sent, after) = if form == to && keeps_size(form) {
            (bytes.saturating_add(all_saved), bytes)
        } else {
            // New parity is not expected to shrink.
            let still_saved = if all_compress { data_saved } else { 0 };
            let saved_after = scale(still_saved, repeats(to, next), repeats(form, roster));
            (wanted.stored(plain), wanted.stored(plain).saturating_sub(saved_after))
        };
        bytes_after = bytes_after.saturating_add(after);
        if form == to {
            bytes_to_move = bytes_to_move.saturating_add(bytes_with_new_owner(roster, next, form, sent));
        } else {
            // Shards are gathered on one node before the new pieces are sent.
            let gathered = form.scheme().map_or(0, |_| plain);
            bytes_to_move = bytes_to_move.saturating_add(sent).saturating_add(gathered);
        }
    }
    let small_after = if keeps_size(Redundancy::Copies) {
        small
    } else {
        copied.stored(content(Redundancy::Copies, small))
    };
    let bytes_after = bytes_after.saturating_add(small_after);
    let bytes_to_move =
        bytes_to_move.saturating_add(bytes_with_new_owner(roster, next, Redundancy::Copies, small_after));

    let room = ClusterRoom::new(stored.iter().map(|(node, forms)| (*node, forms.load)).collect());
    let usable = wanted.capacity(room.sizes(roster)).map(|content| wanted.stored(content));
    let needs_room = to != roster.redundancy() || next.copies() > roster.copies();
    let refusal = usable.filter(|usable| *usable < bytes_after && needs_room).map(|usable| {
        let needed = ByteSize(bytes_after);
        let usable = ByteSize(usable);
        let doubt = unsettled.as_ref().map(|why| format!("; {why}")).unwrap_or_default();
        let to = if to == roster.redundancy() { format!("{} copies", next.copies()) } else { to.to_string() };
        format!(
            "{to} would take {needed}, and the disks can hold {usable} in that form: add disks or nodes, or delete \
             files{doubt}"
        )
    });
    let outlook = (next != roster).then(|| outlook::of(next, &room));
    let warnings = [
        weaker_warning(roster, next),
        too_few_warning(next),
        witness_warning(roster, next),
        zone_warning(roster, to),
        promise_warning(to, stored),
        silence_warning(roster, stored),
        capacity_warning(to, roster, health),
        unsettled,
    ];
    let warnings = warnings.into_iter().flatten().collect();
    RedundancyPlan {
        redundancy: to,
        tolerates: next.tolerates(),
        bytes_before,
        bytes_after,
        bytes_to_move,
        warnings,
        refusal,
        outlook,
    }
}

/// How often a form stores each byte of a chunk itself, without parity.
fn repeats(form: Redundancy, roster: &Roster) -> u64 {
    if form.scheme().is_some() { 1 } else { roster.copies() as u64 }
}

/// Of `bytes` that are stored in `form` afterwards, those that get a new owner.
fn bytes_with_new_owner(roster: &Roster, next: &Roster, form: Redundancy, bytes: u64) -> u64 {
    let owners = |roster: &Roster| {
        let ring = roster.ring();
        let copies = roster.copies();
        let keys = (0..SAMPLES).map(|step| step * (u64::MAX / SAMPLES));
        keys.map(move |key| {
            form.scheme().map_or_else(|| ring.owners(key, copies), |it| ring.spread(key, it.width()))
        })
    };
    let mut all = 0;
    let mut new = 0;
    for (before, after) in owners(roster).zip(owners(next)) {
        all += after.len() as u128;
        new += after.iter().filter(|owner| !before.contains(owner)).count() as u128;
    }
    (u128::from(bytes) * new / all) as u64
}

fn witness_warning(roster: &Roster, next: &Roster) -> Option<String> {
    if roster.sole_holder().is_some() {
        return None;
    }
    let node = roster.witnesses().find(|node| !next.is_witness(node))?;
    Some(format!(
        "{node} stops being a witness and must store its share, so its size can limit the usable space"
    ))
}

fn too_few_warning(next: &Roster) -> Option<String> {
    let wanted = usize::from(next.wanted_copies());
    (next.members.len() < wanted)
        .then(|| format!("{wanted} copies are made only once the cluster has {wanted} members"))
}

/// A warning if chunks may have more or fewer pieces than the members can account for.
fn unsettled_warning(health: &Health) -> Option<String> {
    if health.surplus > 0 && health.nodes.iter().any(|node| node.room_left.is_some()) {
        return Some("the sizes are rough while other members hold pieces for a full one".to_owned());
    }
    let is_busy = health.under_replicated > 0 || health.moving > 0 || health.unconverted > 0;
    (is_busy || health.nodes.iter().any(|node| node.comparing)).then(|| {
        "the sizes are rough while the members compare, move or repair chunks: ask again once `kepler health` shows no such \
         work"
            .to_owned()
    })
}

fn weaker_warning(roster: &Roster, next: &Roster) -> Option<String> {
    let before = roster.tolerates();
    let after = next.tolerates();
    (after < before).then(|| format!("fewer disks may be lost than before: {after} instead of {before}"))
}

/// Shards are spread over the zones as evenly as their sizes allow. A member without a zone is a zone of its own.
fn zone_warning(roster: &Roster, to: Redundancy) -> Option<String> {
    let scheme = to.scheme()?;
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for zone in roster.members.values().filter_map(|entry| entry.zone.as_deref()) {
        *sizes.entry(zone).or_default() += 1;
    }
    let excess: usize = sizes.values().map(|size| size.saturating_sub(scheme.parity())).sum();
    let crowded: Vec<&str> =
        sizes.iter().filter(|(_, size)| **size > scheme.parity()).map(|(zone, _)| *zone).collect();
    (!crowded.is_empty() && roster.members.len() - excess < scheme.width()).then(|| {
        format!(
            "a zone will hold more than {} of a chunk's {} shards, so files are unreadable while it is down ({}): \
             add members in other zones",
            scheme.parity(),
            scheme.width(),
            crowded.join(", "),
        )
    })
}

/// A warning if pieces that the change replaces cannot be deleted yet, because their holders have promised to keep them.
fn promise_warning(to: Redundancy, stored: &BTreeMap<NodeId, Forms>) -> Option<String> {
    let replaced = stored.values().flat_map(|forms| &forms.large_promised).filter(|(form, _)| **form != to);
    let bytes = replaced.map(|(_, bytes)| *bytes).fold(0, u64::saturating_add);
    (bytes > 0).then(|| {
        format!(
            "{} that were just converted or moved are kept for up to two minutes more, beside their new form: wait \
             that long if the disks have no room for both",
            ByteSize(bytes)
        )
    })
}

/// A warning if members cannot store a new piece beside the old one. Unlike a disk, `CAPACITY` has no reserve for that.
fn capacity_warning(to: Redundancy, roster: &Roster, health: &Health) -> Option<String> {
    let capped = health.nodes.iter().filter(|node| node.is_at_capacity == Some(true));
    let capped: Vec<&str> = capped.map(|node| node.node.as_str()).collect();
    (!capped.is_empty() && (to != roster.redundancy() || health.unconverted > 0)).then(|| {
        format!(
            "the CAPACITY of {} is used up, and new pieces are written before the old ones are deleted: raise it by \
             100 MiB until the conversion is complete",
            capped.join(", ")
        )
    })
}

fn silence_warning(roster: &Roster, stored: &BTreeMap<NodeId, Forms>) -> Option<String> {
    let silent: Vec<&str> =
        roster.members.keys().filter(|node| !stored.contains_key(node)).map(NodeId::as_str).collect();
    (!silent.is_empty())
        .then(|| format!("the sizes leave out members that did not answer: {}", silent.join(", ")))
}

#[cfg(test)]
mod tests {
    use kepler_api::NodeHealth;
    use kepler_catalog::roster::recoding::Goal;
    use kepler_catalog::roster::{Constants, Entry};
    use kepler_types::identity::{ClusterId, DatabaseId};
    use kepler_types::wire::Load;

    use super::*;

    fn plan(
        roster: &Roster,
        to: Redundancy,
        stored: &BTreeMap<NodeId, Forms>,
        health: &Health,
    ) -> RedundancyPlan {
        super::plan(roster, &Goal::from(to).outcome(roster), stored, health)
    }

    #[test]
    fn more_copies_need_room_and_traffic_and_fewer_need_neither() {
        let (three, stored) = cluster("copies", &[(None, 0); 3]);
        let two = Goal::copies(2).outcome(&three);
        let lowered = super::plan(&three, &two, &stored, &Health::default());
        assert_eq!((lowered.bytes_after, lowered.bytes_to_move, lowered.refusal), (1220, 0, None));
        let raised = super::plan(&two, &three, &stored, &Health::default());
        assert_eq!((raised.bytes_after, raised.bytes_to_move), (2745, 915));
        assert!(raised.refusal.unwrap().starts_with("3 copies would take 2.7 KiB"));
    }

    /// The plan for members with these zones and rooms, each of which has 10 small bytes and 600 large ones in form `from`.
    fn forecast(from: &str, to: &str, members: &[(Option<&str>, u64)]) -> RedundancyPlan {
        let (roster, stored) = cluster(from, members);
        plan(&roster, to.parse().unwrap(), &stored, &Health::default())
    }

    fn cluster(from: &str, members: &[(Option<&str>, u64)]) -> (Roster, BTreeMap<NodeId, Forms>) {
        let from: Redundancy = from.parse().unwrap();
        let constants = Constants {
            cluster: ClusterId([1; 16]),
            reference_capacity: 1,
            replication_factor: 3,
            history: None,
        };
        let mut roster = Roster {
            number: 1,
            arrangement: Default::default(),
            constants,
            members: BTreeMap::new(),
            redundancy: Some(from),
        };
        let mut stored = BTreeMap::new();
        for (at, (zone, room)) in members.iter().enumerate() {
            let (node, zone) = (format!("n{at}").parse().unwrap(), zone.map(str::to_owned));
            roster
                .members
                .insert(node, Entry { key: [0; 32], database: DatabaseId([0; 16]), zone, capacity: 1 });
            let load = Load { used: 610, room: Some(*room), ..Load::default() };
            stored.insert(node, Forms { load, large: [(from, 600)].into(), ..Forms::default() });
        }
        (roster, stored)
    }

    #[test]
    fn surplus_copies_after_a_join_are_not_taken_for_content() {
        // The newcomer has its share, and the others still have everything.
        let (roster, mut stored) = cluster("copies", &[(None, 0); 4]);
        for forms in stored.values_mut().take(2) {
            (forms.surplus, forms.large_surplus) = (305, [(Redundancy::Copies, 300)].into());
        }
        let to = Redundancy::Coded(Scheme::TwoPlusOne);
        let settled = plan(&roster, to, &stored, &Health::default());
        assert_eq!((settled.bytes_before, settled.bytes_after, settled.bytes_to_move), (2440, 930, 900));
        assert_eq!(settled.warnings.len(), 1);

        let comparing = NodeHealth { comparing: true, ..NodeHealth::idle("n0".parse().unwrap()) };
        let full = NodeHealth { room_left: Some(0), comparing: false, ..comparing.clone() };
        for health in [
            Health { surplus: 1, nodes: vec![full], ..Health::default() },
            Health { moving: 1, ..Health::default() },
            Health { under_replicated: 1, ..Health::default() },
            Health { unconverted: 1, ..Health::default() },
            Health { nodes: vec![comparing], ..Health::default() },
        ] {
            let rough = plan(&roster, to, &stored, &health);
            assert_eq!(rough.bytes_after, 1240, "a surplus copy may be the only one");
            assert!(rough.warnings[1].starts_with("the sizes are rough"), "{rough:?}");
        }
    }

    #[test]
    fn a_change_soon_after_another_warns_of_the_pieces_that_are_kept() {
        let (roster, mut stored) = cluster("2+1", &[(None, 9000); 3]);
        let warnings =
            |to, stored: &BTreeMap<NodeId, Forms>| plan(&roster, to, stored, &Health::default()).warnings;
        assert!(warnings(Redundancy::Copies, &stored).is_empty());
        for forms in stored.values_mut() {
            forms.large_promised = [(roster.redundancy(), 200)].into();
        }
        let [warning] = &warnings(Redundancy::Copies, &stored)[..] else { panic!("one warning") };
        assert!(warning.starts_with("600 B that were just converted or moved are kept"), "{warning}");
        assert!(warnings(roster.redundancy(), &stored).is_empty(), "pieces of the new form stay anyway");
    }

    #[test]
    fn a_member_at_its_capacity_is_named() {
        let (roster, stored) = cluster("copies", &[(None, 0); 3]);
        let capped = NodeHealth { is_at_capacity: Some(true), ..NodeHealth::idle("n1".parse().unwrap()) };
        let health = Health { nodes: vec![capped], ..Health::default() };
        let warnings = plan(&roster, Redundancy::Coded(Scheme::TwoPlusOne), &stored, &health).warnings;
        assert!(warnings[1].starts_with("the CAPACITY of n1 is used up"), "{warnings:?}");
        assert!(plan(&roster, Redundancy::Copies, &stored, &health).warnings.is_empty());
    }

    #[test]
    fn coding_halves_large_chunks_and_leaves_small_ones() {
        let plan = forecast("copies", "2+1", &[(None, 0); 3]);
        assert_eq!((plan.bytes_before, plan.bytes_after, plan.bytes_to_move), (1830, 930, 900));
        assert_eq!((plan.tolerates, plan.refusal), (1, None));
        assert_eq!(plan.warnings, ["fewer disks may be lost than before: 1 instead of 2"]);
        let same = forecast("2+1", "2+1", &[(None, 0); 3]);
        assert_eq!((same.bytes_after, same.bytes_to_move), (1830, 0));
    }

    #[test]
    fn parity_of_compressed_data_is_forecast_at_its_plain_size() {
        // 6,000 plain bytes, which take 600.
        let (roster, mut stored) = cluster("copies", &[(None, 90_000); 3]);
        for forms in stored.values_mut() {
            forms.large_saved = [(Redundancy::Copies, 5_400)].into();
            forms.compresses = true;
        }
        let coded = Redundancy::Coded(Scheme::TwoPlusOne);
        let after = |stored: &_| plan(&roster, coded, stored, &Health::default()).bytes_after;
        assert_eq!(after(&stored), 30 + 600 + 3_000);
        stored.values_mut().take(1).for_each(|forms| forms.compresses = false);
        assert_eq!(after(&stored), 30 + 9_000);
    }

    #[test]
    fn copies_of_compressed_shards_are_forecast_by_the_data_shards() {
        // 3,000 plain bytes. Their data shards take 600, and their parity 1,200 instead of 1,500.
        let (roster, mut stored) = cluster("2+1", &[(None, 90_000); 3]);
        for forms in stored.values_mut() {
            forms.large_saved = [(roster.redundancy(), 900)].into();
            forms.parity_saved = [(roster.redundancy(), 100)].into();
            forms.compresses = true;
        }
        assert_eq!(plan(&roster, Redundancy::Copies, &stored, &Health::default()).bytes_after, 30 + 3 * 600);
    }

    #[test]
    fn a_result_that_does_not_fit_each_disk_is_refused() {
        let fits = forecast("2+1", "copies", &[(None, 600); 3]);
        assert_eq!((fits.bytes_after, fits.bytes_to_move, fits.refusal), (3630, 4800, None));
        let uneven = forecast("2+1", "copies", &[(None, 599), (None, 9000), (None, 9000)]);
        assert!(uneven.refusal.is_some_and(|why| why.starts_with("copies would take 3.5 KiB,")));
    }

    #[test]
    fn a_zone_with_more_shards_than_may_be_lost_is_named() {
        let warnings =
            |zones: [&str; 6]| forecast("copies", "4+2", &zones.map(|zone| (Some(zone), 0))).warnings;
        assert!(warnings(["a", "a", "b", "b", "c", "c"]).is_empty());
        let [warning] = &warnings(["a", "a", "a", "b", "b", "c"])[..] else { panic!("one warning") };
        assert!(
            warning.contains("more than 2 of a chunk's 6 shards") && warning.contains("(a)"),
            "{warning}"
        );
    }
}
