//! Chooses the steps. A seed decides their order and their arguments, and every kind of step occurs.

use std::collections::VecDeque;

use fastrand::Rng;

use super::model::Right::{Add, Admin, Read, Share, Write};
use super::model::{
    ANONYMOUS, Credential, Kind, Model, Right, TOKEN, User, Verdict, covers, is_folder, parent,
};
use super::rules::{Action, Protocol, Step};

const USERS: [User; 3] = ["ada", "anna", "ben"];
/// Few names, so that they are soon used again.
const FOLDERS: [&str; 8] =
    ["one/", "two/", "one/sub/", "anna/trip/", "six/", "two/sub/", "anna/work/", "ben/trip/"];
pub const FILES: [&str; 2] = ["a", "b"];

/// Draws an action at random. Returns `None` if the draw does not fit the present state.
type Proposal = fn(&mut Draw<'_>) -> Option<Action>;

/// A kind of step, and how often it occurs in a round.
type Row = (&'static str, usize, Proposal);

const ROWS: &[Row] = &[
    ("store a file", 2, |draw| Some(Action::Put(draw.file_name()?, draw.content()))),
    ("save in an editor", 1, |draw| Some(Action::Save(draw.file()?, draw.content()))),
    ("reuse a file's name", 3, |draw| Some(Action::Put(draw.removed(false)?, draw.content()))),
    ("reuse a folder's name", 2, |draw| Some(Action::MakeFolder(draw.removed(true)?))),
    ("move a file", 2, |draw| {
        let (from, to) = (draw.file()?, draw.file_name()?);
        (from != to).then_some(Action::Move(from, to))
    }),
    ("rename a folder", 2, |draw| {
        let (from, to) = (draw.folder()?, draw.free_folder()?);
        (!covers(&from, &to)).then_some(Action::Move(from, to))
    }),
    ("delete a file", 1, |draw| Some(Action::Delete(draw.file()?))),
    ("delete a folder", 2, |draw| Some(Action::Delete(draw.folder()?))),
    ("delete the last item of a user's selection", 1, |draw| {
        let link = draw.rng.choice(&draw.model.credentials)?;
        let is_fit = link.kind == Kind::Selection && link.user.is_some() && link.standing == Verdict::Yes;
        (is_fit && link.targets.len() == 1).then(|| Action::Delete(link.targets[0].clone()))
    }),
    ("restore a file", 1, |draw| draw.restore(false)),
    ("restore a folder", 1, |draw| draw.restore(true)),
    ("make a key for all files", 1, |_| Some(Action::Create(Kind::AllFilesKey, Vec::new(), String::new()))),
    ("make an app key", 2, |draw| {
        draw.actor_is(Kind::Device)?;
        Some(Action::Create(Kind::ListedKey, draw.rights(&[&[Read], &[Read, Write]]), draw.folder()?))
    }),
    ("make a key that makes keys", 1, |draw| {
        Some(Action::Create(Kind::ListedKey, vec![Admin], draw.folder()?))
    }),
    ("make a key with a key", 1, |draw| {
        draw.actor_is(Kind::ListedKey)?;
        Some(Action::Create(Kind::ListedKey, draw.rights(&[&[Read], &[Read, Write, Share]]), draw.folder()?))
    }),
    ("link a file", 2, |draw| Some(Action::Create(Kind::FileLink, vec![Read], draw.file()?))),
    ("link a folder", 1, |draw| {
        Some(Action::Create(Kind::FolderLink, draw.rights(&[&[Read], &[Read, Write]]), draw.folder()?))
    }),
    ("link a missing folder", 1, |draw| {
        Some(Action::Create(Kind::FolderLink, vec![Read], draw.free_folder()?))
    }),
    ("make an upload link", 1, |draw| Some(Action::Create(Kind::UploadLink, vec![Add], draw.folder()?))),
    ("link a selection", 2, |draw| {
        let first = draw.file()?;
        let folder = parent(&first).to_owned();
        let second = draw.name(draw.model.tree.keys().filter(|name| parent(name) == folder))?;
        Some(Action::Select(folder, if first == second { vec![first] } else { vec![first, second] }))
    }),
    ("make a folder public", 1, |draw| Some(Action::Create(Kind::Public, vec![Read], draw.folder()?))),
    ("revoke", 1, |draw| draw.revoke(|kind| kind > Kind::Device)),
    ("sign a device out", 1, |draw| draw.revoke(|kind| kind == Kind::Device)),
    ("sign the other devices out", 1, |draw| Some(Action::SignOut(draw.user()?))),
    ("sign in", 3, |draw| Some(Action::SignIn(draw.user()?))),
    ("remove a user", 1, |draw| Some(Action::RemoveUser(draw.user()?))),
    ("add a namesake", 1, |draw| {
        Some(Action::AddUser(draw.rng.choice(USERS).filter(|user| !draw.model.users.contains(user))?))
    }),
    ("set a role", 3, |draw| {
        let (user, folder) = (draw.user()?, draw.folder()?);
        (!is_in_home(user, &folder)).then(|| Action::SetRole(user, folder, Some(draw.rng.bool())))
    }),
    ("take a role away", 1, |draw| {
        let member = draw.rng.choice(&draw.model.memberships).filter(|member| !member.is_home)?;
        let name = &draw.model.folder_names[member.folder];
        // A name stands for the last folder that had it.
        let last =
            draw.model.removed.get(name).map_or(draw.model.folder(name), |gone| gone.folders.last().copied());
        (last == Some(member.folder)).then(|| Action::SetRole(member.user, name.clone(), None))
    }),
    ("change grants", 2, |draw| {
        let user = draw.user().filter(|user| !draw.model.admins.contains(user))?;
        draw.set_grants(user)
    }),
    ("change the grants of a deleted folder's member", 1, |draw| {
        let member = draw.rng.choice(&draw.model.memberships)?;
        let exists = draw.model.folder(&draw.model.folder_names[member.folder]) == Some(member.folder);
        if exists { None } else { draw.set_grants(member.user) }
    }),
    ("demote", 1, |draw| {
        let user = *draw.rng.choice(&draw.model.admins)?;
        draw.set_grants(user)
    }),
    ("promote", 1, |draw| draw.user().filter(|_| draw.model.admins.is_empty()).map(promotion)),
    ("sweep", 2, |_| Some(Action::Sweep)),
];

/// Steps that must be refused. The actor is one that the model forbids it.
const FORBIDDEN_ROWS: &[Row] = &[
    ("try a step without permission", 5, |draw| draw.rng.choice(ROWS)?.2(draw)),
    ("try a link that passes rights on", 1, |draw| {
        Some(Action::Create(Kind::FolderLink, draw.rights(&[&[Admin], &[Read, Share]]), draw.folder()?))
    }),
    ("try a link to a missing file", 1, |draw| {
        Some(Action::Create(Kind::FileLink, vec![Read], draw.removed(false)?))
    }),
];

/// The rows that are taken out of turn while no pending step is possible.
const ENABLING: [&str; 10] = [
    "link a selection",
    "store a file",
    "set a role",
    "delete a file",
    "delete a folder",
    "reuse a folder's name",
    "make a key that makes keys",
    "sign in",
    "add a namesake",
    "promote",
];

pub struct Generator {
    rng: Rng,
    opening: VecDeque<Action>,
    /// The steps that are still to occur, each with the verdict that it needs. `Either` also takes `Yes`.
    pending: Vec<(Row, Verdict)>,
    /// The index in `pending` of the step under way.
    current: Option<usize>,
    steps_left: usize,
}

impl Generator {
    pub fn new(seed: u64, rounds: usize) -> Self {
        let mut rng = Rng::with_seed(seed);
        let mut pending = Vec::new();
        for _ in 0..rounds {
            let start = pending.len();
            for (rows, wanted) in [(ROWS, Verdict::Either), (FORBIDDEN_ROWS, Verdict::No)] {
                pending.extend(rows.iter().flat_map(|row| vec![(*row, wanted); row.1]));
            }
            rng.shuffle(&mut pending[start..]);
        }
        Self { rng, opening: opening(), steps_left: 20 * pending.len(), pending, current: None }
    }

    /// The first pending step that is possible now, or else any step that may make one possible.
    ///
    /// # Panics
    /// If a kind of step does not occur.
    pub fn next(&mut self, model: &Model) -> Option<Step> {
        if let Some(action) = self.opening.pop_front() {
            return Some(Step { actor: TOKEN, protocol: Protocol::Http, action });
        }
        let ((waiting, ..), _) = *self.pending.first()?;
        assert!(self.steps_left > 0, "the step {waiting:?} did not occur");
        self.steps_left -= 1;
        self.current = None;
        for (at, (row, wanted)) in self.pending.clone().into_iter().enumerate() {
            let Some(step) = self.draw(model, row.2, wanted) else { continue };
            if wanted == Verdict::No {
                self.pending.remove(at);
            } else {
                // If the store refuses this attempt, the next is one that it must accept.
                self.pending[at].1 = Verdict::Yes;
                self.current = Some(at);
            }
            return Some(step);
        }
        let mut enabling: Vec<&Row> = ROWS.iter().filter(|row| ENABLING.contains(&row.0)).collect();
        self.rng.shuffle(&mut enabling);
        Some(
            enabling
                .iter()
                .find_map(|row| self.draw(model, row.2, Verdict::Yes))
                .expect("the token can store a file"),
        )
    }

    /// Counts the last step, which the store has accepted.
    pub fn record_success(&mut self) {
        if let Some(at) = self.current.take() {
            self.pending.remove(at);
        }
    }

    fn draw(&mut self, model: &Model, proposal: Proposal, wanted: Verdict) -> Option<Step> {
        // An upload link stores under other names, so only the probes use it.
        let can_act = |other: &Credential| {
            !matches!(other.kind, Kind::Public | Kind::UploadLink) && other.standing != Verdict::No
        };
        let actors: Vec<usize> =
            (0..model.credentials.len()).filter(|id| can_act(&model.credentials[*id])).collect();
        (0..1_000).find_map(|_| {
            let actor = *self.rng.choice(&actors)?;
            let action = proposal(&mut Draw { model, rng: &mut self.rng, actor })?;
            let protocols: &[Protocol] = match &action {
                Action::Save(..) => &[Protocol::WebDav],
                Action::Put(name, _) | Action::Delete(name) if !is_folder(name) => {
                    &[Protocol::Http, Protocol::S3, Protocol::WebDav]
                }
                // Over WebDAV, a file's move within its folder can begin an editor's save.
                Action::Move(from, to) if !is_folder(from) && parent(from) == parent(to) => &[Protocol::Http],
                Action::Move(..) | Action::Delete(_) | Action::MakeFolder(_) => {
                    &[Protocol::Http, Protocol::WebDav]
                }
                _ => &[Protocol::Http],
            };
            let actor = if matches!(action, Action::SignIn(_) | Action::Sweep) { ANONYMOUS } else { actor };
            let step = Step { actor, protocol: *self.rng.choice(protocols)?, action };
            let verdict = model.allows(&step);
            (verdict == wanted || (verdict, wanted) == (Verdict::Yes, Verdict::Either)).then_some(step)
        })
    }
}

/// An admin, two members who share a folder, and some files.
fn opening() -> VecDeque<Action> {
    let mut actions: VecDeque<Action> = USERS.map(Action::AddUser).into();
    actions.push_back(promotion("ada"));
    for folder in &FOLDERS[..4] {
        actions.push_back(Action::MakeFolder((*folder).to_owned()));
        actions.extend(
            FILES.map(|file| Action::Put(format!("{folder}{file}"), format!("first {folder}{file}"))),
        );
    }
    for (user, folder) in [("anna", "one/"), ("ben", "two/")] {
        let grants = vec![(folder.to_owned(), vec![Read, Write, Share])];
        actions.push_back(Action::SetGrants { user, grants, keeps_deleted: false });
    }
    actions
}

fn promotion(user: User) -> Action {
    Action::SetGrants { user, grants: vec![("/".to_owned(), vec![Admin])], keeps_deleted: false }
}

fn is_in_home(user: User, name: &str) -> bool {
    name.starts_with(&format!("{user}/"))
}

/// The random arguments of one action.
struct Draw<'a> {
    model: &'a Model,
    rng: &'a mut Rng,
    actor: usize,
}

impl Draw<'_> {
    /// One of these names. Those that a credential was made for count several times.
    fn name<'a>(&mut self, names: impl Iterator<Item = &'a String>) -> Option<String> {
        let weighted: Vec<&String> = names
            .flat_map(|name| {
                let credentials = self.model.credentials.iter();
                let uses =
                    credentials.filter(|other| other.made_for == *name || other.targets.contains(name));
                vec![name; 1 + 2 * uses.count().min(2)]
            })
            .collect();
        self.rng.choice(weighted).cloned()
    }

    fn file(&mut self) -> Option<String> {
        self.name(self.model.tree.keys().filter(|name| !is_folder(name)))
    }

    /// An existing folder that is not a home.
    fn folder(&mut self) -> Option<String> {
        let is_home = |name: &str| USERS.contains(&name.trim_end_matches('/'));
        self.name(self.model.tree.keys().filter(|name| is_folder(name) && !is_home(name)))
    }

    fn file_name(&mut self) -> Option<String> {
        let folder = self.name(self.model.tree.keys().filter(|name| is_folder(name)))?;
        Some(folder + self.rng.choice(FILES)?)
    }

    fn free_folder(&mut self) -> Option<String> {
        self.rng.choice(FOLDERS).filter(|name| self.is_free(name)).map(str::to_owned)
    }

    /// A name that was deleted or moved away.
    fn removed(&mut self, folder: bool) -> Option<String> {
        let mut names = self.model.freed_names();
        names.retain(|name| is_folder(name) == folder && self.is_free(name));
        self.name(names.iter())
    }

    fn is_free(&self, name: &str) -> bool {
        let tree = &self.model.tree;
        !tree.contains_key(name) && (parent(name).is_empty() || tree.contains_key(parent(name)))
    }

    fn restore(&mut self, folder: bool) -> Option<Action> {
        let target = self.removed(folder)?;
        let trash = self.model.trash_in(&target);
        // A file would come back without a folder around it, or the manual does not say whether it comes back.
        let is_fit = |name: &String| {
            (*name == target || trash.contains_key(parent(name)))
                && self.model.sees_in_trash(TOKEN, name) == Verdict::Yes
        };
        let is_unfit = !trash.contains_key(&target) || !trash.keys().all(is_fit);
        // What a folder's restore brings back depends on how much of the trash the actor sees.
        let is_partial = folder && self.model.may(self.actor, Admin, "") != Verdict::Yes;
        (!is_unfit && !is_partial).then_some(Action::Restore(target))
    }

    fn revoke(&mut self, is_wanted: fn(Kind) -> bool) -> Option<Action> {
        let id = self.rng.usize(..self.model.credentials.len());
        let credential = &self.model.credentials[id];
        (is_wanted(credential.kind) && credential.standing == Verdict::Yes).then_some(Action::Revoke(id))
    }

    fn set_grants(&mut self, user: User) -> Option<Action> {
        let mut grants: Vec<(String, Vec<Right>)> = Vec::new();
        for _ in 0..self.rng.usize(..4) {
            let folder = self.folder()?;
            let overlaps = grants.iter().any(|(other, _)| covers(other, &folder) || covers(&folder, other));
            if !overlaps && !is_in_home(user, &folder) {
                grants.push((
                    folder,
                    self.rights(&[&[Read], &[Read, Write], &[Read, Share], &[Read, Write, Share]]),
                ));
            }
        }
        Some(Action::SetGrants { user, grants, keeps_deleted: self.rng.u8(..3) == 0 })
    }

    fn rights(&mut self, choices: &[&[Right]]) -> Vec<Right> {
        choices[self.rng.usize(..choices.len())].to_vec()
    }

    fn user(&mut self) -> Option<User> {
        self.rng.choice(&self.model.users).copied()
    }

    fn content(&self) -> String {
        format!("content {}", self.model.now)
    }

    fn actor_is(&self, kind: Kind) -> Option<()> {
        (self.model.credentials[self.actor].kind == kind).then_some(())
    }
}
