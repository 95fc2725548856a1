//! Finds the resource of a path and the operation of a request, in the table of [`OPERATIONS`].
//!
//! The resource is known before a request is authenticated. It decides who may ask, and is the `route` label of the metrics.

use std::sync::LazyLock;

use kepler_api::endpoint::{Audience, Endpoint, OPERATIONS, Operation};
use warp::http::Method;

use crate::error::Failure;

/// What the paths of the drive begin with.
pub const DRIVE: &str = "/dav";

/// What the paths of the UI's files begin with.
const ASSETS: &str = "/_app/";

/// First segments of the UI's screens (the folders of `frontend/src/routes`).
const SCREENS: [&str; 12] = [
    "access", "account", "activity", "cluster", "connect", "file", "files", "links", "nodes", "people",
    "settings", "share",
];

/// The paths of the API, in the order of their first operations. The first one that matches is taken.
static PATHS: LazyLock<Vec<ApiPath>> = LazyLock::new(|| {
    let mut paths: Vec<ApiPath> = Vec::new();
    for operation in OPERATIONS {
        let new = ApiPath::new(operation);
        match paths.iter_mut().find(|known| known.pattern == new.pattern) {
            Some(known) => known.operations.push(operation),
            None => paths.push(new),
        }
    }
    paths
});

/// Whether a path is on the drive, which has no routes: what is there is a file or a folder.
pub fn is_drive(path: &str) -> bool {
    path.strip_prefix(DRIVE).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[derive(Clone, Copy, Debug)]
pub enum Resource {
    /// The UI's page, which all its screens share.
    Page,
    Asset,
    Api(&'static ApiPath),
}

impl Resource {
    /// The resource of a raw path.
    pub fn of(path: &str) -> Option<Self> {
        if let Some(found) = PATHS.iter().find(|known| known.matches(path)) {
            return Some(Self::Api(found));
        }
        if path.starts_with(ASSETS) {
            return Some(Self::Asset);
        }
        let screen = path.strip_prefix('/')?.split('/').next()?;
        (path == "/" || SCREENS.contains(&screen)).then_some(Self::Page)
    }

    /// The path, with a placeholder for whatever follows its fixed part.
    pub fn pattern(self) -> &'static str {
        match self {
            Self::Page => "/",
            Self::Asset => "/_app/{path}",
            Self::Api(path) => path.pattern,
        }
    }

    /// Whether this is the path of the operation `E`.
    pub fn is<E: Endpoint>(self) -> bool {
        self.pattern() == E::OPERATION.path
    }

    /// The callers that reach it. All operations of a path have the same audience.
    pub fn audience(self) -> Audience {
        match self {
            Self::Page | Self::Asset => Audience::Public,
            Self::Api(path) => path.operations[0].audience,
        }
    }

    /// Whether it answers without a token, whatever is configured.
    pub fn is_public(self) -> bool {
        self.audience() == Audience::Public
    }

    /// Whether a `GET` answers with stored data.
    pub fn serves_content(self) -> bool {
        matches!(self, Self::Api(path) if path.operations.iter().any(|operation| operation.serves_content))
    }
}

/// The operations whose paths are equal up to their first parameter.
#[derive(Debug)]
pub struct ApiPath {
    /// The path, up to and including its first parameter.
    pattern: &'static str,
    /// What comes before that parameter, if there is one.
    prefix: Option<&'static str>,
    /// Never empty.
    operations: Vec<&'static Operation>,
}

impl ApiPath {
    fn new(operation: &'static Operation) -> Self {
        let path = operation.path;
        Self {
            pattern: path.find('}').map_or(path, |end| &path[..=end]),
            prefix: path.split_once('{').map(|(prefix, _)| prefix),
            operations: vec![operation],
        }
    }

    fn matches(&self, path: &str) -> bool {
        self.prefix.map_or(path == self.pattern, |prefix| path.starts_with(prefix))
    }

    /// The operation for a request to this path.
    ///
    /// # Errors
    /// 405 if there is none.
    pub(crate) fn operation(&self, method: &Method, path: &str) -> Result<&'static Operation, Failure> {
        let takes_method = |operation: &Operation| methods(operation).any(|known| known == method.as_str());
        let mut operations = self.operations.iter().copied();
        let found = operations.find(|operation| takes_method(operation) && self.fits(operation, path));
        found.ok_or_else(|| Failure::method_not_allowed(&self.allow()))
    }

    /// Tells `/v1/uploads/{id}` from the longer paths below it. Elsewhere a parameter takes the whole rest of the path.
    fn fits(&self, operation: &Operation, path: &str) -> bool {
        if self.operations.iter().all(|known| known.path == self.pattern) {
            return true;
        }
        let rest = &path[self.prefix.map_or(0, str::len)..];
        let expected = operation.path[self.pattern.len()..].strip_prefix('/');
        match (expected, rest.split_once('/')) {
            (None, None) => true,
            (Some(expected), Some((_, given))) => expected.starts_with('{') || expected == given,
            (None, Some(_)) | (Some(_), None) => false,
        }
    }

    /// The value of the `Allow` header.
    fn allow(&self) -> String {
        let mut operations = self.operations.clone();
        operations.sort_by_key(|operation| operation.method);
        operations.into_iter().flat_map(methods).collect::<Vec<_>>().join(", ")
    }
}

/// The methods that an operation answers.
pub(crate) fn methods(operation: &Operation) -> impl Iterator<Item = &'static str> + use<> {
    let method = operation.method.as_str();
    let head = (method == "GET" && operation.answers_head).then_some("HEAD");
    [method].into_iter().chain(head)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The id of the operation of a request, or the value of `Allow`.
    fn select(method: &str, path: &str) -> Result<&'static str, String> {
        let Some(Resource::Api(found)) = Resource::of(path) else { panic!("{path} is not in the API") };
        let operation = found.operation(&method.parse().unwrap(), path);
        operation.map(|operation| operation.id).map_err(|_| found.allow())
    }

    #[test]
    fn every_operation_is_selected_by_its_method_and_path_and_has_its_own_audience() {
        for operation in OPERATIONS {
            let path = operation.path.replace("{name}", "a/b").replace(['{', '}'], "");
            assert_eq!(select(operation.method.as_str(), &path), Ok(operation.id));
            assert_eq!(Resource::of(&path).unwrap().audience(), operation.audience, "{}", operation.id);
        }
    }

    #[test]
    fn the_paths_of_an_upload_share_their_label_and_their_allow_header() {
        for (method, path) in [
            ("GET", "/v1/uploads/a/1"),
            ("DELETE", "/v1/uploads/a/complete"),
            ("PUT", "/v1/uploads/a"),
            ("POST", "/v1/uploads/a"),
            ("POST", "/v1/uploads/a/1"),
        ] {
            assert_eq!(
                select(method, path),
                Err("GET, HEAD, PUT, POST, DELETE".to_owned()),
                "{method} {path}"
            );
            assert_eq!(Resource::of(path).unwrap().pattern(), "/v1/uploads/{id}");
        }
    }

    #[test]
    fn a_fixed_path_is_not_taken_for_a_parameter() {
        assert_eq!(select("DELETE", "/v1/folders/move"), Err("POST".to_owned()));
        assert_eq!(select("DELETE", "/v1/folders/move/"), Ok("DeleteFolder"));
    }

    #[test]
    fn other_paths_belong_to_the_ui_or_are_unknown() {
        let pattern = |path| Resource::of(path).map(Resource::pattern);
        assert_eq!(pattern("/v1/files/"), Some("/v1/files/{name}"));
        assert_eq!(pattern("/_app/a.js"), Some("/_app/{path}"));
        for screen in ["/", "/files", "/files/a/b", "/file/a.js", "/cluster", "/nodes/node-a", "/settings"] {
            assert_eq!(pattern(screen), Some("/"), "{screen}");
        }
        for unknown in [
            "/filesystem",
            "/Cluster",
            "cluster",
            "/_app",
            "",
            "/v1",
            "/v1/",
            "/v1/Files",
            "/v1/cluster/",
            "/v2/files/a",
            "/ipfs",
            "//",
        ] {
            assert_eq!(pattern(unknown), None, "{unknown}");
        }
    }
}
