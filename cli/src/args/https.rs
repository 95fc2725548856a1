//! `kepler https`: flags and help texts.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand};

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
    /// Show the certificate and its renewal; exits with 1 if the last order failed.
    Status,
    /// Get a new certificate with a new private key now.
    ///
    /// Renewal is automatic, so you need this only if the key may have leaked or the certificate was revoked. It works three
    /// times a week, to stay within the CA's limits. The old certificate is not revoked.
    Renew,
    /// Stop serving and renewing the certificate.
    Disable,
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
