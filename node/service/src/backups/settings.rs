//! The records that a backup holds beside the files. `coverage` says which those are.

mod coverage;
mod oidc;
mod preview;
mod second_factors;

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use kepler_api::{ChosenId, DAY, Durability, FolderRole};
use kepler_records::history::Folder;
use kepler_records::history::bucket::Bucket;
use kepler_records::history::lifecycle::Lifecycle;
use kepler_records::history::policy::{Keep, Policy};
use kepler_records::keys::KeyAlias;
use kepler_records::sharing::SharedFolder;
use kepler_records::sharing::person::Person;
use kepler_types::access::{Key, KeyId, KeyKind, Right, User, UserName};
use kepler_types::key_records::Revocation;
use kepler_types::name::Name;
use kepler_types::quota::QuotaLimit;
use kepler_types::record::{Record, to_cbor};
use kepler_types::shard::Redundancy;
use minicbor::{Decode, Encode};

use self::oidc::SavedProvider;
use self::second_factors::SavedFactor;
use super::Backups;
use crate::is_same;
use crate::people::keys::ChosenKey;

/// `/cluster/settings.cbor`. A later release may add optional fields.
#[derive(Default, Encode, Decode)]
#[cbor(map)]
pub(super) struct Settings {
    /// The secrets of the keys.
    #[n(0)]
    secrets: BTreeMap<KeyId, String>,
    #[n(1)]
    keys: Vec<Key>,
    #[n(2)]
    quotas: BTreeMap<Name, u64>,
    /// By folder.
    #[n(3)]
    policies: BTreeMap<String, Keep>,
    #[n(4)]
    buckets: BTreeMap<Name, Bucket>,
    #[n(5)]
    lifecycles: BTreeMap<Name, Lifecycle>,
    #[n(6)]
    users: BTreeMap<String, User>,
    #[n(7)]
    pub redundancy: Option<Redundancy>,
    /// The founder's `HISTORY_DAYS`, unless a policy on the top folder has replaced it.
    #[n(8)]
    history_days: Option<u16>,
    /// The number of copies, if an operator chose it.
    #[n(9)]
    pub copies: Option<u8>,
    /// For their owners, and for the homes that were deleted. All else is in `users` too.
    #[n(20)]
    folders: Option<Vec<SharedFolder>>,
    /// By access key. Those of revoked keys are included, so that `S3_ACCESS_KEY` does not create them again.
    #[n(21)]
    chosen_keys: Option<BTreeMap<String, ChosenKey>>,
    /// The secrets of the certificates that logins have pinned.
    #[n(22)]
    login_secrets: Option<Vec<[u8; 32]>>,
    /// By the user's id.
    #[n(30)]
    second_factors: Option<BTreeMap<KeyId, SavedFactor>>,
    #[n(31)]
    provider: Option<SavedProvider>,
}

impl Settings {
    /// Leaves out the redundancy, the logins' certificates, and the rules that can expire files or history. A cluster that has
    /// changed one must not get it back with its files.
    pub fn without_rules(self) -> Self {
        let Self { secrets, keys, buckets, users, chosen_keys, second_factors, provider, .. } = self;
        Self { secrets, keys, buckets, users, chosen_keys, second_factors, provider, ..Self::default() }
    }

    /// Leaves out all that proves an identity. A thief may know it, or have written it into the repository.
    pub fn without_credentials(mut self) -> Self {
        for user in self.users.values_mut() {
            user.password = None;
            user.welcome = None;
        }
        Self {
            secrets: BTreeMap::new(),
            keys: Vec::new(),
            chosen_keys: None,
            login_secrets: None,
            second_factors: None,
            provider: None,
            ..self
        }
    }

    /// The buckets with object lock.
    pub fn locked_buckets(&self) -> Vec<Name> {
        self.buckets
            .iter()
            .filter(|(_, bucket)| bucket.lock.is_some())
            .map(|(name, _)| name.clone())
            .collect()
    }
}

impl Backups {
    pub(super) async fn export_settings(&self) -> Result<Vec<u8>> {
        let mut keys = Vec::new();
        let mut secrets = BTreeMap::new();
        for (id, mut key) in self.all::<Key>().await?.filter(|(id, _)| id.kind() != KeyKind::Link) {
            if let Some(current) = self.keys.authenticator.rights(&id).await? {
                // An app key follows its folders, whose former names a restore does not bring back.
                if !key.grants.is_empty() {
                    key.grants = current.grants().to_vec();
                }
                secrets.extend(self.keys.authenticator.secret(&id).await?.map(|secret| (id, secret)));
                keys.push(key);
            }
        }
        let policies: BTreeMap<String, Keep> = self
            .all::<Policy>()
            .await?
            .filter_map(|(folder, policy)| Some((folder.0.as_str().to_owned(), policy.keep?)))
            .collect();
        let has_default = !policies.contains_key(Folder::ROOT.as_str());
        let folders = self.keys.shared_folders.shared_folders(|_| true).await?;
        let users = self.all::<User>().await?.filter(|(_, user)| !user.is_removed);
        let mut users = users.map(|(key, user)| (key, Person::new(user, &folders).user)).collect();
        let second_factors = Box::pin(self.export_second_factors(&mut users)).await?;
        let provider = Box::pin(self.export_provider(&users)).await?;
        let mut chosen_keys = BTreeMap::new();
        for (name, alias) in self.all::<KeyAlias>().await? {
            chosen_keys.insert(name.to_string(), self.keys.authenticator.open_alias(alias).await?);
        }
        Ok(to_cbor(&Settings {
            chosen_keys: Some(chosen_keys),
            login_secrets: Some(Box::pin(self.keys.secrets.login_secrets()).await?),
            secrets,
            keys,
            quotas: self.all::<QuotaLimit>().await?.map(|(folder, limit)| (folder, limit.0)).collect(),
            policies,
            buckets: self.all().await?.collect(),
            lifecycles: self.all().await?.collect(),
            users,
            second_factors: Some(second_factors),
            provider,
            folders: Some(folders),
            redundancy: Some(self.recoder.roster()?.redundancy()),
            copies: self.recoder.roster()?.arrangement.copies,
            history_days: has_default.then(|| self.history_days()),
        }))
    }

    /// The users who cannot be restored, because this cluster has given their names to others.
    pub(super) async fn taken_names(&self, settings: &Settings) -> Result<Vec<UserName>> {
        let mut taken = Vec::new();
        for (key, user) in &settings.users {
            if self.records.get::<User>(key).await?.is_some_and(|other| other.value.id != user.id) {
                taken.push(user.name.clone());
            }
        }
        Ok(taken)
    }

    /// Writes the users and rules that this cluster lacks, and returns their number.
    pub(super) async fn import_before_files(&self, settings: &Settings) -> Result<u64> {
        let lost_homes =
            settings.folders.iter().flatten().filter(|folder| folder.is_home() && !folder.exists());
        // Their users would otherwise get whichever folder has that name now.
        self.put_missing(lost_homes.map(|folder| (folder.id, folder.clone()))).await?;
        Box::pin(self.import_second_factors(settings)).await?;
        let mut written = self.put_missing(settings.users.clone()).await?;
        written += Box::pin(self.import_provider(settings)).await?;
        for (folder, keep) in self.policies_to_import(settings)? {
            if self.records.get::<Policy>(&folder.parse()?).await?.is_none() {
                Box::pin(self.history.policies.set(folder.parse()?, Some(keep))).await?;
                written += 1;
            }
        }
        if !settings.buckets.is_empty() || !settings.lifecycles.is_empty() {
            self.past.enable().await?;
        }
        written += self.put_missing(settings.buckets.clone()).await?;
        let quotas = settings.quotas.iter().map(|(folder, bytes)| (folder.clone(), QuotaLimit(*bytes)));
        Ok(written + self.put_missing(quotas).await?)
    }

    fn policies_to_import(&self, settings: &Settings) -> Result<BTreeMap<String, Keep>> {
        let mut policies = settings.policies.clone();
        // A shorter default would expire history that this cluster has already.
        if let Some(days) = settings.history_days.filter(|days| *days > self.history_days()) {
            policies.insert(Folder::ROOT.as_str().to_owned(), Keep::new(DAY * u32::from(days), None)?);
        }
        Ok(policies)
    }

    /// Writes what would harm a restore under way, and returns its number. A lifecycle rule deletes files. A key lets an
    /// unattended program take the files that are still missing for deleted.
    pub(super) async fn import_after_files(&self, settings: &Settings) -> Result<u64> {
        let mut written = self.put_missing(settings.lifecycles.clone()).await?;
        Box::pin(self.import_owners(settings)).await?;
        for key in &settings.keys {
            if self.is_withdrawn(key).await? {
                continue;
            }
            if let Some(secret) = settings.secrets.get(&key.id) {
                self.keys.issuer.restore_secret(&key.id, secret).await?;
            }
            written += self.put_missing([(key.id.clone(), key.clone())]).await?;
        }
        for (name, ChosenKey { id, secret }) in settings.chosen_keys.iter().flatten() {
            Box::pin(self.keys.issuer.set_alias(&name.parse()?, id, secret, None)).await?;
        }
        if let Some(secrets) = &settings.login_secrets {
            Box::pin(self.keys.secrets.restore_login_secrets(secrets)).await?;
        }
        Ok(written)
    }

    /// Binds the restored users to their folders, and makes owners of those who were and still write there.
    async fn import_owners(&self, settings: &Settings) -> Result<()> {
        let Some(folders) = &settings.folders else { return Ok(()) };
        self.keys.shared_folders.bind_users(|_| true).await?;
        for person in self.keys.shared_folders.people().await? {
            let before = Person::new(person.stored.clone(), folders);
            for (folder, member) in person.folders() {
                let was_owner = before
                    .folders()
                    .any(|(old, was)| was.is_owner && old.exists() && old.name() == folder.name());
                if was_owner && folder.exists() && !member.is_owner && member.rights.contains(&Right::Write) {
                    self.keys.accounts.set_role(&person, folder.name(), FolderRole::Owner).await?;
                }
            }
        }
        Ok(())
    }

    /// What an admin has to do once this cluster has taken the place of a lost one.
    pub(super) fn left_to_do(&self, settings: &Settings) -> Vec<String> {
        let mut steps: Vec<String> = coverage::manual_steps().map(str::to_owned).collect();
        if let Some(days) = settings.history_days.filter(|days| *days < self.history_days()) {
            steps.push(format!("to keep as little history as before, run `kepler history / --keep {days}d`"));
        }
        steps
    }

    /// A step for each chosen access key that works here with a secret that the lost cluster did not accept. An outdated
    /// `S3_SECRET_KEY` creates such a key before the restore begins.
    pub(super) async fn credentials_to_check(&self, settings: &Settings) -> Result<Vec<String>> {
        let mut steps = Vec::new();
        for (name, saved) in settings.chosen_keys.iter().flatten() {
            let name: ChosenId = name.parse()?;
            let Some(current) = self.keys.authenticator.chosen_key(&name).await? else { continue };
            let was_accepted =
                is_same(&current.secret, &saved.secret) && settings.keys.iter().any(|key| key.id == saved.id);
            if !was_accepted && self.keys.authenticator.rights(&current.id).await?.is_some() {
                steps.push(format!(
                    "the access key {name} was revoked or had another secret: if its secret here is an old one, run \
                     `kepler key revoke {name}`"
                ));
            }
        }
        Ok(steps)
    }

    fn history_days(&self) -> u16 {
        self.names.default_history().map_or(0, |default| default.days)
    }

    /// Whether this cluster has revoked the key, or lacks its user.
    async fn is_withdrawn(&self, key: &Key) -> Result<bool> {
        if let Some(owner) = &key.owner
            && self.keys.users.owner(owner).await?.is_none()
        {
            return Ok(true);
        }
        Ok(self.records.get::<Revocation>(&key.id).await?.is_some())
    }

    /// The records of a type. One that cannot be decoded is an error, since the backup would lack it.
    async fn all<R: Record>(&self) -> Result<impl Iterator<Item = (R::Key, R)>> {
        let mut scan = self.records.scan::<R>().await?;
        match scan.undecodable.pop() {
            Some(record) => Err(anyhow!("{record}: see `kepler health`")),
            None => Ok(scan.records.into_iter().map(|stored| (stored.key, stored.value))),
        }
    }

    async fn put_missing<R: Record>(&self, records: impl IntoIterator<Item = (R::Key, R)>) -> Result<u64> {
        let mut written = 0;
        for (key, value) in records {
            if self.records.get::<R>(&key).await?.is_none() {
                self.records.put(&key, &value, Durability::Quorum).await?;
                written += 1;
            }
        }
        Ok(written)
    }
}
