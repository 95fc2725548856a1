//! The connection pools of a client.

use std::time::Duration;

use anyhow::{Context as _, Result};

use super::local_name::LocalNameResolver;
use super::tls::Trust;

/// The limit for a silent response even while the node exchanges data, which may be for another client.
const LONGEST_SILENCE: Duration = Duration::from_secs(1_800);

/// How long an idle connection is kept. A node closes it after 20 s, and a request that is sent at that moment fails.
const IDLE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
pub(super) enum Pool {
    Calls,
    /// For a body of any length. It has no timeout.
    Uploads,
}

/// Two pools that trust the same certificates.
#[derive(Clone)]
pub(super) struct Connections {
    calls: reqwest::Client,
    uploads: reqwest::Client,
}

impl Connections {
    pub fn new(trust: &Trust, https_only: bool) -> Result<Self> {
        let builder = || {
            trust
                .builder()
                .dns_resolver(LocalNameResolver)
                .https_only(https_only)
                .connect_timeout(Duration::from_secs(5))
                .pool_idle_timeout(IDLE)
                .redirect(reqwest::redirect::Policy::none())
                .no_proxy()
        };
        let calls = builder().read_timeout(LONGEST_SILENCE).build().context(trust.advice())?;
        // A read timeout runs while a body is sent, and would end every upload that takes longer.
        let uploads = builder();
        // By default the kernel ends a connection whose peer takes nothing for 30 s, as a node behind a slow link does.
        #[cfg(target_os = "linux")]
        let uploads = uploads.tcp_user_timeout(None);
        Ok(Self { calls, uploads: uploads.build().context(trust.advice())? })
    }

    pub const fn of(&self, pool: Pool) -> &reqwest::Client {
        match pool {
            Pool::Calls => &self.calls,
            Pool::Uploads => &self.uploads,
        }
    }
}
