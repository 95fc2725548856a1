//! Completes a local name that was typed without `.local` or without its port.

use kepler_protocol::api::endpoint::CheckLiveness;

use super::Client;
use crate::address;
use crate::login::Login;

impl Client {
    /// The address that is meant by the cleaned `url`. A machine can be named `kepler-0001`, and a node can use port 80, so an
    /// address that works stays as it is.
    pub async fn complete_local_name(url: &str, kept: Option<&Login>) -> String {
        let is_kept = |url: &str| kept.is_some_and(|kept| kept.is_for(url));
        if let Some(full) = address::with_full_local_name(url)
            && !is_kept(url)
            && (is_kept(&full) || !answers(url).await && answers(&full).await)
        {
            return full;
        }
        url.to_owned()
    }
}

/// Whether a node answers at an address. The request carries no key.
async fn answers(url: &str) -> bool {
    let url = address::without_pages(url).unwrap_or_else(|| url.to_owned());
    let Ok(client) = Client::new(&Login { url, ..Login::default() }) else { return false };
    client.call(CheckLiveness).response().await.is_ok()
}
