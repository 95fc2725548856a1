//! The parts of the name space that a caller may list.

use kepler_types::access::{Caller, Right};
use kepler_types::name::Name;

/// A contiguous set of users' names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All names with this prefix.
    Prefix(String),
    File(Name),
}

impl Scope {
    /// What `caller` may list of the names with `prefix`, in order and without overlap.
    pub fn readable(caller: &Caller, prefix: &str) -> Vec<Self> {
        // System names begin with a control character.
        if prefix.starts_with(char::is_control) {
            return Vec::new();
        }
        if caller.may_all(Right::Read, prefix) {
            return vec![Self::Prefix(prefix.to_owned())];
        }
        let scope = |on: &str| match on.ends_with('/') {
            true => Some(Self::Prefix(on.to_owned())),
            false => on.parse().ok().map(Self::File),
        };
        caller.reads_below(prefix).into_iter().filter_map(scope).collect()
    }
}
