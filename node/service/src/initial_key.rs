//! Creates the key of `S3_ACCESS_KEY` and the buckets of `S3_BUCKETS`, once in a cluster's life.
//!
//! The key's alias is written last. Each step before it can be repeated, also by several nodes at once.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use kepler_base::config::InitialKey;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_catalog::command::Precondition;
use kepler_types::access::{Grant, Right};
use kepler_types::attributes::Attributes;
use tracing::{info, warn};

use crate::common::steps::step_after;
use crate::{ChosenKey, GuardedServices, Services, WriteError, is_same};

const RETRY_AFTER: Duration = Duration::from_millis(250);

pub struct InitialKeyCreator {
    services: Arc<Services>,
    wanted: InitialKey,
    is_done: bool,
}

impl Worker for InitialKeyCreator {
    fn spec(&self) -> Spec {
        Spec::new("initial-key", "creates the key of S3_ACCESS_KEY and its buckets")
    }

    fn is_ready(&self) -> bool {
        self.services.cluster.readiness().is_ok()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let result = self.create_once().boxed().await;
        self.is_done = result.is_ok();
        if self.is_done {
            self.services.awaits_initial_key.store(false, Ordering::Relaxed);
        }
        step_after(result)
    }

    async fn wait(&mut self) {
        if self.is_done {
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

impl InitialKeyCreator {
    /// From now on the node's probes fail until the worker has found or created the key.
    pub fn new(services: Arc<Services>, wanted: InitialKey) -> Self {
        services.awaits_initial_key.store(true, Ordering::Relaxed);
        Self { services, wanted, is_done: false }
    }

    async fn create_once(&self) -> Result<(), WriteError> {
        let InitialKey { access_key, secret_key, buckets } = &self.wanted;
        if let Some(existing) = self.services.keys.authenticator.chosen_key(access_key).await? {
            return self.report_difference(&existing).await;
        }
        let root = GuardedServices::unrestricted(self.services.clone());
        for bucket in buckets {
            match root.make_folder(bucket.clone(), Attributes::default(), Precondition::Absent).await {
                Ok(_) | Err(WriteError::PreconditionFailed { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        self.services.keys.issuer.create_initial(access_key, secret_key, self.grants()).await?;
        info!(%access_key, buckets = buckets.len(), "created the key of S3_ACCESS_KEY");
        Ok(())
    }

    /// Applications set their bucket's policy and versioning, which needs the admin permission.
    fn grants(&self) -> Vec<Grant> {
        let admin = |on: &str| Grant { right: Right::Admin, on: on.to_owned() };
        match &self.wanted.buckets[..] {
            [] => vec![admin("")],
            buckets => buckets.iter().map(|bucket| admin(bucket.as_str())).collect(),
        }
    }

    async fn report_difference(&self, existing: &ChosenKey) -> Result<(), WriteError> {
        let access_key = &self.wanted.access_key;
        let has_secret = is_same(&existing.secret, self.wanted.secret_key.expose());
        match self.services.keys.authenticator.rights(&existing.id).await? {
            Some(rights) if has_secret && rights.grants() == self.grants() => {}
            Some(_) => warn!(
                %access_key,
                "S3_SECRET_KEY or S3_BUCKETS differs from the existing key, and has no effect: to replace the key, use \
                 `kepler key revoke` and `kepler key create --id`"
            ),
            None => {
                warn!(%access_key, "the key of S3_ACCESS_KEY was revoked: only `kepler key create --id` creates it again")
            }
        }
        Ok(())
    }
}
