//! A gateway with an API token, and the calls that its owner and their guests make.

use kepler_base::config::ApiTokens;
use kepler_http::{Access, Config, url};
use serde_json::{Value, json};

use super::client::{Answer, Gateway};

/// The API token.
pub const OWNER: &str = "0123456789abcdef";

impl Gateway {
    /// A gateway that requires [`OWNER`] or a key, with these files. Each contains its own name.
    pub async fn owned(files: &[&str]) -> Self {
        let access = Access { tokens: ApiTokens::parse([OWNER]).unwrap(), ..Access::default() }.into();
        let gateway = Self::start(Config { access, ..Config::default() }).await;
        for name in files {
            gateway.store(name, name).await;
        }
        gateway
    }

    /// Stores a file as the owner, and returns the receipt.
    pub async fn store(&self, name: &str, content: impl AsRef<[u8]>) -> Value {
        let stored = self.by(OWNER, &format!("PUT /v1/files/{}", url::encode(name)), content).await;
        assert_eq!(stored.status, 200, "{name}: {}", stored.json());
        stored.json()
    }

    /// Moves a file or a folder with a token.
    pub async fn move_as(&self, token: &str, from: &str, to: &str) {
        let request = if from.ends_with('/') { "POST /v1/folders/move" } else { "POST /v1/move" };
        let moved = self.by(token, request, json!({ "from": from, "to": to }).to_string()).await;
        assert_eq!(moved.status, 200, "{from}: {moved:?}");
    }

    /// Sends `request` with a token. It is a method and a path, and may have headers on further lines.
    pub async fn by(&self, token: &str, request: &str, body: impl AsRef<[u8]>) -> Answer {
        let mut lines = request.lines();
        let first = lines.next().unwrap();
        let headers: String = lines.map(|line| format!("\r\n{line}")).collect();
        self.send(&format!("{first} HTTP/1.1\r\nAuthorization: Bearer {token}{headers}"), body).await
    }

    /// Creates a key as the owner, and returns its token.
    pub async fn create_key(&self, new: Value) -> String {
        let created = self.by(OWNER, "POST /v1/keys", new.to_string()).await.json();
        let field = |name: &str| created[name].as_str().unwrap_or_else(|| panic!("{created}"));
        format!("{}.{}", field("id"), field("secret"))
    }

    /// The token of a new key or link with one permission on each of these targets.
    pub async fn grant(&self, kind: &str, right: &str, targets: &[&str]) -> String {
        let grants: Vec<Value> = targets.iter().map(|on| json!({ "right": right, "on": on })).collect();
        self.create_key(json!({ "kind": kind, "grants": grants })).await
    }
}

pub fn id_of(token: &str) -> &str {
    token.split_once('.').unwrap().0
}
