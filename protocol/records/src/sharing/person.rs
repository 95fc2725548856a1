//! A user together with their folders.
//!
//! The user's own record holds the grants that go by name: on single files, on the whole store, and on folders that are not
//! bound yet. Its home counts until a folder says that it is their home.

use std::collections::BTreeMap;

use kepler_api::{FolderMember, FolderRole, UserInfo};
use kepler_types::access::{Caller, Grant, Right, User, UserName};
use kepler_types::name::Name;
use kepler_types::planted::Bug;
use kepler_types::time::UnixMillis;

use super::folder::{Participant, SharedFolder};

/// A user and the folders that they are a member of.
#[derive(Clone, Debug)]
pub struct Person {
    /// Their record.
    pub stored: User,
    /// The same with the present names of their home and of all their folders.
    pub user: User,
    /// Deleted ones too, in the order in which they were given.
    folders: Vec<SharedFolder>,
    /// The folders in which they have no access any more.
    left: Vec<SharedFolder>,
}

/// What new permissions do to a user's [deleted folders](Person::deleted_folders), which no grant can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletedFolders {
    Leave,
    Keep,
}

/// How a user gets new permissions.
#[derive(Debug)]
pub struct GrantPlan {
    /// The deleted folders that they leave.
    pub left: Vec<SharedFolder>,
    /// The folders in which their rights change, with the new ones.
    pub memberships: Vec<(Name, Vec<Right>)>,
    /// The grants of their own record.
    pub by_name: Vec<Grant>,
}

impl Person {
    /// Picks the user's folders out of `folders`.
    pub fn new(stored: User, folders: &[SharedFolder]) -> Self {
        let theirs = folders.iter().filter(|folder| folder.members.contains_key(&stored.id)).cloned();
        let (mut folders, left): (Vec<_>, Vec<_>) =
            theirs.partition(|folder| folder.members[&stored.id].has_access());
        folders.sort_by_key(|folder| folder.members[&stored.id].added_at);
        let mut user = stored.clone();
        for folder in &folders {
            let member = &folder.members[&stored.id];
            if member.is_home {
                user.home = folder.name().clone();
            }
            for right in &member.rights {
                let grant = Grant { right: *right, on: folder.name().to_string() };
                if folder.exists() && !user.grants.contains(&grant) {
                    user.grants.push(grant);
                }
            }
        }
        Self { stored, user, folders, left }
    }

    /// Their folders, deleted ones too, each with their part in it.
    pub fn folders(&self) -> impl DoubleEndedIterator<Item = (&SharedFolder, &Participant)> {
        self.folders.iter().map(|folder| (folder, &folder.members[&self.stored.id]))
    }

    /// The record of their home; `None` while it goes by name.
    pub fn bound_home(&self) -> Option<&SharedFolder> {
        self.folders().rfind(|(_, member)| member.is_home).map(|(folder, _)| folder)
    }

    /// Their home, unless it was deleted.
    pub fn home(&self) -> Option<&Name> {
        self.bound_home().is_none_or(SharedFolder::exists).then_some(&self.user.home)
    }

    /// All their permissions.
    pub fn caller(&self) -> Caller {
        match self.home() {
            Some(_) => self.user.caller(),
            None => Caller { grants: self.user.grants.clone(), ..self.user.caller() },
        }
    }

    /// The permissions that go by name.
    pub fn unbound(&self) -> Caller {
        match self.bound_home() {
            Some(_) => Caller { grants: self.stored.grants.clone(), ..self.stored.caller() },
            None => self.stored.caller(),
        }
    }

    /// The user as the API shows them.
    pub fn info(&self) -> UserInfo {
        UserInfo { has_lost_home: self.home().is_none(), ..self.user.clone().into() }
    }

    /// The deleted folders whose trash they see, and which a restore would give them back. A home is not among them.
    pub fn deleted_folders(&self) -> impl Iterator<Item = &SharedFolder> {
        let deleted = self.folders().filter(|(folder, member)| !folder.exists() && !member.rights.is_empty());
        deleted.map(|(folder, _)| folder)
    }

    /// The steps after which `grants` are all their permissions outside their home.
    pub fn plan_grants(&self, mut grants: Vec<Grant>, deleted: DeletedFolders) -> GrantPlan {
        let by_name = folders_of(&self.stored.grants);
        let mut memberships = Vec::new();
        for name in folders_of(&[self.user.grants.as_slice(), &grants].concat()) {
            if by_name.contains(&name) {
                continue;
            }
            let rights = rights_on(&grants, &name);
            grants.retain(|grant| grant.on != name.as_str());
            if rights != rights_on(&self.user.grants, &name) {
                memberships.push((name, rights));
            }
        }
        let leaves_deleted = deleted == DeletedFolders::Leave && !Bug::DeletedFolderKeepsMembers.is_planted();
        let left = if leaves_deleted { self.deleted_folders().cloned().collect() } else { Vec::new() };
        GrantPlan { left, memberships, by_name: grants }
    }

    /// Their home, and the shared folders that they own.
    pub fn owned(&self) -> impl Iterator<Item = &Name> {
        let shared = self.folders().filter(|(folder, member)| folder.exists() && member.is_owner);
        self.home().into_iter().chain(shared.map(|(folder, _)| folder.name()))
    }

    /// Whether a name is in one of the [owned](Person::owned) folders.
    pub fn owns(&self, name: &str) -> bool {
        self.owned().any(|folder| name.starts_with(folder.as_str()))
    }

    /// Whether they decide who gets a name. Owning a folder does not include the `homes` of others in it.
    pub fn governs<'a>(&self, name: &str, homes: impl Iterator<Item = &'a Name>) -> bool {
        let innermost = homes.filter(|home| name.starts_with(home.as_str())).max();
        self.owned().any(|owned| name.starts_with(owned.as_str()) && Some(owned) >= innermost)
    }

    /// Whether they may move or delete a folder itself.
    pub fn may_remove(&self, folder: &SharedFolder) -> bool {
        let name = folder.name().as_str();
        self.caller().may_all(Right::Admin, name) || !folder.is_home() && self.owns(name)
    }

    /// Their roles in `folder` and in the folders above it, the outermost first.
    pub fn roles_in(&self, folder: &Name) -> Vec<FolderMember> {
        let mut roles = BTreeMap::new();
        for Grant { right, on } in self.caller().grants {
            let role = match right {
                _ if self.home().is_some_and(|home| home.as_str() == on) => FolderRole::Home,
                _ if self.owned().any(|owned| owned.as_str() == on) => FolderRole::Owner,
                Right::Admin => FolderRole::Owner,
                Right::Write | Right::Add => FolderRole::Write,
                Right::Read | Right::Get => FolderRole::Read,
                Right::Share => continue,
            };
            if on.is_empty() || on.ends_with('/') && folder.as_str().starts_with(&on) {
                let highest = roles.entry(on).or_insert(role);
                *highest = role.max(*highest);
            }
        }
        let row = |(on, role): (String, FolderRole)| {
            let through = if on.is_empty() { "/".to_owned() } else { on };
            FolderMember { user: self.user.name.clone(), role, through }
        };
        roles.into_iter().map(row).collect()
    }

    /// A grant of an app key, under the present name of the innermost folder that it was made for. A folder that they have
    /// left counts too, or the key would open a later folder of the old name.
    pub(crate) fn follow(&self, grant: &Grant, made_at: UnixMillis) -> Grant {
        let folders = self.folders.iter().chain(&self.left);
        let spans = folders.flat_map(|folder| folder.former.iter().map(move |span| (folder, span)));
        let renamed = spans
            .filter(|(_, span)| span.since <= made_at && Some(made_at) <= span.until)
            .filter_map(|(folder, span)| Some((folder, grant.on.strip_prefix(span.name.as_str())?)))
            .min_by_key(|(_, rest)| rest.len());
        match renamed {
            Some((folder, rest)) => Grant { right: grant.right, on: format!("{}{rest}", folder.name()) },
            None => grant.clone(),
        }
    }
}

/// Applies the difference between `before` and `edited` to a user's `present` grants.
///
/// # Errors
/// The file or folder on which someone else has made another change.
pub fn apply_edit(present: &[Grant], before: &[Grant], edited: &[Grant]) -> Result<Vec<Grant>, String> {
    let agree = |one: &[Grant], other: &[Grant], on: &str| {
        one.iter()
            .chain(other)
            .filter(|grant| grant.on == on)
            .all(|it| one.contains(it) && other.contains(it))
    };
    let is_edited = |grant: &&Grant| !agree(before, edited, &grant.on);
    let mut touched = before.iter().chain(edited).filter(is_edited);
    if let Some(grant) = touched.find(|it| !agree(present, before, &it.on) && !agree(present, edited, &it.on))
    {
        return Err(grant.on.clone());
    }
    let untouched = present.iter().filter(|grant| !is_edited(grant));
    Ok(untouched.chain(edited.iter().filter(is_edited)).cloned().collect())
}

/// The folders that `grants` are on, each once and in their order.
pub fn folders_of(grants: &[Grant]) -> Vec<Name> {
    let mut folders = Vec::new();
    for name in grants.iter().filter_map(|grant| grant.on.parse::<Name>().ok()) {
        if name.is_folder() && !folders.contains(&name) {
            folders.push(name);
        }
    }
    folders
}

/// The rights that `grants` give on exactly this folder, each once.
pub fn rights_on(grants: &[Grant], folder: &Name) -> Vec<Right> {
    let mut rights = Vec::new();
    for grant in grants {
        if grant.on == folder.as_str() && !rights.contains(&grant.right) {
            rights.push(grant.right);
        }
    }
    rights
}

/// A name without the differences of case that lowercasing leaves: `İrem` and `irem`, `IŞIL` and `Işıl`, `GROSS` and `Groß`.
pub fn caseless(name: &UserName) -> String {
    name.key().to_uppercase().to_lowercase().replace("i\u{307}", "i")
}
