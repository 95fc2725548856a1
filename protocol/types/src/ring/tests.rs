use std::collections::{BTreeMap, BTreeSet};

use kepler_testkit::effort::full_or;
use proptest::prelude::*;

use super::*;

const REFERENCE: u64 = 100 << 30;

fn id(text: &str) -> NodeId {
    text.parse().unwrap()
}

fn equal_nodes(prefix: &str, count: usize) -> Vec<WeightedNode<'static>> {
    (0..count)
        .map(|i| WeightedNode { id: id(&format!("{prefix}-{i}")), zone: None, capacity: REFERENCE })
        .collect()
}

fn random_keys(seed: u64, count: usize) -> Vec<u64> {
    let mut random = fastrand::Rng::with_seed(seed);
    (0..count).map(|_| random.u64(..)).collect()
}

mod golden {
    use serde_json::Value;

    use super::*;

    fn texts(value: &Value) -> Vec<&str> {
        value.as_array().unwrap().iter().map(|text| text.as_str().unwrap()).collect()
    }

    #[test]
    fn the_ring_is_the_one_that_an_independent_script_computed() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/ring.json");
        let file: Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
        let mut checked = 0;
        for case in file["cases"].as_array().unwrap() {
            let name = case["name"].as_str().unwrap();
            let ring = Ring::build(
                case["reference_capacity"].as_u64().unwrap(),
                case["members"].as_array().unwrap().iter().map(|member| WeightedNode {
                    id: id(member["id"].as_str().unwrap()),
                    zone: member["zone"].as_str(),
                    capacity: member["capacity"].as_u64().unwrap(),
                }),
            );
            let n = case["replication_factor"].as_u64().unwrap() as usize;
            assert_eq!(ring.tokens().count() as u64, case["token_count"].as_u64().unwrap(), "{name}");
            for (token, expected) in ring.tokens().zip(case["first_tokens"].as_array().unwrap()) {
                assert_eq!(
                    [format!("{:016x}", token.0).as_str(), token.1.as_str()],
                    *texts(expected),
                    "{name}"
                );
            }
            assert_eq!(hex::encode(ring.digest()), case["digest"].as_str().unwrap(), "{name}");
            for (node, keys) in case["first_owner_keys"].as_object().unwrap() {
                let expected = keys.as_str().unwrap().parse::<u128>().unwrap() as f64 / 2f64.powi(64);
                assert!((ring.share(&id(node)) - expected).abs() < 1e-12, "{name}: {node}");
            }
            for key in case["keys"].as_array().unwrap() {
                let at = u64::from_str_radix(key["key"].as_str().unwrap(), 16).unwrap();
                let (owners, fallbacks) = (texts(&key["owners"]), texts(&key["fallbacks"]));
                let ours = ring.preference(at, n);
                let ours: Vec<&str> = ours.iter().map(NodeId::as_str).collect();
                assert_eq!(ours, [owners.clone(), fallbacks].concat(), "{name}: {at:016x}");
                let ours = ring.owners(at, n);
                assert_eq!(ours.iter().map(NodeId::as_str).collect::<Vec<_>>(), owners, "{name}: {at:016x}");
                checked += 1;
            }
        }
        assert!(checked >= 100, "{checked} keys were checked");
    }
}

#[test]
fn an_empty_ring_has_no_owners() {
    let ring = Ring::default();
    assert!(ring.is_empty() && ring.owners(7, 3).is_empty() && ring.preference(7, 3).is_empty());
    assert_eq!(ring.tokens().count(), 0);
    assert_eq!(ring.share(&id("a")).to_bits(), 0f64.to_bits());
    assert!(!ring.is_owner(7, 3, &id("a")));
    assert_eq!(ring.digest(), Ring::build(1, []).digest());
}

#[test]
fn a_node_alone_owns_everything() {
    let ring = Ring::build(REFERENCE, equal_nodes("node", 1));
    assert!((ring.share(&id("node-0")) - 1.0).abs() < 1e-12);
    for key in [0, 1, u64::MAX] {
        assert_eq!(ring.owners(key, 3), [id("node-0")]);
    }
}

#[test]
fn more_owners_than_the_inline_room_are_found_too() {
    let ring = Ring::build(REFERENCE, equal_nodes("node", 40));
    for key in random_keys(1, 20) {
        let many = ring.owners(key, 30);
        assert_eq!(many.len(), 30);
        assert_eq!(many, ring.preference(key, 30)[..30]);
        assert_eq!(many[..3], ring.owners(key, 3));
    }
}

#[test]
fn candidates_are_a_prefix_of_the_preference_list() {
    let ring = Ring::build(REFERENCE, equal_nodes("node", 20));
    for key in random_keys(2, 20) {
        let all = ring.preference(key, 3);
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), 20);
        for limit in [0, 1, 3, 7, 20, 99] {
            assert_eq!(ring.candidates(key, 3, limit), all[..limit.min(20)]);
        }
    }
}

/// A naive reference implementation over the plain list of tokens.
fn reference_owners(ring: &Ring, zones: &BTreeMap<NodeId, String>, key: u64, n: usize) -> Vec<NodeId> {
    let tokens: Vec<_> = ring.tokens().collect();
    let after = tokens.iter().filter(|(position, _)| *position >= key);
    let before = tokens.iter().filter(|(position, _)| *position < key);
    let mut walk: Vec<NodeId> = Vec::new();
    for (_, node) in after.chain(before) {
        if !walk.contains(node) {
            walk.push(*node);
        }
    }
    let mut owners: Vec<NodeId> = Vec::new();
    for node in &walk {
        if owners.len() < n && owners.iter().all(|owner| zones[owner] != zones[node]) {
            owners.push(*node);
        }
    }
    for node in &walk {
        if owners.len() < n && !owners.contains(node) {
            owners.push(*node);
        }
    }
    owners
}

/// Nodes with few tokens, to keep these tests quick, in up to four zones or none.
fn members() -> impl Strategy<Value = BTreeMap<NodeId, (Option<String>, u64)>> {
    let zone = prop_oneof![Just(None), (0..4u8).prop_map(|z| Some(format!("zone-{z}")))];
    let node = ("[a-h][0-9]?", (zone, 1..REFERENCE / 4));
    prop::collection::vec(node, 1..10)
        .prop_map(|nodes| nodes.into_iter().map(|(name, rest)| (id(&name), rest)).collect())
}

fn ring_of(members: &BTreeMap<NodeId, (Option<String>, u64)>) -> Ring {
    Ring::build(REFERENCE, weigh(members))
}

fn weigh(members: &BTreeMap<NodeId, (Option<String>, u64)>) -> Vec<WeightedNode<'_>> {
    members
        .iter()
        .map(|(id, (zone, capacity))| WeightedNode { id: *id, zone: zone.as_deref(), capacity: *capacity })
        .collect()
}

/// Every token, its neighbours and some keys between: wherever an answer can change.
fn boundary_keys(rings: &[&Ring], seed: u64) -> Vec<u64> {
    let mut keys = random_keys(seed, 50);
    for ring in rings {
        keys.extend(ring.tokens().step_by(7).flat_map(|(t, _)| [t, t.wrapping_add(1), t.wrapping_sub(1)]));
    }
    keys
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(full_or(48, 16)))]

    #[test]
    fn the_same_members_make_the_same_ring_in_any_order(members in members(), seed: u64) {
        let mut nodes = weigh(&members);
        fastrand::Rng::with_seed(seed).shuffle(&mut nodes);
        let (ordered, shuffled) = (ring_of(&members), Ring::build(REFERENCE, nodes));
        prop_assert_eq!(ordered.digest(), shuffled.digest());
        prop_assert!(ordered == shuffled);
    }

    #[test]
    fn owners_are_those_of_the_plain_algorithm(members in members(), n in 1usize..6, seed: u64) {
        let ring = ring_of(&members);
        let zones = members.iter().map(|(id, (zone, _))| {
            (*id, zone.clone().unwrap_or_else(|| format!("alone: {id}")))
        }).collect();
        for key in boundary_keys(&[&ring], seed).into_iter().take(80) {
            let owners = ring.owners(key, n);
            prop_assert_eq!(&owners, &reference_owners(&ring, &zones, key, n));
            prop_assert_eq!(owners.len(), n.min(members.len()));
            for node in members.keys() {
                prop_assert_eq!(ring.is_owner(key, n, node), owners.contains(node));
            }
        }
    }

    #[test]
    fn a_join_or_a_leave_moves_only_its_own_share(members in members(), pick: prop::sample::Index, seed: u64) {
        let changed = *pick.get(&members.keys().copied().collect::<Vec<_>>());
        let mut fewer = members.clone();
        fewer.remove(&changed);
        let (with, without) = (ring_of(&members), ring_of(&fewer));
        for key in boundary_keys(&[&with, &without], seed) {
            let (before, after) = (without.owners(key, 3), with.owners(key, 3));
            if after.contains(&changed) {
                let kept = after.iter().filter(|node| before.contains(node)).count();
                prop_assert_eq!(kept, after.len() - 1, "all others owned it before");
            } else {
                prop_assert_eq!(before, after);
            }
        }
    }

    #[test]
    fn a_change_of_capacity_moves_only_the_share_of_that_node(
        members in members(), pick: prop::sample::Index, capacity in 1..REFERENCE, seed: u64,
    ) {
        let changed = *pick.get(&members.keys().copied().collect::<Vec<_>>());
        let mut other = members.clone();
        other.get_mut(&changed).unwrap().1 = capacity;
        let (old, new) = (ring_of(&members), ring_of(&other));
        for key in boundary_keys(&[&old, &new], seed) {
            let before: BTreeSet<_> = old.owners(key, 3).into_iter().collect();
            let after: BTreeSet<_> = new.owners(key, 3).into_iter().collect();
            if before.contains(&changed) == after.contains(&changed) {
                prop_assert_eq!(before, after);
            } else {
                prop_assert!(before.symmetric_difference(&after).count() <= 2, "one node for the other");
            }
        }
    }

    #[test]
    fn a_rebuilt_ring_is_the_one_built_anew(old in members(), new in members()) {
        let (rebuilt, built) = (ring_of(&old).rebuild(REFERENCE, weigh(&new)), ring_of(&new));
        prop_assert!(rebuilt == built);
        prop_assert_eq!(rebuilt.digest(), built.digest());
        for key in random_keys(3, 30) {
            prop_assert_eq!(rebuilt.preference(key, 3), built.preference(key, 3));
        }
        for node in new.keys() {
            prop_assert!((rebuilt.share(node) - built.share(node)).abs() < 1e-12);
        }
    }

    #[test]
    fn shares_sum_up_to_everything(members in members()) {
        let ring = ring_of(&members);
        let sum: f64 = ring.nodes().map(|node| ring.share(&node)).sum();
        prop_assert!((sum - 1.0).abs() < 1e-9, "{}", sum);
    }
}

#[test]
fn an_unchanged_ring_is_not_made_again() {
    let nodes = equal_nodes("node", 5);
    let ring = Ring::build(REFERENCE, nodes.clone());
    assert!(Arc::ptr_eq(&ring.inner, &ring.rebuild(REFERENCE, nodes).inner));
}

#[test]
fn of_a_node_given_twice_the_greater_capacity_counts_in_either_order() {
    let small = WeightedNode { id: id("a"), zone: None, capacity: 1 };
    let large = WeightedNode { capacity: REFERENCE, ..small };
    assert!(Ring::build(REFERENCE, [small, large]) == Ring::build(REFERENCE, [large, small]));
    assert_eq!(Ring::build(REFERENCE, [small, large]).tokens().count(), 512);
}

#[test]
fn a_zone_changes_the_digest_though_it_moves_no_token() {
    let node = WeightedNode { id: id("a"), zone: None, capacity: REFERENCE };
    let zoned = WeightedNode { zone: Some("eu"), ..node };
    assert_ne!(Ring::build(REFERENCE, [node]).digest(), Ring::build(REFERENCE, [zoned]).digest());
}

/// The greatest replica load over the mean one, by the exact lengths of the arcs between tokens.
fn imbalance(ring: &Ring, n: usize) -> f64 {
    let mut load: BTreeMap<NodeId, f64> = BTreeMap::new();
    let tokens: Vec<u64> = ring.tokens().map(|(position, _)| position).collect();
    let mut previous = *tokens.last().unwrap();
    let mut owners = Vec::new();
    for token in tokens {
        let arc = token.wrapping_sub(previous) as f64;
        previous = token;
        ring.owners_into(token, n, &mut owners);
        owners.iter().for_each(|owner| *load.entry(*owner).or_default() += arc);
    }
    let mean = load.values().sum::<f64>() / ring.len() as f64;
    load.values().fold(0f64, |greatest, l| greatest.max(*l)) / mean
}

#[test]
fn tokens_at_one_position_are_ordered_by_node_id_and_the_walk_wraps() {
    let token = |position, node| Token { position, node, zone: node };
    let far = u64::MAX - 3;
    let kept = [token(5, 1), token(9, 0), token(far, 2)];
    let tokens = merge(kept.into_iter(), vec![token(5, 0), token(5, 2), token(far, 1)], 6);
    let order: Vec<_> = tokens.iter().map(Token::order).collect();
    assert_eq!(order, [(5, 0), (5, 1), (5, 2), (9, 0), (far, 1), (far, 2)]);
    let (buckets, shift) = index(&tokens);
    let nodes = ["a", "b", "c"].map(|name| WeightedNode { id: id(name), zone: None, capacity: 0 });
    let nodes = number_zones(1, &FittedTokens::new(), nodes);
    let inner =
        Inner { nodes, zones: 3, witnesses: Vec::new(), tokens, buckets, shift, digest: OnceLock::new() };
    for (key, first) in [(0, 0), (5, 0), (6, 3), (9, 3), (10, 4), (far, 4), (far + 1, 0), (u64::MAX, 0)] {
        assert_eq!(inner.first_at(key), first, "{key}");
    }
    let mut picks = [9; 3];
    inner.pick_owners(10, &mut picks);
    assert_eq!(picks, [1, 2, 0]);
}

#[test]
fn shards_are_spread_evenly_over_zones_and_a_join_displaces_one_holder_at_most() {
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..30 {
        let zones = &["a", "b", "c", "d", "e"][..random.usize(1..=5)];
        let mut nodes = equal_nodes("n", random.usize(3..16));
        for node in &mut nodes {
            (node.zone, node.capacity) = (random.choice(zones).copied(), REFERENCE / random.u64(8..32));
        }
        let (newcomer, members) = nodes.split_last().unwrap();
        let (before, after) =
            (Ring::build(REFERENCE, members.to_vec()), Ring::build(REFERENCE, nodes.clone()));
        for (key, n) in random_keys(2, 30).into_iter().zip([3, 6, 11].into_iter().cycle()) {
            let holders: BTreeSet<NodeId> = after.spread(key, n).into_iter().collect();
            assert_eq!(holders.len(), n.min(nodes.len()));
            let taken =
                |zone| nodes.iter().filter(|node| node.zone == zone && holders.contains(&node.id)).count();
            let most = nodes.iter().map(|node| taken(node.zone)).max().unwrap();
            // So no zone has more than m shards if any placement allows that.
            let mut unused = nodes.iter().filter(|node| !holders.contains(&node.id));
            assert!(unused.all(|node| taken(node.zone) + 1 >= most), "{holders:?} of {nodes:?}");
            let old = before.spread(key, n);
            assert!(holders.iter().all(|holder| old.contains(holder) || *holder == newcomer.id));
        }
    }
}

/// A ring of nodes `n0`, `n1`, … with these token counts.
fn with_tokens(counts: &[u32]) -> (Ring, Vec<NodeId>) {
    let ids: Vec<NodeId> = (0..counts.len()).map(|at| format!("n{at}").parse().unwrap()).collect();
    let fitted = ids.iter().copied().zip(counts.iter().copied()).collect();
    let nodes = ids.iter().map(|id| WeightedNode { id: *id, zone: None, capacity: 1 });
    (Ring::default().rebuild_fitted(1, &fitted, nodes), ids)
}

#[test]
fn a_witness_owns_a_key_only_while_the_others_are_too_few() {
    let (ring, ids) = with_tokens(&[0, 100, 50]);
    for key in (0..100).map(|step| step << 57) {
        assert!(!ring.is_owner(key, 2, &ids[0]) && !ring.spread(key, 2).contains(&ids[0]));
        for all in
            [ring.owners(key, 3), ring.spread(key, 3), ring.preference(key, 1), ring.preference(key, 3)]
        {
            assert_eq!(all[2..], [ids[0]]);
        }
    }
    assert_eq!(ring.owned_shares(2, false), [0.0, 1.0, 1.0]);

    let (witnesses_alone, ids) = with_tokens(&[0, 0]);
    assert_eq!(witnesses_alone.owners(7, 2), ids);
}

proptest! {
    #[test]
    fn owned_shares_are_the_sums_of_the_arcs_that_each_node_owns(
        members in prop::collection::vec((prop_oneof![1..4_u32, 4..40_u32], 0..4_usize), 2..9),
        n in 1..8_usize,
        is_spread: bool,
    ) {
        let ids: Vec<NodeId> = (0..members.len()).map(|at| id(&format!("n{at}"))).collect();
        let fitted = ids.iter().zip(&members).map(|(id, (tokens, _))| (*id, *tokens)).collect();
        let zones = [None, Some("a"), Some("b"), Some("c")];
        let nodes = ids.iter().zip(&members).map(|(id, (_, zone))| WeightedNode { id: *id, zone: zones[*zone], capacity: 1 });
        let ring = Ring::default().rebuild_fitted(1, &fitted, nodes);
        let mut expected = BTreeMap::<NodeId, u128>::new();
        let mut previous = ring.tokens().last().unwrap().0;
        for (key, _) in ring.tokens() {
            for owner in if is_spread { ring.spread(key, n) } else { ring.owners(key, n) } {
                *expected.entry(owner).or_default() += u128::from(key.wrapping_sub(previous));
            }
            previous = key;
        }
        let expected: Vec<f64> = expected.into_values().map(|keys| keys as f64 / 2f64.powi(64)).collect();
        prop_assert_eq!(ring.owned_shares(n, is_spread), expected);
    }
}

#[test]
fn owned_shares_match_the_owners_of_random_keys() {
    let (ring, ids) = with_tokens(&[2_000, 300, 40, 7, 0]);
    let mut random = fastrand::Rng::with_seed(1);
    for (id, share) in ids.iter().zip(ring.owned_shares(2, false)) {
        let owned = (0..20_000).filter(|_| ring.is_owner(random.u64(..), 2, id)).count();
        assert!((owned as f64 / 20_000.0 - share).abs() < 0.01, "{id}: {owned} keys for a share of {share}");
    }
}

mod scenarios {
    use super::*;

    #[test]
    fn equal_nodes_bear_equal_loads_within_a_tenth() {
        for (nodes, sets) in [(3, 2), (4, 8), (10, 8), (30, 4), (100, 3), (300, 1), (1000, 1)] {
            let measured: Vec<f64> = (0..sets)
                .map(|set| imbalance(&Ring::build(REFERENCE, equal_nodes(&format!("set{set}"), nodes)), 3))
                .collect();
            let mean = measured.iter().sum::<f64>() / f64::from(sets);
            println!("{nodes} nodes: max/mean {mean:.3} over {sets} sets of ids");
            assert!(mean <= 1.10, "{nodes} nodes: {measured:?}");
        }
    }
}
