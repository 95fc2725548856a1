//! The master secret, from which the secrets of all keys are derived. It is stored encrypted with the cluster key, so a disk
//! alone yields no key.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::{constant_time, hmac};
use kepler_api::ChosenId;
use kepler_base::config::ClusterKey;
use kepler_records::keys::MasterSecrets;
use kepler_types::access::{KeyId, KeyKind};
use kepler_types::key_records::SealedSecret;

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
    /// The same for a user with a second factor.
    WelcomeWithFactor,
}

impl Secret {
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
            Purpose::WelcomeWithFactor => ("welcome-with-factor", 16),
        };
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), format!("{label}/{id}").as_bytes());
        hex::encode(&tag.as_ref()[..bytes])
    }

    /// The key that encrypts the tickets of visits to the OpenID Connect provider.
    pub fn ticket_key(&self) -> [u8; 32] {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), b"oidc/tickets");
        std::array::from_fn(|at| tag.as_ref()[at])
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
}

/// Encrypts the master secrets with the first cluster key. Fails if the system gives no randomness.
pub fn seal_masters(masters: &MasterSecrets, keys: &[ClusterKey]) -> anyhow::Result<SealedSecret> {
    seal(keys.first().map_or(&NO_KEY, ClusterKey::expose), &masters.to_bytes()).map(SealedSecret)
}

/// Decrypts them, and says whether the first of the keys did. `None` if no key does.
pub fn open_masters(sealed: &SealedSecret, keys: &[ClusterKey]) -> Option<(MasterSecrets, bool)> {
    let mut keys = keys.iter().map(ClusterKey::expose).chain([&NO_KEY]).enumerate();
    keys.find_map(|(number, key)| Some((MasterSecrets::from_bytes(&open(key, &sealed.0)?)?, number == 0)))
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
        let masters = MasterSecrets::new([7; 32]);
        let sealed = seal_masters(&masters, &[key("aa")]).unwrap();
        let open = |sealed: &SealedSecret, keys: &[ClusterKey]| {
            open_masters(sealed, keys).map(|(opened, first)| (opened.current, first))
        };
        assert_eq!(open(&sealed, &[key("aa")]), Some((masters.current, true)));
        assert_eq!(open(&sealed, &[key("bb"), key("aa")]), Some((masters.current, false)));
        assert_eq!(open(&sealed, &[key("bb")]), None);
        let open_cluster = seal_masters(&masters, &[]).unwrap();
        assert_eq!(open(&open_cluster, &[]), Some((masters.current, true)));
        assert!(!open(&open_cluster, &[key("aa")]).unwrap().1, "a key came later");
        for damaged in [&sealed.0[..20], &[], &[0; 60]] {
            assert_eq!(open(&SealedSecret(damaged.to_vec()), &[key("aa")]), None);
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
