//! Stands in for `machine` on systems that run no node.

use std::net::IpAddr;

use kepler_requests::Client;
use kepler_requests::login::LoginOptions;

use super::findings::Finding;

/// Never constructed.
pub struct Machine {
    pub findings: Vec<Finding>,
    pub is_stopped: bool,
    pub address: Option<IpAddr>,
    pub is_forwarded: bool,
    pub has_other_key: bool,
    pub settings_file: String,
    pub restart_commands: String,
}

impl Machine {
    pub const fn examine(_: &Client, _: &LoginOptions) -> Option<Self> {
        None
    }

    pub fn client(&self, _: LoginOptions) -> Option<Client> {
        None
    }

    pub const fn note_stale_login(&mut self) {}
}
