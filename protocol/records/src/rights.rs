//! What a credential may do now, or why it has ended. [`rights`] is the only function that decides this.
//!
//! Invariants:
//!
//! - Rights never exceed what the key was made with, nor those of its user.
//! - A key for metrics works only while its creator is an admin of everything.
//! - Taking a fact away never adds a right. A missing creator, user or target ends a credential or narrows it.
//!
//! A revoked key has no [`Credential`], and is missing among the creators of other keys.

mod credential;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use kepler_types::access::{Caller, CallerId, Grant, Key, KeyId, KeyKind, Owner, Right};
use kepler_types::name::Name;
use kepler_types::planted::Bug;
use kepler_types::time::UnixMillis;

pub use self::credential::Credential;
use self::credential::{Scope, file_access};
use crate::keys::LinkSelection;
use crate::keys::temporary::read_only;
use crate::sharing::person::Person;

/// The longest chain of keys that were created by one another.
pub const MAX_CREATORS: usize = 8;

/// Files and folders, each with its identity (`Version::file`).
pub type Identities = BTreeMap<Name, String>;

/// The state of the cluster, as far as it concerns one credential. A fact that fails to load is an error, and no `Facts`.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The time by which keys expire.
    pub now: UnixMillis,
    /// The unrevoked keys that led to the credential, beginning with its own creator.
    pub creators: Vec<Key>,
    /// The credential's user. For a key for metrics, which has none, that of its creator.
    pub person: Option<Arc<Person>>,
    /// What the names of a link's targets and items refer to now.
    pub identities: Identities,
}

/// Why a credential is refused. If several reasons apply, [`rights`] returns the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// It is revoked or unknown.
    Revoked,
    /// A link's file or folder, or the last item of its selection, was moved or deleted.
    TargetLost,
    UserRemoved,
    /// Its user has signed all other devices out.
    SignedOut,
    /// Its user has none of its permissions any more.
    NoPermission,
    /// Its only permissions are in a deleted home. It works again once that is restored.
    HomeDeleted,
    /// A key that led to it is revoked or has expired, or there are too many of them.
    CreatorEnded,
    Expired,
}

/// What a credential may do. Only [`rights`] makes one.
#[derive(Clone, Debug)]
pub struct Rights {
    key: Key,
    grants: Vec<Grant>,
    owner: Option<Owner>,
    targets: Identities,
    items: Option<Identities>,
}

/// What a credential may do, given these facts.
pub fn rights(credential: &Credential, facts: &Facts) -> Result<Rights, Ended> {
    let Credential { key, scope, is_read_only } = credential;
    let bound = key.bound();
    let targets = unchanged(&bound, &facts.identities);
    if targets.len() < bound.len() {
        return Err(Ended::TargetLost);
    }
    let items = match scope {
        Scope::Selection { items, .. } => Some(unchanged(items, &facts.identities)),
        _ => None,
    };
    if items.as_ref().is_some_and(Identities::is_empty) {
        if Bug::EmptySelectionInherits.is_planted() {
            return rights(&Credential { scope: Scope::AllFiles, ..credential.clone() }, facts);
        }
        return Err(Ended::TargetLost);
    }

    let person = facts.person.as_deref();
    let mut grants = permitted(credential, person)?;
    if matches!(scope, Scope::Metrics)
        && let Some(creator) = facts.creators.first()
        && !permitted(&Credential::without_items(creator.clone()), person)?
            .contains(&Grant { right: Right::Admin, on: String::new() })
    {
        return Err(Ended::NoPermission);
    }
    if let Some(items) = &items {
        grants = LinkSelection::grants(items);
    }
    if *is_read_only {
        grants = read_only(grants);
    }

    if !has_valid_creators(key, facts) {
        return Err(Ended::CreatorEnded);
    }
    if key.has_ended(facts.now) {
        return Err(Ended::Expired);
    }
    let owner =
        key.owner.clone().zip(person).map(|(owner, person)| Owner { epoch: person.user.epoch, ..owner });
    Ok(Rights { key: key.clone(), grants, owner, targets, items })
}

/// Whether a change of its user has ended a key for good, whatever else [`rights`] would find.
pub fn has_ended_with_user(key: Key, person: &Person) -> bool {
    let credential = Credential::without_items(key);
    permitted(&credential, Some(person)).is_err_and(|ended| ended != Ended::HomeDeleted)
}

/// The key that created `key`. The chain of creators ends at the API token, or at the user whose device made a key.
pub fn creator_of(key: &Key) -> Option<&KeyId> {
    let user = key.owner.as_ref().map(|owner| &owner.id);
    key.made_by.key().filter(|creator| Some(*creator) != user)
}

impl Rights {
    /// The key as it is stored. Its `grants` are what was asked for when it was made.
    pub const fn stored(&self) -> &Key {
        &self.key
    }

    pub fn grants(&self) -> &[Grant] {
        &self.grants
    }

    /// The key's user, in their present epoch.
    pub const fn owner(&self) -> Option<&Owner> {
        self.owner.as_ref()
    }

    /// The caller that presents the credential.
    pub fn caller(&self) -> Caller {
        Caller {
            id: CallerId::Key(self.key.id.clone()),
            grants: self.grants.clone(),
            knows_cluster: self.key.id.kind() == KeyKind::Key && !self.key.is_for_metrics(),
        }
    }

    /// The files and folders with which a link ends.
    pub const fn targets(&self) -> &Identities {
        &self.targets
    }

    /// What is left of a link's selection.
    pub const fn items(&self) -> Option<&Identities> {
        self.items.as_ref()
    }
}

/// Those of `shared` that still have their identity.
fn unchanged(shared: &Identities, present: &Identities) -> Identities {
    let kept = shared.iter().filter_map(|(name, identity)| {
        let found = present.get(name)?;
        (found == identity || Bug::LinkGoesByName.is_planted()).then(|| (name.clone(), found.clone()))
    });
    kept.collect()
}

/// The part of a credential's scope that its user backs. For a selection, that is reading its folder.
fn permitted(credential: &Credential, person: Option<&Person>) -> Result<Vec<Grant>, Ended> {
    let Credential { key, scope, .. } = credential;
    let Some(owner) = &key.owner else {
        let grants = scope.listed().to_vec();
        let is_useless = grants.is_empty() && !matches!(scope, Scope::Metrics);
        return if is_useless { Err(Ended::NoPermission) } else { Ok(grants) };
    };
    let person = person.filter(|person| person.user.id == owner.id && !person.user.is_removed);
    let person = person.ok_or(Ended::UserRemoved)?;
    let is_signed_out = owner.epoch < person.user.epoch && person.user.kept.as_ref() != Some(&key.id);
    if is_signed_out && key.id.kind() == KeyKind::Key {
        return Err(Ended::SignedOut);
    }

    let within = |user: Caller| match scope {
        Scope::Device => user.grants,
        Scope::Metrics => Vec::new(),
        Scope::AllFiles => user.grants.iter().flat_map(file_access).collect(),
        Scope::Listed(grants) => {
            let followed = grants.iter().map(|grant| person.follow(grant, key.created_at));
            followed.filter(|grant| user.holds(grant)).collect()
        }
        Scope::Link(_) | Scope::Selection { .. } => scope.listed_if(|grant| user.may_share(grant)),
        Scope::Public(_) => scope.listed_if(|grant| user.hands_out(grant)),
    };
    let grants = within(person.caller());
    // A device needs no grant to manage its user's account.
    if !grants.is_empty() || matches!(scope, Scope::Device) {
        return Ok(grants);
    }
    let with_home = within(person.user.caller());
    Err(if with_home.is_empty() { Ended::NoPermission } else { Ended::HomeDeleted })
}

fn has_valid_creators(key: &Key, facts: &Facts) -> bool {
    let mut key = key;
    for _ in 0..MAX_CREATORS {
        let Some(id) = creator_of(key) else { return true };
        match facts.creators.iter().find(|creator| creator.id == *id) {
            Some(creator) if !creator.has_ended(facts.now) => key = creator,
            _ => return false,
        }
    }
    false
}
