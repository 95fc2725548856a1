//! Collects the facts for `kepler doctor`: what the cluster reports, and what this machine finds at each member's ports.

use std::net::Ipv4Addr;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use futures::StreamExt as _;
use kepler_protocol::api::endpoint::{GetAddress, GetCluster, GetHttps, GetRedundancy, GetStatus};
use kepler_protocol::api::{
    AddressInfo, Advice, Cluster, Health, HttpsStatus, MachineState, MemberInfo, NodeStatus, SettingsSource,
    Status, Summary,
};
use kepler_protocol::invitation::is_private;
use kepler_protocol::node_id::NodeId;
use kepler_protocol::time::UnixMillis;
use kepler_requests::{Client, ErrorExt as _, Failure, address, peer_certificate, resolve_local_name};
use kepler_terminal::output::Output;

use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::command::caller::reads_everything;
use crate::command::health::{explain_silence, fetch_health, fetch_settings_source};

/// How long a port may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member may take to report. It asks all the others first.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);
/// How many members are probed at once.
const CONCURRENCY: usize = 8;
/// How often the local name is asked for. Together, the lookups outlast its move to another machine.
const NAME_LOOKUPS: usize = 3;

/// Everything that the checks look at.
pub struct Survey {
    /// The node that was asked.
    pub asked: NodeId,
    /// This machine's clock.
    pub now: UnixMillis,
    /// The cluster's health according to the node that was asked.
    pub health: Health,
    /// The members that have neither left nor been forgotten.
    pub members: Vec<Member>,
    /// The expiry of the certificate at each https address: those given, which may be proxies, and the members'.
    pub certificates: Vec<(String, UnixMillis)>,
    /// Automatic https, or why the request failed. It looks off to a key that is no admin.
    pub https: Result<HttpsStatus, String>,
    /// Whether the key sees the disks and their usage.
    pub shows_usage: bool,
    /// Settings that suit the machines better, the best first, or why the request failed.
    pub advice: Result<Vec<Advice>, String>,
    /// The previous address of the node that was asked, if it has heard from no member since that changed.
    pub moved_from: Option<Ipv4Addr>,
    /// With `moved_from`: where the settings of that node are changed.
    pub settings_source: Option<SettingsSource>,
    /// The cluster's local name, if it has one and this machine gets no answer for it.
    pub unanswered_name: Option<String>,
}

/// A member, as seen from this machine.
pub struct Member {
    pub info: MemberInfo,
    /// The settings of its TCP ports that refuse this machine, with their numbers.
    pub closed_ports: Vec<(&'static str, u16)>,
    pub answer: Answer,
    /// What this machine finds at its transfer port. It is tried for a silent member with a public address. While several
    /// members are silent, it is also tried for the running ones with a private address, which may be in this home.
    pub reach: Option<Reach>,
}

impl Member {
    pub const fn has_hung_disk(&self) -> bool {
        matches!(self.answer, Answer::HungDisk)
    }

    pub const fn is_too_old(&self) -> bool {
        matches!(self.answer, Answer::TooOld)
    }

    /// Whether the network is not to blame for its silence.
    pub const fn is_excused(&self) -> bool {
        self.has_hung_disk() || self.is_too_old()
    }
}

/// How far a connection gets.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// The host name does not resolve.
    NoAddress,
    Closed,
    Open,
}

/// What came back from a member's own HTTP port.
pub enum Answer {
    Report(Box<Report>),
    /// It refuses the token that the node asked accepts.
    Unauthorized,
    /// It was not asked, because it says that its disk does not answer.
    HungDisk,
    /// It was not asked, because its release is too old to work with the others.
    TooOld,
    /// It could not be asked, for this reason.
    None(String),
}

/// A member's own view.
pub struct Report {
    pub status: NodeStatus,
    pub cluster: Cluster,
    pub health: Health,
}

/// Asks the cluster, then each member.
///
/// # Errors
/// The node that is asked first fails.
pub async fn take(client: &Client, output: &Output) -> Result<Survey> {
    let Report { cluster, health, status } = report(client).await?;
    let now = SystemTime::now().into();
    let summary = explain_silence(client, &cluster, &health).await;
    let https = match client.call(GetHttps).send().await {
        // The key is no admin.
        Err(error) if matches!(error.status(), Some(401 | 403)) => Ok(HttpsStatus::default()),
        answer => answer.map_err(|error| format!("{error:#}")),
    };
    let has_https = client.may_have_automatic_https().await;
    // Gossip goes on listing a forgotten member as dead, while health no longer asks it.
    let is_asked = |member: &MemberInfo| health.nodes.iter().any(|node| node.node == member.id);
    let infos: Vec<_> =
        cluster.members.into_iter().filter(|it| it.status != Status::Left && is_asked(it)).collect();
    let bar = output.counter("members");
    bar.set_length(infos.len() as u64);
    let are_several_silent = health.nodes.iter().filter(|node| !node.answered).count() > 1;
    let examine = async |info: MemberInfo| {
        if let Some(answer) = summary.as_ref().and_then(|summary| known_answer(summary, info.id)) {
            return Member { info, closed_ports: Vec::new(), answer, reach: None };
        }
        let is_silent = health.nodes.iter().any(|node| node.node == info.id && !node.answered);
        let is_tried = if is_public(&info) { is_silent } else { !is_silent && are_several_silent };
        let reach = async { if is_tried { Some(reach(&info).await) } else { None } };
        let (member, reach) = futures::join!(probe(client, has_https, status.id, info.clone()), reach);
        Member { reach, ..member }
    };
    let probes = futures::stream::iter(infos).map(examine).buffered(CONCURRENCY);
    let members: Vec<Member> = probes.inspect(|_| bar.inc(1)).collect().await;
    bar.finish_and_clear();

    let given = client.nodes.addresses().into_iter();
    let mut urls: Vec<String> = given.filter(|url| url.starts_with("https:")).collect();
    let probed = members.iter().filter(|member| obstacle(client, has_https, &member.info).is_none());
    urls.extend(probed.map(|member| https_url(&member.info)));
    urls.sort();
    urls.dedup();
    let expiries =
        futures::stream::iter(urls).map(async |url| certificate_expiry(&url).await.map(|at| (url, at)));
    let certificates = expiries.buffered(CONCURRENCY).filter_map(std::future::ready).collect().await;
    let shows_usage = reads_everything(client).await;
    let advice = match client.call(GetRedundancy::default()).send().await {
        Ok(status) => Ok(status.advice.into_iter().chain(status.fit_advice).collect()),
        Err(error) => Err(format!("{error:#}")),
    };
    // This only explains. Without an answer, silent members are reported all the same.
    let home = client.call(GetAddress).send().await.unwrap_or_default();
    let settings_source = if home.moved_from.is_some() { fetch_settings_source(client).await } else { None };
    Ok(Survey {
        settings_source,
        moved_from: home.moved_from,
        unanswered_name: unanswered_name(client, &home).await,
        advice,
        asked: status.id,
        now,
        health,
        members,
        certificates,
        https,
        shows_usage,
    })
}

/// Why an unfit machine need not be asked. The others are cut off, and their remedy is about the network.
fn known_answer(summary: &Summary, id: NodeId) -> Option<Answer> {
    summary.machines.iter().find(|machine| machine.id == id && machine.state == MachineState::Unfit)?;
    let mut remedies =
        summary.remedies.iter().filter(|remedy| remedy.subject.as_deref() == Some(id.as_str()));
    remedies.find_map(|remedy| match remedy.action.as_str() {
        "restart-machine" => Some(Answer::HungDisk),
        "upgrade-machine" => Some(Answer::TooOld),
        _ => None,
    })
}

async fn unanswered_name(client: &Client, home: &AddressInfo) -> Option<String> {
    if home.local_url.is_none() || !address::is_private(&client.nodes.address()) {
        return None;
    }
    let name = home.cluster_id?.local_name();
    for _ in 0..NAME_LOOKUPS {
        if resolve_local_name(&name).await.is_some() {
            return None;
        }
    }
    Some(name)
}

async fn report(client: &Client) -> Result<Report> {
    let (status, cluster, health) = futures::try_join!(
        client.call(GetStatus).send(),
        client.call(GetCluster).send(),
        fetch_health(client)
    )?;
    Ok(Report { status, cluster, health })
}

/// Why a member's address would not lead to its gateway, but nowhere or to another machine.
fn obstacle(client: &Client, has_https: bool, member: &MemberInfo) -> Option<&'static str> {
    if member.http_port == 0 {
        Some("its HTTP port serves only its own machine")
    } else if has_https && (is_public(member) || client.nodes.any_https()) {
        Some("from here it is reached only by the name of the cluster's certificate")
    } else if !member.relays.is_empty() {
        Some("it is behind a NAT")
    } else if !client.nodes.is_local()
        && member.addr.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
    {
        Some("it listens on the loopback address of another machine")
    } else {
        None
    }
}

/// `asked` is the member that `client` talks to.
async fn probe(client: &Client, has_https: bool, asked: NodeId, info: MemberInfo) -> Member {
    if let Some(why) = obstacle(client, has_https, &info) {
        let own = if info.id == asked { report(client).await.ok() } else { None };
        let answer = own.map_or_else(|| Answer::None(why.to_owned()), |own| Answer::Report(Box::new(own)));
        return Member { info, closed_ports: Vec::new(), answer, reach: None };
    }
    let mut closed_ports = Vec::new();
    for (setting, port) in [("HTTP_PORT", info.http_port), ("TRANSFER_PORT", info.transfer_port)] {
        if !matches!(
            timeout(CONNECT_TIMEOUT, TcpStream::connect((info.addr.as_str(), port))).await,
            Ok(Ok(_))
        ) {
            closed_ports.push((setting, port));
        }
    }
    let ask = async { report(&client.at(&info.addr, info.http_port)?).await };
    let answer = match timeout(REPORT_TIMEOUT, ask).await {
        Ok(Ok(report)) if report.status.id == info.id => Answer::Report(Box::new(report)),
        Ok(Ok(report)) => Answer::None(format!("{} answers at its address", report.status.id)),
        Ok(Err(error)) if error.status() == Some(401) => Answer::Unauthorized,
        Ok(Err(error)) => match error.failure() {
            Some(Failure::Unreachable { reason, .. } | Failure::Insecure { reason, .. }) => {
                Answer::None(reason.clone())
            }
            _ => Answer::None(format!("{error:#}")),
        },
        Err(_) => Answer::None("it did not answer in time".to_owned()),
    };
    Member { info, closed_ports, answer, reach: None }
}

/// Whether it announces an address that the internet can reach.
pub fn is_public(member: &MemberInfo) -> bool {
    member.addr.parse().is_ok_and(|ip| !is_private(ip))
}

async fn reach(member: &MemberInfo) -> Reach {
    let place = (member.host.as_ref().unwrap_or(&member.addr).as_str(), member.transfer_port);
    let Ok(Ok(addresses)) = timeout(CONNECT_TIMEOUT, tokio::net::lookup_host(place)).await else {
        return Reach::NoAddress;
    };
    match timeout(CONNECT_TIMEOUT, TcpStream::connect(&addresses.collect::<Vec<_>>()[..])).await {
        Ok(Ok(_)) => Reach::Open,
        _ => Reach::Closed,
    }
}

fn https_url(MemberInfo { addr, http_port, .. }: &MemberInfo) -> String {
    if addr.contains(':') {
        format!("https://[{addr}]:{http_port}")
    } else {
        format!("https://{addr}:{http_port}")
    }
}

/// When the certificate at `url` expires; `None` if nothing speaks https there.
async fn certificate_expiry(url: &str) -> Option<UnixMillis> {
    let der = peer_certificate(url, CONNECT_TIMEOUT).await?;
    let (_, certificate) = x509_parser::parse_x509_certificate(&der).ok()?;
    Some(UnixMillis(u64::try_from(certificate.validity().not_after.timestamp()).unwrap_or(0) * 1000))
}
