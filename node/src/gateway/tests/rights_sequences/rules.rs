//! The steps, with the manual's rules on who may take one and what it changes.

use super::model::Right::{Admin, Read, Share, Write};
use super::model::Verdict::{Either, No, Yes};
use super::model::{
    CredentialId, Entry, FolderId, FolderMove, FormerFile, Kind, Membership, Model, Removal, Right, TOKEN,
    User, Verdict, all, any, covers, is_folder, parent,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Http,
    S3,
    WebDav,
}

pub struct Step {
    pub actor: CredentialId,
    pub protocol: Protocol,
    pub action: Action,
}

#[derive(Debug)]
pub enum Action {
    /// Stores a file with this content.
    Put(String, String),
    /// The same as an editor does: it moves the old file aside, stores the new one, and deletes the old one.
    Save(String, String),
    MakeFolder(String),
    Move(String, String),
    Delete(String),
    Restore(String),
    /// Creates a key, a link or a public folder.
    Create(Kind, Vec<Right>, String),
    /// Creates a selection link for a folder's items, which have their full names.
    Select(String, Vec<String>),
    /// Revokes a key, a link or a public folder, or signs one device out.
    Revoke(CredentialId),
    SignIn(User),
    /// Signs out all devices of a user, except the actor.
    SignOut(User),
    /// Adds a user, and signs their first device in.
    AddUser(User),
    RemoveUser(User),
    /// Sets a role in a folder: `None` for none, and otherwise whether they write.
    SetRole(User, String, Option<bool>),
    /// Replaces a user's grants. The name of the whole store is "/".
    SetGrants {
        user: User,
        grants: Vec<(String, Vec<Right>)>,
        keeps_deleted: bool,
    },
    Sweep,
}

impl Model {
    /// Whether the store must accept the step.
    pub fn allows(&self, step: &Step) -> Verdict {
        let actor = &self.credentials[step.actor];
        let may = |right, name: &str| self.may(step.actor, right, name);
        let is_admin = may(Admin, "");
        let keeps_an_admin = |user| Verdict::of(step.actor == TOKEN || self.admins != [user].into());
        // WebDAV creates a name only in a folder that exists, and the manual does not say for whom it does.
        let may_create = |name: &str| match step.protocol {
            Protocol::WebDav => may(Write, name).min(may(Read, parent(name)).max(Either)),
            Protocol::Http | Protocol::S3 => may(Write, name),
        };
        match &step.action {
            Action::Put(name, _) | Action::MakeFolder(name) => may_create(name),
            Action::Save(name, _) => may(Write, parent(name)),
            Action::Move(from, to) => {
                // "An owner moves a shared folder only into another folder that she owns."
                let stays_owner = is_admin.max(Verdict::of(self.owns(step.actor, to)));
                all([
                    self.may_remove(step.actor, from),
                    may_create(to),
                    stays_owner.max(self.needs_no_owner(step.actor, from)),
                ])
            }
            Action::Delete(name) => self.may_remove(step.actor, name),
            Action::Restore(name) => self.sees_in_trash(step.actor, name).min(may(Write, name)),
            Action::Create(kind, rights, name) => {
                let has_rights = all(rights.iter().map(|right| may(*right, name)));
                let is_device = actor.kind == Kind::Device;
                match kind {
                    Kind::AllFilesKey => Verdict::of(is_device).min(actor.standing),
                    Kind::ListedKey if is_device => has_rights,
                    Kind::ListedKey | Kind::Public => may(Admin, name),
                    _ if rights.contains(&Admin) || rights.contains(&Share) => No,
                    _ if self.tree.contains_key(name) => has_rights.min(may(Share, name)),
                    _ => all([Verdict::of(is_folder(name)), has_rights, may(Share, name), may(Write, name)]),
                }
            }
            Action::Select(folder, _) => may(Read, folder).min(may(Share, folder)),
            Action::Revoke(id) => {
                let other = &self.credentials[*id];
                let is_own =
                    other.maker == step.actor || (actor.kind == Kind::Device && actor.user == other.user);
                let may_be_in_charge = *id == step.actor || actor.rights.contains(&Admin);
                let otherwise = if may_be_in_charge { Either } else { No };
                is_admin.max(if is_own { Yes } else { otherwise }).min(actor.standing)
            }
            Action::SignIn(_) | Action::Sweep => Yes,
            Action::SignOut(user) if actor.kind == Kind::Device && actor.user == Some(user) => actor.standing,
            Action::SignOut(_) | Action::AddUser(_) => is_admin,
            Action::RemoveUser(user) => is_admin.min(keeps_an_admin(*user)),
            Action::SetGrants { grants, .. } if grants.iter().any(|(name, _)| name == "/") => is_admin,
            Action::SetGrants { user, .. } => is_admin.min(keeps_an_admin(*user)),
            Action::SetRole(user, name, role) => {
                let folder = self.present_or_deleted_folder(name);
                let is_member = self.memberships.iter().any(|m| m.user == *user && m.folder == folder);
                let leaves = role.is_none() && actor.kind == Kind::Device && actor.user == Some(user);
                // "The user would keep that access through a folder above, or has none to lose."
                let may_lack_effect =
                    self.user_may(Some(user), Read, parent(name)) == Yes || (role.is_none() && !is_member);
                let is_in_charge = is_admin.max(Verdict::of(leaves || self.owns(step.actor, name)));
                is_in_charge.min(actor.standing).min(if may_lack_effect { Either } else { Yes })
            }
        }
    }

    /// "Only an owner or an admin moves or deletes a shared folder itself."
    fn may_remove(&self, id: CredentialId, name: &str) -> Verdict {
        let writes = self.may(id, Write, name);
        if !is_folder(name) || self.may(id, Admin, "") == Yes || self.owns(id, name) {
            return writes;
        }
        // The manual does not say whether a key or a link removes its own top folder.
        all([writes, self.needs_no_owner(id, name), self.may(id, Write, parent(name)).max(Either)])
    }

    /// Whether no folder in `target` is shared. One that has lost its members may still count as shared.
    fn needs_no_owner(&self, id: CredentialId, target: &str) -> Verdict {
        // The manual does not say whether a key acts as its owner or admin.
        let is_device = self.credentials[id].kind == Kind::Device;
        all(self.names_in(target).iter().filter_map(|name| self.folder(name)).map(|folder| {
            let has_members = self.memberships.iter().any(|member| member.folder == folder);
            if has_members && is_device {
                No
            } else {
                Verdict::of(!self.ever_shared.contains(&folder)).max(Either)
            }
        }))
    }

    /// Whether this is a device of the user whose home has the folder.
    fn owns(&self, id: CredentialId, name: &str) -> bool {
        let credential = &self.credentials[id];
        credential.kind == Kind::Device
            && self
                .memberships_over(name)
                .any(|member| member.is_home && Some(member.user) == credential.user)
    }

    pub fn apply(&mut self, step: &Step) {
        self.now += 1;
        let user = self.credentials[step.actor].user;
        match &step.action {
            Action::Put(name, content) => self.place(name, Entry::File(content.clone())),
            Action::Save(name, content) => {
                self.place(name, Entry::File(content.clone()));
                self.former_files.last_mut().unwrap().was_set_aside = true;
            }
            Action::MakeFolder(name) => self.ensure_folder(name),
            Action::Move(from, to) => {
                self.let_keys_follow(from, to);
                if is_folder(from) {
                    self.folder_moves.push(FolderMove { from: from.clone(), to: to.clone(), at: self.now });
                }
                for (name, entry) in self.remove(from, Some(to)) {
                    self.place(&name.replacen(from, to, 1), entry);
                }
            }
            Action::Delete(name) => drop(self.remove(name, None)),
            Action::Restore(target) => {
                for at in 0..self.former_files.len() {
                    let FormerFile { name, until, was_set_aside, .. } = &self.former_files[at];
                    if *was_set_aside && is_folder(target) && covers(target, &self.present_name(name, *until))
                    {
                        self.former_files[at].may_be_back = true;
                    }
                }
                for (name, entry) in self.trash_in(target) {
                    self.place(&name, entry);
                }
            }
            Action::Create(kind, rights, name) => {
                if kind.is_link() && is_folder(name) {
                    self.ensure_folder(name);
                }
                let new = self.add_credential(*kind, user, step.actor);
                (new.rights, new.made_for, new.targets) = (rights.clone(), name.clone(), vec![name.clone()]);
            }
            Action::Select(folder, items) => {
                let new = self.add_credential(Kind::Selection, user, step.actor);
                (new.rights, new.made_for, new.targets) = (vec![Read], folder.clone(), items.clone());
            }
            Action::Revoke(id) => self.credentials[*id].standing = No,
            Action::SignIn(user) => drop(self.add_credential(Kind::Device, Some(user), TOKEN)),
            Action::SignOut(user) => {
                for (id, other) in self.credentials.iter_mut().enumerate() {
                    let is_signed_out = other.kind == Kind::Device || other.kind.is_key();
                    if other.user == Some(user) && is_signed_out && id != step.actor {
                        other.standing = No;
                    }
                }
            }
            Action::AddUser(user) => {
                let home = format!("{user}/");
                self.users.insert(user);
                self.ensure_folder(&home);
                let member = self.join(user, self.folder(&home).unwrap());
                (member.is_home, member.writes, member.shares) = (true, true, Yes);
                self.add_credential(Kind::Device, Some(user), TOKEN);
            }
            Action::RemoveUser(user) => {
                self.users.remove(user);
                self.admins.remove(user);
                self.memberships.retain(|member| member.user != *user);
                for other in self.credentials.iter_mut().filter(|other| other.user == Some(user)) {
                    other.standing = No;
                }
            }
            Action::SetRole(user, name, None) => {
                let folder = self.present_or_deleted_folder(name);
                self.memberships.retain(|member| member.user != *user || member.folder != folder);
            }
            Action::SetRole(user, name, Some(writes)) => {
                let folder = self.folder(name).unwrap();
                // "Anna shares a folder in her home: Ben sees nothing that she deleted before."
                let was_private = self.owns(step.actor, name) && !self.ever_shared.contains(&folder);
                let member = self.join(user, folder);
                member.writes = *writes;
                member.shares = member.shares.min(Either);
                if was_private {
                    member.sees_earlier = No;
                }
            }
            Action::SetGrants { user, grants, keeps_deleted } => {
                self.set_grants(user, grants, *keeps_deleted)
            }
            Action::Sweep => {}
        }
        self.end_dependent_credentials();
    }

    fn set_grants(&mut self, user: User, grants: &[(String, Vec<Right>)], keeps_deleted: bool) {
        let mut memberships = std::mem::take(&mut self.memberships);
        memberships.retain(|member| {
            let name = &self.folder_names[member.folder];
            let exists = self.folder(name) == Some(member.folder);
            let is_kept = if exists { grants.iter().any(|(on, _)| on == name) } else { keeps_deleted };
            member.user != user || member.is_home || is_kept
        });
        self.memberships = memberships;
        self.admins.remove(user);
        for (name, rights) in grants {
            if name == "/" {
                self.admins.insert(user);
            } else {
                let member = self.join(user, self.folder(name).unwrap());
                member.writes = rights.contains(&Write);
                member.shares = Verdict::of(rights.contains(&Share));
            }
        }
    }

    /// Ends what has lost its maker, its maker's permission, or its last item.
    fn end_dependent_credentials(&mut self) {
        for id in 0..self.credentials.len() {
            let credential = &self.credentials[id];
            let maker = &self.credentials[credential.maker];
            let user_may = |right| self.user_may(credential.user, right, &credential.made_for);
            // "A user's keys and links outlast the device that made them", but not a key that made them.
            let by_maker = if maker.kind.is_key() { maker.standing } else { Yes };
            let by_kind = match credential.kind {
                kind if kind.is_link() && credential.targets.is_empty() => No,
                Kind::Selection => user_may(Share).min(user_may(Read)),
                kind if kind.is_link() => user_may(Share)
                    .min(all(credential.rights.iter().map(|right| user_may(*right))).max(Either)),
                // The manual does not say whether it ends, or only waits, when its user is demoted.
                Kind::Public => user_may(Admin).max(Either),
                // "A change that leaves it no grant revokes it." A folder's deletion may not be such a change.
                Kind::ListedKey => all(credential.targets.iter().map(|name| {
                    any(credential.rights.iter().map(|right| self.user_may(credential.user, *right, name)))
                        .max(Either)
                })),
                _ => Yes,
            };
            self.credentials[id].standing = all([credential.standing, by_maker, by_kind]);
        }
    }

    /// "A folder is renamed: its members and their app keys follow." All other keys "apply to names".
    fn let_keys_follow(&mut self, from: &str, to: &str) {
        for id in 0..self.credentials.len() {
            let key = &self.credentials[id];
            let (Kind::ListedKey, Some(user)) = (key.kind, key.user) else { continue };
            for target in key.targets.clone() {
                let mut shared = self.folders_over(&target);
                shared.retain(|id| self.ever_shared.contains(id) && covers(from, &self.folder_names[*id]));
                if shared.is_empty() {
                    continue;
                }
                let is_member = self.memberships.iter().any(|m| m.user == user && shared.contains(&m.folder));
                let key = &mut self.credentials[id];
                if is_member {
                    key.targets.retain(|other| *other != target);
                } else {
                    // The manual does not say whether the key of an owner, an admin or a former member follows.
                    key.standing = key.standing.min(Either);
                }
                key.targets.push(target.replacen(from, to, 1));
                key.followed.extend(shared);
            }
        }
    }

    /// Takes a file or a folder out of the tree, and out of all links for good.
    fn remove(&mut self, target: &str, to: Option<&str>) -> Vec<(String, Entry)> {
        for link in self.credentials.iter_mut().filter(|credential| credential.kind.is_link()) {
            link.targets.retain(|item| !covers(target, item));
        }
        let mut entries = Vec::new();
        for name in self.names_in(target).into_iter().rev() {
            self.keep_in_history(&name);
            let folders = self.folders_over(&name);
            let entry = self.tree.remove(&name).unwrap();
            let moved_to = to.map(|to| name.replacen(target, to, 1));
            self.removed
                .insert(name.clone(), Removal { entry: entry.clone(), at: self.now, moved_to, folders });
            entries.push((name, entry));
        }
        entries
    }

    /// "When you reuse a deleted file's name, the deleted file leaves the trash."
    fn place(&mut self, name: &str, entry: Entry) {
        if let Entry::Folder(id) = entry {
            self.folder_names[id] = name.to_owned();
        }
        self.keep_in_history(name);
        self.removed.remove(name);
        self.tree.insert(name.to_owned(), entry);
    }

    fn keep_in_history(&mut self, name: &str) {
        if let Some(Entry::File(content)) = self.tree.get(name) {
            let (content, folders) = (content.clone(), self.folders_over(name));
            self.former_files.push(FormerFile {
                name: name.to_owned(),
                content,
                until: self.now,
                was_set_aside: false,
                may_be_back: false,
                folders,
            });
        }
    }

    fn ensure_folder(&mut self, name: &str) {
        if !self.tree.contains_key(name) {
            self.folder_names.push(String::new());
            self.place(name, Entry::Folder(self.folder_names.len() - 1));
        }
    }

    fn join(&mut self, user: User, folder: FolderId) -> &mut Membership {
        self.ever_shared.insert(folder);
        let known = self.memberships.iter().position(|member| member.user == user && member.folder == folder);
        let at = known.unwrap_or_else(|| {
            let since = self.now;
            let member = Membership {
                user,
                folder,
                is_home: false,
                writes: false,
                shares: No,
                since,
                sees_earlier: Either,
            };
            self.memberships.push(member);
            self.memberships.len() - 1
        });
        &mut self.memberships[at]
    }

    fn names_in(&self, target: &str) -> Vec<String> {
        self.tree.keys().filter(|name| covers(target, name)).cloned().collect()
    }

    fn present_or_deleted_folder(&self, name: &str) -> FolderId {
        match self.tree.get(name).unwrap_or_else(|| &self.removed[name].entry) {
            Entry::Folder(id) => *id,
            Entry::File(_) => panic!("{name} is a file"),
        }
    }
}
