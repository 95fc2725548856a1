//! The master secret, from which the secrets of all keys are derived. It is stored encrypted with the cluster key, so a disk
//! alone yields no key.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::{constant_time, hmac};
use kepler_api::ChosenId;
use kepler_base::config::ClusterKey;
use kepler_types::access::{KeyId, KeyKind};

/// What the cluster key is for here, and what the secret is sealed with.
const PURPOSE: &[u8] = b"kepler-access-v1";

/// A cluster without a key is on one machine, and open: then the seal hides nothing.
const NO_KEY: [u8; 32] = [0; 32];

/// The secret of a cluster, from which those of its keys follow.
#[derive(Clone)]
pub struct Secret(pub(super) [u8; 32]);

/// What a secret is for that does not prove a key.
#[derive(Clone, Copy, Debug)]
pub enum Purpose {
    /// Trying the passwords of a link.
    Locked,
    /// Fetching a new key once.
    SignIn,
    /// Choosing a user's password once.
    Welcome,
}

impl Secret {
    /// A new one.
    ///
    /// # Errors
    /// The system gives no randomness.
    pub fn draw() -> anyhow::Result<Self> {
        random().map(Self)
    }

    /// The secret of a key: HMAC-SHA-256 of its id, in hexadecimal.
    pub fn of(&self, id: &KeyId) -> String {
        hex::encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), id.as_str().as_bytes()))
    }

    /// Another secret of a key, from which the one that proves it cannot be computed.
    pub fn derive(&self, purpose: Purpose, id: &KeyId) -> String {
        // A one-time code is shorter, for the sake of its QR code.
        let (label, bytes) = match purpose {
            Purpose::Locked => ("locked", 32),
            Purpose::SignIn => ("sign-in", 16),
            Purpose::Welcome => ("welcome", 16),
        };
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), format!("{label}/{id}").as_bytes());
        hex::encode(&tag.as_ref()[..bytes])
    }

    /// The id of the key that `S3_ACCESS_KEY` creates.
    pub fn initial_id(&self, name: &ChosenId) -> KeyId {
        let tag =
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), format!("initial/{name}").as_bytes());
        KeyId::new(KeyKind::Key, std::array::from_fn(|at| tag.as_ref()[at]))
    }

    /// The one-time code with this id.
    pub fn code(&self, purpose: Purpose, id: &KeyId) -> String {
        format!("{id}.{}", self.derive(purpose, id))
    }

    /// The id of a code that this cluster has issued. Check it first, so that a stranger causes no read from a majority.
    pub fn read_code(&self, purpose: Purpose, code: &str) -> Option<KeyId> {
        let (id, secret) = code.trim().split_once('.')?;
        id.parse().ok().filter(|id| is_same(&self.derive(purpose, id), secret))
    }

    /// Sealed by the first of the cluster's keys.
    ///
    /// # Errors
    /// The system gives no randomness.
    pub fn seal(&self, keys: &[ClusterKey]) -> anyhow::Result<Vec<u8>> {
        seal(keys.first().map_or(&NO_KEY, ClusterKey::expose), &self.0)
    }

    /// Opens it, and says whether the first of the keys sealed it. None if no key did.
    pub fn open(sealed: &[u8], keys: &[ClusterKey]) -> Option<(Self, bool)> {
        let mut keys = keys.iter().map(ClusterKey::expose).chain([&NO_KEY]).enumerate();
        keys.find_map(|(number, key)| Some((Self(open(key, sealed)?.try_into().ok()?), number == 0)))
    }
}

/// Encrypts `plain` with a cluster key or the master secret. Fails if the system gives no randomness.
pub fn seal(key: &[u8; 32], plain: &[u8]) -> anyhow::Result<Vec<u8>> {
    let nonce = random::<NONCE_LEN>()?;
    let mut sealed = plain.to_vec();
    sealing_key(key)
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(PURPOSE), &mut sealed)
        .expect("a short text can be sealed");
    Ok([&nonce[..], &sealed].concat())
}

/// Undoes [`seal`]. `None` if another key was used.
pub fn open(key: &[u8; 32], sealed: &[u8]) -> Option<Vec<u8>> {
    let (nonce, sealed) = sealed.split_first_chunk::<NONCE_LEN>()?;
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let mut bytes = sealed.to_vec();
    Some(sealing_key(key).open_in_place(nonce, Aad::from(PURPOSE), &mut bytes).ok()?.to_vec())
}

/// Whether two secrets are the same, in the same time wherever they differ.
pub fn is_same(one: &str, other: &str) -> bool {
    constant_time::verify_slices_are_equal(one.as_bytes(), other.as_bytes()).is_ok()
}

/// Cluster keys seal other things too: each purpose has a key of its own.
fn sealing_key(cluster_key: &[u8; 32]) -> LessSafeKey {
    let own = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, cluster_key), PURPOSE);
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, own.as_ref()).expect("an HMAC has the length of a key"))
}

fn random<const N: usize>() -> anyhow::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| anyhow::anyhow!("draw a secret: {error}"))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use kepler_types::access::{KeyKind, RANDOM};

    use super::*;

    fn key(byte: &str) -> ClusterKey {
        ClusterKey::parse(&byte.repeat(32)).unwrap()
    }

    #[test]
    fn it_is_opened_by_the_key_that_sealed_it_and_known_to_need_a_new_seal() {
        let secret = Secret::draw().unwrap();
        let sealed = secret.seal(&[key("aa")]).unwrap();
        let open = |keys: &[ClusterKey]| Secret::open(&sealed, keys).map(|(opened, first)| (opened.0, first));
        assert_eq!(open(&[key("aa")]), Some((secret.0, true)));
        assert_eq!(open(&[key("bb"), key("aa")]), Some((secret.0, false)));
        assert_eq!(open(&[key("bb")]), None);
        let open_cluster = secret.seal(&[]).unwrap();
        assert_eq!(
            Secret::open(&open_cluster, &[]).map(|(opened, first)| (opened.0, first)),
            Some((secret.0, true))
        );
        assert!(!Secret::open(&open_cluster, &[key("aa")]).unwrap().1, "a key came later");
        for damaged in [&sealed[..20], &[], &[0; 60]] {
            assert!(Secret::open(damaged, &[key("aa")]).is_none());
        }
    }

    #[test]
    fn each_key_has_a_secret_of_its_own_and_every_node_finds_the_same() {
        let (one, other) = (Secret([1; 32]), Secret([2; 32]));
        let ids = [1, 2].map(|byte| KeyId::new(KeyKind::Key, [byte; RANDOM]));
        assert_eq!(one.of(&ids[0]), one.clone().of(&ids[0]));
        assert_ne!(one.of(&ids[0]), one.of(&ids[1]));
        assert_ne!(one.of(&ids[0]), other.of(&ids[0]));
        assert!(is_same("ab", "ab") && !is_same("ab", "ac") && !is_same("ab", "abc"));
    }
}
