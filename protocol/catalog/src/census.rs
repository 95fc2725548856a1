//! Hierarchical fingerprints of the seen dots, with which two nodes find the origins in which they differ.
//!
//! Buckets are ranges of the origins' hashes, so both sides partition alike. Each bucket splits into 32. Nearly all
//! origins are equal on both sides, and together those cost one fingerprint.
//!
//! A fingerprint hashes the count of a set's elements and the sum of their hashes modulo 2^256, so it can be updated
//! incrementally (A. Meyer, *Range-Based Set Reconciliation*, 2023, section 5). With plain XOR, an attacker could
//! choose elements that cancel out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use kepler_types::version::Origin;
use minicbor::{Decode, Encode};
use sha2::{Digest, Sha256};

use crate::seen::{Seen, SeenSet};

/// The base-2 logarithm of [`SPLIT`].
const SPLIT_BITS: u32 = 5;

/// The number of children of a bucket.
pub const SPLIT: usize = 1 << SPLIT_BITS;

/// A bucket at this depth is listed instead of split.
const MAX_DEPTH: u8 = 12;

/// Origins whose hash begins with given bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Bucket {
    /// The first hash that belongs to it.
    #[n(0)]
    first: u64,
    /// The number of splits from the root.
    #[n(1)]
    depth: u8,
}

impl Bucket {
    /// All origins.
    pub const WHOLE: Self = Self { depth: 0, first: 0 };

    const fn bits(depth: u8) -> u32 {
        depth as u32 * SPLIT_BITS
    }

    const fn last(self) -> u64 {
        self.first | (u64::MAX >> Self::bits(self.depth))
    }

    /// Whether splitting the root can produce this bucket.
    pub const fn is_valid(self) -> bool {
        self.depth <= MAX_DEPTH
            && (self.depth == 0 && self.first == 0
                || self.depth > 0 && self.first & (u64::MAX >> Self::bits(self.depth)) == 0)
    }

    /// Whether an origin belongs to one of these buckets, none of which is part of another.
    pub fn any_has(buckets: &BTreeSet<Self>, origin: &Origin) -> bool {
        let place = place(origin);
        let before = buckets.range(..=Self { first: place, depth: u8::MAX }).next_back();
        before.is_some_and(|bucket| place <= bucket.last())
    }

    /// Whether `other` comes after it and shares nothing with it.
    pub const fn is_before(self, other: Self) -> bool {
        self.last() < other.first
    }

    pub const fn is_divisible(self) -> bool {
        self.depth < MAX_DEPTH
    }

    pub fn children(self) -> impl Iterator<Item = Self> {
        let depth = (self.depth + 1).min(MAX_DEPTH);
        (0..SPLIT as u64)
            .map(move |child| Self { depth, first: self.first | child << (64 - Self::bits(depth)) })
    }
}

/// The hash of each origin's seen set.
#[derive(Clone, Debug, Default)]
pub struct Census {
    origins: BTreeMap<(u64, Origin), [u8; 32]>,
    whole: Fingerprint,
    /// The cached digest of `whole`. It is read after every input, and few inputs change it.
    digest: OnceLock<[u8; 16]>,
}

impl Census {
    pub fn of(seen: &Seen) -> Self {
        let mut census = Self::default();
        seen.iter().for_each(|(origin, set)| census.update(origin, set));
        census
    }

    /// Replaces the seen set of an origin.
    pub fn update(&mut self, origin: &Origin, set: &SeenSet) {
        self.digest.take();
        let key = (place(origin), *origin);
        let old = match set.is_empty() {
            true => self.origins.remove(&key),
            false => self.origins.insert(key, hash(origin, set)),
        };
        if let Some(old) = old {
            self.whole.remove(&old);
        }
        if let Some(new) = self.origins.get(&key) {
            self.whole.add(new);
        }
        debug_assert_eq!(self.whole.count(), self.origins.len() as u64, "each origin is counted once");
    }

    /// The digest of all that is seen.
    pub fn digest(&self) -> [u8; 16] {
        *self.digest.get_or_init(|| self.whole.digest())
    }

    pub fn fingerprint(&self, bucket: Bucket) -> Fingerprint {
        if bucket == Bucket::WHOLE {
            return self.whole;
        }
        let mut sum = Fingerprint::default();
        self.range(bucket).for_each(|(_, hash)| sum.add(hash));
        sum
    }

    /// The short fingerprints of a bucket's children.
    pub fn split(&self, bucket: Bucket) -> Vec<[u8; 8]> {
        bucket.children().map(|child| self.fingerprint(child).short()).collect()
    }

    pub fn origins(&self, bucket: Bucket) -> impl Iterator<Item = &Origin> {
        self.range(bucket).map(|((_, origin), _)| origin)
    }

    fn range(&self, bucket: Bucket) -> impl Iterator<Item = (&(u64, Origin), &[u8; 32])> {
        let least = Origin { node: "0".parse().expect("the least node id"), generation: 0 };
        let last = bucket.last();
        self.origins.range((bucket.first, least)..).take_while(move |((place, _), _)| *place <= last)
    }
}

/// The hash that assigns an origin to its buckets.
fn place(origin: &Origin) -> u64 {
    let mut hash = Sha256::new();
    hash.update(origin.node.as_str().as_bytes());
    hash.update([0]);
    hash.update(origin.generation.to_be_bytes());
    u64::from_be_bytes(*hash.finalize().first_chunk().expect("a hash has 32 bytes"))
}

fn hash(origin: &Origin, set: &SeenSet) -> [u8; 32] {
    let mut hash = Sha256::new();
    hash.update(origin.node.as_str().as_bytes());
    hash.update([0]);
    for number in [origin.generation, set.prefix()].into_iter().chain(set.runs().flat_map(|(a, z)| [a, z])) {
        hash.update(number.to_be_bytes());
    }
    hash.finalize().into()
}

/// The sum and number of a set's hashes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fingerprint {
    /// Least significant first.
    sum: [u64; 4],
    count: u64,
}

impl Fingerprint {
    pub fn add(&mut self, hash: &[u8; 32]) {
        self.merge(&Self::of(hash));
    }

    /// Removes an element that was added.
    pub fn remove(&mut self, hash: &[u8; 32]) {
        let other = Self::of(hash);
        let mut borrow = false;
        for (limb, less) in self.sum.iter_mut().zip(other.sum) {
            let (difference, under) = limb.overflowing_sub(less);
            let (difference, again) = difference.overflowing_sub(u64::from(borrow));
            (*limb, borrow) = (difference, under || again);
        }
        self.count = self.count.wrapping_sub(1);
    }

    /// Adds the elements of a disjoint set.
    pub fn merge(&mut self, other: &Self) {
        let mut carry = false;
        for (limb, more) in self.sum.iter_mut().zip(other.sum) {
            let (sum, over) = limb.overflowing_add(more);
            let (sum, again) = sum.overflowing_add(u64::from(carry));
            (*limb, carry) = (sum, over || again);
        }
        self.count = self.count.wrapping_add(other.count);
    }

    pub const fn count(&self) -> u64 {
        self.count
    }

    /// The hash that peers compare.
    pub fn digest(&self) -> [u8; 16] {
        let mut hash = Sha256::new();
        self.sum.iter().for_each(|limb| hash.update(limb.to_be_bytes()));
        hash.update(self.count.to_be_bytes());
        *hash.finalize().first_chunk().expect("a hash has 32 bytes")
    }

    /// Half of [`Fingerprint::digest`], for ranges of which many are compared at once.
    pub fn short(&self) -> [u8; 8] {
        *self.digest().first_chunk().expect("a digest has 16 bytes")
    }

    fn of(hash: &[u8; 32]) -> Self {
        let mut sum = [0; 4];
        for (limb, bytes) in sum.iter_mut().zip(hash.chunks_exact(8)) {
            *limb = u64::from_be_bytes(bytes.try_into().expect("chunks of eight"));
        }
        Self { sum, count: 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(number: u64) -> Origin {
        Origin { node: format!("n{}", number % 7).parse().unwrap(), generation: number }
    }

    #[test]
    fn buckets_part_the_whole_and_add_up_to_it() {
        let mut seen = Seen::default();
        for number in 0..5_000 {
            seen.insert(kepler_types::version::Dot { origin: origin(number), sequence: 1 + number % 3 });
        }
        let census = Census::of(&seen);
        let mut stack = vec![Bucket::WHOLE];
        while let Some(bucket) = stack.pop() {
            assert!(bucket.is_valid());
            let count = census.origins(bucket).count();
            assert_eq!(census.fingerprint(bucket).count(), count as u64);
            if count > 10 {
                let mut sum = Fingerprint::default();
                bucket.children().for_each(|child| sum.merge(&census.fingerprint(child)));
                assert_eq!(sum, census.fingerprint(bucket));
                stack.extend(bucket.children());
            }
        }
    }

    #[test]
    fn it_follows_what_changes() {
        let (mut seen, mut census) = (Seen::default(), Census::default());
        let mut rng = fastrand::Rng::with_seed(3);
        for _ in 0..500 {
            let dot = kepler_types::version::Dot { origin: origin(rng.u64(..20)), sequence: rng.u64(1..30) };
            seen.insert(dot);
            census.update(&dot.origin, seen.origin(&dot.origin).unwrap());
        }
        assert_eq!(census.digest(), Census::of(&seen).digest());
        seen.set_origin(origin(999), SeenSet::default());
        assert_eq!(census.digest(), Census::of(&seen).digest(), "an empty set is as good as none");
    }

    #[test]
    fn only_buckets_that_splitting_leads_to_are_valid() {
        let mut bucket = Bucket::WHOLE;
        for _ in 0..MAX_DEPTH {
            assert!(bucket.is_divisible());
            bucket = bucket.children().last().unwrap();
            assert!(bucket.is_valid());
        }
        assert!(!bucket.is_divisible());
        assert!(!Bucket { depth: 1, first: 1 }.is_valid());
        assert!(!Bucket { depth: 0, first: 1 }.is_valid());
        assert!(!Bucket { depth: 13, first: 0 }.is_valid());
    }

    #[test]
    fn a_fingerprint_depends_on_the_members_and_not_on_how_they_came() {
        let mut rng = fastrand::Rng::with_seed(5);
        for _ in 0..200 {
            let mut hashes: Vec<[u8; 32]> = (0..9).map(|_| std::array::from_fn(|_| rng.u8(..))).collect();
            let mut whole = Fingerprint::default();
            hashes.iter().for_each(|hash| whole.add(hash));
            whole.remove(&hashes.pop().unwrap());
            rng.shuffle(&mut hashes);
            let (left, right) = hashes.split_at(3);
            let mut halves = [Fingerprint::default(); 2];
            left.iter().for_each(|hash| halves[0].add(hash));
            right.iter().for_each(|hash| halves[1].add(hash));
            let [mut one, other] = halves;
            one.merge(&other);
            assert_eq!((one, one.count()), (whole, 8));
            assert_ne!(one.digest(), other.digest());
            hashes.iter().for_each(|hash| whole.remove(hash));
            assert_eq!(whole, Fingerprint::default());
        }
    }
}
