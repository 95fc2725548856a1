//! Checks a user's password, and remembers when it was last typed on a device. That time is a record, because the next request
//! may reach another node.

use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_records::attempts::Budget;
use kepler_records::keys::TypedPassword;
use kepler_records::second_factor::password_flag;
use kepler_types::access::{KeyId, User, UserName};

use super::Users;
use crate::people::keys::passwords::PasswordError;
use crate::{ReadError, WriteError};

impl Users {
    /// Checks the password of the user whose device is `device`.
    pub(crate) async fn confirm_password(
        &self,
        device: &KeyId,
        name: &UserName,
        password: &str,
    ) -> Result<(), PasswordError> {
        self.verify_on_device(device, name, password).await?;
        Ok(self.note_password(device).await?)
    }

    /// Fails unless the password was typed on this device just now.
    pub(crate) async fn check_password_typed(&self, device: &KeyId) -> Result<(), WriteError> {
        let typed = self.records.get_all::<TypedPassword>(device).await?;
        let is_recent = typed.iter().any(|typed| TypedPassword::is_recent(typed.written_at, wall_clock()));
        if is_recent { Ok(()) } else { Err(WriteError::NeedsPassword) }
    }

    pub(in crate::people::keys) async fn note_password(&self, device: &KeyId) -> Result<(), WriteError> {
        self.records.put(device, &TypedPassword, Durability::Quorum).await.map(drop)
    }

    /// The user whose device is `device`, if this is their password.
    pub(in crate::people::keys) async fn verify_on_device(
        &self,
        device: &KeyId,
        name: &UserName,
        password: &str,
    ) -> Result<User, PasswordError> {
        self.verify(self.user(name), password, &[Budget::Key(device.clone())])
            .await?
            .ok_or(PasswordError::Wrong)
    }

    /// The user that `lookup` finds, if this is their password.
    pub(in crate::people::keys) async fn verify(
        &self,
        lookup: impl Future<Output = Result<Option<User>, ReadError>>,
        password: &str,
        budgets: &[Budget],
    ) -> Result<Option<User>, PasswordError> {
        let mut user = None;
        let stored = async {
            user = lookup.await?;
            Ok(user.as_ref().and_then(|user| user.password).map(password_flag::remove))
        };
        let matches = self.passwords.check(budgets, self.store.now(), password, stored).await?;
        Ok(user.filter(|_| matches))
    }
}
