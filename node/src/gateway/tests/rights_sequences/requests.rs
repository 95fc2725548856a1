//! Turns steps into requests to a real node, and keeps the secrets of all credentials.

use kepler_base::config::ApiTokens;
use kepler_http::{Access, Config};
use kepler_service::Limits;
use serde_json::{Value, json};

use super::super::accounts::PASSWORD;
use super::super::client::{Answer, Gateway};
use super::super::node::TestNode;
use super::super::s3_client::{S3, text};
use super::super::users::{OWNER, id_of};
use super::model::{ANONYMOUS, CredentialId, Kind, Right, TOKEN, User, is_folder, parent};
use super::rules::{Action, Protocol, Step};

pub struct Store {
    gateway: Gateway,
    /// `ID.SECRET` of each credential.
    tokens: Vec<String>,
    /// The change feed's cursor from just after each credential was made. That of the API token is the oldest.
    pub cursors: Vec<String>,
}

impl Store {
    pub async fn start() -> Self {
        let access = Access { tokens: ApiTokens::parse([OWNER]).unwrap(), ..Access::default() }.into();
        let node = TestNode::ready_with_limits(Limits::default()).await;
        let gateway = Gateway::on(node, Config { access, ..Config::default() }).await;
        let mut store = Self { gateway, tokens: Vec::new(), cursors: Vec::new() };
        store.remember(format!("root.{OWNER}")).await;
        store.remember(String::new()).await;
        assert_eq!(store.call(TOKEN, "PUT /v1/history", json!({ "keep_secs": 604_800 })).await.status, 200);
        store
    }

    /// Returns `Ok(Err(_))` if the store has refused the step, and `Err(_)` if it has failed.
    pub async fn perform(&mut self, step: &Step) -> Result<Result<(), String>, String> {
        let answer = self.answer_to(step).await;
        let said = format!("{} {}", answer.status, text(&answer));
        // A restore reports the members of an earlier folder of that name as failed. The probes judge who is a member.
        let is_failure =
            |line: &str| line.contains(r#""type":"failed""#) && !line.contains("without its members");
        match answer.status {
            200..300 if !said.lines().any(is_failure) => {}
            400 | 401 | 403 | 404 | 409 | 503 => return Ok(Err(said)),
            _ => return Err(format!("the step failed: {said}")),
        }
        match step.action {
            Action::Create(..) | Action::Select(..) => {
                let key = answer.json();
                self.remember(
                    ["id", "secret"].map(|field| key[field].as_str().unwrap_or_default()).join("."),
                )
                .await;
            }
            Action::SignIn(_) | Action::AddUser(_) => {
                self.remember(answer.json()["token"].as_str().unwrap().to_owned()).await;
            }
            _ => {}
        }
        Ok(Ok(()))
    }

    async fn answer_to(&self, step: &Step) -> Answer {
        let call = async |request: &str, body| self.call(step.actor, request, body).await;
        let on_file = async |method, name: &str, headers: &[&str], body: &str| {
            self.on_file(step.actor, step.protocol, method, name, headers, body).await
        };
        let dav_move = async |from: &str, to: &str| {
            on_file("MOVE", from, &[&format!("Destination: /dav/{to}")], "").await
        };
        let is_http = step.protocol == Protocol::Http;
        match &step.action {
            Action::Put(name, content) => on_file("PUT", name, &[], content).await,
            Action::Save(name, content) => {
                let aside = format!("{}old", parent(name));
                let moved = dav_move(name, &aside).await;
                if moved.status >= 300 {
                    return moved;
                }
                let stored = on_file("PUT", name, &[], content).await;
                if stored.status >= 300 { stored } else { on_file("DELETE", &aside, &[], "").await }
            }
            Action::MakeFolder(name) if is_http => call("POST /v1/folders", json!({ "name": name })).await,
            Action::MakeFolder(name) => on_file("MKCOL", name, &[], "").await,
            Action::Move(from, to) if is_http => {
                let request = if is_folder(from) { "POST /v1/folders/move" } else { "POST /v1/move" };
                call(request, json!({ "from": from, "to": to })).await
            }
            Action::Move(from, to) => dav_move(from, to).await,
            Action::Delete(name) if is_http && is_folder(name) => {
                call(&format!("DELETE /v1/folders/{name}"), Value::Null).await
            }
            Action::Delete(name) => on_file("DELETE", name, &[], "").await,
            Action::Restore(name) => call("POST /v1/restore", json!({ "name": name })).await,
            Action::Create(kind, rights, name) => {
                let kind = match kind {
                    Kind::Public => "public",
                    kind if kind.is_link() => "link",
                    _ => "key",
                };
                call("POST /v1/keys", json!({ "kind": kind, "grants": grants_on(name, rights) })).await
            }
            Action::Select(folder, items) => {
                let names: Vec<&str> = items.iter().map(|item| &item[folder.len()..]).collect();
                call("POST /v1/shares", json!({ "folder": folder, "names": names })).await
            }
            Action::Revoke(id) => {
                call(&format!("DELETE /v1/keys/{}", id_of(&self.tokens[*id])), Value::Null).await
            }
            Action::SignIn(user) => self.sign_in(user, &Value::Null).await,
            Action::SignOut(user) => {
                call("POST /v1/signouts", json!({ "user": user, "keep_this_device": true })).await
            }
            Action::AddUser(user) => {
                let added = call("POST /v1/users", json!({ "name": user, "home": user })).await;
                if added.status == 200 { self.sign_in(user, &added.json()["code"]).await } else { added }
            }
            Action::RemoveUser(user) => call(&format!("DELETE /v1/users/{user}"), Value::Null).await,
            Action::SetRole(user, folder, writes) => {
                let role = writes.map_or("none", |writes| if writes { "write" } else { "read" });
                call(&format!("PATCH /v1/sharing/{folder}"), json!({ "user": user, "role": role })).await
            }
            Action::SetGrants { user, grants, keeps_deleted } => {
                let grants: Vec<Value> =
                    grants.iter().flat_map(|(on, rights)| grants_on(on, rights)).collect();
                let query = if *keeps_deleted { "?keep_deleted=1" } else { "" };
                call(&format!("PATCH /v1/users/{user}{query}"), json!({ "grants": grants })).await
            }
            Action::Sweep => {
                self.gateway.node.services.keys.sweep().await.unwrap();
                self.call(TOKEN, "GET /v1/me", Value::Null).await
            }
        }
    }

    /// A request to the HTTP API, with a JSON body unless that is null.
    pub async fn call(&self, id: CredentialId, request: &str, body: Value) -> Answer {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.send(id, Protocol::Http, request, &[], &body).await
    }

    /// A request for a name, at the path that it has in this protocol.
    pub async fn on_file(
        &self,
        id: CredentialId,
        protocol: Protocol,
        method: &str,
        name: &str,
        headers: &[&str],
        body: &str,
    ) -> Answer {
        let root = match protocol {
            Protocol::Http => "/v1/files",
            Protocol::S3 => "",
            Protocol::WebDav => "/dav",
        };
        self.send(id, protocol, &format!("{method} {root}/{name}"), headers, body).await
    }

    async fn send(
        &self,
        id: CredentialId,
        protocol: Protocol,
        request: &str,
        headers: &[&str],
        body: &str,
    ) -> Answer {
        let token = &self.tokens[id];
        let authorization = match protocol {
            _ if id == ANONYMOUS => "Kepler-Client: test".to_owned(),
            Protocol::S3 => return S3::with_token(&self.gateway, token).send(request, headers, body).await,
            Protocol::Http => format!("Authorization: Bearer {}", token.trim_start_matches("root.")),
            Protocol::WebDav => {
                let pair = base64_simd::STANDARD.encode_to_string(token.replacen('.', ":", 1));
                format!("Authorization: Basic {pair}")
            }
        };
        let headers: String = headers.iter().map(|header| format!("\r\n{header}")).collect();
        self.gateway.send(&format!("{request} HTTP/1.1\r\n{authorization}{headers}"), body).await
    }

    async fn sign_in(&self, user: User, code: &Value) -> Answer {
        self.call(ANONYMOUS, "POST /v1/sessions", json!({ "user": user, "password": PASSWORD, "code": code }))
            .await
    }

    async fn remember(&mut self, token: String) {
        self.tokens.push(token);
        let changes = self.call(TOKEN, "GET /v1/changes", Value::Null).await.json();
        self.cursors.push(changes["cursor"].as_str().unwrap().to_owned());
    }
}

fn grants_on(name: &str, rights: &[Right]) -> Vec<Value> {
    rights.iter().map(|right| json!({ "right": format!("{right:?}").to_lowercase(), "on": name })).collect()
}
