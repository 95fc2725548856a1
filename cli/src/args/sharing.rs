//! `kepler access`: flags and help texts.

use clap::Args as ClapArgs;
use kepler_protocol::access::UserName;
use kepler_protocol::api::{FolderRole, RoleChange};

#[derive(ClapArgs, Debug)]
pub struct Sharing {
    /// The folder [default: list all homes and shared folders].
    #[arg(value_name = "FOLDER/")]
    pub folder: Option<String>,
    /// A user who may only read it; may be repeated.
    #[arg(long, value_name = "USER", requires = "folder")]
    read: Vec<UserName>,
    /// A user who may read and write it; may be repeated.
    #[arg(long, value_name = "USER", requires = "folder")]
    write: Vec<UserName>,
    /// A user who loses access; may be repeated.
    #[arg(long, value_name = "USER", requires = "folder")]
    revoke: Vec<UserName>,
    /// A user who may also change who has access, and move or delete the folder. Only for admins.
    #[arg(long, value_name = "USER", requires = "folder")]
    owner: Vec<UserName>,
    /// Make it this user's home, in place of their present one. Only for admins.
    #[arg(long, value_name = "USER", requires = "folder")]
    home_of: Vec<UserName>,
}

impl Sharing {
    /// The changes that the flags ask for.
    pub fn changes(&self) -> Vec<RoleChange> {
        let mut changes = Vec::new();
        for (role, users) in [
            (FolderRole::None, &self.revoke),
            (FolderRole::Read, &self.read),
            (FolderRole::Write, &self.write),
            (FolderRole::Owner, &self.owner),
            (FolderRole::Home, &self.home_of),
        ] {
            changes.extend(users.iter().map(|user| RoleChange { user: user.clone(), role }));
        }
        changes
    }
}
