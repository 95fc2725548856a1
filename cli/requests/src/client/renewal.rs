//! A login that has stopped working, or was replaced while a sync or a mount runs.

use std::time::Duration;

use anyhow::Result;
use kepler_protocol::access::Grant;
use kepler_protocol::api::Me;
use kepler_protocol::api::endpoint::{CheckLiveness, Endpoint as _, GetCluster, GetMe};
use serde::{Deserialize, Serialize};

use super::Client;
use crate::failure::ErrorExt as _;
use crate::login::{self, Login, LoginOptions};

/// Between two looks at the saved login.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// How long a server has to show that it knows the cluster's id.
const PROOF_WITHIN: Duration = Duration::from_secs(5);

/// How many digits of its id a node needs before it tells the rest.
const ASKED_DIGITS: usize = 16;

/// The cluster and the user of a login. Two logins with equal accounts show the same files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// As [`Client::cluster_id`].
    pub cluster: Option<String>,
    user: Option<String>,
    /// A key without a user is known by its permissions.
    grants: Vec<Grant>,
}

/// Watches for a new saved login that can take the place of a client's.
pub struct LoginWatch {
    client: Client,
    /// The last one that had another account.
    declined: Option<Login>,
    warn: Box<dyn Fn(&str) + Send + Sync>,
}

impl LoginWatch {
    /// `warn` is called once for each login that has another account.
    pub fn new(client: &Client, warn: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self { client: client.clone(), declined: None, warn: Box::new(warn) }
    }

    /// Waits until [`LoginWatch::look`] finds one.
    pub async fn wait(&mut self, account: impl Fn() -> Option<Account>) -> Client {
        if self.client.saved_login.is_none() {
            return std::future::pending().await;
        }
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            if let Some(client) = self.look(&account).await {
                return client;
            }
        }
    }

    /// A client of the saved login, if that is new, works, and has the same `account`. If the account is unknown because no node
    /// has ever answered, the two logins must share a machine.
    pub async fn look(&mut self, account: impl Fn() -> Option<Account>) -> Option<Client> {
        let before = self.client.saved_login.as_deref()?;
        let saved = Login::load(&login::path().ok()?).ok()??;
        if saved.is_same(before) || self.declined.as_ref().is_some_and(|declined| saved.is_same(declined)) {
            return None;
        }
        let client = Client::choose(LoginOptions::default(), Some(saved.clone())).ok()?;
        // The next look asks again, also after a refusal: a node may not know a new key yet.
        let found = client.account().await.ok()?;
        let is_same = match account() {
            Some(account) => account.cluster.is_some() && account == found,
            None => before.shares_a_machine(&saved),
        };
        if !is_same {
            (self.warn)("the new login is for another cluster or user, so the earlier one is kept");
            self.declined = Some(saved);
            return None;
        }
        Some(Client { as_of: self.client.as_of.clone(), listener: self.client.listener.clone(), ..client })
    }
}

impl Client {
    /// `None` if the node is too old to tell, or the key may not ask.
    pub async fn cluster_id(&self) -> Result<Option<String>> {
        match self.call(GetCluster).send().await {
            Err(error) if matches!(error.status(), Some(401 | 403 | 404)) => Ok(None),
            cluster => Ok(cluster?.roster.and_then(|roster| roster.cluster_id).map(|id| id.to_string())),
        }
    }

    pub async fn account(&self) -> Result<Account> {
        let Me { user, grants, .. } = self.call(GetMe).send().await?;
        Ok(Account {
            cluster: self.cluster_id().await?,
            grants: if user.is_some() { Vec::new() } else { grants },
            user: user.map(|user| user.name.to_string()),
        })
    }

    /// The URL of a server that has answered without the pinned certificate since the last response.
    pub fn stranger(&self) -> Option<String> {
        self.stranger.lock().as_ref().map(|authority| format!("http://{authority}"))
    }
}

/// Whether the server at a plain HTTP address completes the cluster's `id`; `None` if it does not answer. It gets no key.
pub async fn knows_cluster_id(url: &str, id: &str) -> Option<bool> {
    let builder = reqwest::Client::builder().tls_certs_only([]).redirect(reqwest::redirect::Policy::none());
    let http = builder.no_proxy().timeout(PROOF_WITHIN).build().ok()?;
    let target = format!("{url}{}?cluster={}", CheckLiveness.target(), id.get(..ASKED_DIGITS)?);
    let response = http.get(target).send().await.ok()?;
    if response.content_length() != Some(id.len() as u64) {
        return Some(false);
    }
    Some(response.bytes().await.ok()? == id.as_bytes())
}
