//! The moves, writes and deletes of a drive, which can be the steps of an [editor's save](kepler_records::keys::EditorSave).
//!
//! A step counts only for the exact version that was examined. If another client changes the file at that moment, the request is
//! carried out as it was sent, and is no step.

use futures::future::BoxFuture;
use kepler_api::Durability;
use kepler_catalog::command::Precondition;
use kepler_records::rename::Rename;
use kepler_types::access::{CallerId, Right};
use kepler_types::name::Name;
use kepler_types::version::Dot;

use super::GuardedServices;
use crate::{ReadError, Receipt, WriteError};

impl GuardedServices {
    /// Marks a request of the mount or of WebDAV. Other clients do not save by moving a file aside.
    pub fn mark_drive(&mut self) {
        self.is_drive = true;
    }

    /// The key whose saves links follow. Anonymous clients cannot be told apart, so they count only where nothing is private.
    fn saving_key(&self) -> Option<&CallerId> {
        let is_known = self.caller.id != CallerId::Anyone || self.caller.may_all(Right::Read, "");
        (self.is_drive && is_known).then_some(&self.caller.id)
    }

    pub(super) fn move_file(&self, rename: Rename) -> BoxFuture<'_, Result<Receipt, WriteError>> {
        Box::pin(async move {
            let receipt = match self.move_shared_file_aside(&rename).await? {
                Some(receipt) => receipt,
                None => self.services.files.rename(rename, self.by.clone()).await?,
            };
            self.note_write(&receipt).await;
            Ok(receipt)
        })
    }

    /// Performs a move only if it is the first step of a save.
    async fn move_shared_file_aside(&self, rename: &Rename) -> Result<Option<Receipt>, WriteError> {
        let Some(key) = self.saving_key() else { return Ok(None) };
        let saves = &self.services.keys.saves;
        let Some(old) = saves.shared_file(&rename.from, &rename.to).await else { return Ok(None) };
        if rename.version.is_some_and(|dot| dot != old.dot) {
            return Ok(None);
        }
        let exact = Rename { version: Some(old.dot), ..rename.clone() };
        let receipt = match self.services.files.rename(exact, self.by.clone()).await {
            Err(WriteError::Read(ReadError::NotFound(_))) => return Ok(None),
            moved => moved?,
        };
        saves.note_move(key, &old, &receipt).await;
        Ok(Some(receipt))
    }

    pub(super) fn note_write<'a>(&'a self, receipt: &'a Receipt) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Some(key) = self.saving_key() {
                self.services.keys.saves.note_write(key, receipt).await;
            }
        })
    }

    pub(super) fn delete_file<'a>(
        &'a self,
        name: &'a Name,
        version: Option<Dot>,
        precondition: Precondition,
        durability: Durability,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        Box::pin(async move {
            let saves = &self.services.keys.saves;
            let delete = |precondition| {
                self.services.files.delete(name, version, precondition, durability, self.by.clone())
            };
            if version.is_none()
                && let Some(key) = self.saving_key()
                && let Some((dot, rebinding)) = saves.finishing_delete(key, name).await
                && [Precondition::None, Precondition::Head(dot)].contains(&precondition)
            {
                match delete(Precondition::Head(dot)).await {
                    Ok(()) => {
                        saves.finish(&rebinding).await;
                        return Ok(());
                    }
                    Err(WriteError::PreconditionFailed { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            delete(precondition).await
        })
    }
}
