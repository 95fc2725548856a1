//! Remembers when a password was last typed on a device. It is a record, because the next request may reach another node.

use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_records::keys::TypedPassword;
use kepler_types::access::{KeyId, UserName};

use super::{Keys, PasswordError};
use crate::WriteError;

impl Keys {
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

    pub(super) async fn note_password(&self, device: &KeyId) -> Result<(), WriteError> {
        self.records.put(device, &TypedPassword, Durability::Quorum).await.map(drop)
    }
}
