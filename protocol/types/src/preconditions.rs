//! The preconditions of an HTTP request (RFC 9110, section 13), as the HTTP API, S3 and WebDAV all evaluate them.
//!
//! Each interface reads its own headers, and maps the verdict to its own statuses. Times are seconds since 1970.

#[derive(Clone, Debug, Default)]
pub struct Conditions {
    pub if_match: Option<Tags>,
    pub if_none_match: Option<Tags>,
    pub if_modified_since: Option<u64>,
    pub if_unmodified_since: Option<u64>,
}

/// The state of an existing file that conditions are compared with.
#[derive(Clone, Copy, Debug)]
pub struct Validators<'a> {
    /// Its strong ETag, without quotes.
    pub etag: &'a str,
    pub last_modified: u64,
    /// When it was written. This is later than `last_modified` if a file was replaced by one with an older date.
    pub written: u64,
    /// The latest `If-Modified-Since`, apart from `last_modified` itself, that proves a client's copy current.
    pub unchanged_until: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// All conditions hold.
    Proceed,
    /// `If-None-Match` or `If-Modified-Since` does not hold: 304 for a read, and 412 for a write.
    NotModified,
    /// `If-Match` or `If-Unmodified-Since` does not hold: 412.
    Failed,
}

impl Conditions {
    /// Evaluates them in the order of RFC 9110, section 13.2.2. A condition on ETags overrides its counterpart on dates.
    pub fn evaluate(&self, file: Validators<'_>) -> Verdict {
        let holds = match &self.if_match {
            Some(tags) => tags.matches_strongly(file.etag),
            None => self.if_unmodified_since.is_none_or(|date| file.is_unmodified(date, u64::MAX)),
        };
        if !holds {
            return Verdict::Failed;
        }
        let is_current = match &self.if_none_match {
            Some(tags) => tags.matches_weakly(file.etag),
            None => self.if_modified_since.is_some_and(|date| file.is_unmodified(date, file.unchanged_until)),
        };
        if is_current { Verdict::NotModified } else { Verdict::Proceed }
    }
}

impl<'a> Validators<'a> {
    /// The validators of a file whose `Last-Modified` is the time of its write.
    pub const fn new(etag: &'a str, written: u64) -> Self {
        Self { etag, last_modified: written, written, unchanged_until: u64::MAX }
    }

    fn is_unmodified(self, since: u64, latest: u64) -> bool {
        since == self.last_modified || (self.last_modified.max(self.written)..=latest).contains(&since)
    }
}

/// The value of `If-Match` or `If-None-Match`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tags {
    /// `*`.
    Any,
    List(Vec<Tag>),
}

/// An ETag in a condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tag {
    /// The text between its quotes.
    pub value: String,
    /// Whether `W/` precedes it.
    pub is_weak: bool,
}

impl Tags {
    /// Parses a header, whose lines are joined by commas. `None` if it is empty or has a malformed ETag.
    pub fn parse(text: &str) -> Option<Self> {
        if text == "*" {
            return Some(Self::Any);
        }
        let tags: Vec<Tag> = items(text).map(Tag::parse).collect::<Option<_>>()?;
        (!tags.is_empty()).then_some(Self::List(tags))
    }

    /// Like [`Self::parse`], but a malformed ETag only matches nothing.
    pub fn parse_lossy(text: &str) -> Self {
        if text == "*" { Self::Any } else { Self::List(items(text).filter_map(Tag::parse).collect()) }
    }

    /// The comparison of `If-Match`, which no weak ETag passes.
    pub fn matches_strongly(&self, etag: &str) -> bool {
        match self {
            Self::Any => true,
            Self::List(tags) => tags.iter().any(|tag| !tag.is_weak && tag.value == etag),
        }
    }

    /// The comparison of `If-None-Match`.
    fn matches_weakly(&self, etag: &str) -> bool {
        match self {
            Self::Any => true,
            Self::List(tags) => tags.iter().any(|tag| tag.value == etag),
        }
    }
}

impl Tag {
    /// Parses `"value"` or `W/"value"`.
    pub fn parse(text: &str) -> Option<Self> {
        let quoted = text.strip_prefix("W/").unwrap_or(text);
        let value = quoted.strip_prefix('"')?.strip_suffix('"')?;
        let is_valid = value.is_ascii() && !value.contains('"');
        is_valid.then(|| Self { value: value.to_owned(), is_weak: text.starts_with("W/") })
    }
}

/// The items of a list that are not empty. A comma in quotes separates nothing.
fn items(text: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let items = text.split(move |character| {
        is_quoted ^= character == '"';
        character == ',' && !is_quoted
    });
    items.map(str::trim).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Failed, NotModified, Proceed};
    use super::*;

    #[test]
    fn etags_override_dates_and_a_failure_overrides_not_modified() {
        for (if_match, if_unmodified_since, if_none_match, if_modified_since, verdict) in [
            ("", None, "", None, Proceed),
            (r#""b", "a""#, Some(9), "", None, Proceed),
            ("*", None, "", Some(9), Proceed),
            ("", Some(10), r#""b""#, Some(10), Proceed),
            (r#"W/"a""#, None, "", None, Failed),
            (r#""b""#, Some(10), "*", None, Failed),
            ("", Some(9), "", Some(10), Failed),
            ("", None, r#"W/"a""#, Some(9), NotModified),
            (r#""a""#, None, "*", None, NotModified),
            ("", Some(11), "", Some(11), NotModified),
        ] {
            let conditions = Conditions {
                if_match: Tags::parse(if_match),
                if_none_match: Tags::parse(if_none_match),
                if_modified_since,
                if_unmodified_since,
            };
            assert_eq!(conditions.evaluate(Validators::new("a", 10)), verdict, "{conditions:?}");
        }
    }

    #[test]
    fn a_date_between_the_modification_and_the_write_proves_nothing() {
        let file = Validators { etag: "a", last_modified: 5, written: 10, unchanged_until: 20 };
        for (date, modified, unmodified) in [
            (4, Proceed, Failed),
            (5, NotModified, Proceed),
            (9, Proceed, Failed),
            (10, NotModified, Proceed),
            (20, NotModified, Proceed),
            (21, Proceed, Proceed),
        ] {
            let conditions = Conditions { if_modified_since: Some(date), ..Conditions::default() };
            assert_eq!(conditions.evaluate(file), modified, "{date}");
            let conditions = Conditions { if_unmodified_since: Some(date), ..Conditions::default() };
            assert_eq!(conditions.evaluate(file), unmodified, "{date}");
        }
    }

    #[test]
    fn a_malformed_etag_spoils_a_list_unless_it_is_parsed_lossily() {
        let list = r#"a, "b,c""#;
        assert_eq!(Tags::parse(list), None);
        assert!(Tags::parse_lossy(list).matches_strongly("b,c"));
        assert!(!Tags::parse_lossy(list).matches_strongly("a"));
    }
}
