//! A short-lived cache of keys, so that not every request reads them from the database. It also holds the temporary keys,
//! which exist only in memory, so that a reset drops both at once.

use std::sync::Arc;
use std::time::Duration;

use hashlink::LruCache;
use kepler_api::ChosenId;
use kepler_base::clock::wall_clock;
use kepler_base::config::ClusterKey;
use kepler_records::keys::MasterSecrets;
use kepler_records::keys::temporary::TemporaryKeys;
use kepler_records::rights::Rights;
use kepler_records::sharing::person::Person;
use kepler_types::access::{KeyId, Owner, User};
use kepler_types::time::{Instant, UnixMillis};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use super::FRESH;

/// How often it is written down that a key was used.
const WRITTEN_EVERY: Duration = Duration::from_secs(3600);

/// How long a user's folders are cached. It adds to [`FRESH`].
const FOLDERS_FRESH: Duration = Duration::from_millis(250);

/// The most keys that are remembered. The least recently used one makes room.
const MOST: usize = 10_000;

/// What a chosen access key stands for.
#[derive(Clone, minicbor::Encode, minicbor::Decode)]
#[cbor(map)]
pub struct ChosenKey {
    #[n(0)]
    pub id: KeyId,
    #[n(1)]
    pub secret: String,
}

/// What is remembered.
#[derive(Default)]
pub struct KnownKeys(Mutex<KeyCaches>);

struct KeyCaches {
    cluster_keys: Vec<ClusterKey>,
    masters: Option<(Instant, Option<Arc<MasterSecrets>>)>,
    /// The generation of the master secret under which the rest was cached.
    generation: u64,
    temporary: TemporaryKeys,
    public: Option<(Instant, Arc<[Rights]>)>,
    rights: LruCache<KeyId, (Instant, Option<Arc<Rights>>)>,
    key_secrets: LruCache<KeyId, (Instant, String)>,
    chosen: LruCache<ChosenId, (Instant, ChosenKey)>,
    used: LruCache<KeyId, KeyUsage>,
    /// The user of each key that was presented. A key never changes its user.
    owners: LruCache<KeyId, Owner>,
    people: LruCache<KeyId, (Instant, Arc<Person>)>,
    /// The users for whom this node has caught up once.
    met: LruCache<KeyId, ()>,
}

impl Default for KeyCaches {
    fn default() -> Self {
        Self {
            cluster_keys: Vec::new(),
            masters: None,
            generation: 0,
            temporary: TemporaryKeys::default(),
            public: None,
            rights: LruCache::new(MOST),
            key_secrets: LruCache::new(MOST),
            chosen: LruCache::new(MOST),
            used: LruCache::new(MOST),
            owners: LruCache::new(MOST),
            people: LruCache::new(MOST),
            met: LruCache::new(MOST),
        }
    }
}

/// When a key was used through this node.
struct KeyUsage {
    last: UnixMillis,
    /// When that was written down.
    written: Option<Instant>,
}

fn is_fresh(at: Instant, now: Instant) -> bool {
    now.since(at) < FRESH
}

impl KnownKeys {
    pub fn set_cluster_keys(&self, keys: Vec<ClusterKey>) {
        let mut known = self.0.lock();
        known.cluster_keys = keys;
        known.masters = None;
    }

    pub fn cluster_keys(&self) -> Vec<ClusterKey> {
        self.0.lock().cluster_keys.clone()
    }

    pub fn masters(&self, now: Instant) -> Option<Option<Arc<MasterSecrets>>> {
        let known = self.0.lock();
        let (at, masters) = known.masters.as_ref()?;
        is_fresh(*at, now).then(|| masters.clone())
    }

    pub fn learn_masters(&self, masters: Option<Arc<MasterSecrets>>, now: Instant) {
        self.0.lock().masters = Some((now, masters));
    }

    pub fn forget_masters(&self) {
        self.0.lock().masters = None;
    }

    /// Forgets all keys if the generation has changed.
    pub fn enter_generation(&self, generation: u64) {
        let mut known = self.0.lock();
        if known.generation == generation {
            return;
        }
        let cluster_keys = std::mem::take(&mut known.cluster_keys);
        *known = KeyCaches { cluster_keys, generation, ..KeyCaches::default() };
    }

    /// The temporary keys. The guard locks the whole cache.
    pub fn temporary(&self) -> MappedMutexGuard<'_, TemporaryKeys> {
        MutexGuard::map(self.0.lock(), |known| &mut known.temporary)
    }

    pub fn key_secret(&self, id: &KeyId, now: Instant) -> Option<String> {
        let mut known = self.0.lock();
        known.key_secrets.get(id).filter(|(at, _)| is_fresh(*at, now)).map(|(_, secret)| secret.clone())
    }

    pub fn learn_key_secret(&self, id: &KeyId, secret: String, now: Instant) {
        self.0.lock().key_secrets.insert(id.clone(), (now, secret));
    }

    pub fn chosen(&self, name: &ChosenId, now: Instant) -> Option<ChosenKey> {
        let mut known = self.0.lock();
        known.chosen.get(name).filter(|(at, _)| is_fresh(*at, now)).map(|(_, chosen)| chosen.clone())
    }

    pub fn learn_chosen(&self, name: &ChosenId, chosen: ChosenKey, now: Instant) {
        self.0.lock().chosen.insert(name.clone(), (now, chosen));
    }

    /// The public keys that are in force.
    pub fn public(&self, now: Instant) -> Option<Arc<[Rights]>> {
        let known = self.0.lock();
        known.public.as_ref().filter(|(at, _)| is_fresh(*at, now)).map(|(_, public)| public.clone())
    }

    pub fn learn_public(&self, public: Arc<[Rights]>, now: Instant) {
        self.0.lock().public = Some((now, public));
    }

    /// A key's permissions: `None` on a cache miss, and `Some(None)` if the key was refused.
    pub fn rights(&self, id: &KeyId, now: Instant) -> Option<Option<Arc<Rights>>> {
        let mut known = self.0.lock();
        known.rights.get(id).filter(|(at, _)| is_fresh(*at, now)).map(|(_, rights)| rights.clone())
    }

    pub fn learn(&self, id: &KeyId, rights: Option<Arc<Rights>>, now: Instant) {
        self.0.lock().rights.insert(id.clone(), (now, rights));
    }

    /// Notes that a key was presented and accepted.
    pub fn note_use(&self, id: &KeyId) {
        let mut known = self.0.lock();
        let written = known.used.peek(id).and_then(|used| used.written);
        known.used.insert(id.clone(), KeyUsage { last: wall_clock(), written });
    }

    pub fn owner(&self, id: &KeyId) -> Option<Owner> {
        self.0.lock().owners.peek(id).cloned()
    }

    pub fn learn_owner(&self, id: &KeyId, owner: Owner) {
        self.0.lock().owners.insert(id.clone(), owner);
    }

    /// A user's folders, unless their record has changed since those were read.
    pub fn person(&self, user: &User, now: Instant) -> Option<Arc<Person>> {
        let mut known = self.0.lock();
        let (at, person) = known.people.get(&user.id)?;
        (now.since(*at) < FOLDERS_FRESH && person.stored == *user).then(|| person.clone())
    }

    pub fn learn_person(&self, person: Arc<Person>, now: Instant) {
        let mut known = self.0.lock();
        known.met.insert(person.stored.id.clone(), ());
        known.people.insert(person.stored.id.clone(), (now, person));
    }

    /// This node has caught up, which may have changed any folder.
    pub fn forget_people(&self) {
        self.0.lock().people.clear();
    }

    pub fn has_met(&self, user: &KeyId) -> bool {
        self.0.lock().met.peek(user).is_some()
    }

    /// A key was created or restored here.
    pub fn forget(&self, id: &KeyId) {
        let mut known = self.0.lock();
        known.rights.remove(id);
        known.key_secrets.remove(id);
        known.chosen.clear();
        known.public = None;
    }

    /// Drops all cached permissions, for a change that can affect many keys. The secrets stay cached.
    pub fn forget_permissions(&self) {
        let mut known = self.0.lock();
        known.rights.clear();
        known.people.clear();
        known.public = None;
    }

    pub fn last_used(&self, id: &KeyId) -> Option<UnixMillis> {
        self.0.lock().used.peek(id).map(|used| used.last)
    }

    /// Keys of which it is to be written down that they were used; each is told once an hour.
    pub fn unwritten(&self, now: Instant) -> Vec<KeyId> {
        let mut known = self.0.lock();
        let mut found = Vec::new();
        for (id, used) in &mut known.used {
            if used
                .written
                .is_none_or(|at| now.since(at) >= WRITTEN_EVERY && used.last.0 + 3_600_000 > wall_clock().0)
            {
                used.written = Some(now);
                found.push(id.clone());
            }
        }
        found
    }

    /// Makes [`KnownKeys::unwritten`] return a key again.
    pub fn write_failed(&self, id: &KeyId) {
        if let Some(used) = self.0.lock().used.peek_mut(id) {
            used.written = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_records::rights::{Credential, Facts, Identities, rights};
    use kepler_types::access::{Caller, CallerId, Key, KeyKind, RANDOM};

    use super::*;

    fn admin_rights(id: &KeyId) -> Arc<Rights> {
        let now = UnixMillis(0);
        let key = Key {
            id: id.clone(),
            name: String::new(),
            grants: Caller::root().grants,
            created_at: now,
            expires: None,
            made_by: CallerId::Root,
            password: None,
            targets: None,
            owner: None,
        };
        let facts = Facts { now, creators: Vec::new(), person: None, identities: Identities::new() };
        Arc::new(rights(&Credential::new(key, None), &facts).unwrap())
    }

    #[test]
    fn a_full_cache_drops_only_its_least_recently_used_key() {
        let known = KnownKeys::default();
        let id = |number: usize| {
            KeyId::new(KeyKind::Key, std::array::from_fn(|at| (number >> (at % 4 * 4)) as u8 & 15))
        };
        for number in 0..=MOST {
            known.learn(&id(number), None, Instant::ZERO);
            known.note_use(&id(number));
            known.learn_key_secret(&id(number), String::new(), Instant::ZERO);
            assert!(known.rights(&id(0), Instant::ZERO).is_some());
            assert!(known.key_secret(&id(0), Instant::ZERO).is_some());
        }
        assert!(known.rights(&id(1), Instant::ZERO).is_none());
        let known = known.0.lock();
        assert_eq!([known.rights.len(), known.key_secrets.len(), known.used.len()], [MOST; 3]);
    }

    #[test]
    fn what_was_read_is_relied_on_for_a_moment_and_a_key_is_noted_once_an_hour() {
        let (known, id) = (KnownKeys::default(), KeyId::new(KeyKind::Key, [0; RANDOM]));
        let at = |secs: u64| Instant::ZERO + Duration::from_secs(secs);
        assert!(known.rights(&id, at(0)).is_none());
        let accepted = admin_rights(&id);
        known.learn(&id, Some(accepted.clone()), at(0));
        known.note_use(&id);
        assert_eq!(known.rights(&id, at(0)).flatten().map(|cached| cached.caller()), Some(accepted.caller()));
        assert!(known.rights(&id, at(1)).is_none(), "it may have changed");
        assert_eq!(known.unwritten(at(5)), std::slice::from_ref(&id));
        assert_eq!(known.unwritten(at(3_600)), []);
        assert_eq!(known.unwritten(at(3_605)), std::slice::from_ref(&id));
        known.forget(&id);
        assert!(known.rights(&id, at(0)).is_none());
    }
}
