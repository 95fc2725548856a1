//! What each credential may do now, according to ACCESS.md, PEOPLE.md, SECURITY.md, API.md and RETENTION.md.
//!
//! Names are plain strings, and a folder's name ends in a slash. Time is the number of accepted steps.

use std::collections::{BTreeMap, BTreeSet};

use Verdict::{Either, No, Yes};

/// What the manual says about an outcome. `min` is "and", and `max` is "or".
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    No,
    /// The manual leaves it open.
    Either,
    Yes,
}

impl Verdict {
    pub fn of(holds: bool) -> Self {
        if holds { Yes } else { No }
    }

    pub fn admits(self, outcome: bool) -> bool {
        self == Either || self == Self::of(outcome)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    Read,
    Write,
    Add,
    Share,
    Admin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Token,
    Anonymous,
    Device,
    /// A user's key with `"grants": []`.
    AllFilesKey,
    ListedKey,
    FileLink,
    FolderLink,
    UploadLink,
    Selection,
    /// It has no secret, and shows in the rights of `Anonymous`.
    Public,
}

impl Kind {
    pub const ALL: [Self; 10] = {
        use Kind::*;
        [
            Token,
            Anonymous,
            Device,
            AllFilesKey,
            ListedKey,
            FileLink,
            FolderLink,
            UploadLink,
            Selection,
            Public,
        ]
    };

    pub fn is_link(self) -> bool {
        matches!(self, Self::FileLink | Self::FolderLink | Self::UploadLink | Self::Selection)
    }

    pub fn is_key(self) -> bool {
        matches!(self, Self::AllFilesKey | Self::ListedKey)
    }
}

pub type User = &'static str;
/// An index into `Model::credentials`.
pub type CredentialId = usize;
/// An index into `Model::folder_names`. A folder keeps it when it is renamed, deleted and restored.
pub type FolderId = usize;

pub const TOKEN: CredentialId = 0;
pub const ANONYMOUS: CredentialId = 1;

#[derive(Debug)]
pub struct Credential {
    pub kind: Kind,
    pub user: Option<User>,
    pub maker: CredentialId,
    pub made_at: usize,
    /// The name that it was made for. Of a selection, the folder of its items.
    pub made_for: String,
    pub rights: Vec<Right>,
    /// The names that `rights` apply to now.
    pub targets: Vec<String>,
    /// The renamed folders that a key has followed.
    pub followed: Vec<FolderId>,
    /// Whether it still works. This never rises.
    pub standing: Verdict,
}

#[derive(Clone)]
pub enum Entry {
    File(String),
    Folder(FolderId),
}

/// The last holder of a name that is free now.
#[derive(Clone)]
pub struct Removal {
    pub entry: Entry,
    pub at: usize,
    pub was_moved: bool,
    /// Whether it was deleted under another name, before its folder moved.
    pub has_followed: bool,
    /// The folders that it was in.
    pub folders: Vec<FolderId>,
}

/// A file that was replaced, moved or deleted.
pub struct FormerFile {
    pub name: String,
    pub content: String,
    /// The folders that it was in.
    pub folders: Vec<FolderId>,
}

pub struct Membership {
    pub user: User,
    pub folder: FolderId,
    pub is_home: bool,
    pub writes: bool,
    pub shares: Verdict,
    pub since: usize,
    /// Whether the member sees what was deleted before `since`.
    pub sees_earlier: Verdict,
}

#[derive(Default)]
pub struct Model {
    pub now: usize,
    pub tree: BTreeMap<String, Entry>,
    pub removed: BTreeMap<String, Removal>,
    pub former_files: Vec<FormerFile>,
    /// The present or last name of every folder.
    pub folder_names: Vec<String>,
    pub ever_shared: BTreeSet<FolderId>,
    pub users: BTreeSet<User>,
    pub admins: BTreeSet<User>,
    /// Also those of deleted folders.
    pub memberships: Vec<Membership>,
    pub credentials: Vec<Credential>,
}

impl Model {
    pub fn new() -> Self {
        let mut model = Self::default();
        model.add_credential(Kind::Token, None, TOKEN);
        model.add_credential(Kind::Anonymous, None, TOKEN);
        model
    }

    pub fn add_credential(&mut self, kind: Kind, user: Option<User>, maker: CredentialId) -> &mut Credential {
        self.credentials.push(Credential {
            kind,
            user,
            maker,
            made_at: self.now,
            made_for: String::new(),
            rights: Vec::new(),
            targets: Vec::new(),
            followed: Vec::new(),
            standing: Yes,
        });
        self.credentials.last_mut().unwrap()
    }

    pub fn may(&self, id: CredentialId, right: Right, name: &str) -> Verdict {
        let public = any(self.public_folders().map(|public| self.may_by_itself(public, right, name)));
        if id == ANONYMOUS {
            return public;
        }
        // A public folder is "for every client", but "outside its grants, a key gets 404".
        self.may_by_itself(id, right, name).max(public.min(Either).min(self.credentials[id].standing))
    }

    fn may_by_itself(&self, id: CredentialId, right: Right, name: &str) -> Verdict {
        let credential = &self.credentials[id];
        let has = |right| credential.rights.contains(&right);
        let is_granted = match credential.kind {
            Kind::Token | Kind::Device => true,
            Kind::AllFilesKey => matches!(right, Right::Read | Right::Write | Right::Add),
            _ => {
                (has(right) || has(Right::Admin) || (right == Right::Add && has(Right::Write)))
                    && credential.targets.iter().any(|target| covers(target, name))
            }
        };
        Verdict::of(is_granted).min(credential.standing).min(self.user_may(credential.user, right, name))
    }

    /// The limit that a user sets to their credentials. Those of the API token have no user.
    pub fn user_may(&self, user: Option<User>, right: Right, name: &str) -> Verdict {
        let Some(user) = user.filter(|user| !self.admins.contains(user)) else { return Yes };
        any(self.memberships_over(name).filter(|member| member.user == user).map(|member| match right {
            Right::Read => Yes,
            Right::Write | Right::Add => Verdict::of(member.writes),
            Right::Share => member.shares,
            Right::Admin => No,
        }))
    }

    /// Whether the trash shows this name.
    pub fn sees_in_trash(&self, id: CredentialId, name: &str) -> Verdict {
        let credential = &self.credentials[id];
        let Some(removal) = self.removed.get(name) else { return No };
        let is_target = |name: &str| credential.targets.iter().any(|target| covers(target, name));
        // A user's key may see what was deleted under a former name of its folder.
        let is_own_folder =
            |id: &FolderId| credential.followed.contains(id) || is_target(&self.folder_names[*id]);
        let by_credential = match credential.kind {
            Kind::Token | Kind::Device | Kind::AllFilesKey => Yes,
            // The manual does not say whether a key sees the trash that a folder brings along.
            Kind::ListedKey if is_target(name) && removal.has_followed => Either,
            Kind::ListedKey if is_target(name) => Yes,
            Kind::ListedKey if credential.user.is_some() && removal.folders.iter().any(is_own_folder) => {
                Either
            }
            _ => No,
        };
        let by_user = match credential.user {
            Some(user) if !self.admins.contains(user) => any(self
                .memberships
                .iter()
                .filter(|member| member.user == user && removal.folders.contains(&member.folder))
                .map(|member| {
                    let by_time = if removal.at > member.since { Yes } else { member.sees_earlier };
                    let folder = &self.folder_names[member.folder];
                    let was_renamed = !covers(folder, name);
                    // "Only devices see the trash of a deleted folder."
                    let exists = self.folder(folder) == Some(member.folder);
                    let by_kind = Verdict::of(exists || credential.kind == Kind::Device);
                    all([by_time, by_kind, if was_renamed { Either } else { Yes }])
                })),
            _ => Yes,
        };
        // "A file that moves to a folder that you cannot read appears in your trash."
        let by_fate = if removal.was_moved { Either } else { Yes };
        by_credential.min(by_user).min(by_fate).min(credential.standing)
    }

    /// Whether the CID of this content leads to a file. "Share links and public folders get 403."
    pub fn finds_by_cid(&self, id: CredentialId, content: &str) -> Verdict {
        let credential = &self.credentials[id];
        if credential.kind.is_link() || id == ANONYMOUS {
            return No;
        }
        let has_content = |entry: &Entry| matches!(entry, Entry::File(stored) if stored == content);
        let current = self.tree.iter().filter(|(_, entry)| has_content(entry));
        let deleted = self.removed.iter().filter(|(_, gone)| has_content(&gone.entry));
        // The model does not follow who sees which other past version. Only a reader of its name or folder can.
        let former = self.former_files.iter().filter(|file| file.content == content).map(|file| {
            let is_member = |member: &Membership| {
                Some(member.user) == credential.user && file.folders.contains(&member.folder)
            };
            let is_near =
                self.may(id, Right::Read, &file.name) != No || self.memberships.iter().any(is_member);
            if id == TOKEN { Yes } else { Verdict::of(is_near).min(Either).min(credential.standing) }
        });
        any(current.map(|(name, _)| self.may(id, Right::Read, name)))
            .max(any(deleted.map(|(name, _)| self.sees_in_trash(id, name))))
            .max(any(former))
    }

    /// Whether the change feed may tell a link or an anonymous reader this name. Nothing from before it was shared.
    pub fn may_learn_from_feed(&self, id: CredentialId, name: &str) -> bool {
        let own = (id != ANONYMOUS).then_some(id);
        self.public_folders().chain(own).any(|id| {
            let is_recent = |removal: &Removal| removal.at > self.credentials[id].made_at;
            self.may_by_itself(id, Right::Read, name) != No && self.removed.get(name).is_none_or(is_recent)
        })
    }

    /// The memberships of the existing folders that cover a name.
    pub fn memberships_over(&self, name: &str) -> impl Iterator<Item = &Membership> {
        let folders = self.folders_over(name);
        self.memberships.iter().filter(move |member| folders.contains(&member.folder))
    }

    pub fn folders_over(&self, name: &str) -> Vec<FolderId> {
        name.match_indices('/').filter_map(|(at, _)| self.folder(&name[..=at])).collect()
    }

    pub fn folder(&self, name: &str) -> Option<FolderId> {
        match self.tree.get(name) {
            Some(Entry::Folder(id)) => Some(*id),
            _ => None,
        }
    }

    fn public_folders(&self) -> impl Iterator<Item = CredentialId> {
        (0..self.credentials.len()).filter(|id| self.credentials[*id].kind == Kind::Public)
    }
}

pub fn any(verdicts: impl IntoIterator<Item = Verdict>) -> Verdict {
    verdicts.into_iter().max().unwrap_or(No)
}

pub fn all(verdicts: impl IntoIterator<Item = Verdict>) -> Verdict {
    verdicts.into_iter().min().unwrap_or(Yes)
}

/// Whether `name` is `target`, or in that folder.
pub fn covers(target: &str, name: &str) -> bool {
    name == target || (is_folder(target) && name.starts_with(target))
}

pub fn is_folder(name: &str) -> bool {
    name.ends_with('/')
}

/// The folder of a name, which is empty at the top.
pub fn parent(name: &str) -> &str {
    &name[..name.trim_end_matches('/').rfind('/').map_or(0, |at| at + 1)]
}
