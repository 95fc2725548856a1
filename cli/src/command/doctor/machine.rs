//! Examines this machine's node from its settings file, its folders and its log. The node need not be running.

use std::net::{IpAddr, UdpSocket};

use kepler_requests::Client;
use kepler_requests::login::LoginOptions;
use kepler_setup::draft::{own_address, resolve};
use kepler_setup::service::{Review, Service, holds_node};
use kepler_setup::settings::{Port, Settings};

use super::findings::{Finding, Severity, finding};
use crate::command::setup::local_login;

/// What is known of this machine's node without asking it.
#[derive(Default)]
pub struct Machine {
    /// The more specific ones first.
    pub findings: Vec<Finding>,
    /// The settings of a node that runs.
    running: Option<Settings>,
    /// The node is known not to run.
    pub is_stopped: bool,
    /// The machine's address on its default route.
    pub address: Option<IpAddr>,
    /// A router has to forward the node's ports to this machine.
    pub is_forwarded: bool,
    /// The node has none of the cluster keys with which it last reached other members.
    pub has_other_key: bool,
    pub settings_file: String,
    /// The commands that restart the node, in backticks.
    pub restart_commands: String,
    init_command: String,
}

impl Machine {
    /// `None` if this machine has no node, or `client` is for another one.
    pub fn examine(client: &Client, given: &LoginOptions) -> Option<Self> {
        let service = Service::find().filter(|_| given.url.is_none() || client.nodes.is_local())?;
        let file = service.settings_file();
        let mut machine = Self {
            address: own_address(),
            settings_file: file.display().to_string(),
            restart_commands: format!(
                "`{}` and `{}`",
                service.command_line("stop"),
                service.command_line("start")
            ),
            init_command: service.command_line("init"),
            ..Self::default()
        };
        let Ok(settings) = service.settings() else {
            let problem = format!("this machine's node was not examined: {} cannot be read", file.display());
            machine.add(Severity::Note, problem, "run `sudo kepler doctor`");
            return Some(machine);
        };
        let is_at = |port: u16| client.nodes.address().ends_with(&format!(":{port}"));
        if given.url.is_some() && !settings.port(Port::HTTP).is_ok_and(is_at) {
            return None;
        }
        machine.check_settings(&service, &settings);
        machine.check_address(&settings);
        if service.is_running() {
            machine.running = Some(settings);
        } else {
            machine.is_stopped = true;
            machine.explain_stop(&service, &settings);
        }
        Some(machine)
    }

    /// A client for the running node, with the address and token in its settings.
    pub fn client(&self, given: LoginOptions) -> Option<Client> {
        Client::new(&local_login(self.running.as_ref()?, given).ok()?).ok()
    }

    /// The node answers as its settings say, but not to the saved login.
    pub fn note_stale_login(&mut self) {
        let problem = "the login does not have the port and token of this machine's node".to_owned();
        let fix = format!("run `{}`, which logs you in again", self.init_command);
        self.add(Severity::Warning, problem, fix);
    }

    fn add(&mut self, severity: Severity, problem: String, fix: impl Into<String>) {
        self.findings.push(finding(severity, &[], problem, fix));
    }

    fn check_settings(&mut self, service: &Service, settings: &Settings) {
        let correct = format!("correct {}, and run {}", self.settings_file, self.restart_commands);
        match service.review(settings) {
            Ok(Ok(review)) => {
                for mistake in service.mistakes(settings, &review) {
                    self.add(Severity::Warning, mistake, &correct);
                }
                let Review { warnings, .. } = review;
                // A warning about a value starts with its variable, and the key has only this one.
                self.has_other_key = warnings.iter().any(|it| it.starts_with("CLUSTER_KEY:"));
            }
            Ok(Err(faults)) => {
                let faults: Vec<&str> = faults.lines().skip(1).map(str::trim).collect();
                self.add(
                    Severity::Problem,
                    format!("the node refuses its settings: {}", faults.join("; ")),
                    correct,
                );
            }
            Err(error) => self.add(Severity::Problem, format!("{error:#}"), "install KeplerFS again"),
        }
    }

    fn check_address(&mut self, settings: &Settings) {
        self.is_forwarded = settings.get("UPNP").is_some_and(|upnp| upnp.eq_ignore_ascii_case("on"));
        let Some(host) = settings.get("ADVERTISE_ADDR") else { return };
        match resolve(&host) {
            Ok(ip) => self.is_forwarded |= UdpSocket::bind((ip, 0)).is_err(),
            // Without a network no name resolves, which another finding explains.
            Err(_) if self.address.is_none() => {}
            Err(_) => self.add(
                Severity::Problem,
                format!("this node's own name {host} does not resolve, so other members may not find it"),
                format!(
                    "check the internet connection and the dynamic DNS record, or give another with `{} --address NAME`",
                    self.init_command
                ),
            ),
        }
    }

    /// Says why the node is not running, as far as that shows.
    fn explain_stop(&mut self, service: &Service, settings: &Settings) {
        if service.has_left(settings) {
            let fix = format!(
                "`{}` with a new invitation makes it a member again; `{}` removes its data",
                service.command_line("join"),
                service.command_line("reset")
            );
            return self.add(Severity::Problem, "this machine has left its cluster".to_owned(), fix);
        }
        let start = service.command_line("start");
        let data_dir = service.data_dir(settings);
        if settings.get("CLUSTER_ID").is_some() && !holds_node(&data_dir) {
            let problem = format!("the data directory {} holds no node", data_dir.display());
            self.add(
                Severity::Problem,
                problem,
                format!("mount its disk, or replace it if it is dead, and run `{start}`"),
            );
        }
        for (port, number) in Port::ALL.into_iter().filter_map(|port| Some((port, settings.port(port).ok()?)))
        {
            if let Err(error) = port.try_listen(number) {
                let fix = format!(
                    "stop the program that `ss -lntup` shows there, or change {}; then run `{start}`",
                    port.setting
                );
                self.add(Severity::Problem, format!("the node cannot listen on port {number}: {error}"), fix);
            }
        }
        match service.last_error() {
            Some(error) => {
                let fix = format!("mend that, and run `{start}`; the log is {}", service.log());
                self.add(Severity::Problem, format!("the node has exited: {error}"), fix);
            }
            None => self.add(
                Severity::Problem,
                "this machine's node is not running".to_owned(),
                format!("run `{start}`"),
            ),
        }
    }
}
