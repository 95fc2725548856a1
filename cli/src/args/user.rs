//! `kepler user`: flags and help texts.

use clap::{Args as ClapArgs, Subcommand};
use kepler_protocol::access::{Grant, Right, UserName};

use super::Most;
use super::access::parse_on;

#[derive(Subcommand, Debug)]
pub enum User {
    /// Add a person with a home folder, and print the link with which they choose a password.
    #[command(after_help = "Examples:
  kepler user add anna --quota 200GB --write Family/ --share Family/
  kepler user add ben --admin")]
    Add {
        /// The name that they sign in with.
        name: UserName,
        /// Their own folder [default: their name].
        #[arg(long, value_name = "FOLDER/")]
        home: Option<String>,
        #[command(flatten)]
        permissions: Permissions,
    },
    /// List the users with their folders.
    List,
    /// Change a user's folders or quota. Their devices, keys and links follow.
    ///
    /// --write and --share add to what they may do. --read first removes their other permissions on its folder.
    #[command(after_help = "Example:
  kepler user set anna --share Family/ --revoke Films/")]
    Set {
        /// The user.
        name: UserName,
        #[command(flatten)]
        permissions: Permissions,
        /// Remove their permissions on this folder; / undoes --admin.
        #[arg(long, value_name = "FOLDER/", value_parser = folder)]
        revoke: Vec<String>,
    },
    /// Print a new link with which a user chooses a password.
    Link {
        /// The user.
        name: UserName,
        /// Also end their present password, and sign them out everywhere.
        #[arg(long)]
        sign_out: bool,
    },
    /// Sign out all devices of a user, except this one, and revoke their app keys.
    SignOut {
        /// The user [default: you].
        name: Option<UserName>,
    },
    /// Remove the second factor of a user who lost their phone. Their password alone then signs in.
    ///
    /// To remove their own, an admin uses the cluster's API token.
    RemoveSecondFactor {
        /// The user.
        name: UserName,
    },
    /// Remove a user with their devices, keys and links. Their files stay.
    Remove {
        /// The user.
        name: UserName,
    },
}

#[derive(ClapArgs, Debug)]
pub struct Permissions {
    /// The quota of their home folder, such as 200GB, or none.
    #[arg(long, value_name = "SIZE")]
    pub quota: Option<Most>,
    /// A folder that they may read; may be repeated.
    #[arg(long, value_name = "FOLDER/", value_parser = folder)]
    pub read: Vec<String>,
    /// A folder that they may read and write; may be repeated. Share links there also need --share.
    #[arg(long, value_name = "FOLDER/", value_parser = folder)]
    write: Vec<String>,
    /// A folder that they may read and make share links in; may be repeated.
    #[arg(long, value_name = "FOLDER/", value_parser = folder)]
    share: Vec<String>,
    /// Forbid share links in their home folder. --share with that folder allows them again.
    #[arg(long)]
    pub no_links: bool,
    /// Allow everything: all files, users and the cluster.
    #[arg(long)]
    admin: bool,
}

impl Permissions {
    /// The grants that the flags give, each once.
    pub fn grants(&self) -> Vec<Grant> {
        let mut grants = Vec::from_iter(self.admin.then(|| Grant { right: Right::Admin, on: String::new() }));
        for (right, folders) in
            [(Right::Write, &self.write), (Right::Share, &self.share), (Right::Read, &self.read)]
        {
            for grant in folders
                .iter()
                .flat_map(|on| [Right::Read, right].map(|right| Grant { right, on: on.clone() }))
            {
                if !grants.contains(&grant) {
                    grants.push(grant);
                }
            }
        }
        grants
    }
}

/// Parses a folder with or without its slash.
fn folder(text: &str) -> Result<String, String> {
    parse_on(text).map(|on| if on.is_empty() || on.ends_with('/') { on } else { on + "/" })
}
