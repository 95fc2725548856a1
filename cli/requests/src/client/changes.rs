//! Reading the change feed, and the listing that it continues.

use std::time::Duration;

use anyhow::Result;
use kepler_protocol::api::endpoint::{GetChanges, ListFiles};
use kepler_protocol::api::{Changes, Listing, SCOPE_HEADER, SyncReport};
use reqwest::header::HeaderMap;

use super::Client;
use super::listings::has_majority;
use crate::failure::ErrorExt as _;

/// How long a node may hold a request while nothing changes.
const WAIT: Duration = Duration::from_secs(35);

/// A page, and what the node says about the names that it covers.
pub struct ScopedPage<T> {
    pub page: T,
    /// Whether a majority confirms that no name is missing.
    pub has_majority: bool,
    /// See [`scope_digest`](kepler_protocol::api::scope_digest).
    pub scope: Option<String>,
}

impl<T> ScopedPage<T> {
    fn new(headers: &HeaderMap, page: T) -> Self {
        let scope =
            headers.get(SCOPE_HEADER).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
        Self { page, has_majority: has_majority(headers), scope }
    }
}

impl Client {
    /// The names with `prefix` that changed after `cursor`, and whether a majority confirms that none is missing. Without
    /// a cursor, only the current one.
    ///
    /// # Errors
    /// The request fails. Its status is 410 if the cursor is no longer valid.
    pub async fn changes(&self, prefix: &str, cursor: Option<&str>, wait: bool) -> Result<(Changes, bool)> {
        let ScopedPage { page, has_majority, .. } = self.sync_changes(prefix, cursor, wait, None).await?;
        Ok((page, has_majority))
    }

    /// The feed's present cursor. Taken before a question, it keeps the confirmed operation from what changes meanwhile.
    pub async fn cursor(&self) -> Result<String> {
        Ok(self.changes("", None, false).await?.0.cursor)
    }

    /// Like [`Client::changes`] for a two-way sync, which may report its state.
    ///
    /// # Errors
    /// As [`Client::changes`].
    pub async fn sync_changes(
        &self,
        prefix: &str,
        cursor: Option<&str>,
        wait: bool,
        report: Option<&SyncReport>,
    ) -> Result<ScopedPage<Changes>> {
        let send = |wait: bool| {
            let mut call = self.call(GetChanges {
                prefix: Some(prefix.to_owned()),
                cursor: cursor.map(str::to_owned),
                wait: wait.then_some(WAIT.as_secs()),
                limit: None,
            });
            if let Some(report) = report {
                call = call.header(SyncReport::HEADER, report);
            }
            call.send_for_headers()
        };
        let (headers, changes) = match send(wait).await {
            // A change of permissions or tokens ends a wait, although the key may still be valid.
            Err(error) if wait && error.status() == Some(401) => send(false).await?,
            answer => answer?,
        };
        Ok(ScopedPage::new(&headers, changes))
    }

    /// A page of the present files with `prefix`.
    pub async fn scoped_listing(&self, prefix: &str, after: Option<String>) -> Result<ScopedPage<Listing>> {
        let list = ListFiles { prefix: Some(prefix.to_owned()), after, ..ListFiles::default() };
        let (headers, listing) = self.call(list).send_for_headers().await?;
        Ok(ScopedPage::new(&headers, listing))
    }
}
