//! Files made from what is stored: copy, move, compose.

use kepler_api as api;
use kepler_api::Durability;
use kepler_api::endpoint::{ComposeFile, CopyFile, MoveFile};
use kepler_records::rename::Rename;
use kepler_service::{ContentPiece, Description, Source, WriteRequest};
use kepler_types::attributes::Attributes;
use kepler_types::file_meta::pinned;
use kepler_types::name::Name;
use serde::Deserialize;

use crate::answer::WithHeaders;
use crate::error::Failure;
use crate::files::receipt_response;
use crate::filter::BodyOf;
use crate::url::version_of;
use crate::{Call, body, conditions, headers, url};

pub(crate) async fn copy(
    call: Call,
    params: CopyFile,
    raw: RawCopy,
) -> Result<WithHeaders<api::Receipt>, Failure> {
    let durability = raw.durability(params.durability)?;
    let to = raw.target()?;
    let (from, description) = raw.source()?;
    if matches!(&from, Source::Name(name, None) if *name == to) {
        return Err(same_name(&to));
    }
    let precondition = conditions::of_write(&call.services, &call.headers, &to).await?;
    let pieces = vec![ContentPiece::Whole(from)];
    let copy = WriteRequest { name: to, pieces, description, precondition, durability, sums: None };
    Ok(receipt_response(call.services.write(copy).await?))
}

pub(crate) async fn compose(
    call: Call,
    _: ComposeFile,
    request: api::ComposeRequest,
) -> Result<WithHeaders<api::Receipt>, Failure> {
    let api::ComposeRequest { to, pieces, content_type, attributes, durability } = request;
    if pieces.len() > api::MAX_PIECES {
        return Err(Failure::bad_parameter(format!("a file has at most {} pieces", api::MAX_PIECES)));
    }
    if content_type.as_deref().is_some_and(|text| !headers::is_media_type(text)) {
        return Err(Failure::bad_parameter("content_type is not a valid media type"));
    }
    let is_described = content_type.is_some() || !attributes.is_empty();
    let description = is_described.then_some(Description { content_type, attributes });
    let pieces = pieces.into_iter().map(|piece| match piece {
        api::ComposePiece::Stored { from, version, offset, length } => Ok(ContentPiece::Part {
            from: Source::Name(from, version_of(version)?),
            offset,
            length,
            keeps_tail: false,
        }),
        api::ComposePiece::Text { text } => {
            let bytes = futures::stream::once(async move { Ok(text.into()) });
            Ok(ContentPiece::Bytes(body::in_pieces(bytes)))
        }
    });
    let pieces = pieces.collect::<Result<_, Failure>>()?;
    let precondition = conditions::of_write(&call.services, &call.headers, &to).await?;
    let compose = WriteRequest { name: to, pieces, description, precondition, durability, sums: None };
    Ok(receipt_response(call.services.write(compose).await?))
}

pub(crate) async fn rename(
    call: Call,
    params: MoveFile,
    mut raw: RawCopy,
) -> Result<WithHeaders<api::Receipt>, Failure> {
    let durability = raw.durability(params.durability)?;
    let to = raw.target()?;
    let mut attributes = std::mem::take(&mut raw.attributes);
    pinned::remove(&mut attributes);
    let (Source::Name(from, version), _) = raw.source()? else {
        return Err(Failure::bad_parameter("a move does not accept cid; use copy"));
    };
    if from == to {
        return Err(same_name(&to));
    }
    let precondition = conditions::of_write(&call.services, &call.headers, &to).await?;
    let attributes = (!attributes.is_empty()).then_some(attributes);
    let rename = Rename { from, version, to, precondition, durability, attributes };
    Ok(receipt_response(call.services.rename(rename).await?))
}

fn same_name(name: &Name) -> Failure {
    Failure::bad_parameter(format!("the source and the target are the same name, {name}"))
}

/// The body of a copy or move before its names are checked.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawCopy {
    from: Option<String>,
    version: Option<String>,
    cid: Option<String>,
    content_type: Option<String>,
    #[serde(default)]
    attributes: Attributes,
    to: String,
    durability: Option<String>,
}

impl BodyOf<api::CopyRequest> for RawCopy {}
impl BodyOf<api::endpoint::CopyBody> for RawCopy {}

impl RawCopy {
    /// The durability that the body or the query gives.
    fn durability(&self, in_query: Option<Durability>) -> Result<Durability, Failure> {
        let in_body = match self.durability.as_deref() {
            None => return Ok(in_query.unwrap_or_default()),
            Some("fast") => Durability::Fast,
            Some("quorum") => Durability::Quorum,
            Some("all") => Durability::All,
            Some(_) => return Err(Failure::bad_parameter("durability must be fast, quorum or all")),
        };
        if in_query.is_some_and(|in_query| in_query != in_body) {
            return Err(Failure::bad_parameter("the query and the body specify different durability levels"));
        }
        Ok(in_body)
    }

    fn target(&self) -> Result<Name, Failure> {
        url::parse(&self.to).map_err(|f| f.explain("to"))
    }

    /// What is copied, and what is said of it where the file does not say so itself.
    fn source(self) -> Result<(Source, Option<Description>), Failure> {
        let both = "give the source either as from, with an optional version, or as cid, with optional \
         content_type and attributes";
        match (self.from, self.version, self.cid, self.content_type) {
            (Some(from), version, None, None) if self.attributes.is_empty() => {
                let from = url::parse(&from).map_err(|f| f.explain("from"))?;
                Ok((Source::Name(from, version_of(version)?), None))
            }
            (None, None, Some(cid), content_type) => {
                let root = cid.parse().map_err(|e| Failure::bad_parameter(format!("cid: {e}")))?;
                if content_type.as_deref().is_some_and(|text| !headers::is_media_type(text)) {
                    return Err(Failure::bad_parameter("content_type is not a valid media type"));
                }
                let description = Description { content_type, attributes: self.attributes };
                Ok((Source::Root(root), Some(description)))
            }
            _ => Err(Failure::bad_parameter(both)),
        }
    }
}
