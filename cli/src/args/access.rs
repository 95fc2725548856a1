//! `kepler key`, `share` and `login`: flags and help texts.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args as ClapArgs, Subcommand};
use kepler_protocol::access::{Grant, KeyId, Right};
use kepler_protocol::api::ChosenId;
use kepler_protocol::name::Name;

#[derive(Subcommand, Debug)]
pub enum Key {
    /// Create an access key with specific permissions.
    ///
    /// Each permission applies to a folder (ending in a slash), to one file, or to / for everything, and may
    /// be repeated. The secret is shown only once. Keys cannot be edited: create a new one and revoke the old
    /// one.
    #[command(after_help = "Examples:
  kepler key create --name phone --read photos/ --add inbox/ --expires 90d
  kepler key create --name backup --read backup/ --write backup/
  kepler key create --name prometheus --metrics   as an admin: only the metrics
  kepler key create --id wiki --secret-file wiki.secret --admin wiki/     as an admin
  kepler key create --public --read www/          as an admin: readable without a secret")]
    #[command(
        override_usage = "kepler key create [OPTIONS] <--read|--write|--add|--admin> <FOLDER/>\n       kepler key create [OPTIONS] --metrics"
    )]
    Create(Create),
    /// List keys and links with their permissions, expiry and last use.
    List,
    /// Revoke keys and links; other nodes follow within about a second.
    #[command(after_help = "Example:
  kepler key revoke KPABCDEFGHIJKLMNOPQR")]
    Revoke {
        /// Their ids or chosen access keys, as `kepler key list` shows them.
        #[arg(required = true, value_name = "ID", value_parser = parse_key)]
        ids: Vec<String>,
    },
    /// End every key, device, link and invitation after a theft.
    ///
    /// Replaces the master secret, removes all second factors and the passwords of admins, and pauses the backups. Files,
    /// users and shared folders stay. If a machine of the cluster was stolen, use `kepler cluster lock-out`.
    #[command(after_help = "Example:
  kepler key reset --dry-run")]
    Reset {
        /// Do not ask. A script needs this.
        #[arg(long, short)]
        yes: bool,
        /// Only show what would end, and what would stay.
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
    /// Print a new CLUSTER_KEY, the secret that all nodes of a cluster share.
    #[command(after_help = "Example:
  (umask 077; kepler key generate > cluster.key) && CLUSTER_KEY_FILE=cluster.key kepler node --node-id node-a")]
    Generate,
}

#[derive(ClapArgs, Debug)]
#[command(group = ArgGroup::new("rights").required(true).multiple(true).args(["read", "write", "add", "admin", "metrics"]))]
pub struct Create {
    /// A label, such as the device that uses the key.
    #[arg(long, default_value = "", hide_default_value = true)]
    pub name: String,
    /// Permission to list and read files.
    #[arg(long, value_name = "FOLDER/", value_parser = parse_on)]
    read: Vec<String>,
    /// Permission to write and delete files, but not to read them.
    #[arg(long, value_name = "FOLDER/", value_parser = parse_on)]
    write: Vec<String>,
    /// Permission to add new files, without seeing or changing existing ones.
    #[arg(long, value_name = "FOLDER/", value_parser = parse_on)]
    add: Vec<String>,
    /// Permission to make share links, with the key's other permissions there.
    #[arg(long, value_name = "FOLDER/", value_parser = parse_on)]
    share: Vec<String>,
    /// All permissions, including creating and revoking keys.
    #[arg(long, value_name = "FOLDER/", value_parser = parse_on)]
    admin: Vec<String>,
    /// Permission to read all metrics, and nothing else.
    #[arg(long, conflicts_with_all = ["read", "write", "add", "share", "admin", "public", "id"])]
    pub metrics: bool,
    /// When it ends, such as 90d or 12h from now; without this, when it is revoked.
    #[arg(long, value_name = "TIME", value_parser = kepler_protocol::typed::duration)]
    pub expires: Option<Duration>,
    /// Grant the permissions to every client, without a secret.
    #[arg(long)]
    pub public: bool,
    /// An S3 access key of your choice, such as the one that an application already has.
    #[arg(long, value_name = "NAME", requires = "secret_file", conflicts_with = "public")]
    pub id: Option<ChosenId>,
    /// A file with its S3 secret key, or - for standard input.
    #[arg(long, value_name = "FILE", requires = "id")]
    pub secret_file: Option<PathBuf>,
}

fn parse_key(text: &str) -> Result<String, &'static str> {
    let is_valid = text.parse::<KeyId>().is_ok() || text.parse::<ChosenId>().is_ok();
    is_valid
        .then(|| text.to_owned())
        .ok_or("expected an id or an access key, as `kepler key list` shows them")
}

impl Create {
    /// What the key may do.
    pub fn grants(&self) -> Vec<Grant> {
        let rights = [
            (Right::Read, &self.read),
            (Right::Write, &self.write),
            (Right::Add, &self.add),
            (Right::Share, &self.share),
            (Right::Admin, &self.admin),
        ];
        let grants = rights.into_iter().flat_map(|(right, on)| on.iter().map(move |on| (right, on)));
        grants.map(|(right, on)| Grant { right, on: on.clone() }).collect()
    }
}

#[derive(ClapArgs, Debug)]
pub struct Share {
    /// A file or a folder, or several for one link.
    #[arg(value_name = "FILE|FOLDER/", value_parser = super::prefix::path, required_unless_present = "link")]
    pub names: Vec<String>,
    /// Show a link of yours again. With --for, it works that long from now.
    #[arg(long, value_name = "ID", conflicts_with_all = ["names", "upload", "password"])]
    pub link: Option<KeyId>,
    /// How long the link works, such as 7d or 12h; without this, until it is revoked.
    #[arg(long = "for", value_name = "TIME", value_parser = kepler_protocol::typed::duration)]
    pub lasts: Option<Duration>,
    /// Allow only uploads into the folder, without seeing or changing its contents.
    #[arg(long)]
    pub upload: bool,
    /// Protect the link with a password, which is asked for, or read from standard input.
    #[arg(long)]
    pub password: bool,
}

/// Parses a grant's target: a folder, a file, or a slash for everything.
pub(super) fn parse_on(text: &str) -> Result<String, String> {
    match super::prefix::target(text).map_err(|error| error.to_string())?.as_str() {
        "/" => Ok(String::new()),
        name => name.parse::<Name>().map(|name| name.to_string()).map_err(|error| error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use crate::args::{Args, Command, Key};

    #[test]
    fn rights_are_given_any_number_of_times_and_one_at_least() {
        let parse = |args: &[&str]| Args::try_parse_from([&["kepler", "key", "create"], args].concat());
        let args = parse(&["--read", "a/", "--add", "/", "--read", "b", "--expires", "90d"]).expect("a key");
        let Command::Key(Key::Create(create)) = args.command else { panic!("another verb") };
        let json = serde_json::to_value(create.grants()).expect("JSON");
        let on = |right: &str, on: &str| serde_json::json!({ "right": right, "on": on });
        assert_eq!(json, serde_json::json!([on("read", "a/"), on("read", "b"), on("add", "/")]));
        assert_eq!(create.expires.map(|time| time.as_secs()), Some(90 * 86_400));
        for bad in
            [&[][..], &["--name", "phone"], &["--read", "../a"], &["--read", "a/", "--expires", "soon"]]
        {
            assert!(parse(bad).is_err(), "{bad:?}");
        }
    }
}
