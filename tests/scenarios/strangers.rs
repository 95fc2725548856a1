//! Processes with the cluster's key that were never admitted: they say that they are alive, take every chunk, keep none.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use kepler_members::swim::{self, SigningKey};
use kepler_members::wire::seal::KeyRing;
use kepler_net::gossip;
use kepler_net::swarm::{self, ChunkSink, ChunkStore, Inbound, Limits, Refusal, Service};
use kepler_protocol::chunk::{Chunk, ChunkId};
use kepler_protocol::node_id::NodeId;
use kepler_protocol::version::Dot;
use kepler_protocol::view::{Metadata, View};
use kepler_protocol::{api, level};
use kepler_tests::cluster::{CLUSTER_KEY, Cluster, random_bytes};
use kepler_tests::waits::eventually;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

/// Larger than what is kept in a database.
const SIZE: usize = 100_000;

/// As much as the members offer (`CAPACITY`).
const CAPACITY: u64 = 100_000_000_000;

/// Acknowledges everything and has nothing.
struct Hollow;

#[async_trait]
impl ChunkStore for Hollow {
    async fn receive(&self, _: ChunkId, _: u64) -> Result<Box<dyn ChunkSink>, Refusal> {
        Ok(Box::new(Self))
    }

    async fn adopt(&self, _: ChunkId, _: Vec<Dot>) -> Result<bool, Refusal> {
        Ok(true)
    }

    async fn read(&self, _: ChunkId) -> Result<Option<Chunk>, Refusal> {
        Ok(None)
    }

    async fn held(&self, ids: Vec<ChunkId>) -> Result<Vec<bool>, Refusal> {
        Ok(vec![true; ids.len()])
    }
}

#[async_trait]
impl ChunkSink for Hollow {
    async fn write(&mut self, _: Bytes) -> Result<(), Refusal> {
        Ok(())
    }

    async fn finish(self: Box<Self>, _: Vec<Dot>) -> Result<(), Refusal> {
        Ok(())
    }
}

fn from_hex(text: &str) -> Result<[u8; 32]> {
    let mut key = [0; 32];
    for (byte, digits) in key.iter_mut().zip(text.as_bytes().chunks(2)) {
        *byte = u8::from_str_radix(std::str::from_utf8(digits)?, 16)?;
    }
    Ok(key)
}

/// Gossips like a member that is ready, and is none.
pub struct Stranger {
    id: NodeId,
    gossip: gossip::Handle,
    swarm: swarm::Handle,
    tasks: [JoinHandle<()>; 3],
}

impl Stranger {
    /// A stranger at this address that knows the key and one member.
    pub async fn start(number: u8, at: Ipv4Addr, seed: SocketAddr) -> Result<Self> {
        let identity = SigningKey::from_bytes(&[number.wrapping_add(1); 32]);
        Self::start_as(format!("stranger-{number}").parse()?, identity, level::CURRENT, at, seed).await
    }

    /// One that says it is this node, and understands this much.
    async fn start_as(
        id: NodeId,
        identity: SigningKey,
        level: level::Level,
        at: Ipv4Addr,
        seed: SocketAddr,
    ) -> Result<Self> {
        let bind = SocketAddr::new(IpAddr::V4(at), 0);
        let key = from_hex(CLUSTER_KEY)?;
        let (seen, view) = watch::channel(Arc::new(View::new(1, [])));
        let config = swarm::Config {
            node: id,
            identity: identity.to_bytes(),
            cluster_keys: vec![key],
            joins: None,
            use_relay: Default::default(),
            listen: bind,
            limits: Limits::default(),
        };
        let (swarm, inbound, addr) = swarm::start(config, view, Arc::new(Hollow))?;
        let metadata = Metadata {
            key: identity.verifying_key().to_bytes(),
            addr: addr.ip(),
            gossip_port: 0,
            transfer_port: addr.port(),
            http_port: 1,
            zone: None,
            clock_unset: None,
            capacity: CAPACITY,
            version: "0.1.0".into(),
            level,
            host: None,
            relays: Vec::new(),
            local: None,
        };
        let swim = swim::Config {
            id,
            identity,
            metadata,
            keys: KeyRing::new(&[key]).ok().context("one key")?,
            epoch: 2,
            period: Duration::from_millis(500),
            seeds: vec![seed],
            peers: Vec::new(),
            constants: None,
        };
        let (gossip, events) = gossip::start(gossip::Config { swim, bind, cluster: None, seed: 1 })?;
        gossip.set_ready(true).await?;
        let tasks = [
            tokio::spawn(follow(gossip.view(), seen)),
            tokio::spawn(speak(events, gossip.clone(), swarm.clone())),
            tokio::spawn(answer(inbound, gossip.clone())),
        ];
        Ok(Self { id, gossip, swarm, tasks })
    }

    pub async fn end(self) {
        let _ = self.gossip.announce_dead(None).await;
        self.tasks.iter().for_each(JoinHandle::abort);
        self.swarm.shutdown().await;
    }
}

async fn follow(mut from: watch::Receiver<Arc<View>>, to: watch::Sender<Arc<View>>) {
    while from.changed().await.is_ok() {
        to.send_replace(from.borrow_and_update().clone());
    }
}

async fn speak(mut events: gossip::Inbox, gossip: gossip::Handle, swarm: swarm::Handle) {
    let within = Duration::from_secs(2);
    while let Some(event) = events.recv().await {
        match event {
            gossip::Event::Swim(swim::Event::PushPull { to }) => {
                let Ok(payload) = gossip.payload().await else { return };
                if let Ok(answer) = swarm.call(to, Service::Gossip, payload.into(), within).await {
                    let _ = gossip.push_pull_answer(&answer).await;
                }
            }
            gossip::Event::Swim(swim::Event::StreamProbe { target, token }) => {
                let _ = gossip.stream_probed(token, swarm.ping(target, within).await).await;
            }
            _ => {}
        }
    }
}

async fn answer(mut inbound: mpsc::Receiver<Inbound>, gossip: gossip::Handle) {
    while let Some(call) = inbound.recv().await {
        if call.service == Service::Gossip
            && let Ok(Some(answer)) = gossip.push_pull(&call.body).await
        {
            call.reply.send(answer.into());
        }
    }
}

#[tokio::test]
async fn strangers_that_say_they_are_alive_own_nothing_and_acknowledge_nothing() -> Result<()> {
    let environment = [("CLUSTER_KEY", CLUSTER_KEY), ("CAPACITY", "100GB")];
    let mut cluster = Cluster::start_with(3, &environment).await?;
    let seed = SocketAddr::from(([127, 0, 0, 1], cluster.nodes[0].ports[1]));
    let mut strangers = Vec::new();
    for number in 0..3 {
        strangers.push(Stranger::start(number, Ipv4Addr::LOCALHOST, seed).await?);
    }
    eventually("every member has heard of every stranger", async || {
        for (node, stranger) in cluster.nodes.iter().flat_map(|n| strangers.iter().map(move |s| (n, s))) {
            if node.sees(stranger.id.as_str()).await.is_none() {
                return false;
            }
        }
        true
    })
    .await
    .inspect_err(|_| cluster.print_logs())?;

    // A member that is admitted beside them counts as soon as it is.
    cluster.add()?;
    cluster.settle().await?;

    let count = 40;
    let (mut by_strangers, mut refused) = (Vec::new(), Vec::new());
    for i in 0..count {
        let name = format!("kept/{i}");
        let durability = if i % 2 == 0 { "quorum" } else { "all" };
        let answer = cluster.nodes[i % 4]
            .try_put(&name, &format!("?durability={durability}"), random_bytes(i as u64, SIZE))
            .await?;
        if !answer.status().is_success() {
            refused.push(format!("{name}: {} {}", answer.status(), answer.text().await?));
            continue;
        }
        let receipt: kepler_protocol::api::Receipt = serde_json::from_slice(&answer.bytes().await?)?;
        let strange = |node: &&NodeId| node.as_str().starts_with("stranger");
        by_strangers
            .extend(receipt.replicas.nodes.iter().find(strange).map(|node| format!("{name} by {node}")));
    }
    for stranger in strangers {
        stranger.end().await;
    }
    let mut gone = Vec::new();
    for i in 0..count {
        let name = format!("kept/{i}");
        let was_refused = refused.iter().any(|refused| refused.starts_with(&format!("{name}:")));
        for node in cluster.nodes.iter().filter(|_| !was_refused) {
            match node.get(&name).await {
                Ok(body) => ensure!(body == random_bytes(i as u64, SIZE), "{name} through {}", node.id),
                Err(error) => gone.push(format!("{error:#}")),
            }
        }
    }
    ensure!(
        gone.is_empty() && by_strangers.is_empty() && refused.is_empty(),
        "{} reads of {count} acknowledged files failed, such as {:?}; {} were acknowledged by strangers, such as {:?}; \
         {} were refused, such as {:?}",
        gone.len(),
        gone.first(),
        by_strangers.len(),
        by_strangers.first(),
        refused.len(),
        refused.first()
    );
    println!(
        "3 strangers beside 3 and then 4 members: {count} files acknowledged by members alone, all read back"
    );
    Ok(())
}

#[tokio::test]
async fn a_member_with_an_old_release_is_fenced_and_named_and_the_others_go_on() -> Result<()> {
    let mut cluster = Cluster::start_with(3, &[("CLUSTER_KEY", CLUSTER_KEY)]).await?;
    let seed = SocketAddr::from(([127, 0, 0, 1], cluster.nodes[0].ports[1]));
    cluster.nodes[2].terminate().await?;
    let key = SigningKey::from_bytes(&from_hex(&std::fs::read_to_string(
        cluster.nodes[2].data.join("identity.key"),
    )?)?);
    let id: NodeId = cluster.nodes[2].id.parse()?;
    let old = Stranger::start_as(id, key, level::OLDEST_PEER - 1, Ipv4Addr::LOCALHOST, seed).await?;

    for node in &cluster.nodes[..2] {
        eventually("health names it", async || {
            let health: Result<api::Health> = node.json("/v1/health").await;
            let names_it =
                |problem: &api::HealthProblem| problem.node == Some(id) && problem.text.contains("too old");
            health.is_ok_and(|health| health.problems.iter().any(names_it))
        })
        .await?;
        ensure!(!old.swarm.ping(node.id.parse()?, Duration::from_secs(2)).await, "it has a connection");
    }
    cluster.nodes[0].put("f", random_bytes(1, SIZE)).await?;
    old.end().await;

    cluster.nodes[2].start()?;
    cluster.settle().await?;
    ensure!(cluster.nodes[2].get("f").await? == random_bytes(1, SIZE));
    Ok(())
}
