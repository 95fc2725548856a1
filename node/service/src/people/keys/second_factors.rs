//! Turns second factors on and off, and checks their codes; see [`kepler_records::second_factor`].

use std::collections::BTreeMap;
use std::sync::Arc;

use kepler_api as api;
use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_records::second_factor::{
    CodeAttempt, CodeEvidence, CodeRefusal, FactorRemoval, RECOVERY_CODES, RecoveryHash, SecondFactor,
    SecondFactorRecord, Seed, password_flag, recovery_code, spend_code,
};
use kepler_types::access::{KeyId, User, UserName};
use kepler_types::record::StoredRecord;
use kepler_types::version::Dot;
use parking_lot::Mutex;
use tracing::{info, warn};

use super::passwords::{PasswordError, SecondFactorError};
use super::secrets::Secrets;
use super::users::{Users, unknown};
use crate::storage::{Names, Procedures, Records};
use crate::{AdminError, ReadError, WriteError, random};

/// The outcomes that a node without a majority cannot store. Each user has one entry, which continues a stored version.
#[derive(Default)]
pub(super) struct UnstoredAttempts(Mutex<BTreeMap<KeyId, (Dot, SecondFactor)>>);

impl UnstoredAttempts {
    fn judge(
        &self,
        user: KeyId,
        version: Dot,
        stored: SecondFactor,
        attempt: &CodeAttempt,
    ) -> Result<(), CodeRefusal> {
        let mut factors = self.0.lock();
        let mut factor = match factors.remove(&user) {
            Some((base, continued)) if base == version => continued,
            _ => stored,
        };
        let verdict = factor.judge(attempt);
        factors.insert(user, (version, factor));
        verdict
    }
}

/// The authenticator apps and recovery codes of users.
pub(crate) struct SecondFactors {
    pub(super) names: Arc<Names>,
    pub(super) records: Records,
    pub(super) procedures: Arc<Procedures>,
    pub(super) secrets: Arc<Secrets>,
    pub(super) users: Arc<Users>,
    pub(super) unstored_attempts: UnstoredAttempts,
}

impl SecondFactors {
    pub(crate) async fn second_factor_info(
        &self,
        name: UserName,
        id: &KeyId,
    ) -> Result<Option<api::SecondFactorInfo>, ReadError> {
        let stored = self.records.get_acknowledged::<SecondFactorRecord>(id).await?;
        let factor = stored.and_then(|stored| stored.value.0);
        Ok(factor.map(|factor| api::SecondFactorInfo {
            user: name,
            created_at: factor.created_at,
            recovery_codes_left: factor.recovery_hashes.len(),
        }))
    }

    pub(crate) async fn was_removed_by_reset(&self, user: &KeyId) -> Result<bool, ReadError> {
        Ok(self.records.get_acknowledged::<FactorRemoval>(user).await?.is_some())
    }

    pub(crate) async fn draw_seed(&self, name: &UserName) -> Result<api::SecondFactorSeed, WriteError> {
        Ok(Seed(random::bytes()?).for_app(name))
    }

    /// The factor is written last, so that a failure before it leaves a password that signs in.
    pub(crate) async fn enable_second_factor(
        &self,
        device: &KeyId,
        name: &UserName,
        new: api::NewSecondFactor,
    ) -> Result<api::RecoveryCodes, PasswordError> {
        let seed = Seed::from_base32(&new.secret).ok_or(SecondFactorError::MalformedSeed)?;
        let user = self.users.verify_on_device(device, name, &new.password).await?;
        let now = wall_clock();
        let step = match seed.evidence(&new.otp, now) {
            CodeEvidence::CurrentStep(step) => step,
            other => return Err(SecondFactorError::Refused(other.refusal(now)).into()),
        };
        let mut codes = Vec::new();
        for _ in 0..RECOVERY_CODES {
            codes.push(recovery_code(random::bytes()?));
        }
        self.create_factor_record(&user, SecondFactorRecord(None)).await?;
        Box::pin(self.records.delete::<FactorRemoval>(&user.id)).await?;
        let factor = SecondFactor::new(self.secrets.seal(&seed.0).await?, &codes, step, now);
        let enable = move |stored: Option<SecondFactorRecord>| {
            let current = stored?.0.unwrap_or_else(|| factor.clone());
            let is_own = current.sealed_seed == factor.sealed_seed;
            is_own.then_some(SecondFactorRecord(Some(current)))
        };
        self.procedures.change(user.id, enable).await?.ok_or(SecondFactorError::AlreadyOn)?;
        info!(user = %name, "turned a second factor on");
        Ok(api::RecoveryCodes { codes })
    }

    pub(crate) async fn disable_second_factor(
        &self,
        device: &KeyId,
        name: &UserName,
        proof: api::SecondFactorProof,
    ) -> Result<(), PasswordError> {
        let user = self.users.verify_on_device(device, name, &proof.password).await?;
        self.check_second_factor(&user, Some(&proof.otp), false).await?;
        self.clear_second_factor(user.id).await?;
        info!(user = %name, "turned a second factor off");
        Ok(())
    }

    /// Removes a factor without a code. `admin` is the id of the user who asks, if a user does.
    pub(crate) async fn remove_second_factor(
        &self,
        name: &UserName,
        admin: Option<KeyId>,
    ) -> Result<(), AdminError> {
        let user = self.users.user(name).await?.ok_or_else(|| unknown(name))?;
        if admin.as_ref() == Some(&user.id) {
            let why = "turn your own second factor off with your password and a code, or remove it with the API token";
            return Err(WriteError::Denied(why.to_owned()).into());
        }
        self.clear_second_factor(user.id).await?;
        info!(user = %name, "removed a second factor");
        Ok(())
    }

    /// Removes every second factor, and notes which users had one. It can be repeated, and decrypts nothing.
    pub(crate) async fn remove_all_second_factors(&self) -> Result<(), WriteError> {
        self.names.catch_up_with_majority().await?;
        for stored in self.records.scan::<SecondFactorRecord>().await?.records {
            if stored.value.0.is_some() {
                self.records.put(&stored.key, &FactorRemoval, Durability::Quorum).await?;
            }
            self.clear_second_factor(stored.key).await?;
        }
        Ok(())
    }

    /// Stores a user's record unless they have one, marks their password, and ends their welcome code.
    pub(crate) async fn create_factor_record(
        &self,
        user: &User,
        record: SecondFactorRecord,
    ) -> Result<(), WriteError> {
        let create = move |stored: Option<SecondFactorRecord>| stored.or_else(|| Some(record.clone()));
        self.procedures.change(user.id.clone(), create).await?;
        let id = user.id.clone();
        let add_flag = move |user: User| {
            let password = user.password.map(password_flag::add);
            (user.id == id).then_some(User { password, welcome: None, ..user })
        };
        self.users.update_user(&user.name, add_flag).await.map(drop)
    }

    pub(crate) async fn open_seed(&self, factor: &SecondFactor) -> Result<Seed, ReadError> {
        let bytes = self.secrets.unseal(&factor.sealed_seed).await?;
        let damaged =
            |_| ReadError::Store(anyhow::anyhow!("the seed of a second factor has the wrong length"));
        bytes.try_into().map(Seed).map_err(damaged)
    }

    /// Spends `otp` if the user has a second factor. Call it only after their password was right.
    pub(super) async fn check_second_factor(
        &self,
        user: &User,
        otp: Option<&str>,
        is_alone: bool,
    ) -> Result<(), PasswordError> {
        let stored = if is_alone {
            self.records.get_local::<SecondFactorRecord>(&user.id).await?
        } else {
            self.records.get::<SecondFactorRecord>(&user.id).await?
        };
        match stored {
            Some(stored) => self.check_code(&user.name, stored, otp, is_alone).await,
            // The record was discarded, or an earlier release restored the user without it.
            None if user.password.is_some_and(password_flag::is_on) => Err(SecondFactorError::Lost.into()),
            None => Ok(()),
        }
    }

    pub(super) async fn check_code(
        &self,
        name: &UserName,
        stored: StoredRecord<SecondFactorRecord>,
        otp: Option<&str>,
        is_alone: bool,
    ) -> Result<(), PasswordError> {
        let Some(factor) = stored.value.0 else { return Ok(()) };
        let otp = otp.filter(|otp| !otp.trim().is_empty()).ok_or(SecondFactorError::CodeRequired)?;
        let at = wall_clock();
        let evidence = match RecoveryHash::of(otp) {
            Some(_) if is_alone => return Err(SecondFactorError::RecoveryNeedsMajority.into()),
            Some(hash) => CodeEvidence::Recovery(hash),
            None => self.open_seed(&factor).await?.evidence(otp, at),
        };
        let attempt = CodeAttempt { id: u64::from_le_bytes(random::bytes()?), evidence, at };
        let verdict = if is_alone {
            self.unstored_attempts.judge(stored.key, stored.version, factor, &attempt)
        } else {
            self.procedures.run(spend_code(stored.key, factor.sealed_seed, attempt), None).await?
        };
        verdict.map_err(|refusal| {
            warn!(user = %name, %refusal, "refused the second factor after a right password or welcome link");
            SecondFactorError::Refused(refusal).into()
        })
    }

    /// Also rewrites a record that is clear already, which makes an interrupted removal last.
    async fn clear_second_factor(&self, user: KeyId) -> Result<(), WriteError> {
        let clear = |stored: Option<SecondFactorRecord>| stored.and(Some(SecondFactorRecord(None)));
        self.procedures.change(user, clear).await.map(drop)
    }
}
