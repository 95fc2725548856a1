use kepler_types::chunk::Codec;

use super::*;

const SCHEME: Scheme = Scheme::TwoPlusOne;
const CODED: Redundancy = Redundancy::Coded(SCHEME);

fn node(at: usize) -> NodeId {
    format!("n{at}").parse().unwrap()
}

fn chunk() -> ChunkId {
    ChunkId::of(Codec::Raw, b"a")
}

/// What each node holds.
type PiecesByNode = Vec<Vec<Option<Shard>>>;

fn stripe_of(held: &PiecesByNode) -> Stripe {
    let mut stripe = Stripe::new(chunk());
    for (at, pieces) in held.iter().enumerate() {
        stripe.answer(
            node(at),
            pieces.iter().map(|&shard| HeldPiece { shard, references: 1, kept: true }).collect(),
        );
    }
    stripe
}

/// A stripe of 2+1 from a word for each node: `c` is a copy, a digit a shard, `.` nothing, and `?` no answer. `!`
/// marks a full node.
fn stripe(text: &str) -> Stripe {
    let pieces = |word: &str| {
        let piece = |letter: char| letter.to_digit(10).and_then(|index| SCHEME.shard(index as usize));
        word.chars().filter(char::is_ascii_alphanumeric).map(piece).collect()
    };
    let mut stripe = stripe_of(&text.split(' ').map(pieces).collect());
    for (at, _) in text.split(' ').enumerate().filter(|(_, word)| *word == "?") {
        stripe.answers.remove(&node(at));
    }
    for (at, _) in text.split(' ').enumerate().filter(|(_, word)| word.contains('!')) {
        stripe.mark_full(node(at));
    }
    stripe
}

/// The first nodes are the owners.
fn layout(redundancy: Redundancy) -> Layout {
    let wanted = redundancy.scheme().map_or(3, Scheme::width);
    Layout { redundancy, owners: (0..wanted).map(node).collect(), wanted }
}

fn words(pieces: &[(NodeId, ChunkId)]) -> String {
    let name = |piece: &ChunkId| piece.shard().map_or("c".into(), |shard| shard.index().to_string());
    pieces.iter().map(|(node, piece)| format!("{node}:{}", name(piece))).collect::<Vec<_>>().join(" ")
}

/// Up to `most` random pieces on each of some nodes, from one or two schemes.
fn random_pieces(random: &mut fastrand::Rng, most: usize, schemes: &[Scheme]) -> PiecesByNode {
    let all: Vec<Option<Shard>> =
        schemes.iter().flat_map(|scheme| scheme.shards()).map(Some).chain([None]).collect();
    let nodes = random.usize(1..=8);
    let of_node = |_| {
        let count = random.usize(1..=most);
        random.choose_multiple(all.iter().copied(), count)
    };
    (0..nodes).map(of_node).collect()
}

/// The margin, by trying every set of lost nodes.
fn true_margin(held: &PiecesByNode) -> i8 {
    let is_readable = |lost: &u32| {
        let left = held.iter().enumerate().filter(|(at, _)| lost >> at & 1 == 0);
        let pieces: BTreeSet<Option<Shard>> = left.flat_map(|(_, pieces)| pieces).copied().collect();
        let has_enough = |scheme: Scheme| {
            scheme.shards().filter(|shard| pieces.contains(&Some(*shard))).count() >= scheme.data()
        };
        pieces.contains(&None) || Scheme::ALL.into_iter().any(has_enough)
    };
    let fatal = (0..1 << held.len()).filter(|lost| !is_readable(lost));
    fatal.map(u32::count_ones).min().unwrap() as i8 - 1
}

#[test]
fn the_margin_is_never_above_the_truth_and_negative_only_if_the_chunk_is_unreadable() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut seen = BTreeSet::new();
    for case in 0..1500 {
        let held = random_pieces(&mut random, 1 + case % 3, &Scheme::ALL[case % 2..2]);
        let (margin, truth) = (stripe_of(&held).margin(), true_margin(&held));
        assert!(margin <= truth && (margin < 0) == (truth < 0), "{margin} for {truth}: {held:?}");
        seen.insert(truth);
    }
    assert!((-1..=3).all(|margin| seen.contains(&margin)), "{seen:?}");
}

#[test]
fn the_margin_of_the_usual_stripes_is_exact() {
    for (text, margin) in [
        ("0 1 2", 1),
        ("0 1 ?", 0),
        ("0 . .", -1),
        (". . .", -1),
        ("0 1 1", 0),
        ("012 . .", 0),
        ("c c c", 2),
        ("c0 c1 c2", 2),
        ("0 1 2 c", 2),
    ] {
        assert_eq!(stripe(text).margin(), margin, "{text}");
    }
}

#[test]
fn owners_are_assigned_distinct_indexes_that_stay_the_same_while_they_are_made() {
    let mut random = fastrand::Rng::with_seed(2);
    let layout = layout(Redundancy::Coded(Scheme::FourPlusTwo));
    for _ in 0..1000 {
        let mut held = random_pieces(&mut random, 1, &[Scheme::FourPlusTwo]);
        held.resize(8, Vec::new());
        let slots = stripe_of(&held).assign(&layout);
        let distinct: BTreeSet<Shard> = slots.iter().filter_map(|slot| slot.piece.shard()).collect();
        let usable: BTreeSet<&Shard> = held[..6].iter().flatten().flatten().collect();
        assert_eq!(distinct.len(), 6, "{held:?}");
        assert_eq!(slots.iter().filter(|slot| slot.held.is_some()).count(), usable.len(), "{held:?}");
        for (at, slot) in slots.iter().enumerate().filter(|(_, slot)| slot.held.is_none()) {
            let lacking = |held: &PiecesByNode| -> BTreeSet<ChunkId> {
                let slots = stripe_of(held).assign(&layout).into_iter();
                slots.filter(|slot| slot.held.is_none()).map(|slot| slot.piece).collect()
            };
            let mut expected = lacking(&held);
            expected.remove(&slot.piece);
            held[at].push(slot.piece.shard());
            assert_eq!(lacking(&held), expected, "{held:?}");
        }
    }
}

#[test]
fn a_verdict_names_what_is_lacking_and_frees_pieces_only_beside_a_complete_stripe() {
    for (text, goal, fall_back, lacking, surplus) in [
        ("c c c", CODED, false, "n0:0 n1:1 n2:2", ""),
        ("c0 c1 c", CODED, false, "n2:2", ""),
        ("c0 c1 c2", CODED, false, "", "n0:c n1:c n2:c"),
        ("c0 c1 c2", CODED, true, "", ""),
        // An owner does not answer, so the copies stay and are repaired as far as the scheme asks.
        ("c c ?", CODED, false, "", ""),
        ("c . ?", CODED, false, "n1:c", ""),
        ("c . .", CODED, true, "n1:c n2:c", ""),
        // A newcomer takes the index of the holder that it displaces.
        ("1 . 2 0", CODED, false, "n1:0", ""),
        ("1 0 2 0", CODED, false, "", "n3:0"),
        ("0 1 1", CODED, false, "n2:2", ""),
        ("01 0 2", CODED, false, "", "n0:0"),
        ("0 . .", CODED, false, "", ""),
        ("0 1 2", Redundancy::Copies, false, "n0:c n1:c n2:c", ""),
        ("0 1 ?", Redundancy::Copies, false, "n0:c n1:c", ""),
        ("c0 c1 ?", Redundancy::Copies, false, "", ""),
        ("c0 c1 c2 c", Redundancy::Copies, false, "", "n0:0 n1:1 n2:2"),
    ] {
        let verdict = stripe(text).judge(node(0), goal, fall_back, layout);
        let found = (words(&verdict.lacking), words(&verdict.surplus));
        assert_eq!(found, (lacking.into(), surplus.into()), "{text} to {goal}, fall back: {fall_back}");
    }
}

#[test]
fn a_spare_with_room_stands_in_for_a_full_owner_that_lacks_its_shard() {
    for (text, lacking, surplus) in [
        ("0 1 ! . .", "n3:2", ""),
        ("0 1 ! ! .", "n4:2", ""),
        ("0 1 ! ! !", "n2:2", ""),
        ("0 1 ! ? .", "", ""),
        ("c c ! . .", "n0:0 n1:1 n3:2", ""),
        ("c0 c1 ! 2 .", "", "n0:c n1:c"),
        ("c ! ! . .", "n0:0 n3:1 n4:2", ""),
        // A holder keeps its shard however full it is.
        ("0 1 2! . .", "", ""),
        ("0 1 ! . 2!", "", ""),
        ("0 1 ! 2 2", "", "n4:2"),
        // Of two nodes with equal shards, the one with room gets another.
        ("0 1 1! . .", "n1:2", ""),
        ("! 1! 2 1 .", "n3:0", ""),
        // The owner has room again, or has just used it up.
        ("0 1 . 2 .", "n2:2", ""),
        ("0 1 2! 2 .", "", "n3:2"),
    ] {
        let (stripe, nodes) = (stripe(text), [0, 1, 2, 3, 4].map(node));
        let with_stand_ins = |form| stripe.with_stand_ins(layout(form), &nodes, NodeId::eq);
        let verdict = stripe.judge(node(0), CODED, false, with_stand_ins);
        assert_eq!(
            (words(&verdict.lacking), words(&verdict.surplus)),
            (lacking.into(), surplus.into()),
            "{text}"
        );
    }
}

#[test]
fn a_stand_in_is_in_the_zone_with_the_fewest_shards_and_copies_get_none() {
    let (stripe, spares) = (stripe("0 1 ! . ."), [3, 4].map(node));
    let share_zone =
        |one: &NodeId, other: &NodeId| [one, other].iter().all(|id| [0, 3].map(node).contains(id));
    let owners = |form| stripe.with_stand_ins(layout(form), &spares, share_zone).owners;
    assert_eq!(owners(CODED), [0, 1, 4].map(node));
    assert_eq!(owners(Redundancy::Copies), [0, 1, 2].map(node));
}

#[test]
fn the_cheapest_maker_goes_first() {
    let makers = |text| stripe(text).judge(node(0), CODED, false, layout).makers;
    assert_eq!(makers("1 . 2 c 0"), [4, 3, 0, 2].map(node));
}

#[test]
fn a_copy_whose_references_were_lost_stays_beside_shards_that_nothing_keeps() {
    let mut stripe = stripe("0 1 2 c");
    for piece in stripe.answers.values_mut().flatten() {
        (piece.references, piece.kept) = (0, piece.shard.is_none());
    }
    assert_eq!(stripe.judge(node(3), CODED, false, layout).surplus, []);
}

#[test]
fn references_go_to_the_owners_that_have_others() {
    let mut stripe = stripe("0 1 2");
    stripe.answer(node(2), vec![HeldPiece { shard: SCHEME.shard(2), references: 0, kept: false }]);
    let differing = |at| words(&stripe.judge(node(at), CODED, false, layout).differing);
    assert_eq!([differing(0), differing(2)], ["n2:2", ""]);
}

#[test]
fn a_leaving_node_hands_a_shard_that_no_stripe_releases_to_the_node_with_the_fewest_pieces() {
    // The last node leaves.
    let hand_over = |stripe: &Stripe| {
        let verdict = stripe.hand_over(node(3), CODED, &layout(CODED).owners, layout)?;
        let heirs: Vec<_> = verdict.complete.iter().map(|slot| (slot.node, slot.piece)).collect();
        Some([words(&verdict.lacking), words(&heirs), words(&verdict.surplus)])
    };
    for (text, expected) in [
        (". . . 1", Some(["n1:1", "", ""])),
        (". ! . 1", Some(["n0:1", "", ""])),
        (". . 1! 1", Some(["", "n2:1", "n3:1"])),
        ("! ! ! 1", None),
        ("? 1 . 1", None),
        ("0 1 . 1", None),
    ] {
        assert_eq!(hand_over(&stripe(text)), expected.map(|words| words.map(String::from)), "{text}");
    }

    let piece = |shard, references, kept| HeldPiece { shard, references, kept };
    let mut mixed = stripe(". . . 0");
    mixed
        .answer(node(0), vec![piece(SCHEME.shard(0), 1, true), piece(Scheme::FourPlusTwo.shard(0), 1, true)]);
    assert_eq!(hand_over(&mixed).unwrap()[0], "n1:0");

    // A shard whose references were lost goes to a node that keeps it, unless all owners keep theirs.
    let lost = |text: &str, first_is_kept| {
        let mut stripe = stripe(text);
        stripe.answer(node(0), vec![piece(SCHEME.shard(0), 0, first_is_kept)]);
        stripe.answer(node(3), vec![piece(SCHEME.shard(0), 0, true)]);
        hand_over(&stripe).map(|words| words.join(","))
    };
    assert_eq!(lost(". . . .", true).unwrap(), ",n0:0,n3:0");
    assert_eq!(lost(". . . .", false).unwrap(), "n1:0,,");
    assert_eq!(lost(". 1 2 .", false).unwrap(), "n1:0,,");
    assert_eq!(lost(". 1 02 .", false).unwrap(), ",n2:0,n3:0");
    assert_eq!([lost(". 1 2 .", true), lost(". 1 . .", false)], [None, None]);
}

#[test]
fn a_leaving_node_hands_over_a_whole_copy_whose_references_were_lost() {
    let lost = |shard, kept| HeldPiece { shard, references: 0, kept };
    let hand_over = |first: &[HeldPiece], goal| {
        let mut stripe = stripe(". 1 2 .");
        stripe.answer(node(0), first.to_vec());
        stripe.answer(node(3), vec![lost(None, true)]);
        let verdict = stripe.hand_over(node(3), goal, &layout(CODED).owners, layout)?;
        Some([words(&verdict.lacking), words(&verdict.surplus)].join(","))
    };
    let garbage = lost(SCHEME.shard(0), false);
    assert_eq!(hand_over(&[garbage], CODED).unwrap(), "n0:c,");
    assert_eq!(hand_over(&[garbage, lost(None, true)], CODED).unwrap(), ",n3:c");
    assert_eq!(hand_over(&[lost(SCHEME.shard(0), true)], CODED), None, "the stripe releases it");
    assert_eq!(hand_over(&[garbage], Redundancy::Copies), None, "the handoff of copies releases it");
}
