//! How often a failed request is sent again.

use std::time::Duration;

use crate::failure::Failure;

/// The pauses before a request is repeated through a reverse proxy, which may then choose another node.
const PROXY_PAUSES: [Duration; 3] = [Duration::ZERO, Duration::from_millis(100), Duration::from_millis(500)];

/// The retries that are left for one request: one for each other address, and a few more after a proxy's error.
pub struct Failover {
    addresses_left: usize,
    proxy_pauses: std::slice::Iter<'static, Duration>,
}

impl Failover {
    pub(super) fn new(addresses: usize) -> Self {
        Self { addresses_left: addresses - 1, proxy_pauses: PROXY_PAUSES.iter() }
    }

    /// Takes a retry after `failure`, and waits until it is due. Returns false if none is left.
    pub async fn next(&mut self, failure: &Failure) -> bool {
        if self.addresses_left > 0 {
            self.addresses_left -= 1;
            return true;
        }
        let Failure::Unreachable { proxy_status: Some(_), .. } = failure else { return false };
        let Some(pause) = self.proxy_pauses.next() else { return false };
        tokio::time::sleep(*pause).await;
        true
    }
}
