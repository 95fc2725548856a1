//! A network of namespaces on this machine whose links can be cut, one way and by protocol.
//!
//! Each host is a network namespace with one address; a bridge in a namespace of its own joins
//! them with the machine that runs the test, which is never cut off. Faults are `nft` rules on
//! what a host hears, so every directed graph of who hears whom can be had. It needs root,
//! `iproute2` and `nftables` (`tests/tools/install`).
//!
//! Everything is gone when the [`Network`] is dropped; what a killed test left is removed by the
//! next one.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;

use crate::not_here;

/// The names of all namespaces begin with this, and go on with the process id.
const PREFIX: &str = "kepler-";

/// The setting that lets tests use plain HTTP. To a node, the addresses of these networks are public.
pub(crate) const PLAIN_HTTP: (&str, &str) = ("PLAIN_HTTP_NETWORKS", "198.18.0.0/15");

/// What a cut stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Traffic {
    All,
    /// Gossip.
    Udp,
    /// Transfers and stream probes.
    Tcp,
}

/// What is wrong with the network now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Faults {
    /// (from, to, what): `to` does not hear this of `from`.
    cuts: BTreeSet<(usize, usize, Traffic)>,
    /// Percent of the datagrams between hosts that are lost.
    loss: u8,
}

/// Names and addresses that nothing else on this machine uses.
#[derive(Debug)]
pub(crate) struct Claim {
    /// The beginning of the names of namespaces.
    pub tag: String,
    /// The name, or its beginning, of links in the test's own namespace.
    pub link: String,
    /// The second and third byte of a subnet of 198.18.0.0/15, which is set aside for tests.
    subnet: (u8, u8),
}

impl Claim {
    pub fn new() -> Result<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        remove_left_over()?;
        let process = std::process::id();
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let subnet = (0..512)
            .map(|i| (process.wrapping_mul(7) + number + i) % 512)
            .map(|n| (18 + (n >> 8) as u8, (n & 255) as u8))
            .find(|(b, c)| {
                let range = format!("198.{b}.{c}.0/24");
                run("ip", &["-4", "addr", "show", "to", &range], "").is_ok_and(|out| out.is_empty())
            })
            .context("no free subnet in 198.18.0.0/15")?;
        Ok(Self { tag: format!("{PREFIX}{process}-{number}"), link: format!("kf{process}n{number}"), subnet })
    }

    pub const fn address(&self, last: u8) -> Ipv4Addr {
        Ipv4Addr::new(198, self.subnet.0, self.subnet.1, last)
    }
}

/// Hosts on one bridge.
#[derive(Debug)]
pub struct Network {
    claim: Claim,
    hosts: usize,
    faults: Mutex<Faults>,
}

impl Network {
    /// Lays a network of `hosts` hosts, all of whom hear each other.
    ///
    /// # Errors
    /// A command fails, or the test does not run as root.
    pub fn new(hosts: usize) -> Result<Self> {
        // From here on a failure drops it, which removes what has been made.
        let mut network = Self { claim: Claim::new()?, hosts: 0, faults: Mutex::default() };
        let hub = network.hub();
        run("ip", &["netns", "add", &hub], "").with_context(|| not_here("network namespaces"))?;
        run(
            "ip",
            &["-n", &hub, "-batch", "-"],
            "link add bridge type bridge stp_state 0\nlink set bridge up\n",
        )?;
        let (uplink, outside) = (&network.claim.link, network.outside());
        let lines = format!(
            "link add {uplink} type veth peer name uplink netns {hub}\n\
             addr add {outside}/24 dev {uplink}\n\
             link set {uplink} up\n"
        );
        run("ip", &["-batch", "-"], &lines)?;
        run("ip", &["-n", &hub, "-batch", "-"], "link set uplink master bridge up\n")?;
        for _ in 0..hosts {
            network.add_host()?;
        }
        Ok(network)
    }

    /// Adds a host; its number.
    pub fn add_host(&mut self) -> Result<usize> {
        let host = self.hosts;
        ensure!(host < 200, "a network has room for 200 hosts");
        let (hub, namespace) = (self.hub(), self.namespace(host));
        run("ip", &["netns", "add", &namespace], "")?;
        self.hosts += 1;
        let lines = format!(
            "link add port{host} type veth peer name eth0 netns {namespace}\n\
             link set port{host} master bridge up\n"
        );
        run("ip", &["-n", &hub, "-batch", "-"], &lines)?;
        let address = self.address(host);
        let lines = format!("link set lo up\naddr add {address}/24 dev eth0\nlink set eth0 up\n");
        run("ip", &["-n", &namespace, "-batch", "-"], &lines)?;
        let faults = self.faults.lock().clone();
        self.impose(host, &faults)?;
        Ok(host)
    }

    pub const fn hosts(&self) -> usize {
        self.hosts
    }

    pub const fn address(&self, host: usize) -> Ipv4Addr {
        self.claim.address(host as u8 + 1)
    }

    /// The address of the machine that runs the test, which every host reaches.
    pub const fn outside(&self) -> Ipv4Addr {
        self.claim.address(254)
    }

    /// The namespace of a host, for `ip netns exec`.
    pub fn namespace(&self, host: usize) -> String {
        format!("{}-{host}", self.claim.tag)
    }

    /// `to` no longer hears `from`.
    pub fn cut(&self, from: usize, to: usize, what: Traffic) -> Result<()> {
        self.change(|faults| {
            faults.cuts.insert((from, to, what));
        })
    }

    /// Neither of the two hears the other.
    pub fn cut_both(&self, one: usize, other: usize, what: Traffic) -> Result<()> {
        self.change(|faults| faults.cuts.extend([(one, other, what), (other, one, what)]))
    }

    /// `to` hears `from` again.
    pub fn mend(&self, from: usize, to: usize) -> Result<()> {
        self.change(|faults| faults.cuts.retain(|(f, t, _)| (*f, *t) != (from, to)))
    }

    /// Splits the network: hosts in different groups do not hear each other.
    pub fn split(&self, groups: &[&[usize]]) -> Result<()> {
        let group = |host: usize| groups.iter().position(|g| g.contains(&host));
        self.graph(|from, to| group(from) == group(to))
    }

    /// Imposes a graph: `to` hears `from` where `hears(from, to)`.
    pub fn graph(&self, hears: impl Fn(usize, usize) -> bool) -> Result<()> {
        let hosts = self.hosts;
        self.change(|faults| {
            let pairs = (0..hosts).flat_map(|from| (0..hosts).map(move |to| (from, to)));
            let deaf = pairs.filter(|(from, to)| from != to && !hears(*from, *to));
            faults.cuts = deaf.map(|(from, to)| (from, to, Traffic::All)).collect();
        })
    }

    /// Loses this many percent of the datagrams between hosts, at random.
    pub fn lose(&self, percent: u8) -> Result<()> {
        self.change(|faults| faults.loss = percent)
    }

    /// Limits what a host sends to the other hosts to so many Mbit/s, behind a queue of 100 ms, as a home's router does. What
    /// it sends to the machine that runs the test is not limited. [`Network::heal`] leaves the limit in place.
    pub fn limit_uplink(&self, host: usize, megabits: u32) -> Result<()> {
        let (namespace, outside) = (self.namespace(host), self.outside());
        // Segments of one packet, as on a wire. The test is reached by a second link, which has no queue.
        let hub = self.hub();
        if run("ip", &["-n", &namespace, "link", "show", "eth1"], "").is_err() {
            let lines = format!(
                "link add side{host} type veth peer name eth1 netns {namespace}\n\
                 link set side{host} master bridge up\n"
            );
            run("ip", &["-n", &hub, "-batch", "-"], &lines)?;
            let lines =
                format!("link set eth0 gso_max_segs 1\nlink set eth1 up\nroute add {outside}/32 dev eth1\n");
            run("ip", &["-n", &namespace, "-batch", "-"], &lines)?;
        }
        let line = format!("qdisc replace dev eth0 root tbf rate {megabits}mbit burst 32k latency 100ms\n");
        run("tc", &["-n", &namespace, "-batch", "-"], &line).map(drop)
    }

    /// Bytes that a host has sent over its limited uplink, headers included.
    pub fn uplink_bytes(&self, host: usize) -> Result<u64> {
        let json = run("ip", &["-n", &self.namespace(host), "-s", "-j", "link", "show", "eth0"], "")?;
        let links: serde_json::Value = serde_json::from_str(&json)?;
        links[0]["stats64"]["tx"]["bytes"].as_u64().context("ip shows no counter of bytes")
    }

    /// Everybody hears everybody, and nothing is lost.
    pub fn heal(&self) -> Result<()> {
        self.change(|faults| *faults = Faults::default())
    }

    /// Packets that the present rules have stopped at all hosts; a change of a host's rules forgets its own.
    pub fn dropped(&self) -> Result<u64> {
        let mut packets = 0;
        for host in 0..self.hosts {
            let namespace = self.namespace(host);
            let rules = run("ip", &["netns", "exec", &namespace, "nft", "list", "ruleset"], "")?;
            let counters = rules.split("counter packets ").skip(1);
            packets += counters.filter_map(|c| c.split(' ').next()?.parse::<u64>().ok()).sum::<u64>();
        }
        Ok(packets)
    }

    fn hub(&self) -> String {
        format!("{}-hub", self.claim.tag)
    }

    fn change(&self, change: impl FnOnce(&mut Faults)) -> Result<()> {
        let mut faults = self.faults.lock();
        let before = faults.clone();
        change(&mut faults);
        for host in 0..self.hosts {
            if before.loss != faults.loss || unheard(&before, host).ne(unheard(&faults, host)) {
                self.impose(host, &faults)?;
            }
        }
        Ok(())
    }

    /// Replaces the rules of one host, in one transaction of the kernel.
    fn impose(&self, host: usize, faults: &Faults) -> Result<()> {
        let mut rules = String::from("add table ip faults\ndelete table ip faults\n");
        if *faults != Faults::default() {
            rules.push_str("table ip faults {\nchain hears {\ntype filter hook input priority 0\n");
            for (from, what) in unheard(faults, host) {
                let protocol = match what {
                    Traffic::All => "",
                    Traffic::Udp => "meta l4proto udp ",
                    Traffic::Tcp => "meta l4proto tcp ",
                };
                writeln!(rules, "ip saddr {} {protocol}counter drop", self.address(from))?;
            }
            if faults.loss > 0 {
                let (b, c) = self.claim.subnet;
                let loss = faults.loss;
                writeln!(
                    rules,
                    "ip saddr 198.{b}.{c}.0/24 meta l4proto udp numgen random mod 100 < {loss} counter drop"
                )?;
            }
            rules.push_str("}\n}\n");
        }
        run("ip", &["netns", "exec", &self.namespace(host), "nft", "-f", "-"], &rules)?;
        Ok(())
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // The other ends of links go with the namespaces.
        let _ = run("ip", &["link", "del", &self.claim.link], "");
        for host in 0..self.hosts {
            let _ = run("ip", &["netns", "del", &self.namespace(host)], "");
        }
        let _ = run("ip", &["netns", "del", &self.hub()], "");
    }
}

/// Whom a host does not hear, and what of them.
fn unheard(faults: &Faults, host: usize) -> impl Iterator<Item = (usize, Traffic)> + '_ {
    faults.cuts.iter().filter(move |(_, to, _)| *to == host).map(|(from, _, what)| (*from, *what))
}

/// Removes the namespaces of processes that are gone.
fn remove_left_over() -> Result<()> {
    let list = run("ip", &["netns", "list"], "")?;
    for name in list.lines().filter_map(|line| line.split_whitespace().next()) {
        let process = name.strip_prefix(PREFIX).and_then(|rest| rest.split('-').next());
        if process.is_some_and(|id| !std::path::Path::new("/proc").join(id).exists()) {
            let _ = run("ip", &["netns", "del", name], "");
        }
    }
    Ok(())
}

/// Runs a command to its end with this on its standard input; its standard output.
pub(crate) fn run(program: &str, arguments: &[&str], input: &str) -> Result<String> {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| not_here(program))?;
    // It may end without reading; its exit code says more than the broken pipe.
    let _ = child.stdin.take().context("a pipe was asked for")?.write_all(input.as_bytes());
    let output = child.wait_with_output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} {}: {errors}\n{input}", arguments.join(" "));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
