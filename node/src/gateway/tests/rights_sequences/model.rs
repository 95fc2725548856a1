//! What each credential may do now, according to ACCESS.md, PEOPLE.md, SECURITY.md, API.md and RETENTION.md.
//!
//! Names are plain strings, and a folder's name ends in a slash. Time is the number of accepted steps.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Not;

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

impl Not for Verdict {
    type Output = Self;

    fn not(self) -> Self {
        if self == Either { Either } else { Self::of(self == No) }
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
    /// `None` if it was deleted.
    pub moved_to: Option<String>,
    /// The folders that it was in.
    pub folders: Vec<FolderId>,
}

/// A file that was replaced, moved or deleted.
pub struct FormerFile {
    pub name: String,
    pub content: String,
    pub until: usize,
    /// Whether an editor moved it aside and deleted it. The model does not track that name.
    pub was_set_aside: bool,
    /// Whether a folder's restore may have brought it back under that name.
    pub may_be_back: bool,
    /// The folders that it was in.
    pub folders: Vec<FolderId>,
}

pub struct FolderMove {
    pub from: String,
    pub to: String,
    pub at: usize,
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
    /// By the name at the time of the removal.
    pub removed: BTreeMap<String, Removal>,
    pub folder_moves: Vec<FolderMove>,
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

    pub fn may_by_itself(&self, id: CredentialId, right: Right, name: &str) -> Verdict {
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

    pub fn public_folders(&self) -> impl Iterator<Item = CredentialId> {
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
