//! `kepler https`: flags and help texts.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args as ClapArgs, Subcommand};
use kepler_protocol::node_id::NodeId;

#[derive(Subcommand, Debug)]
pub enum Https {
    /// Get a certificate for a DNS name, and keep it renewed.
    ///
    /// TCP port 443 of that name must lead to the HTTP port of a node. The certificate comes from Let's Encrypt unless you give
    /// --directory, and this command accepts the CA's terms of service. Plain HTTP then works only in the home network.
    #[command(after_help = "Example:
  kepler https enable home.example.org")]
    Enable {
        /// The public name of your home, such as one from a dynamic DNS service.
        name: String,
        #[command(flatten)]
        authority: Authority,
    },
    /// Show the certificate and dynamic DNS; exits with 1 if an order or update failed, or an update is in doubt.
    Status,
    /// Get a new certificate with a new private key now.
    ///
    /// Renewal is automatic, so you need this only if the key may have leaked or the certificate was revoked. It works three
    /// times a week, to stay within the CA's limits. The old certificate is not revoked.
    Renew,
    /// Stop serving and renewing the certificate.
    Disable,
    /// Keep a dynamic DNS name pointed at a live node, for a cluster in several homes.
    ///
    /// The first listed node that is alive and reaches a majority calls the provider's update URL, over IPv4 if the
    /// provider has it. The provider takes the address from that request. Turn off other updaters of the name, such as a
    /// router's. Exits with 1 unless the provider reports a success or the name resolves to that node.
    #[command(after_help = "Examples:
  kepler https follow 'https://dns.example.org/update?token=SECRET' --nodes nas,attic
  kepler https follow - --nodes nas,attic < update-url.txt")]
    Follow {
        /// The update URL, or - to read it from standard input. It is stored encrypted, and never shown.
        update_url: String,
        /// The nodes that the name may lead to, separated by commas, the preferred one first.
        #[arg(long, required = true, value_delimiter = ',')]
        nodes: Vec<NodeId>,
        /// How often the update is repeated unless the name is known to be right, from 5m to 30d.
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = kepler_protocol::typed::duration)]
        every: Duration,
    },
    /// Stop updating the dynamic DNS name; it keeps its last address.
    Unfollow,
}

/// The certificate authority (CA).
#[derive(ClapArgs, Debug)]
pub struct Authority {
    /// A contact address for the certificate authority.
    #[arg(long, value_name = "ADDRESS")]
    pub email: Option<String>,
    /// The ACME directory of another authority than Let's Encrypt.
    #[arg(long, value_name = "URL")]
    pub directory: Option<String>,
    /// Trust the certificates in this PEM file at that directory.
    #[arg(long, value_name = "FILE", requires = "directory")]
    pub directory_ca: Option<PathBuf>,
}
