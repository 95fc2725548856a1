//! The files and folders that working links share.

use kepler_api as api;
use kepler_types::access::{Key, KeyId, KeyKind};
use kepler_types::name::Name;

use super::Links;
use crate::ReadError;

/// A page ends with the link that brings it to so many names.
const PAGE_NAMES: usize = 1_000;

impl Links {
    /// A page of the linked names that `is_shown` accepts. Only the links that `is_near` accepts are evaluated.
    pub(crate) async fn linked_names(
        &self,
        after: Option<KeyId>,
        is_near: impl Fn(&Key) -> bool,
        is_shown: impl Fn(&Key, &Name) -> bool,
    ) -> Result<api::LinkedNames, ReadError> {
        self.names.catch_up().await?;
        let (scan, next) = self.records.scan_page::<Key>(after.as_ref()).await?;
        let mut page = api::LinkedNames { next, ..api::LinkedNames::default() };
        for stored in scan.records {
            let link = stored.value;
            if link.id.kind() != KeyKind::Link || !is_near(&link) {
                continue;
            }
            let grants = match self.rights.current(&link.id).await {
                Ok(Some(rights)) => rights.grants().to_vec(),
                Ok(None) => continue,
                // The link may work, so it counts with what it was made for.
                Err(
                    ReadError::Undecodable(_) | ReadError::NoQuorum { .. } | ReadError::ChunkUnavailable(_),
                ) => link.grants.clone(),
                Err(error) => return Err(error),
            };
            let names = grants.iter().filter_map(|grant| grant.on.parse::<Name>().ok());
            page.names.extend(names.filter(|name| is_shown(&link, name)));
            if page.names.len() >= PAGE_NAMES {
                page.next = Some(link.id);
                break;
            }
        }
        Ok(page)
    }
}
