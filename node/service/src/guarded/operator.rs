//! What only an operator may do: a caller with admin permission on the whole store.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::FutureExt as _;
use kepler_api as api;
use kepler_api::endpoint::{GetRedundancy, SetRedundancy};
use kepler_records::sharing::person::Person;
use kepler_types::access::{CallerId, UserName};
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;

use super::GuardedServices;
use crate::{AdminError, BackupRestoreStream, Backups, OperatorError, Services, VerifyStream};

/// The services of a caller that [`GuardedServices::operator`] has just checked.
pub struct OperatorServices<'a> {
    services: &'a Services,
    caller: &'a CallerId,
    /// The caller as versions record it; `None` for the node itself.
    by: Option<&'a CallerId>,
}

impl GuardedServices {
    /// Fails unless the caller is an operator now. Call it for each operation, since a key can be revoked at any time.
    pub async fn operator(&self) -> Result<OperatorServices<'_>, OperatorError> {
        self.check_operator().await?;
        Ok(OperatorServices { services: &self.services, caller: &self.caller.id, by: self.by.as_ref() })
    }
}

/// The cluster.
impl OperatorServices<'_> {
    /// The background tasks of all members. Their errors may name files and outside servers.
    pub async fn tasks(&self) -> api::Tasks {
        self.services.members.tasks().await
    }

    /// Starts to decommission this node. `fewer_copies` allows it even if fewer members than replicas remain.
    pub async fn leave(&self, fewer_copies: bool) -> Result<api::Accepted, OperatorError> {
        self.services.cluster.leave(fewer_copies).await
    }

    /// Cancels the decommissioning of this node.
    pub async fn stay(&self) -> Result<api::Accepted, OperatorError> {
        self.services.cluster.stay().await
    }

    /// Removes members that will not return from the roster. With `lost` it does so without a majority.
    pub async fn forget(&self, nodes: BTreeSet<NodeId>, lost: bool) -> Result<api::Accepted, OperatorError> {
        let accepted = self.services.cluster.forget(nodes.clone(), lost).await?;
        Box::pin(self.services.cluster.forgotten.note(nodes)).await;
        Ok(accepted)
    }

    /// Cancels removals that wait on this node.
    pub async fn cancel_forget(&self, nodes: BTreeSet<NodeId>) -> Result<api::Accepted, OperatorError> {
        self.services.cluster.cancel_forget(nodes).await
    }

    /// Runs one step of a lock-out.
    pub async fn lock_out(&self, request: api::LockOutRequest) -> Result<api::LockOutProgress, AdminError> {
        self.services.lock_out.clone().run(request).boxed().await
    }

    /// What [`Self::release`] would give up.
    pub async fn plan_release(&self) -> api::Release {
        self.services.cluster.plan_release().await
    }

    /// Lets garbage collection delete the chunks that were kept because files may have been lost with a database.
    pub async fn release(&self, plan: &str) -> Result<api::Release, OperatorError> {
        self.services.cluster.release(plan).await
    }

    /// Changes the cluster's redundancy. The members convert their chunks afterwards.
    pub async fn recode(
        &self,
        to: Redundancy,
        options: SetRedundancy,
    ) -> Result<api::RedundancyStatus, OperatorError> {
        self.services
            .cluster
            .recode(&GetRedundancy { to: Some(to), copies: options.copies, fit: options.fit })
            .await
    }

    /// Starts, pauses or resumes the scrub.
    pub async fn scrub(&self, request: api::ScrubRequest) -> api::Accepted {
        self.services.operations.scrub(request).await
    }

    /// Starts, pauses or resumes repair, and sets its bandwidth limit until the next restart.
    pub async fn repair(&self, request: api::RepairRequest) -> api::Accepted {
        self.services.operations.repair(request).await
    }

    /// The disks of a member, by default this node. With `change`, one of them is drained, replaced or given up first.
    pub async fn disks(
        &self,
        node: Option<NodeId>,
        change: Option<api::DiskRequest>,
    ) -> Result<api::NodeDisks, AdminError> {
        Box::pin(self.services.disks.manage(node, change)).await
    }

    /// Verifies every checksum on this node or on `all` members. It ends when the stream is dropped.
    pub fn verify(&self, all: bool) -> Result<VerifyStream, OperatorError> {
        self.services.operations.verify(all)
    }
}

/// Users.
impl OperatorServices<'_> {
    /// The users, by name.
    pub async fn users(&self) -> Result<api::Users, AdminError> {
        Ok(api::Users {
            users: self
                .services
                .keys
                .shared_folders
                .people()
                .boxed()
                .await?
                .iter()
                .map(Person::info)
                .collect(),
        })
    }

    /// Issues the code that signs the owner of a new cluster in.
    pub async fn create_setup_code(&self) -> Result<api::SetupCode, AdminError> {
        let code = self.services.first_run.issue(self.caller.clone()).boxed().await?;
        let why = "this cluster is already set up: sign in with a password, or run `kepler open`";
        code.ok_or_else(|| AdminError::Conflict(why.to_owned()))
    }

    /// Removes a user with their devices, keys and links. Their files stay.
    pub async fn remove_user(&self, name: &UserName) -> Result<(), AdminError> {
        self.services.keys.accounts.check_not_last_admin(name, self.caller).boxed().await?;
        self.services.keys.accounts.remove_user(name).boxed().await
    }

    /// Issues a code with which a user chooses a new password. It ends with the caller's admin permission.
    pub async fn welcome(&self, name: &UserName) -> Result<api::Welcome, AdminError> {
        self.services.keys.accounts.welcome(name, self.caller.clone()).boxed().await
    }

    /// Sets the OpenID Connect provider, if it passes a check.
    pub async fn set_oidc_provider(&self, new: api::NewOidcProvider) -> Result<(), AdminError> {
        self.services.keys.oidc_settings.set_provider(new).boxed().await
    }

    pub async fn remove_oidc_provider(&self) -> Result<(), AdminError> {
        Ok(self.services.keys.oidc_settings.remove_provider().boxed().await?)
    }
}

/// Backups, https and alerts. Even their lists are for operators, since they name outside servers.
impl OperatorServices<'_> {
    pub fn backups(&self) -> Arc<Backups> {
        self.services.backups.clone()
    }

    /// Writes the files and settings of a backup that this cluster lacks.
    pub async fn restore_backup(
        &self,
        request: api::BackupSnapshotRestore,
    ) -> Result<BackupRestoreStream, AdminError> {
        self.services.backups.clone().restore(request, self.by.cloned()).boxed().await
    }

    pub async fn https(&self) -> Result<api::HttpsStatus, AdminError> {
        self.services.https.status().boxed().await
    }

    /// Turns automatic https on. The order begins within seconds.
    pub async fn enable_https(&self, request: api::EnableHttps) -> Result<api::HttpsStatus, AdminError> {
        self.services.dynamic_dns.check_https_name(&request.name).boxed().await?;
        self.services.https.enable(request).boxed().await
    }

    /// Asks for a new certificate with a new key. The order begins within seconds, unless a rate limit delays it.
    pub async fn renew_https(&self) -> Result<api::HttpsStatus, AdminError> {
        self.services.https.renew().boxed().await
    }

    pub async fn disable_https(&self) -> Result<api::HttpsStatus, AdminError> {
        self.services.https.disable().boxed().await
    }

    /// Makes a dynamic DNS name follow a live node. The first update begins within seconds.
    pub async fn start_following(&self, new: api::NewFollow) -> Result<api::HttpsStatus, AdminError> {
        let https_name = self.services.https.status().boxed().await?.name;
        self.services.dynamic_dns.start(new, https_name).boxed().await?;
        self.services.https.status().boxed().await
    }

    /// Stops updating the dynamic DNS name.
    pub async fn stop_following(&self) -> Result<api::HttpsStatus, AdminError> {
        self.services.dynamic_dns.stop().boxed().await?;
        self.services.https.status().boxed().await
    }

    /// The alerts, without their URLs.
    pub async fn alerts(&self) -> Result<api::Alerts, AdminError> {
        Ok(self.services.alerts.overview().boxed().await?)
    }

    pub async fn add_alert(&self, new: api::NewAlert) -> Result<api::AlertInfo, AdminError> {
        self.services.alerts.add(new).boxed().await
    }

    pub async fn add_email_alert(&self, new: api::NewEmailAlert) -> Result<api::AlertInfo, AdminError> {
        self.services.alerts.add_email(new).boxed().await
    }

    /// Sends a test message.
    pub async fn test_alert(&self, id: String) -> Result<(), AdminError> {
        self.services.alerts.test(&id).boxed().await
    }

    pub async fn remove_alert(&self, id: String) -> Result<(), AdminError> {
        self.services.alerts.remove(&id).boxed().await
    }

    /// Stops announcing the mass deletions of a key.
    pub async fn mute_key(&self, id: String) -> Result<(), AdminError> {
        self.services.mass_deletions.mute(&id).boxed().await
    }

    pub async fn unmute_key(&self, id: String) -> Result<(), AdminError> {
        self.services.mass_deletions.unmute(&id).boxed().await
    }
}
