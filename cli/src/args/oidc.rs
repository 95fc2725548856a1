//! `kepler oidc`: flags and help texts.

use clap::Subcommand;

#[derive(Subcommand, Debug)]
pub enum Oidc {
    /// Set the provider, and check that it answers.
    ///
    /// First create a confidential client at the provider, with the redirect address from `kepler oidc status`. The client
    /// secret is read from a prompt or from standard input. A new issuer ends all users' connections, and a new secret
    /// keeps them.
    #[command(after_help = "Examples:
  kepler oidc set https://auth.example.org --client-id kepler
  kepler oidc set https://auth.example.org --client-id kepler < secret.txt")]
    Set {
        /// The provider's issuer, or the address of its discovery document.
        issuer: String,
        /// The id under which the provider knows this cluster.
        #[arg(long, value_name = "ID")]
        client_id: String,
    },
    /// Show the redirect address, the provider, and who has connected it.
    Status,
    /// Remove the provider and all connections; devices stay signed in.
    Remove,
}
