//! What a declaration says about an operation, apart from its types.

/// The description of one operation.
#[derive(Debug)]
pub struct Operation {
    /// The name of its struct, which is also its `operationId` in OpenAPI.
    pub id: &'static str,
    /// The module that declares it.
    pub(super) module: &'static str,
    /// The doc comment of its struct. The first paragraph is the summary.
    pub doc: &'static str,
    /// The method.
    pub method: Method,
    /// The path, with `{field}` for each parameter in it.
    pub path: &'static str,
    /// The parameters of the path and the query.
    pub parameters: &'static [Parameter],
    /// The request headers that it takes.
    pub headers: &'static [Header],
    /// The headers that a successful response can have.
    pub response_headers: &'static [Header],
    /// The callers that it is for.
    pub audience: Audience,
    /// The status of a successful response.
    pub status: u16,
    /// What a successful response means.
    pub success: &'static str,
    /// The media type of a [`Raw`](super::Raw) response, or `*/*` for that of a stored file.
    pub media_type: Option<&'static str>,
    /// Whether the response consists of stored data.
    pub serves_content: bool,
    /// Whether a `GET` operation also answers `HEAD`.
    pub answers_head: bool,
    /// Whether it ignores query parameters that it does not know. Other operations refuse them.
    pub ignores_query: bool,
    /// The largest JSON body, in bytes.
    pub max_json_bytes: usize,
    /// An example of a JSON body.
    pub example: &'static str,
}

impl Operation {
    /// The values of the fields that a declaration leaves out.
    pub(super) const DEFAULT: Self = Self {
        id: "",
        module: "",
        doc: "",
        method: Method::Get,
        path: "",
        parameters: &[],
        headers: &[],
        response_headers: &[],
        audience: Audience::Users,
        status: 200,
        success: "",
        media_type: None,
        serves_content: false,
        answers_head: true,
        ignores_query: false,
        max_json_bytes: 64 << 10,
        example: "",
    };

    /// Its subject, by which OpenAPI groups the operations.
    pub fn tag(&self) -> &'static str {
        match self.module.rsplit("::").next().unwrap_or_default() {
            "writing" => "files",
            "oidc" | "second_factor" => "access",
            subject => subject,
        }
    }

    /// Whether a parameter is part of the path, and not of the query.
    pub fn is_in_path(&self, parameter: &Parameter) -> bool {
        let mut placeholders = self.path.split('{').skip(1).filter_map(|rest| rest.split_once('}'));
        placeholders.any(|(name, _)| name == parameter.name)
    }
}

/// The method of an operation, in the order of an `Allow` header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Method {
    /// `GET`, and `HEAD` where [`Operation::answers_head`] says so.
    Get,
    /// `PUT`
    Put,
    /// `POST`
    Post,
    /// `PATCH`
    Patch,
    /// `DELETE`
    Delete,
}

impl Method {
    /// The method as HTTP writes it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Put => "PUT",
            Self::Post => "POST",
            Self::Patch => "PATCH",
            Self::Delete => "DELETE",
        }
    }
}

/// The callers that reach an operation. The operation may check further permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// Every client, without credentials, whatever the node's settings.
    Public,
    /// Every caller that has any permission.
    Users,
    /// The callers that may see the cluster's machines. The holder of a share link may not.
    Cluster,
}

/// A parameter of a path or a query.
#[derive(Debug)]
pub struct Parameter {
    /// The name of the parameter and of its field.
    pub name: &'static str,
    /// The doc comment of its field.
    pub doc: &'static str,
    /// The form of its value.
    pub kind: ValueKind,
    /// Whether a query may leave it out.
    pub is_optional: bool,
    /// The error for a missing or malformed value, in place of that of its type.
    pub(super) error: Option<&'static str>,
}

/// The form of a parameter's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueKind {
    /// Text.
    Text,
    /// A whole number that is not negative.
    Number,
    /// `1` or `0`.
    Flag,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// Texts separated by commas.
    List,
}

/// A header of a request or a response.
#[derive(Debug)]
pub struct Header {
    /// Its name.
    pub name: &'static str,
    /// What it means.
    pub doc: &'static str,
}

pub(super) const CONTENT_TYPE: Header =
    Header { name: "Content-Type", doc: "The media type to store with the file." };

pub(super) const ATTRIBUTES: Header = Header {
    name: "Kepler-Attributes",
    doc: "The attributes to store with the file, encoded like a query string.",
};

pub(super) const CONTENT_MD5: Header =
    Header { name: "Content-MD5", doc: "The MD5 that the body must have, in base 64." };

pub(super) const CONTENT_DIGEST: Header = Header {
    name: "Content-Digest",
    doc: "The checksum that the body must have, as `sha-256=:BASE64:` or `sha-512=:BASE64:`.",
};

pub(super) const KEEP_TAIL: Header = Header {
    name: "Kepler-Keep-Tail",
    doc: "`1`: reuse the short chunks at the file's end, so that an append stores little. The CID then differs from a PUT's.",
};

pub(super) const IF_MATCH: Header =
    Header { name: "If-Match", doc: "The ETag that the file must have, or `*` if it only has to exist." };

pub(super) const IF_ABSENT: Header =
    Header { name: "If-None-Match", doc: "`*`: write only if the file does not exist." };

pub(super) const IF_CHANGED: Header = Header {
    name: "If-None-Match",
    doc: "The ETag that the client has cached. If it is current, the response is 304.",
};

pub(super) const RANGE: Header =
    Header { name: "Range", doc: "`bytes=FIRST-LAST`: send only this range, with status 206." };

pub(super) const SYNC_REPORT: Header = Header {
    name: crate::SyncReport::HEADER,
    doc: "The `id`, `device`, `folder`, `state` and `reason` of a two-way sync, encoded like a query string.",
};

pub(super) const ETAG: Header = Header { name: "ETag", doc: "The version, in quotes." };

pub(super) const CID: Header = Header { name: "Kepler-Cid", doc: "The file's root CID." };

pub(super) const CONSISTENCY: Header =
    Header { name: "Kepler-Consistency", doc: "`majority`, or `local` if the answer may be outdated." };

pub(super) const SCOPE: Header =
    Header { name: "Kepler-Scope", doc: "Identifies the names that the caller may list." };

pub(super) const DISPOSITION: Header =
    Header { name: "Content-Disposition", doc: "The name to save the content under." };

/// The headers of a response with a receipt.
pub(super) const RECEIPT_HEADERS: &[Header] =
    &[ETAG, CID, Header { name: "Location", doc: "The file's path." }];

/// The headers of a response with a file's content.
pub(super) const FILE_HEADERS: &[Header] = &[
    ETAG,
    CID,
    CONSISTENCY,
    DISPOSITION,
    Header { name: "Last-Modified", doc: "When the version was written, unless that was in this second." },
    Header { name: "Kepler-Attributes", doc: "The file's attributes, encoded like a query string." },
    Header { name: "Kepler-Conflicts", doc: "The number of concurrent versions, if there are any." },
    Header { name: "Kepler-Inexact", doc: "With `as_of`, why this may not be the version of that time." },
];
