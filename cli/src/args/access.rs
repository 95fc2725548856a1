//! `kepler key`, `share` and `login`: flags and help texts.

use std::time::Duration;

use clap::{ArgGroup, Args as ClapArgs, Subcommand};
use kepler_protocol::access::{Grant, KeyId, Right};
use kepler_protocol::name::Name;

#[derive(Subcommand, Debug)]
pub enum Key {
    /// Make a key for a person, a device or a program: it may do what you say here and nothing else.
    ///
    /// Each right is on a folder, which ends in a slash, on one file, or on / for everything, and can be given
    /// more than once. The secret is shown this once. A key is never changed: make another one and revoke it.
    #[command(after_help = "Examples:
  kepler key create --name phone --read photos/ --add inbox/ --expires 90d
  kepler key create --name backup --read backup/ --write backup/
  kepler key create --public --read www/          everybody may, without a secret")]
    Create(Create),
    /// List keys and links: what each may do, until when, and when it was last used.
    List,
    /// Revoke keys and links: here at once, on the other nodes within about a second.
    #[command(after_help = "Example:
  kepler key revoke KPABCDEFGHIJKLMNOPQR")]
    Revoke {
        /// Their ids, as `kepler key list` shows them.
        #[arg(required = true, value_name = "ID")]
        ids: Vec<KeyId>,
    },
    /// Print a new CLUSTER_KEY, which all nodes share: for machines that join, not for people.
    #[command(after_help = "Example:
  (umask 077; kepler key generate > cluster.key) && CLUSTER_KEY_FILE=cluster.key kepler node --node-id node-a")]
    Generate,
}

#[derive(ClapArgs, Debug)]
#[command(group = ArgGroup::new("rights").required(true).multiple(true).args(["read", "write", "add", "admin"]))]
pub struct Create {
    /// What you call it, such as the device that it is for.
    #[arg(long, default_value = "", hide_default_value = true)]
    pub name: String,
    /// Read files, and see that they are there.
    #[arg(long, value_name = "FOLDER/", value_parser = parse_on)]
    read: Vec<String>,
    /// Write and delete files; this is not to read them.
    #[arg(long, value_name = "FOLDER/", value_parser = parse_on)]
    write: Vec<String>,
    /// Bring new files, and neither see nor change what is there.
    #[arg(long, value_name = "FOLDER/", value_parser = parse_on)]
    add: Vec<String>,
    /// All of that, and make and revoke keys for it.
    #[arg(long, value_name = "FOLDER/", value_parser = parse_on)]
    admin: Vec<String>,
    /// When it ends, such as 90d or 12h from now; without this, when it is revoked.
    #[arg(long, value_name = "TIME", value_parser = kepler_protocol::typed::duration)]
    pub expires: Option<Duration>,
    /// For everybody who can reach a node: there is no secret.
    #[arg(long)]
    pub public: bool,
}

impl Create {
    /// What the key may do.
    pub fn grants(&self) -> Vec<Grant> {
        let rights = [
            (Right::Read, &self.read),
            (Right::Write, &self.write),
            (Right::Add, &self.add),
            (Right::Admin, &self.admin),
        ];
        let grants = rights.into_iter().flat_map(|(right, on)| on.iter().map(move |on| (right, on)));
        grants.map(|(right, on)| Grant { right, on: on.clone() }).collect()
    }
}

#[derive(ClapArgs, Debug)]
pub struct Share {
    /// A file, or a folder.
    #[arg(value_name = "FILE|FOLDER/", value_parser = super::prefix::path)]
    pub name: String,
    /// How long the link works, such as 7d or 12h; without this, until it is revoked.
    #[arg(long = "for", value_name = "TIME", value_parser = kepler_protocol::typed::duration)]
    pub lasts: Option<Duration>,
    /// Others can drop files into the folder, and neither see nor change what is there.
    #[arg(long)]
    pub upload: bool,
}

/// What a grant is on: a folder, a file, or a slash for everything.
fn parse_on(text: &str) -> Result<String, String> {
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
