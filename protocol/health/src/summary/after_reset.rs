//! What a reset of the keys leaves for the owner to do.

use kepler_api::{AlertInfo, Remedy, shell_word};
use kepler_types::access::UserName;

/// What has not been replaced since the last reset.
#[derive(Clone, Debug, Default)]
pub struct ResetLeftovers {
    pub paused_backups: Vec<String>,
    /// The alerts whose secrets are older than the reset.
    pub alerts: Vec<AlertInfo>,
    /// Whether the update URL of dynamic DNS is older than the reset.
    pub has_dynamic_dns: bool,
    /// The OpenID Connect provider, if its client secret is older than the reset.
    pub oidc_issuer: Option<String>,
    /// The admins with neither a password nor an open welcome link.
    pub admins: Vec<UserName>,
}

impl ResetLeftovers {
    pub fn remedies(&self) -> Vec<Remedy> {
        let mut remedies = Vec::new();
        for name in &self.admins {
            let text = format!("Give the admin {name} a link to choose a new password.");
            let command = format!("kepler user link {}", shell_word(name.as_str()));
            remedies.push(Remedy::new("link-admin", text).about(name.as_str()).command(command));
        }
        for name in &self.paused_backups {
            let text = format!("Add a backup in a new folder, and then remove the paused backup {name}.");
            remedies
                .push(Remedy::new("replace-backup", text).about(name).command("kepler backup add --help"));
        }
        for AlertInfo { id, server, .. } in &self.alerts {
            let text = format!("Remove the alert to {server}, and add it with new credentials.");
            remedies.push(
                Remedy::new("replace-alert", text).about(id).command(format!("kepler alert remove {id}")),
            );
        }
        if self.has_dynamic_dns {
            let remedy = Remedy::new("replace-dynamic-dns", "Set up dynamic DNS with new credentials.");
            remedies.push(remedy.command("kepler https follow --help"));
        }
        if let Some(issuer) = &self.oidc_issuer {
            let text = format!("Check that {issuer} is your sign-in provider, and set a new client secret.");
            remedies.push(Remedy::new("replace-oidc-secret", text).command("kepler oidc set --help"));
        }
        remedies
    }
}
