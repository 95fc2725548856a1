//! Listings for a caller that may read only some names.
//!
//! A page is assembled from one listing per grant, so that neither its entries nor its end reveal any other name.

use kepler_catalog::command::Consistency;
use kepler_types::access::{Caller, Right};
use kepler_types::name::Name;

use crate::{ListQuery, Page, ReadError};

/// A page of what `caller` may read. `list` gives pages without regard to permissions, and `name_of` an entry's name.
pub async fn list<T, F>(
    caller: &Caller,
    query: ListQuery,
    list: impl Fn(ListQuery) -> F,
    name_of: fn(&T) -> &Name,
    shows_empty: impl Fn(&str) -> bool,
) -> Result<(Page<T>, Consistency), ReadError>
where
    F: Future<Output = Result<(Page<T>, Consistency), ReadError>>,
{
    if caller.may_all(Right::Read, &query.prefix) {
        return list(query).await;
    }
    let mut page = Page::default();
    let mut consistency = Consistency::Majority;
    let mut last = query.after.clone();
    for on in caller.reads_below(&query.prefix) {
        let room = query.limit - page.files.len() - page.prefixes.len();
        if room == 0 {
            page.next = last;
            break;
        }
        let folded = query.delimiter.as_deref().and_then(|delimiter| fold(on, &query.prefix, delimiter));
        if folded.is_some_and(|folded| last.as_deref().is_some_and(|last| last >= folded)) {
            continue;
        }
        let is_folder = on.ends_with('/');
        let one = is_folder && folded.is_none();
        let part = ListQuery {
            prefix: on.to_owned(),
            delimiter: query.delimiter.clone().filter(|_| one),
            after: query.after.clone().filter(|after| one && after.as_str() >= on),
            limit: if one { room } else { 1 },
        };
        let (mut found, heard) = list(part).await?;
        if heard == Consistency::Local {
            consistency = Consistency::Local;
        }
        if !is_folder {
            found.files.retain(|listed| name_of(listed).as_str() == on);
        }
        if let Some(folded) = folded {
            if !found.files.is_empty() || is_folder && shows_empty(on) {
                page.prefixes.push(folded.to_owned());
                last = Some(folded.to_owned());
            }
            continue;
        }
        if !is_folder && query.after.as_deref().is_some_and(|after| after >= on) {
            continue;
        }
        let ends = found.files.last().map(|listed| name_of(listed).to_string());
        last = ends.into_iter().chain(found.prefixes.last().cloned()).max().or(last);
        page.files.append(&mut found.files);
        page.prefixes.append(&mut found.prefixes);
        if is_folder && found.next.is_some() {
            page.next = found.next;
            break;
        }
    }
    Ok((page, consistency))
}

/// The common prefix that all names beginning with `on` fold into, if there is one.
fn fold<'a>(on: &'a str, prefix: &str, delimiter: &str) -> Option<&'a str> {
    let at = on.strip_prefix(prefix)?.find(delimiter)?;
    Some(&on[..prefix.len() + at + delimiter.len()])
}
