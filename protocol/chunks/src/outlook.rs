//! What a set of machines achieves: its usable space, what may fail, and which setting suits it better.
//!
//! These functions fit rings, which can take a second on a small machine.

use bytesize::ByteSize;
use kepler_api::{Advice, JoinForecast, Outlook};
use kepler_catalog::roster::recoding::{self, Goal};
use kepler_catalog::roster::{Change, Entry, Reason, Roster, fitting};
use kepler_types::identity::DatabaseId;
use kepler_types::invitation::message::{Appraisal, Offer};
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Redundancy, Scheme};

use crate::room::ClusterRoom;

/// Fewer copies are advised only if they multiply the space by more than this. On equal disks they give 1.5 at most.
const GAIN_FOR_FEWER_COPIES: f64 = 2.0;

/// Erasure coding is advised if it is as safe, and multiplies the space by more than this.
const GAIN_FOR_CODING: f64 = 1.25;

/// What `roster` achieves.
pub fn of(roster: &Roster, room: &ClusterRoom) -> Outlook {
    Outlook {
        setting: setting(roster),
        usable_bytes: room.usable_bytes(roster, &roster.ring()),
        tolerates: roster.tolerates(),
        may_be_off: roster.tolerates().min(roster.replicas() - roster.majority()),
        witnesses: roster.witnesses().collect(),
    }
}

/// The redundancy as an operator types it.
pub fn setting(roster: &Roster) -> String {
    roster
        .redundancy()
        .scheme()
        .map_or_else(|| roster.wanted_copies().to_string(), |scheme| scheme.to_string())
}

/// A better setting for the members of `roster`. Safety comes before space, and one copy is never advised.
pub fn advise(roster: &Roster, room: &ClusterRoom) -> Option<Advice> {
    if roster.members.len() < 2 {
        return None;
    }
    let with = |goal: Goal| of(&goal.outcome(roster), room);
    let now = of(roster, room);
    let two_copies = with(Goal::copies(2));
    if now.tolerates == 0 {
        return Some(advice("every file has only one copy", two_copies, false));
    }
    if roster.members.len() == 2 {
        return (now.setting != "2").then(|| advice("two machines hold only two copies", two_copies, false));
    }
    let present = match roster.redundancy() {
        Redundancy::Copies => Goal::copies(roster.wanted_copies()),
        coded => coded.into(),
    };
    let fitted = with(Goal { fit: true, ..present });
    if gain(&fitted, &two_copies) > GAIN_FOR_FEWER_COPIES && roster.wanted_copies() <= 3 {
        return Some(advice("the smallest machines limit the space", two_copies, false));
    }
    if fitted.may_be_off > now.may_be_off {
        return Some(advice("too few machines vote on each name", with(present), false));
    }
    if let Some(advice) = advise_fit(roster, room) {
        return Some(advice);
    }
    let is_as_safe =
        |scheme: &Scheme| scheme.parity() >= now.tolerates && scheme.width() <= roster.members.len();
    let coded = with(Redundancy::Coded(Scheme::ALL.into_iter().find(is_as_safe)?).into());
    (gain(&now, &coded) > GAIN_FOR_CODING).then(|| advice("erasure coding would save space", coded, false))
}

/// Whether two copies may multiply the present space of `usable` bytes. Unlike [`advise`], it fits no ring.
pub fn may_gain_by_two_copies(roster: &Roster, room: &ClusterRoom, usable: u64) -> bool {
    let best = fitting::best_possible(room.sizes(roster), 2).unwrap_or(0);
    roster.tolerates() > 0 && best as f64 > usable as f64 * GAIN_FOR_FEWER_COPIES
}

/// Whether `advice` is to keep two copies, and multiplies the present space of `usable` bytes.
pub fn gains_by_two_copies(advice: &Advice, usable: u64) -> bool {
    advice.outlook.setting == "2"
        && advice.outlook.usable_bytes as f64 > usable as f64 * GAIN_FOR_FEWER_COPIES
}

/// The advice to fit the ring, if that gives more space with the present setting.
pub fn advise_fit(roster: &Roster, room: &ClusterRoom) -> Option<Advice> {
    if roster.arrangement.fits {
        return None;
    }
    let fitted = of(&Goal { fit: true, ..roster.redundancy().into() }.outcome(roster), room);
    (gain(&of(roster, room), &fitted) > fitting::LEAST_GAIN)
        .then(|| advice("the data is not spread by the size of the disks", fitted, true))
}

/// Corrects the result of [`advise`] for the files that the cluster stores.
pub fn suit_to_data(
    roster: &Roster,
    room: &ClusterRoom,
    advised: Option<Advice>,
    stored: u64,
) -> Option<Advice> {
    if roster.members.len() == 2 && roster.copies() == 2 && of(roster, room).usable_bytes < stored {
        let reason = "the smaller machine cannot hold a copy of everything, which stops all writes";
        return Some(advice(reason, of(&Goal::copies(1).outcome(roster), room), false));
    }
    advised.filter(|advice| advice.outlook.usable_bytes >= stored)
}

/// What a node knows of its cluster in addition to the roster.
#[derive(Debug, Default)]
pub struct Present {
    /// What the members hold and have free.
    pub room: ClusterRoom,
    pub down: Vec<NodeId>,
}

/// The forecast for adding the machine `node`. If a member has that name, the machine replaces it.
pub fn with_newcomer(roster: &Roster, present: &Present, node: NodeId, offer: Offer) -> JoinForecast {
    let Offer { capacity, zone } = offer;
    let entry = Entry { key: [0; 32], database: DatabaseId([0; 16]), zone, capacity };
    let next = recoding::apply(roster, &Change::member(node, Some(entry), Reason::Admitted));
    let stored = present.room.least_stored();
    let before = of(roster, &present.room);
    let room = &present.room.without(&node);
    let after = of(&next, room);
    let mut lines = vec![
        format!("Now: {}.", describe(&before)),
        format!("With a new machine of {}: {}.", ByteSize(capacity), describe(&after)),
    ];
    if let Some(holder) = next.sole_holder_among_several() {
        lines.push(format!("All files stay on {holder} until a redundancy is chosen."));
    } else if next.is_witness(&node) {
        lines.push(
            "It becomes a witness: it votes, and stores data only while another machine is off.".to_owned(),
        );
    }
    if after.usable_bytes < stored {
        lines.push(format!("That is too little: the cluster already stores {} or more.", ByteSize(stored)));
    }
    let mut advice = suit_to_data(&next, room, advise(&next, room), stored);
    if let Some(down) = present.down.iter().find(|down| **down != node) {
        lines.push(format!(
            "These figures count {down}, which is down. To replace it, join with `--name {down}`."
        ));
        advice = None;
    }
    lines.extend(advice.iter().map(|advice| format!("Since {}, {}.", advice.reason, advice.text)));
    JoinForecast { capacity, before, after, advice, lines }
}

/// The forecast for the new machine itself. It warns if the files would not fit, or over half of the space would be lost.
pub fn appraise(roster: &Roster, present: &Present, node: NodeId, offer: Offer) -> Appraisal {
    let forecast = with_newcomer(roster, present, node, offer);
    Appraisal {
        shrinks_space: forecast.after.usable_bytes
            < present.room.least_stored().max(forecast.before.usable_bytes / 2),
        text: forecast.lines.join("\n"),
    }
}

fn gain(from: &Outlook, to: &Outlook) -> f64 {
    to.usable_bytes as f64 / from.usable_bytes as f64
}

fn advice(reason: &str, outlook: Outlook, only_fits: bool) -> Advice {
    let command = format!("kepler cluster redundancy {}", if only_fits { "--fit" } else { &outlook.setting });
    let text = format!("run `{command}` for {}", describe(&outlook));
    Advice { reason: reason.to_owned(), command, outlook, text }
}

fn describe(outlook: &Outlook) -> String {
    let lost = match outlook.tolerates {
        0 => "a lost disk loses files".to_owned(),
        1 => "1 disk may be lost".to_owned(),
        disks => format!("{disks} disks may be lost"),
    };
    let off = match outlook.may_be_off {
        0 => "writes need every machine".to_owned(),
        1 => "1 machine may be off".to_owned(),
        machines => format!("{machines} machines may be off"),
    };
    format!("{} of usable space; {lost}, and {off}", ByteSize(outlook.usable_bytes))
}

#[cfg(test)]
mod tests;
