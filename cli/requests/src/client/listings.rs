//! Listings that come in pages.

use anyhow::Result;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use kepler_protocol::access::KeyId;
use kepler_protocol::api::endpoint::ListFiles;
use kepler_protocol::api::{EndedLinks, FileEntry, FolderSizes, Keys, Listing, Trash};
use reqwest::header::HeaderMap;

use super::Client;
use crate::failure::Failure;

/// The most entries that a node puts on a page.
const MAX_PAGE: u16 = 1000;

/// One page of a listing whose cursors ascend.
pub trait Page {
    /// The value of the parameter `after`.
    type Cursor: Clone + Ord;

    /// The cursor of the next page, or `None` on the last.
    fn next(&self) -> Option<Self::Cursor>;
}

impl Client {
    /// The first `limit` names that begin with `prefix` and come after `after`, and whether a majority confirms that none is
    /// missing.
    pub async fn page(
        &self,
        prefix: &str,
        delimiter: Option<&str>,
        after: Option<&str>,
        limit: u16,
    ) -> Result<(Listing, bool)> {
        let list = ListFiles {
            prefix: Some(prefix.to_owned()),
            delimiter: delimiter.map(str::to_owned),
            after: after.map(str::to_owned),
            limit: Some(limit.into()),
            as_of: self.as_of.as_ref().map(|past| past.token.clone()),
        };
        let (headers, page) = self.call(list).send_for_headers().await?;
        page.inexact.iter().for_each(|inexact| self.warn_inexact(&inexact.name, &inexact.problem));
        self.warn_if_outdated(&headers);
        Ok((page, has_majority(&headers)))
    }

    /// All names that begin with `prefix`, page by page. With `all`, a page that no majority confirms is an error.
    ///
    /// # Errors
    /// As [`paged`], and [`Failure::Partial`].
    pub fn pages<'a>(
        &'a self,
        prefix: &'a str,
        delimiter: Option<&'a str>,
        all: bool,
    ) -> impl Stream<Item = Result<Listing>> + 'a {
        paged(move |after: Option<String>| async move {
            let (page, is_confirmed) = self.page(prefix, delimiter, after.as_deref(), MAX_PAGE).await?;
            if all && !is_confirmed { Err(Failure::Partial.into()) } else { Ok(page) }
        })
    }

    /// All files whose names begin with `prefix`, in byte order. Only one page is in memory at a time.
    pub fn files<'a>(&'a self, prefix: &'a str) -> impl Stream<Item = Result<FileEntry>> + 'a {
        files(self.pages(prefix, None, false))
    }
}

/// All pages of a listing. `fetch` requests the page after a cursor.
///
/// # Errors
/// A request fails, or a cursor does not advance. The stream ends with the first error.
pub fn paged<P, F>(mut fetch: impl FnMut(Option<P::Cursor>) -> F) -> impl Stream<Item = Result<P>>
where
    P: Page,
    F: Future<Output = Result<P>>,
{
    futures::stream::try_unfold((None, true), move |(after, has_more): (Option<P::Cursor>, bool)| {
        let request = has_more.then(|| fetch(after.clone()));
        async move {
            let Some(request) = request else { return Ok(None) };
            let page = request.await?;
            let next = page.next();
            let has_more = next.is_some();
            if has_more && next <= after {
                return Err(Failure::Untrusted("its listing repeats a page".to_owned()).into());
            }
            Ok(Some((page, (next, has_more))))
        }
    })
}

/// The files of a listing that comes in pages.
pub fn files(pages: impl Stream<Item = Result<Listing>>) -> impl Stream<Item = Result<FileEntry>> {
    pages.map_ok(|page| futures::stream::iter(page.files).map(anyhow::Ok)).try_flatten()
}

/// Whether a response says that a majority of the members confirms it.
pub(super) fn has_majority(headers: &HeaderMap) -> bool {
    headers.get("kepler-consistency").is_some_and(|word| word == "majority")
}

impl Page for Listing {
    type Cursor = String;

    fn next(&self) -> Option<String> {
        self.next.clone()
    }
}

impl Page for Trash {
    type Cursor = String;

    fn next(&self) -> Option<String> {
        self.next.clone()
    }
}

impl Page for FolderSizes {
    type Cursor = String;

    fn next(&self) -> Option<String> {
        self.next.clone()
    }
}

impl Page for EndedLinks {
    type Cursor = KeyId;

    fn next(&self) -> Option<KeyId> {
        self.next.clone()
    }
}

impl Page for Keys {
    type Cursor = KeyId;

    fn next(&self) -> Option<KeyId> {
        self.next.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The results of a listing whose pages have these cursors.
    fn read(cursors: &[Option<&str>]) -> Vec<bool> {
        let mut cursors = cursors.iter().map(|next| next.map(str::to_owned));
        let fetch =
            |_| std::future::ready(Ok(Trash { next: cursors.next().expect("a page"), ..Trash::default() }));
        futures::FutureExt::now_or_never(paged(fetch).map(|page| page.is_ok()).collect()).expect("no waiting")
    }

    #[test]
    fn a_listing_ends_with_its_last_page_or_with_a_cursor_that_does_not_advance() {
        assert_eq!(read(&[Some("a"), Some("b"), None]), [true, true, true]);
        assert_eq!(read(&[Some("b"), Some("b")]), [true, false]);
        assert_eq!(read(&[Some("b"), Some("a")]), [true, false]);
    }
}
