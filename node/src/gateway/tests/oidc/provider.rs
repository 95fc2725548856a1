//! A mock OpenID Connect provider. It is strict with its client, and misbehaves when a test says so.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;
use warp::Filter as _;
use warp::http::Response;
use warp::path::FullPath;

pub const CLIENT_ID: &str = "kepler";

/// Form encoding changes it, and Basic authentication splits at its colon.
pub const CLIENT_SECRET: &str = "s3cr3t: +/%";

pub const DISCOVERY: &str = "/.well-known/openid-configuration";

/// The published key that is not a public one.
const HMAC_KEY: &[u8] = b"a shared key";

type Fields = HashMap<String, String>;

#[derive(Clone, Copy, Default)]
pub enum Signer {
    #[default]
    PublishedKey,
    OtherKey,
    Hmac,
    Nobody,
}

/// How the provider differs from a correct one.
#[derive(Default)]
pub struct Faults {
    /// Replaces claims of the ID token. A null removes one.
    pub claims: Value,
    /// The same for the discovery document.
    pub document: Value,
    pub signer: Signer,
    /// How many other keys are published first, under the same id.
    pub other_keys: usize,
    /// A path, and the status and body that it answers.
    pub answer: Option<(&'static str, u16, String)>,
    /// Each request waits for a permit.
    pub gate: Option<Arc<Semaphore>>,
}

pub struct State {
    pub faults: Faults,
    pub client_secret: &'static str,
    pub requests: usize,
    issuer: String,
    key: EcdsaKeyPair,
    /// The authorization request of each unused code, with its `subject`.
    codes: HashMap<String, Fields>,
}

pub struct Provider {
    pub issuer: String,
    state: Arc<Mutex<State>>,
    _server: AbortOnDropHandle<()>,
}

impl Provider {
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(State {
            faults: Faults::default(),
            client_secret: CLIENT_SECRET,
            requests: 0,
            issuer: issuer.clone(),
            key: new_key(),
            codes: HashMap::new(),
        }));
        let shared = state.clone();
        let request =
            warp::path::full().and(warp::header::optional("authorization")).and(warp::body::bytes());
        let routes =
            request.then(move |path, credentials, body| serve(shared.clone(), path, credentials, body));
        let server = tokio::spawn(warp::serve(routes).incoming(listener).run());
        Self { issuer, state, _server: AbortOnDropHandle::new(server) }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub fn replace_key(&self) {
        self.state().key = new_key();
    }

    /// Signs `subject` in at the address of a departure, and returns what the browser then sends to the node.
    pub fn authorize(&self, departure: &Value, subject: &str) -> Value {
        let url = departure["authorization_url"].as_str().unwrap_or_else(|| panic!("{departure}"));
        let mut asked = fields(url.strip_prefix(&format!("{}/authorize?", self.issuer)).unwrap().as_bytes());
        for (name, value) in [
            ("response_type", "code"),
            ("scope", "openid"),
            ("client_id", CLIENT_ID),
            ("code_challenge_method", "S256"),
        ] {
            assert_eq!(asked[name], value);
        }
        let code = fastrand::u64(..).to_string();
        let returned = json!({ "ticket": departure["ticket"], "code": code, "state": asked["state"] });
        asked.insert("subject".to_owned(), subject.to_owned());
        self.state().codes.insert(code, asked);
        returned
    }
}

async fn serve(
    state: Arc<Mutex<State>>,
    path: FullPath,
    credentials: Option<String>,
    body: Bytes,
) -> Response<String> {
    let gate = {
        let mut state = state.lock();
        state.requests += 1;
        state.faults.gate.clone()
    };
    if let Some(gate) = gate {
        drop(gate.acquire().await);
    }
    let (status, body) = state.lock().answer(path.as_str(), credentials.as_deref(), &fields(&body));
    Response::builder().status(status).header("Location", "https://elsewhere.example/").body(body).unwrap()
}

impl State {
    fn answer(&mut self, path: &str, credentials: Option<&str>, form: &Fields) -> (u16, String) {
        if let Some((_, status, body)) = self.faults.answer.as_ref().filter(|(faulty, ..)| *faulty == path) {
            return (*status, body.clone());
        }
        let (status, body) = match path {
            DISCOVERY => (200, self.document()),
            "/keys" => (200, self.keys()),
            "/token" => self.token(credentials, form),
            _ => return (404, "<html><h1>No such page</h1></html>".to_owned()),
        };
        (status, body.to_string())
    }

    fn document(&self) -> Value {
        let issuer = &self.issuer;
        let document = json!({
            "issuer": issuer,
            "authorization_endpoint": format!("{issuer}/authorize"),
            "token_endpoint": format!("{issuer}/token"),
            "jwks_uri": format!("{issuer}/keys"),
        });
        overlaid(document, &self.faults.document)
    }

    fn keys(&self) -> Value {
        let public = |key: &EcdsaKeyPair| {
            let (x, y) = key.public_key().as_ref()[1..].split_at(32);
            json!({ "kty": "EC", "crv": "P-256", "kid": "one", "x": encode(x), "y": encode(y) })
        };
        let mut keys = vec![json!({ "kty": "a later kind" }), json!({ "kty": "oct", "k": encode(HMAC_KEY) })];
        keys.extend((0..self.faults.other_keys).map(|_| public(&new_key())));
        keys.push(public(&self.key));
        json!({ "keys": keys })
    }

    fn token(&mut self, credentials: Option<&str>, form: &Fields) -> (u16, Value) {
        let takes_only_post = self.faults.document["token_endpoint_auth_methods_supported"].is_array();
        let client = match credentials {
            Some(basic) if !takes_only_post => {
                let pair =
                    base64_simd::STANDARD.decode_to_vec(basic.strip_prefix("Basic ").unwrap()).unwrap();
                fields(String::from_utf8(pair).unwrap().replace(':', "=").as_bytes()).into_iter().next()
            }
            None if takes_only_post => Some((form["client_id"].clone(), form["client_secret"].clone())),
            _ => None,
        };
        if client != Some((CLIENT_ID.to_owned(), self.client_secret.to_owned())) {
            return (
                401,
                json!({ "error": "invalid_client", "error_description": format!("not {client:?}") }),
            );
        }
        let challenge = encode(Sha256::digest(&form["code_verifier"]));
        let is_same_client = |asked: &Fields| {
            asked["code_challenge"] == challenge && asked["redirect_uri"] == form["redirect_uri"]
        };
        match self.codes.remove(&form["code"]).filter(is_same_client) {
            Some(asked) => (200, json!({ "id_token": self.id_token(&asked) })),
            None => (400, json!({ "error": "invalid_grant" })),
        }
    }

    fn id_token(&self, asked: &Fields) -> String {
        let claims = json!({
            "iss": self.issuer,
            "aud": CLIENT_ID,
            "sub": asked["subject"],
            "nonce": asked["nonce"],
            "exp": now() + 300,
            "preferred_username": "anna",
        });
        let algorithm = match self.faults.signer {
            Signer::PublishedKey | Signer::OtherKey => "ES256",
            Signer::Hmac => "HS256",
            Signer::Nobody => "none",
        };
        let parts = [json!({ "alg": algorithm, "kid": "one" }), overlaid(claims, &self.faults.claims)];
        let signed = parts.map(|part| encode(part.to_string())).join(".");
        let sign = |key: &EcdsaKeyPair| encode(key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap());
        let signature = match self.faults.signer {
            Signer::PublishedKey => sign(&self.key),
            Signer::OtherKey => sign(&new_key()),
            Signer::Hmac => {
                encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, HMAC_KEY), signed.as_bytes()))
            }
            Signer::Nobody => String::new(),
        };
        format!("{signed}.{signature}")
    }
}

/// Seconds since 1970.
pub fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn overlaid(mut object: Value, changes: &Value) -> Value {
    let fields = object.as_object_mut().unwrap();
    fields.extend(changes.as_object().cloned().unwrap_or_default());
    fields.retain(|_, value| !value.is_null());
    object
}

fn new_key() -> EcdsaKeyPair {
    EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap()
}

fn fields(encoded: &[u8]) -> Fields {
    form_urlencoded::parse(encoded).into_owned().collect()
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    base64_simd::URL_SAFE_NO_PAD.encode_to_string(bytes)
}
