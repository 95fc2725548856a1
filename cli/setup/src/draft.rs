//! The settings that `init` or `join` is about to save: the file, the flags and defaults, checked as a whole.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs as _, UdpSocket};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use kepler_local::platform::{files, host_name};
use kepler_protocol::invitation::is_private;
use kepler_protocol::invitation::message::Offer;
use kepler_protocol::node_id::NodeId;
use kepler_protocol::typed;
use kepler_requests::Failure;

use super::service::{Review, Service, holds_node};
use super::settings::{Port, Settings};
use crate::flags::Setup;

/// Settings that come from the cluster, never from a flag.
const FROM_CLUSTER: [&str; 6] =
    ["CLUSTER_ID", "CLUSTER_KEY", "CLUSTER_KEY_FILE", "API_TOKEN", "API_TOKEN_FILE", "SEEDS"];

/// Addresses that no machine has (RFC 5737, RFC 3849): the route to them is the default route.
const ANYWHERE: [&str; 2] = ["192.0.2.1:9", "[2001:db8::1]:9"];

/// The settings of a node, before they are saved.
pub struct Draft {
    /// The node that they are for.
    pub service: Service,
    /// As they will be saved.
    pub settings: Settings,
    saved: Settings,
    /// A folder has become usable, which the node finds out at its start.
    has_new_disk: bool,
}

impl Draft {
    /// The saved settings, changed by the flags.
    ///
    /// # Errors
    /// A flag is invalid, or would separate the node from its data.
    pub fn open(flags: &Setup) -> Result<Self> {
        let service = Service::open(flags.scope.user)?;
        let saved = service.settings()?;
        let mut settings = saved.clone();
        let named = [
            ("NODE_ID", flags.name.map(|name| name.to_string())),
            ("ADVERTISE_ADDR", flags.address.as_deref().map(|text| typed::value(text).to_owned())),
            ("DATA_DIR", flags.data_dir.clone()),
        ];
        let named = named.iter().filter_map(|(name, value)| Some((*name, value.as_ref()?)));
        for (name, value) in flags.set.iter().map(|(name, value)| (name.as_str(), value)).chain(named) {
            match name {
                "DATA_DIR" => settings.set(name, &absolute(value)?)?,
                _ if FROM_CLUSTER.contains(&name) => {
                    let file = service.settings_file();
                    let why = format!(
                        "--set {name}: this command chooses it; to change it later, edit {}",
                        file.display()
                    );
                    return Err(Failure::Usage(why).into());
                }
                _ => settings.set(name, value)?,
            }
        }
        let draft = Self { service, settings, saved, has_new_disk: false };
        draft.keeps_its_data()?;
        Ok(draft)
    }

    /// Whether this machine has not been given a cluster yet.
    pub fn is_new(&self) -> bool {
        !self.saved.has_cluster()
    }

    /// Whether its node has left the cluster.
    pub fn has_left(&self) -> bool {
        self.service.has_left(&self.settings)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.service.data_dir(&self.settings)
    }

    fn keeps_its_data(&self) -> Result<(), Failure> {
        let data_dir = self.service.data_dir(&self.saved);
        let changed = ["NODE_ID", "REPLICATION_FACTOR"]
            .into_iter()
            .find(|name| self.saved.get(name) != self.settings.get(name));
        let why = match changed {
            _ if self.is_new() || !holds_node(&data_dir) => return Ok(()),
            Some("REPLICATION_FACTOR") => {
                "REPLICATION_FACTOR cannot change once the node has run; nothing was changed. \
                                           `kepler cluster redundancy` changes the number of copies"
                    .to_owned()
            }
            Some(name) => format!("{name} cannot change once the node has run; nothing was changed"),
            None if self.data_dir() == data_dir => return Ok(()),
            None => format!(
                "the node's data is in {}: to move it, run `{}`, move the folder, and repeat this command",
                data_dir.display(),
                self.service.command_line("stop")
            ),
        };
        Err(Failure::Usage(why))
    }

    /// The node's name: as set, or else the host name.
    ///
    /// # Errors
    /// The name in the settings is invalid.
    pub fn name(&self) -> Result<NodeId, Failure> {
        let name = self.settings.get("NODE_ID").unwrap_or_else(|| name_for_host(&host_name()));
        name.parse().map_err(|error| Failure::Usage(format!("NODE_ID: {error}")))
    }

    /// Chooses where a new node listens. `own` is the address from which this machine reaches others, if it has one.
    ///
    /// Members must reach the node from anywhere. The gateway speaks plain HTTP, so it serves the local network only on a
    /// machine that has no sign of being reachable from the internet. Multicast is only for a private network.
    ///
    /// # Errors
    /// The machine has no network, or `--address` does not resolve.
    pub fn choose_addresses(&mut self, own: Option<IpAddr>) -> Result<()> {
        let given = self.settings.get("ADVERTISE_ADDR").map(|host| resolve(&host)).transpose()?;
        let address = given.or(own).ok_or_else(|| {
            let why = "this machine has no default route: give its address with --address (127.0.0.1 for a trial on one machine)";
            Failure::Usage(why.to_owned())
        })?;
        if address.is_loopback() {
            return Ok(self.settings.set_default("BIND_ADDR", &address.to_string())?);
        }
        let everywhere = if address.is_ipv6() { "::" } else { "0.0.0.0" };
        let is_sheltered = address.is_ipv4() && given.into_iter().chain(own).all(is_private);
        let serves_network = is_sheltered || self.settings.get("TLS_CERT_FILE").is_some();
        self.settings.set_default("BIND_ADDR", everywhere)?;
        if given.into_iter().chain(own).any(|ip| matches!(ip, IpAddr::V4(ip) if ip.is_private())) {
            self.settings.set_default("MDNS", "on")?;
        }
        if !serves_network {
            self.settings.set_default("HTTP_BIND_ADDR", "127.0.0.1")?;
        }
        Ok(())
    }

    /// Checks everything that can be known before the node starts, and makes its folders ready.
    ///
    /// # Errors
    /// The node would refuse a setting, a port is in use, or a path is not fit for the node.
    pub fn check(&mut self, flags: &Setup) -> Result<()> {
        let mut settings = self.settings.clone();
        settings.set("NODE_ID", self.name()?.as_str())?;
        if !settings.has_cluster() {
            // The secrets are not known yet, and nothing is started with these.
            settings.set("CLUSTER_KEY", &"1".repeat(64))?;
            settings.set("API_TOKEN", &"1".repeat(16))?;
        }
        let Review { known, .. } = self.service.review(&settings)?.map_err(Failure::Usage)?;
        let is_known = |name: &String| known.contains(name);
        if let Some((name, _)) = flags.set.iter().find(|(name, _)| !is_known(name)) {
            return Err(Failure::Usage(format!(
                "--set {name}: no such setting; `kepler-node --help` lists them"
            ))
            .into());
        }
        if flags.address.is_some() {
            self.check_address()?;
        }
        self.check_ports()?;
        if self.is_new() || self.data_dir() != self.service.data_dir(&self.saved) {
            self.claim_data_dir()?;
        }
        let given: Vec<&str> = flags.set.iter().map(|(name, _)| name.as_str()).collect();
        self.has_new_disk = self.service.claim_paths(&self.settings, &self.saved, &given)?;
        Ok(())
    }

    fn check_address(&self) -> Result<(), Failure> {
        let address = self.settings.get("ADVERTISE_ADDR").map(|host| resolve(&host)).transpose()?;
        let bound = self.settings.get("BIND_ADDR").and_then(|text| text.parse::<IpAddr>().ok());
        if address.is_some_and(|ip| !ip.is_loopback()) && bound.is_some_and(|ip| ip.is_loopback()) {
            let why = "this node listens on loopback only, so it cannot be reached at --address: add --set BIND_ADDR=0.0.0.0";
            return Err(Failure::Usage(why.to_owned()));
        }
        Ok(())
    }

    fn check_ports(&self) -> Result<()> {
        let is_running = self.service.is_running();
        for port in Port::ALL {
            let number = self.settings.port(port)?;
            if is_running && self.saved.port(port).is_ok_and(|own| own == number) {
                continue;
            }
            if let Err(error) = port.try_listen(number) {
                let setting = port.setting;
                bail!(
                    "cannot listen on port {number}: {error}; free it, or choose another with --set {setting}=NUMBER"
                );
            }
        }
        Ok(())
    }

    /// The node restricts its folder's permissions and removes temporary files there, so it must not share one.
    fn claim_data_dir(&self) -> Result<()> {
        let path = self.data_dir();
        let mut entries = std::fs::read_dir(&path).into_iter().flatten().flatten();
        if !holds_node(&path) && entries.any(|entry| entry.file_name() != "lost+found") {
            let why = format!(
                "{} is not empty: give --data-dir a new folder, such as {}",
                path.display(),
                path.join("kepler").display()
            );
            return Err(Failure::Usage(why).into());
        }
        self.service.create_data_dir(&path)
    }

    /// Saves the settings and runs the node with them. A running node that fails with them gets its old ones back.
    /// Returns whether it changed a setting or started the node.
    ///
    /// # Errors
    /// The disk fails, or the node does not start.
    pub fn apply(&mut self) -> Result<bool> {
        let service = &self.service;
        let file = self.service.settings_file();
        let has_changes = self.settings != self.saved || self.has_new_disk;
        let was_running = service.is_running();
        let restarts = has_changes && was_running;
        if restarts {
            service.stop()?;
        }
        if self.settings != self.saved {
            self.settings.save(&file)?;
        }
        let started = service.start(&self.settings);
        if restarts && let Err(error) = started {
            self.saved.save(&file)?;
            service.stop()?;
            service.start(&self.saved)?;
            return Err(error)
                .context("the node runs with its previous settings again, because the new ones failed");
        }
        started?;
        self.saved = self.settings.clone();
        service.enable()?;
        Ok(has_changes || !was_running)
    }
}

/// What the node would contribute; `None` if its disks cannot be measured.
pub fn offer(settings: &Settings, data_dir: &Path) -> Option<Offer> {
    let capacity = match settings.get("CAPACITY") {
        Some(text) => typed::size(&text)?,
        None => free_space_of_disks(settings, data_dir)?,
    };
    Some(Offer { capacity, zone: settings.get("ZONE") })
}

fn free_space_of_disks(settings: &Settings, data_dir: &Path) -> Option<u64> {
    let text = settings.get("CHUNK_DIRS");
    let listed = text.as_deref().map(|text| typed::folders(text, None)).transpose().ok()?;
    let mut by_device = BTreeMap::new();
    for folder in listed.into_iter().flatten().chain([data_dir.to_owned()]) {
        by_device.insert(files::device(&folder.metadata().ok()?), files::free_bytes(&folder)?);
    }
    Some(by_device.values().sum())
}

/// The address from which this machine uses its default route. No packet is sent.
pub fn own_address() -> Option<IpAddr> {
    ["0.0.0.0:0", "[::]:0"].into_iter().zip(ANYWHERE).find_map(|(from, to)| {
        let socket = UdpSocket::bind(from).ok()?;
        socket.connect(to).ok()?;
        Some(socket.local_addr().ok()?.ip())
    })
}

/// One address of a host, IPv4 preferred as by the node.
///
/// # Errors
/// It has none.
pub fn resolve(host: &str) -> Result<IpAddr, Failure> {
    let found = (host.trim_matches(['[', ']']), 0).to_socket_addrs().ok();
    let found = found.and_then(|found| found.map(|address| address.ip()).min_by_key(IpAddr::is_ipv6));
    found.ok_or_else(|| {
        Failure::Usage(format!(
            "--address: {host} does not resolve: give a host name or an IP address, without a port"
        ))
    })
}

fn absolute(typed: &str) -> Result<String> {
    let home = std::env::var_os("HOME").map(PathBuf::from);
    let path =
        typed::path(typed, home.as_deref()).map_err(|error| Failure::Usage(format!("--data-dir {error}")))?;
    let path: PathBuf = std::path::absolute(path)?.components().collect();
    Ok(path.to_str().context("the path of --data-dir is not UTF-8")?.to_owned())
}

/// A valid node id that resembles a host name.
fn name_for_host(host: &str) -> String {
    let label = host.split('.').next().unwrap_or_default().to_ascii_lowercase();
    let words: Vec<&str> =
        label.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    if words.is_empty() { "node".to_owned() } else { format!("{:.63}", words.join("-")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_host_name_gives_a_node_id() {
        let long = "x".repeat(64);
        for (host, name) in
            [("NAS.home.arpa", "nas"), ("_Büro PC", "b-ro-pc"), ("", "node"), (&long, &long[1..])]
        {
            assert_eq!(name_for_host(host), name);
            assert!(name.parse::<NodeId>().is_ok());
        }
    }
}
