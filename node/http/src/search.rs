//! `GET /v1/search`

use kepler_service::{Matcher, SearchQuery};
use warp::reply::Response;

use crate::error::Failure;
use crate::files::{listing_response, page_limit};
use crate::{Call, url};

/// The results of a page, unless the client asks for another number.
const DEFAULT_LIMIT: usize = 200;

/// The longest search, in bytes. No name is longer.
const MAX_QUERY_BYTES: usize = kepler_types::name::MAX_NAME_BYTES;

pub(crate) async fn get(call: Call) -> Result<Response, Failure> {
    let query = call.query(&["q", "prefix", "after", "limit"])?;
    let matcher = query.get("q").filter(|text| text.len() <= MAX_QUERY_BYTES).and_then(Matcher::new);
    let matcher = matcher.ok_or_else(|| {
        Failure::bad_parameter("the parameter q needs 1 to 16 words and at most 1,024 bytes")
    })?;
    let search = SearchQuery {
        matcher,
        folder: url::folder(query.get("prefix").unwrap_or_default())?,
        after: query.get("after").map(str::to_owned),
        limit: page_limit(&query, DEFAULT_LIMIT)?,
    };
    let (page, consistency) = call.services.search(search).await?;
    listing_response(page, Vec::new(), consistency)
}
