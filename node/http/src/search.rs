//! `GET /v1/search`

use kepler_api::Listing;
use kepler_api::endpoint::SearchFiles;
use kepler_service::{Matcher, SearchQuery};

use crate::answer::WithHeaders;
use crate::error::Failure;
use crate::files::{listing_response, page_limit};
use crate::{Call, url};

/// The results of a page, unless the client asks for another number.
const DEFAULT_LIMIT: usize = 200;

/// The longest search, in bytes. No name is longer.
const MAX_QUERY_BYTES: usize = kepler_types::name::MAX_NAME_BYTES;

pub(crate) async fn get(call: Call, params: SearchFiles) -> Result<WithHeaders<Listing>, Failure> {
    let matcher = if params.q.len() <= MAX_QUERY_BYTES { Matcher::new(&params.q) } else { None };
    let matcher = matcher.ok_or_else(|| {
        Failure::bad_parameter("the parameter q needs 1 to 16 words and at most 1,024 bytes")
    })?;
    let search = SearchQuery {
        matcher,
        folder: url::folder(&params.prefix.unwrap_or_default())?,
        after: params.after,
        limit: page_limit(params.limit, DEFAULT_LIMIT)?,
    };
    let (page, consistency) = call.services.search(search).await?;
    Ok(listing_response(page, Vec::new(), consistency))
}
