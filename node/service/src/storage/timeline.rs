//! Answers the queries that the procedures of history make of the local catalog.

use kepler_catalog::history::{PastVersion, Position};
use kepler_records::history::timeline::{MAX_PAST_VERSIONS, PastQuery, Query, Timeline};
use kepler_types::name::Name;

use super::past_versions::Past;
use crate::{ListQuery, NameHistory, ReadError, Select};

/// The most names, or past versions by age, in a page.
const PAGE: usize = 1_000;

/// The timelines for a query, and the `after` of the next page.
pub async fn timelines(past: &Past, query: Query) -> Result<(Vec<Timeline>, Option<String>), ReadError> {
    let (prefix, after, until, with_live) = match query {
        Query::Name(name) => return Ok((vec![read(past, &name, None).await?], None)),
        Query::Older(name, before) => return Ok((vec![read(past, &name, Some(before)).await?], None)),
        Query::Page { prefix, after, until, with_live } => (prefix, after, until, with_live),
    };
    let select = if with_live { Select::All } else { Select::WithPast };
    let page =
        past.list_until(ListQuery { prefix, delimiter: None, after, limit: PAGE }, until, select).await?;
    let mut timelines = Vec::with_capacity(page.names.len());
    for history in page.names {
        if history.more {
            // A name with many past versions ends the page, which bounds its memory.
            timelines.push(read(past, &history.name, None).await?);
            return Ok((timelines, Some(history.name.to_string())));
        }
        timelines.push(timeline(history));
    }
    Ok((timelines, page.next))
}

/// The past versions for a query.
pub async fn records(past: &Past, query: PastQuery) -> Result<Vec<PastVersion>, ReadError> {
    match query {
        PastQuery::EndedSince(time) => past.oldest(time, None, PAGE).await,
        PastQuery::EndedAfter(time, dot) => past.oldest(time, Some(dot), PAGE).await,
        PastQuery::MovedTo(name) => past.moved_to(&name).await,
    }
}

async fn read(past: &Past, name: &Name, before: Option<Position>) -> Result<Timeline, ReadError> {
    Ok(timeline(past.of_name(name, Select::All, before, MAX_PAST_VERSIONS).await?))
}

fn timeline(NameHistory { name, live, past, learned_at, .. }: NameHistory) -> Timeline {
    let learned_at = past.iter().map(PastVersion::dot).zip(learned_at).collect();
    Timeline { name, live, past, limit: MAX_PAST_VERSIONS, learned_at }
}
