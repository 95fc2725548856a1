//! Finds the secret of an access key, and the permissions of the caller once its signature is verified.

use std::sync::Arc;

use kepler_http::access::AccessControl;
use kepler_http::guard::{Arrival, HOME_ONLY, Initiator};
use kepler_service::{Body, ChosenKey, Freshness, GuardedServices, ListQuery, Services, is_same};
use kepler_types::access::{Caller, KeyId, ROOT};
use parking_lot::Mutex;
use s3s::auth::Credentials;
use s3s::{S3Error, S3Result, s3_error};
use tokio_util::sync::CancellationToken;
use tracing::{Span, field};
use warp::http::HeaderMap;
use warp::http::request::Parts;

use crate::chunked::PendingTrailers;
use crate::error::read_error;
use crate::hosts::Target;
use crate::query::Query;
use crate::seen::KnownBuckets;

/// The secrets of `root` on a cluster without a token. The MinIO client needs at least eight characters.
pub const OPEN_SECRETS: [&str; 2] = ["kepler", "keplerfs"];

/// What all requests share.
pub struct Doorkeeper {
    pub control: AccessControl,
    pub services: Arc<Services>,
    /// The services without permission checks.
    pub unchecked: GuardedServices,
    pub seen: KnownBuckets,
}

/// A request body that has not been read.
pub struct Payload {
    pub body: Body,
    /// Its length without `aws-chunked` framing, if announced.
    pub length: Option<u64>,
    /// The trailers of an `aws-chunked` body, available once it is read.
    pub trailers: Option<PendingTrailers>,
}

/// An authenticated request.
pub struct Asker {
    pub caller: Caller,
    /// The services as the caller may use them.
    pub services: Arc<GuardedServices>,
    pub shared: Arc<Doorkeeper>,
    /// The request's headers, with those that a presigned URL carries in its query.
    pub headers: HeaderMap,
    pub query: Query,
    /// The bucket's URL as the client addressed it, with a final slash.
    pub bucket_url: String,
    /// How current the request's view of its bucket has to be. Only a request that changes something needs a majority.
    pub freshness: Freshness,
    payload: Mutex<Option<Payload>>,
}

impl Asker {
    /// The services without permission checks.
    pub fn unchecked(&self) -> &GuardedServices {
        &self.shared.unchecked
    }

    /// The value of a header, unless it is missing or empty.
    pub fn header(&self, name: &str) -> Option<&str> {
        header(&self.headers, name)
    }

    pub fn set_payload(&self, payload: Payload) {
        *self.payload.lock() = Some(payload);
    }

    /// The body of an operation that stores data.
    pub fn take_payload(&self) -> S3Result<Payload> {
        self.payload.lock().take().ok_or_else(|| s3_error!(InternalError, "The request has no body."))
    }
}

/// The value of a header, unless it is missing, empty or not UTF-8.
pub fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    std::str::from_utf8(headers.get(name)?.as_bytes()).ok().filter(|value| !value.is_empty())
}

fn unknown_key() -> S3Error {
    s3_error!(InvalidAccessKeyId, "The access key does not exist, was revoked or has expired.")
}

impl Doorkeeper {
    /// The secret of an access key. `open` is that of `root` if the cluster has no token.
    pub async fn secret(&self, access_key: &str, open: &str) -> S3Result<String> {
        if access_key == ROOT {
            return self.control.root_secret(open).ok_or_else(unknown_key);
        }
        let Ok(id) = access_key.parse::<KeyId>() else {
            return Ok(self.chosen_key(access_key).await?.secret);
        };
        self.services.keys.authenticator.secret(&id).await.map_err(read_error)?.ok_or_else(unknown_key)
    }

    async fn chosen_key(&self, access_key: &str) -> S3Result<ChosenKey> {
        let id = access_key.parse().map_err(|_| unknown_key())?;
        self.services.keys.authenticator.chosen_key(&id).await.map_err(read_error)?.ok_or_else(unknown_key)
    }

    /// The permissions of the key behind verified credentials.
    async fn holder(&self, signer: &Credentials) -> S3Result<Caller> {
        let id = if let Ok(id) = signer.access_key.parse() {
            id
        } else {
            let chosen = self.chosen_key(&signer.access_key).await?;
            // The access key may have gone to another key since the signature was verified.
            if !is_same(&chosen.secret, signer.secret_key.expose()) {
                return Err(unknown_key());
            }
            chosen.id
        };
        self.services.keys.authenticator.caller(&id).await.map_err(read_error)?.ok_or_else(unknown_key)
    }

    /// The permissions of a request without a signature.
    pub async fn anyone(&self) -> S3Result<Caller> {
        if let Some(caller) = self.control.anyone() {
            return Ok(caller);
        }
        self.services.keys.authenticator.anonymous().await.map_err(read_error)
    }

    /// Admits a request whose signature by `signer` was verified, or that has none. A form counts as presigned.
    pub async fn admit(
        self: &Arc<Self>,
        signer: Option<Credentials>,
        is_presigned: bool,
        head: Parts,
        target: &Target,
        query: Query,
    ) -> S3Result<Asker> {
        let arrival = head.extensions.get::<Arrival>();
        let is_known_host = arrival.is_some_and(|arrival| arrival.is_known_host);
        let is_trusted = arrival.is_some_and(|arrival| arrival.initiator == Initiator::Trusted);
        let caller = match signer {
            Some(signer) if signer.access_key != ROOT => self.holder(&signer).await?,
            Some(_) if is_trusted || self.control.has_tokens() => Caller::root(),
            Some(_) => {
                let why = "Without API_TOKEN every site knows the secret of root. Sign with an access key.";
                return Err(s3_error!(AccessDenied, "{why}"));
            }
            None if is_known_host => self.anyone().await?,
            None => {
                let why = "Unsigned requests need a host that is listed in PUBLIC_URL or S3_DOMAIN.";
                return Err(s3_error!(AccessDenied, "{why}"));
            }
        };
        if arrival.is_some_and(|arrival| !arrival.admits(&caller)) {
            return Err(s3_error!(AccessDenied, "{HOME_ONLY}"));
        }
        if let Some(request) = head.extensions.get::<Span>() {
            request.record("caller", field::display(&caller.id));
        }
        if let Some(host) = &target.doubtful_host {
            self.refuse_if_bucket(host, &caller).await?;
        }
        let granted = head.extensions.get::<CancellationToken>().cloned().unwrap_or_default();
        let mut services = GuardedServices::new(Arc::clone(&self.services), caller.clone(), granted);
        if is_presigned {
            services.mark_delegated();
        }
        Ok(Asker {
            services: Arc::new(services),
            caller,
            shared: Arc::clone(self),
            headers: head.headers,
            query,
            bucket_url: target.bucket_url.clone(),
            freshness: if head.method.is_safe() { Freshness::Acknowledged } else { Freshness::Majority },
            payload: Mutex::default(),
        })
    }

    /// Refuses a request that would be read in path style although its host begins with the name of a bucket.
    async fn refuse_if_bucket(&self, host: &str, caller: &Caller) -> S3Result<()> {
        let buckets = match self.seen.buckets_in_host(host) {
            Some(buckets) => buckets,
            None => {
                let prefix = host.split('.').next().unwrap_or_default().to_owned();
                let query = ListQuery { prefix, delimiter: Some("/".to_owned()), after: None, limit: 1000 };
                let (page, _) = self.unchecked.list(query).await.map_err(read_error)?;
                let mut buckets = page.prefixes;
                buckets.retain(|folder| host.starts_with(&folder.replace('/', ".")));
                self.seen.set_buckets_in_host(host, buckets.clone());
                buckets
            }
        };
        let Some(folder) = buckets.iter().find(|folder| caller.touches(folder)) else { return Ok(()) };
        let bucket = folder.trim_end_matches('/');
        let domain = &host[folder.len()..];
        Err(s3_error!(
            InvalidRequest,
            "The host {host} may name the bucket {bucket} or this node. Set S3_DOMAIN on the node to the client's \
             endpoint: {domain} if the host names the bucket, {host} if the path does."
        ))
    }
}
