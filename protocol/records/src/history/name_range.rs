//! The unit in which history is read and its findings are cached.

/// The names after one, up to and including another. `None` leaves that end open.
#[derive(Clone, Debug, Default)]
pub(super) struct NameRange {
    pub after: Option<String>,
    pub until: Option<String>,
}

impl NameRange {
    pub fn ends_before(&self, name: &str) -> bool {
        self.until.as_deref().is_some_and(|until| until < name)
    }
}
