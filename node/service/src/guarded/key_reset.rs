//! `kepler key reset`: replaces the master secret, and ends all that a stolen machine could prove.
//!
//! No step is undone, and a repeat runs all of them again. Health reports a reset that was interrupted.

use futures::FutureExt as _;
use kepler_alerts::records::Alert;
use kepler_api::{HealthProblem, KeyResetOutcome, KeyResetPreview, KeyResetReview};
use kepler_backup::schedule::Backup;
use kepler_health as health;
use kepler_records::dynamic_dns::DynamicDnsRecord;
use kepler_records::https::{IssuedCertificate, Renewal};
use kepler_records::keys::FormerSecret;
use kepler_records::oidc::ProviderRecord;
use kepler_types::access::{Key, KeyKind, Right};
use kepler_types::key_records::SealedSecret;
use kepler_types::record::Singleton;
use tracing::warn;

use super::GuardedServices;
use crate::health::after_reset;
use crate::storage::Records;
use crate::{AdminError, ReadError, Services, WriteError};

/// How often a reset looks for keys that were created while it revoked the others.
const MAX_ROUNDS: usize = 8;

/// The master secret that a reset replaces.
struct OldMaster {
    generation: u64,
    /// Its record, if no member can decrypt that.
    undecryptable: Option<SealedSecret>,
}

impl GuardedServices {
    pub async fn preview_key_reset(&self) -> Result<KeyResetPreview, AdminError> {
        self.check_operator().await?;
        let services = &self.services;
        let mut preview = KeyResetPreview::default();
        let master = check_ready(services).boxed().await?;
        preview.generation = master.generation;
        preview.starts_anew = master.undecryptable.is_some();
        preview.invitations = services.invitations.count_open().await?;
        preview.review = review(services).boxed().await?;
        for stored in services.records.scan::<Key>().await?.records {
            if let Ok(None) = services.keys.authenticator.rights(&stored.key).await {
                continue;
            }
            match stored.key.kind() {
                KeyKind::Key if stored.value.is_device() => preview.devices += 1,
                KeyKind::Key => preview.keys += 1,
                KeyKind::Link => preview.links += 1,
                KeyKind::Public => preview.public_folders += 1,
            }
        }
        Ok(preview)
    }

    /// Resets the keys, unless that was done since the preview of this generation. It goes on if the client hangs up.
    pub async fn reset_keys(&self, generation: u64) -> Result<KeyResetOutcome, AdminError> {
        self.check_operator().await?;
        let master = check_ready(&self.services).boxed().await?;
        if master.generation != generation {
            return Err(AdminError::Conflict("the keys were reset since this preview".to_owned()));
        }
        // This node has caught up only now, and may have missed the end of the caller's key.
        self.check_operator().await?;
        let own_key = match self.caller.id.key() {
            Some(id) => self.services.keys.key_records.stored_key(id).await?,
            None => None,
        };
        warn!(by = %self.caller.id, "resetting all keys");
        let services = self.services.clone();
        let task = tokio::spawn(async move {
            let outcome = reset(&services, master, own_key).boxed().await;
            outcome.inspect_err(|error| warn!(%error, "could not finish the reset of the keys"))
        });
        task.await.map_err(|panic| WriteError::Store(panic.into()))?
    }
}

/// Catches up with a majority, and fails unless the master secret may be replaced.
async fn check_ready(services: &Services) -> Result<OldMaster, AdminError> {
    if services.invitations.has_several_secrets() {
        let why = "this node has more than one CLUSTER_KEY or API_TOKEN, and an old one would reveal the new keys: finish \
                   the rotation on all nodes first";
        return Err(AdminError::Conflict(why.to_owned()));
    }
    services.names.check_caught_up()?;
    services.past.sync_with_majority().await?;
    let undecryptable = services.keys.secrets.undecryptable().await?;
    let generation = match &undecryptable {
        Some(sealed) => {
            check_no_member_decrypts(services).await?;
            FormerSecret::generation(sealed)
        }
        None => services.keys.secrets.generation().await?,
    };
    Ok(OldMaster { generation, undecryptable })
}

async fn check_no_member_decrypts(services: &Services) -> Result<(), AdminError> {
    let tried = services.responder.key_fingerprints();
    let reports = services.cluster.reports().await;
    match reports.iter().find_map(|member| health::why_keep_master_secret(&tried, member)) {
        Some(why) => Err(AdminError::Conflict(why)),
        None => Ok(()),
    }
}

async fn reset(
    services: &Services,
    OldMaster { generation, undecryptable }: OldMaster,
    own_key: Option<Key>,
) -> Result<KeyResetOutcome, AdminError> {
    let Services { keys, backups, cluster, past, .. } = services;
    let members = cluster.reports().await;
    backups.pause_all().boxed().await?;
    if let Some(sealed) = undecryptable {
        keys.secrets.start_anew(sealed).boxed().await?;
    } else {
        let in_use = sealed_secrets(&services.records).boxed().await?;
        keys.secrets.begin_reset(generation, &in_use).boxed().await?;
    }
    past.sync_with_majority().await?;
    cluster.forgotten.note_reset(members).boxed().await?;
    keys.reset.outlast_caches().await;

    keys.oidc_settings.disconnect_everyone().boxed().await?;
    end_all_keys(services).boxed().await?;
    keys.reset.erase_key_secrets().boxed().await?;
    keys.second_factors.remove_all_second_factors().boxed().await?;
    services.invitations.revoke_all().boxed().await?;
    // An old key may have added or resumed one until now.
    backups.pause_all().boxed().await?;
    let warning = services.https.replace_keys().boxed().await?;
    let review = review(services).boxed().await?;
    let lock_outs = cluster.forgotten.problems().boxed().await?;
    let leftovers = after_reset::leftovers(&services.records, &keys.secrets).boxed().await?;

    let token = match own_key {
        Some(old) => Some(keys.reset.create_successor(old).boxed().await?),
        None => None,
    };
    // Late, because a saved login needs the old certificate to repeat the reset.
    let certificate = keys.secrets.replace_login_certificate().boxed().await?;
    keys.secrets.finish_reset(generation + 1).boxed().await?;
    let remedies = leftovers.unwrap_or_default().remedies();
    let mut outcome = KeyResetOutcome { token, certificate, review, warnings: Vec::new(), remedies };
    outcome.warnings.extend(warning);
    outcome.warnings.extend(lock_outs.iter().map(HealthProblem::reason));
    Ok(outcome)
}

/// A key can set a password, and a password yields a key. So this ends both until no key is left.
async fn end_all_keys(services: &Services) -> Result<(), AdminError> {
    for _ in 0..MAX_ROUNDS {
        services.keys.reset.sign_out_everyone().boxed().await?;
        services.past.sync_with_majority().await?;
        if !services.keys.reset.revoke_all().boxed().await? {
            return Ok(());
        }
    }
    Err(AdminError::Conflict("a client keeps creating keys: cut off access from outside".to_owned()))
}

/// The encrypted secrets that can outlive a reset.
async fn sealed_secrets(records: &Records) -> Result<Vec<Vec<u8>>, ReadError> {
    let mut sealed = Vec::new();
    sealed.extend(records.scan::<Backup>().await?.records.into_iter().map(|backup| backup.value.sealed));
    sealed.extend(records.scan::<Alert>().await?.records.into_iter().map(|alert| alert.value.sealed));
    sealed.extend(records.get::<IssuedCertificate>(&Singleton).await?.map(|issued| issued.value.sealed));
    sealed.extend(records.get::<Renewal>(&Singleton).await?.and_then(|renewal| renewal.value.account));
    sealed
        .extend(records.get::<DynamicDnsRecord>(&Singleton).await?.map(|dns| dns.value.settings.sealed_url));
    let provider = records.get::<ProviderRecord>(&Singleton).await?.and_then(|stored| stored.value.0);
    sealed.extend(provider.map(|provider| provider.sealed_secret));
    Ok(sealed)
}

async fn review(services: &Services) -> Result<KeyResetReview, AdminError> {
    let mut review = KeyResetReview::default();
    for member in services.names.voters() {
        review.members.push(member);
        if !services.names.is_reachable(&member) {
            review.absent_members.push(member);
        }
    }
    for person in services.keys.shared_folders.people().await? {
        if person.caller().may_all(Right::Admin, "") {
            review.admins.push(person.user.name.clone());
        }
        review.users.push(person.info());
    }
    review.used_invitations = services.invitations.used().await?;
    review.alerts = services.alerts.list().await?.into_iter().map(|alert| alert.info).collect();
    review.backups = services.backups.list().await?;
    Ok(review)
}
