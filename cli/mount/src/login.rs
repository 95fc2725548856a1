//! The client that a mount's requests use. A new login of the same cluster and user replaces it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result};
use kepler_requests::{Account, Client, LoginWatch};
use kepler_terminal::output::complain;
use parking_lot::RwLock;

use super::{RETRY_INTERVAL, state};

/// Clones share the client. A request that is under way keeps the one that it began with.
#[derive(Clone)]
pub struct CurrentClient(Arc<RwLock<Arc<Client>>>);

impl CurrentClient {
    pub fn new(client: Client) -> Self {
        Self(Arc::new(RwLock::new(Arc::new(client))))
    }

    pub fn get(&self) -> Arc<Client> {
        Arc::clone(&self.0.read())
    }

    pub fn replace(&self, client: Client) {
        *self.0.write() = Arc::new(client);
    }
}

/// The login that a mount was started with, or has taken up since.
pub struct MountLogin {
    client: Client,
    /// It has the account of the last mount that got an answer.
    file: PathBuf,
    /// `None` until a node has answered this mount.
    account: Option<Account>,
}

impl MountLogin {
    pub fn new(client: Client, state: &Path) -> Self {
        Self { client, file: state.join("account.json"), account: None }
    }

    /// Asks a node for the login's account.
    pub async fn identify(&mut self) -> Result<()> {
        let account = self.account.insert(self.client.account().await?);
        state::save(&self.file, account).with_context(|| format!("write {}", self.file.display()))
    }

    /// Waits for a new login, and returns its client.
    pub async fn renewed(&mut self) -> Client {
        let mut logins = LoginWatch::new(&self.client, |text| complain(&format!("kepler: warning: {text}")));
        let renewed = loop {
            if let Some(account) = &self.account {
                break logins.wait(|| Some(account.clone())).await;
            }
            if let Some(renewed) = logins.look(|| state::load(&self.file).ok()?).await {
                break renewed;
            }
            if self.identify().await.is_err() {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        };
        self.client = renewed.with_members().await;
        self.client.clone()
    }
}
