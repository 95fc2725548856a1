//! Permissions for what two-way sync asks and reports.

use kepler_api as api;
use kepler_records::approvals::{Approval, digest};
use kepler_records::syncs::SyncKey;
use kepler_types::access::{CallerId, Right};
use kepler_types::name::Name;
use kepler_types::version::Dot;

use super::GuardedServices;
use crate::{ReadError, Select, WriteError};

/// Among how many past versions of a name one from before a folder's rename is looked for.
const VERSIONS_SEARCHED: usize = 256;

impl GuardedServices {
    /// What the caller's caps are counted under: the user whom its key belongs to, or else the caller itself.
    pub async fn account(&self) -> Result<CallerId, ReadError> {
        let Some(id) = self.caller.id.key() else { return Ok(self.caller.id.clone()) };
        let rights = self.services.keys.authenticator.presented(id).await?;
        let owner = rights.as_ref().and_then(|rights| rights.owner());
        Ok(CallerId::Key(owner.map_or(id, |owner| &owner.id).clone()))
    }

    /// What became of a version of a name. A version of any other name is unknown.
    pub async fn fate(&self, name: &Name, version: Dot) -> Result<api::Fate, ReadError> {
        if let Err(error) = self.check_read(name)
            && !Box::pin(self.is_of_renamed_folder(name, version)).await?
        {
            return Err(error);
        }
        if !self.caller.sees_history() {
            return Ok(api::Fate::Unknown);
        }
        self.services.names.fate(name, version).await
    }

    /// Whether a version was written in one of the user's folders before that was renamed, and the caller may read its new
    /// name. A sync that follows the folder still has such versions. Those of a later folder of the old name do not count.
    async fn is_of_renamed_folder(&self, name: &Name, version: Dot) -> Result<bool, ReadError> {
        let Some(person) = self.person().await? else { return Ok(false) };
        let mut spans = Vec::new();
        for (folder, _) in person.folders().filter(|(folder, _)| folder.exists()) {
            for span in &folder.former {
                let Some(rest) = name.as_str().strip_prefix(span.name.as_str()) else { continue };
                let new = format!("{}{rest}", folder.name()).parse::<Name>();
                if new.is_ok_and(|new| self.caller.may(Right::Read, &new)) {
                    spans.push(span);
                }
            }
        }
        if spans.is_empty() {
            return Ok(false);
        }
        let history = self.services.past.of_name(name, Select::All, None, VERSIONS_SEARCHED).await?;
        let mut versions = history.live.iter().chain(history.past.iter().map(|past| &past.version));
        // A version that was purged or has expired has no date any more, so the former name has to suffice.
        let Some(found) = versions.find(|found| found.dot == version) else { return Ok(true) };
        Ok(spans.iter().any(|span| span.since <= found.created_at && Some(found.created_at) < span.until))
    }

    /// Records that a user has approved deleting or emptying these versions.
    pub async fn approve_deletions(&self, versions: &[(Name, Dot)]) -> Result<(), WriteError> {
        self.check_not_revoked().await?;
        if !self.caller.knows_cluster {
            let why = self.refusal("approve deletions: that needs an access key");
            return Err(WriteError::Denied(why));
        }
        versions.iter().try_for_each(|(name, _)| self.check_write(name))?;
        if versions.is_empty() {
            return Ok(());
        }
        let approval = Approval(versions.iter().map(|(name, version)| digest(name, *version)).collect());
        self.services.approvals.add(&self.account().await?, &self.caller.id, approval).await
    }

    /// Those of `versions` whose deletion a user has approved, and that the caller may read.
    pub async fn approved_deletions(
        &self,
        mut versions: Vec<(Name, Dot)>,
    ) -> Result<Vec<(Name, Dot)>, ReadError> {
        versions.retain(|(name, _)| self.caller.may(Right::Read, name));
        let wanted = versions.iter().map(|(name, version)| digest(name, *version)).collect();
        let approved = self.services.approvals.find(&wanted).await?;
        versions.retain(|(name, version)| approved.contains(&digest(name, *version)));
        Ok(versions)
    }

    /// Notes the state of a sync. Those of share links and anonymous clients are not kept.
    pub async fn report_sync(&self, report: api::SyncReport) -> Result<(), ReadError> {
        if self.caller.sees_history() {
            self.services.syncs.note(self.account().await?, self.caller.id.clone(), report);
        }
        Ok(())
    }

    /// The syncs that the caller may see. Their reasons may name any file of their keys.
    pub async fn syncs(&self) -> Result<api::Syncs, ReadError> {
        let is_admin = self.caller.may_all(Right::Admin, "");
        let user = self.device_owner().await?.map(|owner| CallerId::Key(owner.id));
        let is_shown =
            |key: &SyncKey| is_admin || key.caller == self.caller.id || Some(&key.account) == user.as_ref();
        Ok(api::Syncs { syncs: self.services.syncs.list(is_shown).await? })
    }
}
