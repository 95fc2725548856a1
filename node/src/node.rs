//! The composition root: the only file that knows every part of a node.
//!
//! Start: the HTTP port is bound first, so that a second node is refused before it touches the disk; then
//! store, swarm, gossip, replica, services, gateway. Stop: gateway, goodbye over gossip, tasks,
//! swarm, store; each with a deadline.

pub mod accepted_keys;
mod addresses;
mod connect;
mod contact_address;
mod database_copies;
mod disks;
mod fitness;
mod founding;
mod inbound;
mod link_metrics;
mod listening;
mod measure;
mod membership;
mod name_holder;
mod secrets;
mod seeds;
mod settings_file;
mod setup_link;
mod systemd;
mod upnp;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use futures::future::BoxFuture;
use kepler_base::clock::wall_clock;
use kepler_base::config::Config;
use kepler_base::installation::explain_denied_folder;
use kepler_base::tasks::Tasks;
use kepler_catalog::roster::council;
use kepler_catalog::roster::council::Bootstrap;
use kepler_chunks::replicator::rules::GcGrace;
use kepler_members::replica;
use kepler_members::swim::{Record, SigningKey};
use kepler_replication::chunks::Chunks;
use kepler_replication::sender::Sender;
use kepler_replication::{Handles, catalog, replicator};
use kepler_service as service;
use kepler_service::Services;
use kepler_store as store;
use kepler_store::{StartupInfo, Store};
use kepler_types::identity::DatabaseId;
use tokio::net::TcpListener;
use tokio::signal::unix::Signal;
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use self::accepted_keys::AcceptedKeys;
use self::connect::{ConnectedNode, connect};
use self::contact_address::ContactAddress;
use self::founding::ForeignClusters;
use self::listening::BoundPorts;
use self::secrets::Secrets;
use self::seeds::Seeds;
use crate::gateway;

/// How long each part may take to stop.
const STOP_WITHIN: Duration = Duration::from_secs(5);

/// A running node.
pub struct Node {
    listener: TcpListener,
    /// The port that is for S3 alone, where there is one.
    s3_listener: Option<TcpListener>,
    gateway: kepler_http::Config,
    services: Arc<Services>,
    handles: Handles,
    /// Cancelled once this node has left the cluster.
    left: CancellationToken,
    stop: CancellationToken,
}

/// Random numbers that nobody else draws.
fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|e| anyhow!("generate random numbers: {e}"))?;
    Ok(bytes)
}

fn random_u64() -> Result<u64> {
    Ok(u64::from_le_bytes(random()?))
}

impl Node {
    /// Starts every part. It serves once [`Node::run`] is polled.
    ///
    /// # Errors
    /// A port or the data directory is in use, a disk fails: the error names the setting.
    pub fn start(
        config: Config,
        limits: service::Limits,
        stop: CancellationToken,
    ) -> BoxFuture<'static, Result<Self>> {
        Box::pin(Self::start_unboxed(config, limits, stop))
    }

    async fn start_unboxed(config: Config, limits: service::Limits, stop: CancellationToken) -> Result<Self> {
        let id = config.node.id;
        kepler_base::machine::raise_open_files_limit();
        let seeds = Seeds::resolve(&config.network.seeds).await;
        let before = BoundPorts::load(&config.node.data_dir).await;
        let advertised = connect::advertised(&config.network, &seeds.addresses(), before.as_ref()).await?;
        let listen = |what: &str, port: u16| {
            let bound = kepler_base::listen::tcp((config.network.http_bind, port).into())
                .and_then(TcpListener::from_std);
            bound.with_context(|| format!("{what}: listen on {}:{port}", config.network.http_bind))
        };
        let listener = listen("HTTP_PORT", config.network.http_port)?;
        let http_port = listener.local_addr()?.port();
        let s3_listener = match config.network.s3_port {
            Some(port) => Some(listen("S3_PORT", port)?),
            None => None,
        };
        let s3_port = s3_listener.as_ref().and_then(|listener| Some(listener.local_addr().ok()?.port()));
        let disk = Disk::open(&config, before.is_some()).await.map_err(explain_denied_folder)?;
        let founding = founding::decide(&config, &disk).await?;
        let founds = founding != Bootstrap::Join;
        let replica = replica_config(&config, &disk, founding)?;
        let (replicator, inbox) = replicator::Handle::new();
        let tasks = Tasks::new(limits.patience);
        let connected =
            connect(&config, disk, seeds.addresses(), advertised, http_port, replicator.clone(), tasks)?;
        let ConnectedNode { handles, gossip_events, inbound, transfer_port, .. } = connected;
        let tasks = &handles.tasks;

        let (driver, catalog) = catalog::Driver::open(replica, &handles, connected.roster_status)
            .await
            .context("open the catalog")?;
        // The replica's outputs are carried out until the store ends, after all other tasks.
        tasks.spawn_last("catalog", driver.run());
        tasks.spawn_vital("views", membership::views(handles.clone(), connected.view, catalog.clone()));

        let chunks = Chunks::new(&handles, config.timing.ack_grace, config.storage.chunk_size);
        let queue_grew = Arc::new(Notify::new());
        let settings = service::Config {
            thumbnail_cache: config.node.data_dir.join("thumbnail-cache"),
            thumbnail_cache_bytes: config.storage.thumbnail_cache,
            backup_dirs: config.node.backup_dirs.clone(),
            http_bind: config.network.http_bind,
            mdns: config.network.mdns,
            forget_after: config.timing.forget_after,
            chunk_size: config.storage.chunk_size,
            gc_grace: config.timing.gc_grace,
            frees_after: config.timing.gc_grace + config.timing.inventory_interval * 2,
            limits,
        };
        let services = Services::new(
            settings,
            &handles,
            catalog.clone(),
            chunks.clone(),
            replicator.clone(),
            queue_grew.clone(),
        );
        let services = Arc::new(services);
        let Services { keys, cluster, responder, .. } = &*services;
        keys.secrets.set_cluster_keys(config.security.cluster_keys.clone());
        responder.set_api_tokens(&config.security.api_tokens);
        services.lock_out_rounds.set_secrets(&config.security);
        tasks.spawn_awaited("clock", cluster.clone().await_clock());
        let latest = Arc::new(membership::Latest::default());
        let foreign = ForeignClusters::new(&config, handles.roster_status.clone(), catalog.clone());
        let events =
            membership::events(gossip_events, handles.clone(), cluster.clone(), latest.clone(), foreign);
        tasks.spawn_vital("gossip", events);
        seeds.follow(&handles);
        tasks.spawn_vital("news", latest.clone().run(catalog.clone(), tasks.stop().clone()));
        tasks.spawn_worker(membership::PeerTable { latest, store: handles.store.clone() });
        let answering =
            inbound::answer(inbound, handles.clone(), catalog.clone(), replicator.clone(), services.clone());
        tasks.spawn_vital("inbound", answering);
        services.invitations.set_secrets(&config.security);
        tasks.spawn_vital("joins", services.invitations.clone().serve(connected.joins, tasks.stop().clone()));
        services.spawn_workers(&handles);
        tasks.spawn_worker(services.alerts.clone().worker());
        if let Some(key) = config.security.initial_key.clone() {
            tasks.spawn_worker(service::InitialKeyCreator::new(services.clone(), key));
        }
        services.https.load().await;
        tasks.spawn_worker(services.https.clone().worker());
        tasks.spawn_worker(fitness::FitnessCheck::new(&handles));
        tasks.spawn_worker(measure::Loads::new(
            &handles,
            cluster.clone(),
            config.timing.awaits_slower_members,
        ));
        tasks.spawn_worker(measure::Gauges::new(&handles, catalog.clone()));
        tasks.spawn_worker(AcceptedKeys::new(&config, &handles));
        addresses::follow(&handles, &config.network);
        if config.network.mdns {
            tasks.spawn_worker(name_holder::NameHolder::new(&config, &handles, services.address.clone()));
        }
        disks::keep(&handles, &replicator);
        database_copies::keep(&handles, config.timing.database_copy_interval);

        let sender = Sender::new(&handles, chunks.clone(), catalog.clone(), queue_grew);
        tasks.spawn_vital("sender", sender.run());
        let left = CancellationToken::new();
        let settings = replicator_config(&config);
        let driver =
            replicator::Driver::new(settings, &handles, chunks, catalog, (replicator, inbox), left.clone());
        tasks.spawn_vital("replicator", driver.run());

        let gossip_port = handles.gossip.local_addr().port();
        let contact_address = before.and_then(|before| before.contact_address);
        let listening = BoundPorts {
            http_port,
            s3_port,
            gossip_port,
            transfer_port,
            address: Some(advertised),
            contact_address,
        };
        listening.save(&config.node.data_dir).await?;
        if !config.network.bind.is_loopback() {
            let data_dir = config.node.data_dir.clone();
            tasks.spawn_worker(ContactAddress::new(
                handles.clone(),
                services.address.clone(),
                data_dir,
                listening,
            ));
        }
        info!(node = %id, founds, http_port, gossip_port, transfer_port, "started");
        if !config.network.http_bind.is_loopback()
            && config.security.certificate.is_none()
            && !services.https.served.is_enabled()
        {
            warn!(
                "browsers, S3 and WebDAV use plain HTTP, which works only in the home network: for access from outside, use \
                 `kepler https enable`, TLS_CERT_FILE and TLS_KEY_FILE, or an https proxy"
            );
        }
        services.address.set_public_url(config.network.public_urls.first().map(ToString::to_string));
        setup_link::log_if_unused(&config, http_port, &services, tasks);
        let gateway = kepler_http::Config::new(&config.network, &config.security);
        Ok(Self { listener, s3_listener, gateway, services, handles, left, stop })
    }

    /// Gives the running node other keys, tokens and another certificate on each `hangup` and whenever one of `files` has changed.
    pub fn follow_secrets(&self, files: Vec<PathBuf>, hangup: Signal) {
        let gateway = self.gateway.clone();
        let secrets = Secrets::new(&self.handles, self.services.clone(), gateway, files, hangup);
        self.handles.tasks.spawn_worker(secrets);
    }

    /// Serves until told to stop, then stops every part in order.
    ///
    /// # Errors
    /// A part failed: a node that limps is worse than one that is gone.
    pub fn run(self) -> BoxFuture<'static, Result<()>> {
        Box::pin(self.run_unboxed())
    }

    async fn run_unboxed(self) -> Result<()> {
        let Self { listener, s3_listener, gateway, services, handles, left, stop } = self;
        let Handles { gossip, swarm, store, metrics, tasks, .. } = handles;
        // Whatever the node cannot do without ends its service, and is its error in the end.
        let watching = tokio::spawn({
            let store = store.clone();
            let swarm = swarm.clone();
            let tasks = tasks.clone();
            let stop = stop.clone();
            let left = left.clone();
            async move {
                let reason = tokio::select! {
                    biased; // A failed database ends other parts too, and is the reason to tell.
                    () = left.cancelled() => None,
                    reason = store.stopped() => {
                        Some(format!("the database failed, so writes can no longer be made durable: {reason}"))
                    }
                    reason = tasks.failed() => Some(reason),
                    () = swarm.closed() => Some("the transfer port was closed".to_owned()),
                };
                stop.cancel();
                reason
            }
        });
        tasks.spawn(systemd::report(services.cluster.clone(), store.activity().clone(), stop.clone()));
        let for_s3 = kepler_http::Config { only_s3: true, ..gateway.clone() };
        let serve = async |listener, config| {
            gateway::serve(listener, config, services.clone(), metrics.clone(), stop.clone()).await
        };
        let serve_s3 = async {
            match s3_listener {
                Some(listener) => serve(listener, for_s3).await,
                None => Ok(()),
            }
        };
        let (served, s3_served) = tokio::join!(serve(listener, gateway), serve_s3);
        watching.abort();
        let failure = watching.await.ok().flatten();
        // Gossip ends with its goodbye, and so does whoever listens to it: that is no failure.
        tasks.stop().cancel();
        let is_on_request = failure.is_none() && served.is_ok() && s3_served.is_ok();
        let stopped_at = is_on_request.then(wall_clock);
        let goodbye = async {
            // A node that has left gives up its place on the roster. One that only stops is expected back.
            if left.is_cancelled() { gossip.left().await } else { gossip.announce_dead(stopped_at).await }
        };
        in_time(goodbye, "could not announce the shutdown to other members").await;
        in_time(tasks.finish(), "some tasks did not finish in time").await;
        in_time(swarm.shutdown(), "the swarm did not close in time").await;
        in_time(database_copies::stamp_last_changes(&store), "a chunk disk did not answer in time").await;
        in_time(store.close(), "the store did not close in time").await;
        served.and(s3_served).context("serve HTTP")?;
        if let Some(reason) = failure {
            return Err(anyhow!(reason));
        }
        info!("stopped");
        Ok(())
    }
}

#[cfg(test)]
impl Node {
    /// The parts that tests put a gateway of their own on.
    pub(crate) fn into_parts(self) -> (Arc<Services>, Handles) {
        (self.services, self.handles)
    }
}

/// Gives a part of the node its time to stop.
async fn in_time(stopping: impl Future, late: &str) {
    if timeout(STOP_WITHIN, stopping).await.is_err() {
        warn!("{late}");
    }
}

/// An open data directory.
struct Disk {
    store: Store,
    opened: StartupInfo,
    /// Members of the last time.
    remembered: Vec<Arc<Record>>,
    /// Bytes that this node offers.
    capacity: u64,
    /// Whether this node may found a cluster. Whoever has served before never does, even if the database is lost: its
    /// cluster, which knows where it lives, will contact it.
    is_new: bool,
}

impl Disk {
    /// Opens the data directory.
    ///
    /// # Errors
    /// It is in use or another node's, or the disk fails.
    async fn open(config: &Config, served_before: bool) -> Result<Self> {
        let settings = store::Config {
            data_dir: config.node.data_dir.clone(),
            chunk_dirs: config.node.chunk_dirs.clone(),
            min_free: config.storage.min_free,
            compresses: config.storage.compresses,
            capacity: config.node.capacity,
            repair_delay: config.timing.repair_delay,
            promise: config.timing.promise,
            node: config.node.id,
        };
        let (store, opened) = tokio::task::spawn_blocking(move || Store::open(settings))
            .await?
            .context("DATA_DIR: open the data directory")?;
        let of_disks = store.disks().default_capacity().await.context("measure the disk")?;
        let capacity = config.node.capacity.unwrap_or(of_disks);
        // Whoever starts the program asks it to join again.
        store.cluster().set_left(false).await.context("DATA_DIR: remove the file `left`")?;
        let remembered = store.cluster().load_peers().await.context("read the peer table")?;
        let is_new = remembered.is_empty() && !served_before;
        Ok(Self { store, opened, remembered, capacity, is_new })
    }
}

fn replica_config(config: &Config, disk: &Disk, founding: Bootstrap) -> Result<replica::Config> {
    let id = config.node.id;
    let ack_grace = config.timing.ack_grace;
    let council = council::Config {
        node: id,
        key: SigningKey::from_bytes(&disk.opened.identity).verifying_key().to_bytes(),
        zone: config.node.zone.clone(),
        capacity: disk.capacity,
        replication_factor: config.storage.replication_factor,
        forget_after: config.timing.forget_after,
        founding,
        fresh_database: DatabaseId(random()?),
        seed: random_u64()?,
    };
    Ok(replica::Config {
        council,
        catalog: kepler_catalog::Config {
            ack_grace,
            audit_rest: config.timing.scrub_interval,
            ..kepler_catalog::Config::new(id)
        },
        seed: random_u64()?,
        generation: random_u64()?,
    })
}

fn replicator_config(config: &Config) -> kepler_chunks::replicator::Config {
    let timing = &config.timing;
    kepler_chunks::replicator::Config {
        repair_delay: timing.repair_delay,
        handoff_grace: timing.handoff_grace,
        promise: timing.promise,
        gc_grace: GcGrace::new(timing.gc_grace),
        inventory_interval: timing.inventory_interval,
        scrub_interval: timing.scrub_interval,
        ..kepler_chunks::replicator::Config::new(config.node.id)
    }
}
