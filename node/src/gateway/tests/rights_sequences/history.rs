//! What each credential sees of the past: in the trash, by CID, and in the change feed.

use std::collections::{BTreeMap, BTreeSet};

use super::model::Right::Read;
use super::model::Verdict::{self, Either, No, Yes};
use super::model::{
    ANONYMOUS, CredentialId, Entry, FolderId, Kind, Membership, Model, Removal, TOKEN, all, any, covers,
};

impl Model {
    /// Whether the trash shows this name. "A folder's trash and history follow it", for those who may read where it went.
    pub fn sees_in_trash(&self, id: CredentialId, name: &str) -> Verdict {
        if self.tree.contains_key(name) {
            return No;
        }
        any(self.removed.iter().map(|(stored, removal)| {
            let present = self.present_name(stored, removal.at);
            let has_name = match (name == stored, name == present) {
                (true, true) => Yes,
                (false, false) => return No,
                (true, false) => !self.may(id, Read, &present),
                (false, true) => self.may(id, Read, &present),
            };
            // The manual does not say whether a deleted file returns to the trash when its name is free again.
            let is_last = self.removed.iter().all(|(other, later)| {
                later.at <= removal.at || (other != name && self.present_name(other, later.at) != name)
            });
            all([has_name, Verdict::of(is_last).max(Either), self.has_lost(id, stored, removal)])
        }))
    }

    /// The names that the trash may show to anyone.
    pub fn freed_names(&self) -> BTreeSet<String> {
        self.removed
            .iter()
            .flat_map(|(name, gone)| [name.clone(), self.present_name(name, gone.at)])
            .collect()
    }

    /// The last deleted holder of each present name in `target`.
    pub fn trash_in(&self, target: &str) -> BTreeMap<String, Entry> {
        let mut deleted = Vec::from_iter(self.removed.iter().filter(|(_, gone)| gone.moved_to.is_none()));
        deleted.sort_by_key(|(_, gone)| gone.at);
        let named = deleted.iter().map(|(name, gone)| (self.present_name(name, gone.at), gone.entry.clone()));
        named.filter(|(name, _)| covers(target, name) && !self.tree.contains_key(name)).collect()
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
            let is_near = self.may(id, Read, &file.name) != No || self.memberships.iter().any(is_member);
            let by_time = !self.missed_folder(id, self.key_made_at(id), &file.name, file.until);
            let is_in_reach = Verdict::of(is_near).min(by_time).max(Verdict::of(file.may_be_back));
            if id == TOKEN { Yes } else { all([is_in_reach, Either, credential.standing]) }
        });
        any(current.map(|(name, _)| self.may(id, Read, name)))
            .max(any(deleted.map(|(name, gone)| self.has_lost(id, name, gone))))
            .max(any(former))
    }

    /// Whether the change feed may tell a link or an anonymous reader this name. Nothing from before it was shared.
    pub fn may_learn_from_feed(&self, id: CredentialId, name: &str) -> bool {
        let own = (id != ANONYMOUS).then_some(id);
        self.public_folders().chain(own).any(|id| {
            let is_recent = |removal: &Removal| removal.at > self.credentials[id].made_at;
            self.may_by_itself(id, Read, name) != No && self.removed.get(name).is_none_or(is_recent)
        })
    }

    /// What a name of `time` is called after the folder moves since.
    pub fn present_name(&self, name: &str, time: usize) -> String {
        let since = self.folder_moves.iter().filter(|one| one.at >= time);
        since.fold(name.to_owned(), |name, one| match name.strip_prefix(&one.from) {
            Some(rest) => format!("{}{rest}", one.to),
            None => name,
        })
    }

    /// Whether the last holder of `name` is in the credential's trash, under any name.
    fn has_lost(&self, id: CredentialId, name: &str, removal: &Removal) -> Verdict {
        let credential = &self.credentials[id];
        let is_target = |name: &str| credential.targets.iter().any(|target| covers(target, name));
        // A user's key may see what was deleted under a former name of its folder.
        let is_own_folder =
            |id: &FolderId| credential.followed.contains(id) || is_target(&self.folder_names[*id]);
        let came_in_time = |came_at| {
            !self.missed_file(id, came_at, removal).max(self.missed_folder(id, came_at, name, removal.at))
        };
        let by_credential = match credential.kind {
            Kind::Token | Kind::Device | Kind::AllFilesKey => Yes,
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
                    // "Only devices see the trash of a deleted folder."
                    let exists = self.folder(&self.folder_names[member.folder]) == Some(member.folder);
                    let by_kind = Verdict::of(exists || credential.kind == Kind::Device);
                    all([by_time, by_kind, came_in_time(member.since)])
                })),
            _ => Yes,
        };
        // "A file that moves to a folder that you cannot read appears in your trash."
        let by_fate = removal.moved_to.as_ref().map_or(Yes, |to| (!self.may(id, Read, to)).min(Either));
        all([by_credential, by_user, by_fate, came_in_time(self.key_made_at(id)), credential.standing])
    }

    /// When it came, if it is a key. A device sees what its user sees.
    fn key_made_at(&self, id: CredentialId) -> usize {
        let credential = &self.credentials[id];
        if credential.kind.is_key() { credential.made_at } else { 0 }
    }

    /// "Keys and members do not see what was moved out of their reach before they came".
    fn missed_file(&self, id: CredentialId, came_at: usize, removal: &Removal) -> Verdict {
        let Some(to) = removal.moved_to.as_ref().filter(|_| removal.at < came_at) else { return No };
        !self.may(id, Read, to).max(self.may(id, Read, &self.present_name(to, removal.at + 1)))
    }

    /// The same for the history of a folder.
    fn missed_folder(&self, id: CredentialId, came_at: usize, name: &str, time: usize) -> Verdict {
        let has_moved =
            self.folder_moves.iter().any(|one| (time..came_at).contains(&one.at) && covers(&one.from, name));
        Verdict::of(has_moved).min(!self.may(id, Read, &self.present_name(name, time)))
    }
}
