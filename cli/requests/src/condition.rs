//! The precondition of a write.

/// What must hold of a name for a write to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    #[default]
    None,
    /// There is no such file.
    Absent,
    /// The file has this version, which may be in the quotes of an ETag.
    Is(String),
}

impl Condition {
    /// Adds the header that says so.
    pub(crate) fn put_on(&self, request: reqwest::RequestBuilder) -> reqwest::RequestBuilder {
        match self {
            Self::None => request,
            Self::Absent => request.header("If-None-Match", "*"),
            Self::Is(version) => request.header("If-Match", format!("\"{}\"", version.trim_matches('"'))),
        }
    }
}
