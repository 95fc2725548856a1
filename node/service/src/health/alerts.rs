//! Adds, tests and removes alerts and heartbeats. `watch` sends their messages.

mod watch;

use std::sync::Arc;

use kepler_alerts::announced_status;
use kepler_alerts::records::{Alert, AnnouncedStatus, FailedAlertTest, Notice, RosterMembers};
use kepler_api::{AlertInfo, DAY, Durability, HealthStatus, NewAlert, NewEmailAlert};
use kepler_base::clock::wall_clock;
use kepler_offsite::email::EmailSettings;
use kepler_offsite::webhook::{DeliveryFailure, Message, Occasion};
use kepler_offsite::{email, webhook};
use kepler_replication::Handles;
use tracing::{info, warn};

use crate::cluster::Cluster;
use crate::cluster::address::{ClusterAddress, with_address};
use crate::history::mass_deletions::MassDeletions;
use crate::people::keys::Secrets;
use crate::storage::{Names, Records, Responder, Storage};
use crate::{AdminError, ReadError, WriteError, random};

const MAX_ALERTS: usize = 16;

const DEFAULT_AFTER_SECS: u64 = 600;

pub struct Alerts {
    handles: Handles,
    names: Arc<Names>,
    records: Records,
    secrets: Arc<Secrets>,
    cluster: Arc<Cluster>,
    address: Arc<ClusterAddress>,
    responder: Arc<Responder>,
    mass_deletions: Arc<MassDeletions>,
}

impl Alerts {
    pub(crate) fn new(
        storage: &Storage,
        secrets: Arc<Secrets>,
        cluster: Arc<Cluster>,
        address: Arc<ClusterAddress>,
        mass_deletions: Arc<MassDeletions>,
    ) -> Self {
        let Storage { handles, names, records, responder, .. } = storage.clone();
        Self { handles, names, records, secrets, cluster, address, responder, mass_deletions }
    }

    pub(crate) async fn add(
        &self,
        NewAlert { url, heartbeat, after_secs }: NewAlert,
    ) -> Result<AlertInfo, AdminError> {
        let url = webhook::as_pasted(&url);
        let server = webhook::server(url)
            .ok_or_else(|| invalid("expected an http or https URL on one line, of up to 2,048 bytes"))?;
        self.store(url, server, heartbeat, after_secs).await
    }

    pub(crate) async fn add_email(&self, new: NewEmailAlert) -> Result<AlertInfo, AdminError> {
        let settings = EmailSettings::new(&new).map_err(invalid)?;
        self.store(&settings.to_url(), settings.server().to_owned(), false, new.after_secs).await
    }

    async fn store(
        &self,
        url: &str,
        server: String,
        heartbeat: bool,
        after_secs: Option<u64>,
    ) -> Result<AlertInfo, AdminError> {
        let after_secs = after_secs.unwrap_or(DEFAULT_AFTER_SECS);
        if !(1..=30 * DAY.as_secs()).contains(&after_secs) {
            return Err(invalid("the delay of an alert must be from a second to 30 days"));
        }
        let receiver = if EmailSettings::from_url(url).is_some() { "address" } else { "URL" };
        let url = url.as_bytes();
        let others = self.list().await?;
        for other in &others {
            if self.secrets.try_unseal(&other.sealed).await?.as_deref() == Some(url) {
                return Err(AdminError::Conflict(format!(
                    "the alert {} has this {receiver} already",
                    other.info.id
                )));
            }
        }
        if others.len() >= MAX_ALERTS {
            return Err(AdminError::Conflict(format!("a cluster has at most {MAX_ALERTS} alerts")));
        }
        let info = AlertInfo { id: hex::encode(random::bytes::<4>()?), server, heartbeat, after_secs };
        if !heartbeat && let Some(roster) = self.roster() {
            // A machine may join before the first check.
            let id = u64::from_le_bytes(random::bytes()?);
            let notice = Notice::of_members(id, roster, self.handles.me, wall_clock());
            self.records.put(&Notice::key(&info.id, id), &notice, Durability::Quorum).await?;
        }
        self.records
            .put(
                &info.id,
                &Alert { info: info.clone(), sealed: self.secrets.seal(url).await? },
                Durability::Quorum,
            )
            .await?;
        info!(alert = info.id, server = info.server, "added an alert");
        Ok(info)
    }

    pub(crate) async fn list(&self) -> Result<Vec<Alert>, ReadError> {
        self.names.catch_up().await?;
        self.local().await
    }

    /// The alerts with the recipients of their e-mail, and the muted keys.
    pub(crate) async fn overview(&self) -> Result<kepler_api::Alerts, ReadError> {
        let mut list = kepler_api::Alerts::default();
        for Alert { info, sealed } in self.list().await? {
            // An alert that cannot be decrypted is still listed, so that it can be removed.
            if info.server.starts_with("smtp")
                && let Ok(Some(url)) = self.secrets.try_unseal(&sealed).await
                && let Some(settings) = EmailSettings::from_url(&String::from_utf8_lossy(&url))
            {
                list.recipients.insert(info.id.clone(), settings.recipient().to_owned());
            }
            list.alerts.push(info);
        }
        list.muted_keys = self.mass_deletions.muted().await?.iter().map(ToString::to_string).collect();
        Ok(list)
    }

    pub(crate) async fn remove(&self, id: &String) -> Result<(), AdminError> {
        self.find(id).await?;
        // The alert goes first: a watcher that still had it without its notices would announce everything again.
        self.records.delete::<Alert>(id).await?;
        for notice in self.notices(id).await? {
            self.records.delete::<Notice>(&Notice::key(id, notice.id)).await?;
        }
        self.clear_failed_test(id).await?;
        Ok(self.records.delete::<AnnouncedStatus>(id).await?)
    }

    /// Sends a test message from this node.
    pub(crate) async fn test(&self, id: &String) -> Result<(), AdminError> {
        let alert = self.find(id).await?;
        let subject = format!("This is a test of KeplerFS's alerts (sent by {}).", self.handles.me);
        let text = with_address(&subject, &self.address.info());
        // A monitor takes a test for a success, which would clear a real alarm.
        let occasion = match announced_status(self.notices(id).await?) {
            HealthStatus::Ok => Occasion::Test,
            status => Occasion::News(status),
        };
        let sent = deliver(&self.url(&alert).await?, &subject, Message { text: &text, occasion }).await;
        let recorded = match sent {
            Ok(()) => self.clear_failed_test(id).await,
            Err(_) => {
                self.records.put(id, &FailedAlertTest { at: wall_clock() }, Durability::Fast).await.map(drop)
            }
        };
        if let Err(error) = recorded {
            warn!(alert = id, %error, "the summary will not show the result of the test");
        }
        sent.map_err(|error| AdminError::Target(format!("send to {}: {error}", alert.info.server)))
    }

    async fn clear_failed_test(&self, id: &String) -> Result<(), WriteError> {
        if self.records.get_local::<FailedAlertTest>(id).await?.is_some() {
            self.records.delete::<FailedAlertTest>(id).await?;
        }
        Ok(())
    }

    fn roster(&self) -> Option<RosterMembers> {
        let roster = self.handles.roster_status.borrow().roster().cloned()?;
        let members = roster.members.iter().map(|(node, entry)| (*node, entry.database)).collect();
        Some(RosterMembers { number: roster.number, members })
    }

    async fn url(&self, alert: &Alert) -> Result<String, ReadError> {
        String::from_utf8(self.secrets.unseal(&alert.sealed).await?)
            .map_err(|error| ReadError::Store(error.into()))
    }

    async fn notices(&self, id: &str) -> Result<Vec<Notice>, ReadError> {
        let scan = self.records.scan_prefix(&Notice::key_prefix(id)).await?;
        Ok(scan.records.into_iter().map(|stored| stored.value).collect())
    }

    async fn local(&self) -> Result<Vec<Alert>, ReadError> {
        Ok(self.records.scan().await?.records.into_iter().map(|stored| stored.value).collect())
    }

    /// The error does not repeat `id`, which may be a pasted URL.
    async fn find(&self, id: &String) -> Result<Alert, AdminError> {
        let missing =
            || AdminError::NotFound("no alert has this id: `kepler alert list` shows them".to_owned());
        Ok(self.records.get_local_first(id).await?.ok_or_else(missing)?.value)
    }
}

/// The ids of the alerts whose last test failed, and that have delivered nothing since.
pub(super) async fn failed_tests(records: &Records) -> Result<Vec<String>, ReadError> {
    let alerts = records.scan::<Alert>().await?.records;
    let failed = records.scan::<FailedAlertTest>().await?.records.into_iter().map(|stored| stored.key);
    Ok(failed.filter(|id| alerts.iter().any(|alert| alert.key == *id)).collect())
}

/// Sends a message by the protocol that the URL's scheme names. Only an e-mail has a subject.
async fn deliver(url: &str, subject: &str, message: Message<'_>) -> Result<(), DeliveryFailure> {
    match EmailSettings::from_url(url) {
        Some(settings) => email::send(&settings, subject, message.text).await,
        None => webhook::post(url, message).await,
    }
}

fn invalid(why: &str) -> AdminError {
    AdminError::Invalid(why.to_owned())
}
