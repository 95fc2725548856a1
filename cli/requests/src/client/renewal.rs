//! A login that has stopped working, or was replaced while a sync or a mount runs.

use std::time::Duration;

use anyhow::Result;
use kepler_protocol::access::Grant;
use kepler_protocol::api::Me;
use kepler_protocol::api::endpoint::{CheckLiveness, Endpoint as _, GetCluster, GetMe};
use serde::{Deserialize, Serialize};

use super::Client;
use crate::failure::{ErrorExt as _, Failure};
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
        if !self.client.uses_saved_login() {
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
    /// Whether a [`LoginWatch`] can replace its login. It cannot if flags or variables gave the address or the key.
    pub const fn uses_saved_login(&self) -> bool {
        self.saved_login.is_some()
    }

    /// `None` if the node has not joined a cluster, or the key may not ask.
    pub async fn cluster_id(&self) -> Result<Option<String>> {
        match self.call(GetCluster).send().await {
            Err(error) if matches!(error.status(), Some(401 | 403)) => Ok(None),
            cluster => Ok(cluster?.roster.and_then(|roster| roster.cluster_id).map(|id| id.to_string())),
        }
    }

    /// Fails if the cluster's id is only unknown for now. An account without it would match no later login.
    pub async fn account(&self) -> Result<Account> {
        let Me { user, grants, knows_cluster, .. } = self.call(GetMe).send().await?;
        let not_joined =
            || Failure::Unavailable(format!("{} has not joined its cluster yet", self.nodes.address()));
        let cluster = match self.call(GetCluster).send().await {
            Ok(cluster) => cluster.roster.ok_or_else(not_joined)?.cluster_id,
            Err(error) if !knows_cluster || error.status() == Some(403) => None,
            Err(error) => return Err(error),
        };
        Ok(Account {
            cluster: cluster.map(|id| id.to_string()),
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

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use kepler_protocol::access::CallerId;
    use serde_json::{Value, json};

    use super::*;

    /// The account at a node that accepts the key, and then answers the question for its cluster like this.
    async fn account_after(status: u16, cluster: Value) -> Result<Account> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let url = format!("http://{}", listener.local_addr()?);
        let me = json!({ "id": CallerId::Root, "grants": [], "knows_cluster": true });
        std::thread::spawn(move || {
            for (status, body) in [(200, me), (status, cluster)] {
                let (mut stream, _) = listener.accept().expect("a connection");
                BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
                write!(stream, "HTTP/1.1 {status} -\r\nconnection: close\r\n\r\n{body}").expect("written");
            }
        });
        Client::new(&Login { url, token: Some("token".to_owned()), ..Login::default() })?.account().await
    }

    #[tokio::test]
    async fn an_account_lacks_its_cluster_only_if_the_key_may_not_ask() {
        let forbidden = account_after(403, Value::Null).await.expect("an account");
        assert_eq!(forbidden.cluster, None);
        let ended = account_after(401, Value::Null).await.expect_err("the key has just ended");
        assert_eq!(ended.status(), Some(401));
        let outside = json!({ "members": [], "ring": { "version": "", "digest": "" } });
        let early = account_after(200, outside).await.expect_err("the node is no member yet");
        assert!(matches!(early.failure(), Some(Failure::Unavailable(_))), "{early:#}");
    }
}
