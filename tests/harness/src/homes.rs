//! Machines in separate homes, each behind a router of its own, joined by a bridge that stands for the internet.
//!
//! ```text
//! machine 0 ── router 0 ──┐
//! machine 1 ── router 1 ──┼── internet
//! machine 2 ── router 2 ──┘
//! ```
//!
//! Every part is a network namespace, and no route leads out of them. The test reaches each machine over a separate
//! control link, which no router filters or slows. All machines behind a NAT have the same private address, as in real
//! homes. Each home has a host name that follows its public address, like dynamic DNS.
//!
//! It needs root, `iproute2` and `nftables`. Everything is gone when [`Homes`] is dropped.

use std::ffi::OsStr;
use std::io::{BufRead as _, BufReader};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

use crate::cluster::{API_TOKEN, CLUSTER_KEY, Cluster};
use crate::network::{Claim, PLAIN_HTTP, run};
use crate::not_here;

/// The address of every machine behind a NAT.
pub const PRIVATE_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 2);

/// The address of its router.
const GATEWAY: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 1);

/// The default ports of a node: HTTP, gossip, transfer.
const PORTS: [u16; 3] = [3000, 4000, 5000];

/// Home *n* has the public addresses *n* + 1, then *n* + 11 and so on.
const MAX_HOMES: usize = 10;

/// What lies between a machine and the internet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Router {
    /// Nothing: the machine has a public address, like a rented server.
    None,
    /// The machine has a public address but accepts no incoming connections, as is usual with IPv6.
    Firewall,
    /// A NAT that forwards the default gossip and transfer ports.
    PortForwarding,
    /// A NAT that keeps port numbers, so that hole punching works.
    Nat,
    /// A NAT that picks a random port for each connection, which defeats hole punching.
    SymmetricNat,
    /// The router of the first home, in which this is a further machine. It does not loop its public address back.
    OfFirstHome,
}

impl Router {
    const fn translates(self) -> bool {
        !matches!(self, Self::None | Self::Firewall)
    }

    fn rules(self) -> String {
        let closed = "chain input { type filter hook input priority 0; iifname wan ct state new drop; }";
        let random = if self == Self::SymmetricNat { "fully-random" } else { "" };
        let [_, gossip, transfer] = PORTS;
        let forwarded = match self {
            Self::None | Self::OfFirstHome => return String::new(),
            Self::Firewall => return format!("table inet router {{\n{closed}\n}}\n"),
            Self::PortForwarding => format!(
                "iifname wan udp dport {gossip} dnat ip to {PRIVATE_ADDRESS}; \
                 iifname wan tcp dport {transfer} dnat ip to {PRIVATE_ADDRESS};"
            ),
            Self::Nat | Self::SymmetricNat => String::new(),
        };
        format!(
            "table inet router {{\n{closed}\n\
             chain upnp {{}}\n\
             chain prerouting {{ type nat hook prerouting priority -100; jump upnp; {forwarded} }}\n\
             chain postrouting {{ type nat hook postrouting priority 100; oifname wan masquerade {random}; }}\n}}\n"
        )
    }
}

#[derive(Debug)]
struct Home {
    router: Router,
    public: Ipv4Addr,
}

/// The homes and the internet between them.
#[derive(Debug)]
pub struct Homes {
    claim: Claim,
    homes: Vec<Home>,
    daemons: Vec<Child>,
    directory: TempDir,
}

impl Homes {
    /// Builds one home for each router.
    ///
    /// # Errors
    /// A command fails, or the test does not run as root.
    pub fn new(routers: &[Router]) -> Result<Self> {
        ensure!(routers.len() <= MAX_HOMES, "there is room for {MAX_HOMES} homes");
        let directory = TempDir::new()?;
        // From here on a failure drops it, which removes what has been made.
        let mut homes = Self { claim: Claim::new()?, homes: Vec::new(), daemons: Vec::new(), directory };
        run("ip", &["netns", "add", &homes.internet()], "")
            .with_context(|| not_here("network namespaces"))?;
        ip(&homes.internet(), "link add bridge type bridge stp_state 0\nlink set bridge up\n")?;
        routers.iter().try_for_each(|router| homes.build(*router))?;
        homes.publish_names()?;
        Ok(homes)
    }

    /// A cluster with one node in each home, on the default ports and not started yet. The first node announces its
    /// host name and is the seed of the others.
    pub async fn cluster(&self, environment: &[(&str, &str)]) -> Result<Cluster> {
        let common =
            [("CLUSTER_KEY", CLUSTER_KEY), ("API_TOKEN", API_TOKEN), ("BIND_ADDR", "0.0.0.0"), PLAIN_HTTP];
        let mut cluster = Cluster::start_with(0, &[&common, environment].concat()).await?;
        for home in 0..self.homes.len() {
            let node = cluster.prepare()?;
            node.relocate(self.launcher(home), self.control_address(home).into(), PORTS);
            match home {
                0 => node.set("ADVERTISE_ADDR", &Self::host_name(0)),
                _ => node.set("SEEDS", &format!("{}:{}", Self::host_name(0), PORTS[1])),
            }
        }
        Ok(cluster)
    }

    /// A program on a home's machine. The process that is spawned becomes that program.
    pub fn command(&self, home: usize, program: impl AsRef<OsStr>) -> Command {
        let launcher = self.launcher(home);
        let mut command = Command::new(&launcher[0]);
        command.args(&launcher[1..]).arg(program);
        command
    }

    /// The address at which the test reaches a home's machine. It never changes, and other homes cannot reach it.
    pub fn control_address(&self, home: usize) -> Ipv4Addr {
        self.claim.address(4 * home as u8 + 2)
    }

    /// The address that a home has on the internet now.
    pub fn public_address(&self, home: usize) -> Ipv4Addr {
        self.homes[home].public
    }

    /// The name that all machines resolve to a home's public address.
    pub fn host_name(home: usize) -> String {
        format!("home-{home}.test")
    }

    /// Gives these homes new public addresses, as their providers would.
    pub fn renumber(&mut self, homes: &[usize]) -> Result<()> {
        for home in homes {
            let old = self.homes[*home].public;
            let new =
                public_address(old.octets()[3].checked_add(MAX_HOMES as u8).context("no address is left")?);
            let lines = format!(
                "addr del {old}/24 dev wan\naddr add {new}/24 dev wan\nroute replace default dev wan\n"
            );
            ip(&self.edge(*home), &lines)?;
            self.homes[*home].public = new;
        }
        self.publish_names()
    }

    /// Limits what a home sends to so many Mbit/s, behind a queue of 100 ms.
    pub fn limit_uplink(&self, home: usize, megabits: u32) -> Result<()> {
        // Segments of one packet, as on a wire.
        let interface = if self.homes[home].router.translates() { "eth0" } else { "wan" };
        ip(&self.machine(home), &format!("link set {interface} gso_max_segs 1\n"))?;
        let line = format!("qdisc replace dev wan root tbf rate {megabits}mbit burst 32k latency 100ms\n");
        run("tc", &["-n", &self.edge(home), "-batch", "-"], &line).map(drop)
    }

    /// Limits what a home receives in the same way.
    pub fn limit_downlink(&self, home: usize, megabits: u32) -> Result<()> {
        let line =
            format!("qdisc replace dev port{home} root tbf rate {megabits}mbit burst 32k latency 100ms\n");
        run("tc", &["-n", &self.internet(), "-batch", "-"], &line).map(drop)
    }

    /// Bytes that a home has sent to the internet, headers included.
    pub fn uplink_bytes(&self, home: usize) -> Result<u64> {
        let json = run("ip", &["-n", &self.edge(home), "-s", "-j", "link", "show", "wan"], "")?;
        let links: serde_json::Value = serde_json::from_str(&json)?;
        links[0]["stats64"]["tx"]["bytes"].as_u64().context("ip shows no counter of bytes")
    }

    /// Delays a home's packets in each direction; once per home. The round trip between two delayed homes is four times
    /// `one_way`. It uses `vde_switch` and `wirefilter`, because not every kernel has netem.
    pub fn delay(&mut self, home: usize, one_way: Duration) -> Result<()> {
        crate::programs::demand_device("/dev/net/tun")?;
        let internet = self.internet();
        let (near, far, switch) =
            (format!("near{home}"), format!("far{home}"), self.file(&format!("vde{home}")));
        let lines = format!(
            "link add line{home} type bridge stp_state 0\nlink set line{home} up\n\
             link set port{home} master line{home}\n\
             tuntap add {near} mode tap\nlink set {near} master line{home} up txqueuelen 5000\n\
             tuntap add {far} mode tap\nlink set {far} master bridge up txqueuelen 5000\n"
        );
        ip(&internet, &lines)?;
        let socket = switch.display().to_string();
        self.spawn(&internet, "vde_switch", &["--hub", "--tap", &near, "--sock", &socket])?;
        let started = Instant::now();
        while !switch.join("ctl").exists() {
            ensure!(started.elapsed() < crate::waits::PATIENCE, "vde_switch did not start");
            std::thread::sleep(Duration::from_millis(20));
        }
        let (plugs, delay) = (format!("{socket}:tap://{far}"), one_way.as_millis().to_string());
        self.spawn(&internet, "wirefilter", &["-v", &plugs, "-d", &delay]).map(drop)
    }

    /// Lets the router of a home behind a NAT forward ports on request, with the `quirks` that `upnp_router.py` lists.
    pub fn offer_upnp(&mut self, home: usize, quirks: &[&str]) -> Result<()> {
        let gateway = GATEWAY.to_string();
        let mut arguments = vec!["-c", include_str!("../servers/upnp_router.py"), &gateway];
        arguments.extend(quirks);
        let output = self.spawn(&self.edge(home), "python3", &arguments)?.stdout.take();
        let said = BufReader::new(output.context("a pipe was asked for")?).lines().next().transpose()?;
        ensure!(said.as_deref() == Some("ready"), "the router's UPnP service did not start");
        Ok(())
    }

    /// The ports that a home's router forwards on request, such as `tcp dport 5000`, sorted.
    pub fn forwarded_by_upnp(&self, home: usize) -> Result<Vec<String>> {
        let rules =
            run("ip", &["netns", "exec", &self.edge(home), "nft", "list chain inet router upnp"], "")?;
        let port = |rule: &str| Some(rule.split_once("\"wan\" ")?.1.split_once(" dnat")?.0.to_owned());
        let mut ports: Vec<String> = rules.lines().filter_map(port).collect();
        ports.sort();
        Ok(ports)
    }

    fn build(&mut self, router: Router) -> Result<()> {
        let home = self.homes.len();
        let public = public_address(home as u8 + 1);
        self.homes.push(Home { router, public });
        let (machine, edge) = (self.machine(home), self.edge(home));
        run("ip", &["netns", "add", &machine], "")?;
        self.link_control(home)?;
        if router == Router::OfFirstHome {
            return self.plug_in(
                home,
                &self.edge(0),
                Ipv4Addr::from_bits(PRIVATE_ADDRESS.to_bits() + home as u32),
            );
        }
        if router.translates() {
            run("ip", &["netns", "add", &edge], "")?;
            let lines = format!(
                "link set lo up\nlink add lan type bridge stp_state 0 mcast_snooping 0\n\
                 addr add {GATEWAY}/24 dev lan\nlink set lan up\n"
            );
            ip(&edge, &lines)?;
            run("ip", &["netns", "exec", &edge, "tee", "/proc/sys/net/ipv4/ip_forward"], "1")?;
            self.plug_in(home, &edge, PRIVATE_ADDRESS)?;
        }
        let lines = format!(
            "link add port{home} type veth peer name wan netns {edge}\nlink set port{home} master bridge up\n"
        );
        ip(&self.internet(), &lines)?;
        ip(&edge, &format!("addr add {public}/24 dev wan\nlink set wan up\nroute add default dev wan\n"))?;
        run("ip", &["netns", "exec", &edge, "nft", "-f", "-"], &router.rules()).map(drop)
    }

    /// Connects a machine to the network behind a router.
    fn plug_in(&self, home: usize, router: &str, address: Ipv4Addr) -> Result<()> {
        let machine = self.machine(home);
        ip(
            router,
            &format!(
                "link add lan{home} type veth peer name eth0 netns {machine}\nlink set lan{home} master lan up\n"
            ),
        )?;
        ip(
            &machine,
            &format!("addr add {address}/24 dev eth0\nlink set eth0 up\nroute add default via {GATEWAY}\n"),
        )
    }

    fn link_control(&self, home: usize) -> Result<()> {
        let machine = self.machine(home);
        let (link, ours) = (self.control_link(home), self.claim.address(4 * home as u8 + 1));
        let lines = format!(
            "link add {link} type veth peer name control netns {machine}\n\
             addr add {ours}/30 dev {link}\nlink set {link} up\n"
        );
        run("ip", &["-batch", "-"], &lines)?;
        let theirs = self.control_address(home);
        ip(&machine, &format!("link set lo up\naddr add {theirs}/30 dev control\nlink set control up\n"))
    }

    /// Makes all names fail to resolve, until [`Homes::publish_names`].
    pub fn withdraw_names(&self) -> Result<()> {
        Ok(std::fs::write(self.file("hosts"), "127.0.0.1 localhost\n")?)
    }

    /// Makes the router of a home behind a NAT drop what comes in for these ports, such as `tcp dport 5000`, and no others.
    pub fn stop_forwarding(&self, home: usize, ports: &[&str]) -> Result<()> {
        let rules: String = ports.iter().map(|port| format!("iifname wan {port} drop; ")).collect();
        let table = format!(
            "table inet stale\nflush table inet stale\n\
             table inet stale {{\nchain forward {{ type filter hook forward priority 0; {rules}}}\n}}\n"
        );
        run("ip", &["netns", "exec", &self.edge(home), "nft", "-f", "-"], &table).map(drop)
    }

    /// Rewrites the hosts file in place: it is mounted on every machine.
    pub fn publish_names(&self) -> Result<()> {
        let entry = |(number, home): (usize, &Home)| format!("{} {}\n", home.public, Self::host_name(number));
        let names: String = self.homes.iter().enumerate().map(entry).collect();
        Ok(std::fs::write(self.file("hosts"), format!("127.0.0.1 localhost\n{names}"))?)
    }

    /// The command line that runs the program after it on a home's machine.
    fn launcher(&self, home: usize) -> Vec<String> {
        // `ip netns exec` gives the program its own mount namespace. Without a name server, other names fail at once.
        let script = r#"mount --bind /dev/null /etc/resolv.conf 2>/dev/null; mount --bind "$0" /etc/hosts && exec "$@""#;
        let (machine, hosts) = (self.machine(home), self.file("hosts").display().to_string());
        ["ip", "netns", "exec", &machine, "sh", "-c", script, &hosts].map(str::to_owned).into()
    }

    /// Starts a daemon in a namespace. Its standard input stays open, since the vde programs end with it.
    fn spawn(&mut self, namespace: &str, program: &str, arguments: &[&str]) -> Result<&mut Child> {
        crate::programs::demand(program)?;
        let mut command = Command::new("ip");
        command.args(["netns", "exec", namespace, program]).args(arguments);
        self.daemons
            .push(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?);
        Ok(self.daemons.last_mut().expect("just pushed"))
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn internet(&self) -> String {
        format!("{}-internet", self.claim.tag)
    }

    fn machine(&self, home: usize) -> String {
        format!("{}-machine{home}", self.claim.tag)
    }

    /// The namespace that has a home's public address.
    fn edge(&self, home: usize) -> String {
        if self.homes[home].router.translates() {
            format!("{}-router{home}", self.claim.tag)
        } else {
            self.machine(home)
        }
    }

    fn control_link(&self, home: usize) -> String {
        format!("{}h{home}", self.claim.link)
    }
}

impl Drop for Homes {
    fn drop(&mut self) {
        for daemon in &mut self.daemons {
            let _ = daemon.kill();
            let _ = daemon.wait();
        }
        for home in 0..self.homes.len() {
            let _ = run("ip", &["link", "del", &self.control_link(home)], "");
            let _ = run("ip", &["netns", "del", &self.machine(home)], "");
            let _ = run("ip", &["netns", "del", &self.edge(home)], "");
        }
        let _ = run("ip", &["netns", "del", &self.internet()], "");
    }
}

/// An address of the internet here. UPnP clients refuse the ranges that are set aside for tests, so it is from one that
/// has been retired (RFC 7526).
const fn public_address(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 88, 99, last)
}

fn ip(namespace: &str, lines: &str) -> Result<()> {
    run("ip", &["-n", namespace, "-batch", "-"], lines).map(drop)
}
