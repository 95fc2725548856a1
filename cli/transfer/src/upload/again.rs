//! Whether a write that broke off may be sent again: it may have happened, and somebody may have replaced it since.

use std::time::Duration;

use super::Condition;

/// By how much a node's own times may be off, as they have no parts of a second.
const MARGIN: Duration = Duration::from_secs(2);

/// What is at a name after a write to it broke off.
#[derive(Debug, PartialEq, Eq)]
pub struct Found {
    /// Its version.
    pub version: String,
    /// Whether it has the very bytes that were to be stored.
    pub same: bool,
    /// How long ago it was written, where that is known.
    pub age: Option<Duration>,
}

/// The condition under which a write that began `since` ago is sent again; none, if it must not be.
pub fn again(condition: &Condition, found: Option<Found>, since: Duration) -> Option<Condition> {
    match (condition, found) {
        // Mostly it did happen. Replaced by itself it is what it was, and there is a receipt.
        (_, Some(found)) if found.same => Some(Condition::Is(found.version)),
        (Condition::None | Condition::Absent, None) => Some(Condition::Absent),
        (Condition::Is(version), Some(found)) if found.version == version.trim_matches('"') => {
            Some(condition.clone())
        }
        // What was there before. What came since may have replaced ours, and knows better.
        (Condition::None, Some(found)) if found.age.is_some_and(|age| age > since + MARGIN) => {
            Some(Condition::Is(found.version))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_somebody_may_have_written_since_is_never_replaced() {
        let is = |version: &str| Condition::Is(version.to_owned());
        let found =
            |same, age| Some(Found { version: "v1".to_owned(), same, age: Some(Duration::from_secs(age)) });
        let since = Duration::from_secs(10);
        for (condition, found, expected) in [
            (Condition::None, None, Some(Condition::Absent)),
            (Condition::None, found(true, 5), Some(is("v1"))),
            (Condition::None, found(false, 60), Some(is("v1"))),
            (Condition::None, found(false, 5), None),
            (Condition::None, Some(Found { version: "v1".to_owned(), same: false, age: None }), None),
            (Condition::Absent, None, Some(Condition::Absent)),
            (Condition::Absent, found(true, 5), Some(is("v1"))),
            (Condition::Absent, found(false, 60), None),
            (is("\"v1\""), found(false, 60), Some(is("\"v1\""))),
            (is("v0"), found(true, 5), Some(is("v1"))),
            (is("v0"), found(false, 60), None),
            (is("v0"), None, None),
        ] {
            let told = format!("{condition:?} {found:?}");
            assert_eq!(again(&condition, found, since), expected, "{told}");
        }
    }
}
