//! Who signs a request, and what they may do: keys are checked like those of the other doors.

use std::sync::Arc;

use kepler_protocol::access::{Caller, CallerId, KeyId, ROOT};
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{S3Auth, SecretKey};
use s3s::{S3Result, s3_error};
use tokio_util::sync::CancellationToken;
use tracing::{Span, field};

use super::super::access::AccessControl;
use super::super::guard::Arrival;
use super::error::read_error;
use super::seen::Seen;
use crate::service::{Credentials, Guarded, Services};

/// The secret of `root` where everybody may do everything: some clients must sign.
pub const OPEN_SECRET: &str = "kepler";

/// What callers are found by.
#[derive(Clone)]
pub struct Doorkeeper {
    pub control: AccessControl,
    pub credentials: Arc<dyn Credentials>,
    pub services: Arc<dyn Services>,
    pub seen: Arc<Seen>,
}

/// Who asks, and the services as they may use them.
#[derive(Clone)]
pub struct Asker {
    pub caller: Caller,
    pub services: Arc<dyn Services>,
    /// All that there is, to find out whether a bucket exists.
    pub all: Arc<dyn Services>,
    pub seen: Arc<Seen>,
}

#[async_trait::async_trait]
impl S3Auth for Doorkeeper {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        if access_key == ROOT {
            let secret = self.control.root_secret(OPEN_SECRET);
            return secret
                .map(SecretKey::from)
                .ok_or_else(|| s3_error!(InvalidAccessKeyId, "There is no such key, or it was revoked."));
        }
        let id: KeyId = access_key
            .parse()
            .map_err(|_| s3_error!(InvalidAccessKeyId, "There is no such key, or it was revoked."))?;
        let secret = self.credentials.secret(&id).await.map_err(read_error)?;
        secret
            .map(SecretKey::from)
            .ok_or_else(|| s3_error!(InvalidAccessKeyId, "There is no such key, or it was revoked."))
    }
}

#[async_trait::async_trait]
impl S3Access for Doorkeeper {
    async fn check(&self, context: &mut S3AccessContext<'_>) -> S3Result<()> {
        let is_known_host =
            context.extensions_mut().get::<Arrival>().is_some_and(|arrival| arrival.is_known_host);
        let caller = match context.credentials().map(|credentials| credentials.access_key.clone()) {
            Some(id) if id == ROOT => Caller::root(),
            Some(id) => {
                let id = id
                    .parse()
                    .map_err(|_| s3_error!(InvalidAccessKeyId, "There is no such key, or it was revoked."))?;
                let caller = self.credentials.caller(&id).await.map_err(read_error)?;
                caller.ok_or_else(|| s3_error!(InvalidAccessKeyId, "The key was revoked or has expired."))?
            }
            None if !is_known_host => {
                return Err(s3_error!(
                    AccessDenied,
                    "Unsigned requests need a host that is listed in PUBLIC_URL."
                ));
            }
            // Only a port of its own takes what is not signed: then it does what everybody may.
            None => match self.control.anyone() {
                Some(caller) => caller,
                None => {
                    let grants = self.credentials.public().await.map_err(read_error)?;
                    Caller { id: CallerId::Anyone, grants, knows_cluster: false }
                }
            },
        };
        if let Some(request) = context.extensions_mut().get::<Span>() {
            request.record("caller", field::display(&caller.id));
        }
        let granted = context.extensions_mut().get::<CancellationToken>().cloned().unwrap_or_default();
        let services: Arc<dyn Services> =
            Arc::new(Guarded::new(Arc::clone(&self.services), caller.clone(), granted));
        context.extensions_mut().insert(Asker {
            caller,
            services,
            all: Arc::clone(&self.services),
            seen: Arc::clone(&self.seen),
        });
        Ok(())
    }
}
