//! restic's encryption: AES-256 in counter mode with Poly1305-AES, under a key that scrypt protects.

use aws_lc_rs::cipher::{AES_128, AES_256, EncryptingKey, EncryptionContext, UnboundCipherKey};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use kepler_types::time::UnixMillis;
use poly1305::Poly1305;
use poly1305::universal_hash::KeyInit as _;
use serde::{Deserialize, Serialize};

use super::{Base64, MAX_BYTES, to_json};

/// A random value that is used once.
pub type Nonce = [u8; 16];

/// The most passes of scrypt that a key file may ask for.
const MAX_PASSES: u32 = 256;

/// The AES-256 key, followed by the MAC's `k` and `r`.
pub struct Key(pub [u8; 64]);

impl Key {
    /// Appends the nonce, the ciphertext and the MAC to `out`.
    pub fn seal_into(&self, nonce: Nonce, plain: &[u8], out: &mut Vec<u8>) {
        out.reserve(plain.len() + 32);
        out.extend_from_slice(&nonce);
        let start = out.len();
        out.extend_from_slice(plain);
        self.apply_keystream(nonce, &mut out[start..]);
        let mac = self.mac(nonce, &out[start..]);
        out.extend_from_slice(&mac);
    }

    pub fn seal(&self, nonce: Nonce, plain: &[u8]) -> Vec<u8> {
        let mut sealed = Vec::new();
        self.seal_into(nonce, plain, &mut sealed);
        sealed
    }

    /// `None` if the bytes are damaged, or another key sealed them.
    pub fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, rest) = sealed.split_first_chunk()?;
        let (ciphertext, mac) = rest.split_last_chunk::<16>()?;
        verify_slices_are_equal(&self.mac(*nonce, ciphertext), mac).ok()?;
        let mut plain = ciphertext.to_vec();
        self.apply_keystream(*nonce, &mut plain);
        Some(plain)
    }

    fn apply_keystream(&self, nonce: Nonce, bytes: &mut [u8]) {
        UnboundCipherKey::new(&AES_256, &self.0[..32])
            .and_then(EncryptingKey::ctr)
            .and_then(|key| key.less_safe_encrypt(bytes, EncryptionContext::Iv128(nonce.into())))
            .expect("key and nonce have their lengths");
    }

    fn mac(&self, nonce: Nonce, ciphertext: &[u8]) -> [u8; 16] {
        let mut one_time = [0; 32];
        one_time[..16].copy_from_slice(&self.0[48..]);
        one_time[16..].copy_from_slice(&nonce);
        UnboundCipherKey::new(&AES_128, &self.0[32..48])
            .and_then(EncryptingKey::ecb)
            .and_then(|key| key.encrypt(&mut one_time[16..]))
            .expect("the nonce is one block");
        Poly1305::new(&one_time.into()).compute_unpadded(ciphertext).into()
    }
}

#[derive(Serialize, Deserialize)]
struct MasterKey {
    mac: MacKey,
    encrypt: Base64,
}

#[derive(Serialize, Deserialize)]
struct MacKey {
    k: Base64,
    r: Base64,
}

/// A file in `keys/`. It is not encrypted, so it names no host or user.
#[derive(Serialize, Deserialize)]
pub struct KeyFile {
    created: String,
    kdf: String,
    #[serde(rename = "N")]
    n: u32,
    r: u32,
    p: u32,
    salt: Base64,
    data: Base64,
}

impl KeyFile {
    /// Protects `key` with a password. `cost` is scrypt's N, a power of two.
    pub fn new(key: &Key, password: &str, cost: u32, salt: [u8; 64], nonce: Nonce, now: UnixMillis) -> Self {
        let [encrypt, k, r] = [0..32, 32..48, 48..64].map(|range| Base64(key.0[range].to_vec()));
        let master = to_json(&MasterKey { mac: MacKey { k, r }, encrypt });
        let created = now.to_string();
        let kdf = "scrypt".to_owned();
        let file =
            Self { created, kdf, n: cost, r: 8, p: 3, salt: Base64(salt.into()), data: Base64(Vec::new()) };
        Self { data: Base64(file.derive(password).expect("the cost is valid").seal(nonce, &master)), ..file }
    }

    /// The repository's key, if the password is this file's.
    pub fn open(&self, password: &str) -> Option<Key> {
        let MasterKey { mac, encrypt } =
            serde_json::from_slice(&self.derive(password)?.open(&self.data.0)?).ok()?;
        [encrypt.0, mac.k.0, mac.r.0].concat().try_into().ok().map(Key)
    }

    fn derive(&self, password: &str) -> Option<Key> {
        let blocks = u64::from(self.n.max(self.p)) * u64::from(self.r);
        if self.kdf != "scrypt"
            || !self.n.is_power_of_two()
            || blocks > MAX_BYTES as u64 / 128
            || self.p > MAX_PASSES
        {
            return None;
        }
        let params = scrypt::Params::new(self.n.ilog2() as u8, self.r, self.p).ok()?;
        let mut key = [0; 64];
        scrypt::scrypt(password.as_bytes(), &self.salt.0, &params, &mut key).ok()?;
        Some(Key(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_any_byte_is_noticed() {
        let key = Key([3; 64]);
        let sealed = key.seal([1; 16], b"some text");
        assert_eq!(key.open(&sealed).unwrap(), b"some text");
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert_eq!((key.open(&changed), key.open(&sealed[..at])), (None, None));
        }
    }

    #[test]
    fn a_key_file_needs_its_password_and_a_bearable_cost() {
        let file = || KeyFile::new(&Key([3; 64]), "right", 2, [1; 64], [2; 16], UnixMillis(0));
        assert_eq!(
            ["right", "wrong"].map(|password| file().open(password).map(|key| key.0)),
            [Some([3; 64]), None]
        );
        assert!(KeyFile { n: 1 << 19, ..file() }.derive("right").is_none());
        assert!(KeyFile { p: MAX_PASSES + 1, ..file() }.derive("right").is_none());
    }
}
