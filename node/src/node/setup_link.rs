//! Logs the link to the first run, for a node that was started without `kepler init`, as in a container.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use kepler_api::setup_link;
use kepler_base::config::Config;
use kepler_base::interfaces;
use kepler_base::tasks::Tasks;
use kepler_service::{ReadError, Services, WriteError};
use tracing::{info, warn};

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Logs one link as soon as the node knows that its cluster is unused.
pub(super) fn log_if_unused(config: &Config, http_port: u16, services: &Arc<Services>, tasks: &Tasks) {
    // Without a token there is no sign-in. With `S3_ACCESS_KEY` the cluster is meant for an application.
    if config.security.api_tokens.is_empty() || config.security.initial_key.is_some() {
        return;
    }
    let logging = log_when_ready(services.clone(), origin(config, http_port));
    let stop = tasks.stop().clone();
    tasks.spawn(async move {
        stop.run_until_cancelled(logging).await;
    });
}

async fn log_when_ready(services: Arc<Services>, origin: String) {
    loop {
        tokio::time::sleep(RETRY_AFTER).await;
        if services.cluster.readiness().is_err() {
            continue;
        }
        match services.first_run.issue_for_log().await {
            Err(WriteError::Read(ReadError::NotReady(_) | ReadError::NoQuorum { .. })) => continue,
            Err(error) => warn!(%error, "could not create a setup link: sign in with API_TOKEN"),
            Ok(Some(setup)) => info!(
                "this cluster has no account yet: open {} within a day to create yours. If you reach this node at \
                 another address, put that into the link",
                setup_link(&origin, &setup.code)
            ),
            Ok(None) => {}
        }
        return;
    }
}

/// The likeliest address of the web UI. A container cannot know where its port is published.
fn origin(config: &Config, http_port: u16) -> String {
    if let Some(url) = config.network.public_urls.first() {
        return url.to_string();
    }
    let mut ip = config.network.http_bind;
    if ip.is_unspecified() {
        ip = IpAddr::V4(interfaces::private(ip).unwrap_or(Ipv4Addr::LOCALHOST));
    }
    let scheme = if config.security.certificate.is_some() { "https" } else { "http" };
    format!("{scheme}://{}", SocketAddr::new(ip, http_port))
}
