//! Finds what a reset of the keys has left for the owner. No list is stored: an entry ends when its subject is replaced.

use kepler_alerts::records::Alert;
use kepler_base::clock::wall_clock;
use kepler_health::ResetLeftovers;
use kepler_records::dynamic_dns::DynamicDnsRecord;
use kepler_records::oidc::ProviderRecord;
use kepler_records::sharing::person::Person;
use kepler_types::access::{Right, User};
use kepler_types::record::Singleton;

use crate::people::keys::Secrets;
use crate::storage::Records;
use crate::{ReadError, backups};

/// Reads only this node's catalog. `None` if the keys were never reset.
pub(crate) async fn leftovers(
    records: &Records,
    secrets: &Secrets,
) -> Result<Option<ResetLeftovers>, ReadError> {
    if secrets.generation().await? == 0 {
        return Ok(None);
    }
    let paused_backups = backups::paused(records).await?;
    let mut alerts = Vec::new();
    for alert in records.scan::<Alert>().await?.records {
        if secrets.predates_reset(&alert.value.sealed).await? {
            alerts.push(alert.value.info);
        }
    }
    let has_dynamic_dns = match records.get_local::<DynamicDnsRecord>(&Singleton).await? {
        Some(dns) if dns.value.is_on() => secrets.predates_reset(&dns.value.settings.sealed_url).await?,
        _ => false,
    };
    let oidc_issuer =
        match records.get_local::<ProviderRecord>(&Singleton).await?.and_then(|stored| stored.value.0) {
            Some(provider) if secrets.predates_reset(&provider.sealed_secret).await? => Some(provider.issuer),
            _ => None,
        };
    let users = records.scan::<User>().await?.records.into_iter().map(|stored| stored.value);
    let admins = users.filter(is_admin_without_access).map(|user| user.name).collect();
    Ok(Some(ResetLeftovers { paused_backups, alerts, has_dynamic_dns, oidc_issuer, admins }))
}

fn is_admin_without_access(user: &User) -> bool {
    let has_link = user.welcome.as_ref().is_some_and(|(_, expires)| *expires > wall_clock());
    if user.is_removed || user.password.is_some() || has_link {
        return false;
    }
    Person::new(user.clone(), &[]).caller().may_all(Right::Admin, "")
}
