//! Unlocks the share links that have a password.
//!
//! The address of such a link does not contain the link's secret, but a second one that is good only for trying passwords.
//! The right password is answered with the real secret. So no gateway can forget the check, and
//! guessing takes the address.

use kepler_records::attempts::Budget;
use kepler_types::access::{KeyId, PasswordHash};
use tracing::info;

use super::Authenticator;
use crate::ReadError;
use crate::people::keys::crypto::{Purpose, is_same};
use crate::people::keys::passwords::PasswordError;

impl Authenticator {
    /// Whether `secret` is the one in the address of a link with a password.
    pub async fn needs_password(&self, id: &KeyId, secret: &str) -> Result<bool, ReadError> {
        Ok(self.password_hash(id, secret).await?.is_some())
    }

    /// The real secret of a link, given the one in its address and its password.
    pub async fn unlock(&self, id: &KeyId, secret: &str, password: &str) -> Result<String, PasswordError> {
        let stored = self.password_hash(id, secret).await?.ok_or(PasswordError::UnknownLink)?;
        let budgets = [Budget::Key(id.clone())];
        if !self.passwords.check(&budgets, self.store.now(), password, async { Ok(Some(stored)) }).await? {
            info!(key = %id, "refused a wrong password for a link");
            return Err(PasswordError::Wrong);
        }
        self.secret(id).await?.ok_or(PasswordError::UnknownLink)
    }

    async fn password_hash(&self, id: &KeyId, secret: &str) -> Result<Option<PasswordHash>, ReadError> {
        let master = self.secrets.master_secret().await?;
        if !master.is_some_and(|master| is_same(&master.derive(Purpose::Locked, id), secret)) {
            return Ok(None);
        }
        Ok(self.rights(id).await?.and_then(|rights| rights.stored().password))
    }
}
