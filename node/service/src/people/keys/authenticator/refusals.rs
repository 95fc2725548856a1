//! The words of a refusal: the person whom it concerns, and what they may do instead.

use kepler_types::access::{Caller, CallerId, Grant, KeyKind, Right};

use super::Authenticator;

/// The most folders that are named for one permission.
const MAX_NAMED: usize = 5;

/// Each permission in words, the widest first.
const VERBS: [(Right, &str); 6] = [
    (Right::Admin, "administer"),
    (Right::Write, "write"),
    (Right::Add, "add files to"),
    (Right::Read, "read"),
    (Right::Get, "download from"),
    (Right::Share, "share"),
];

impl Authenticator {
    /// Says that `caller` may not do `action`, and what it may do. A link's guest learns neither its maker nor its folders.
    pub fn refusal(&self, caller: &Caller, action: &str) -> String {
        let name = self.name_of(&caller.id);
        let is_access_key = caller.id.key().is_some_and(|id| id.kind() == KeyKind::Key);
        if is_access_key && !caller.grants.is_empty() {
            format!("{name} may not {action}; {name} may {}", permissions(&caller.grants))
        } else {
            format!("{name} may not {action}")
        }
    }

    /// What a refusal calls an authenticated caller.
    pub(crate) fn name_of(&self, caller: &CallerId) -> String {
        match caller {
            CallerId::Root => "the API token".to_owned(),
            CallerId::Anyone => "an anonymous client".to_owned(),
            CallerId::Key(id) if id.kind() != KeyKind::Key => "this link".to_owned(),
            CallerId::Key(id) => match self.known.owner(id) {
                Some(owner) if owner.is_device => owner.name.to_string(),
                Some(owner) => format!("{}'s key", owner.name),
                None => "this key".to_owned(),
            },
        }
    }
}

/// Grants in words. Each place appears once, with its widest permission.
fn permissions(grants: &[Grant]) -> String {
    let mut left: Vec<&Grant> = grants.iter().collect();
    let mut parts = Vec::new();
    for (right, verb) in VERBS {
        let mut places: Vec<&str> =
            left.iter().filter(|grant| grant.right == right).map(|grant| grant.on.as_str()).collect();
        places.sort_unstable();
        places.dedup();
        left.retain(|grant| places.binary_search(&grant.on.as_str()).is_err());
        if !places.is_empty() {
            parts.push(format!("{verb} {}", list(&places)));
        }
    }
    parts.join(", and ")
}

fn list(places: &[&str]) -> String {
    // "the file" makes a user notice a folder's missing slash.
    let describe = |place: &&str| match *place {
        "" => "everything".to_owned(),
        folder if folder.ends_with('/') => folder.to_owned(),
        file => format!("the file {file}"),
    };
    let named = places.iter().take(MAX_NAMED).map(describe).collect::<Vec<_>>().join(", ");
    match places.len().saturating_sub(MAX_NAMED) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_named_once_and_a_long_list_is_cut() {
        let mut grants = vec![Grant { right: Right::Write, on: "a".to_owned() }];
        let places = ["a", "b/", "c/", "d/", "e/", "f/", "g/", "h/"];
        grants.extend(places.map(|on| Grant { right: Right::Read, on: on.to_owned() }));
        assert_eq!(permissions(&grants), "write the file a, and read b/, c/, d/, e/, f/ and 2 more");
    }
}
