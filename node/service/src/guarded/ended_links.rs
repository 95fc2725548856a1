//! Ended share links, with as much of their targets' history as the caller may see.

use futures::FutureExt as _;
use kepler_api::{EndedLink, EndedLinks, LinkTarget, TargetFate};
use kepler_catalog::history::{End, PastVersion, Why};
use kepler_records::sharing::history_access::HistoryAccess;
use kepler_types::access::KeyId;
use kepler_types::name::Name;
use kepler_types::version::Dot;

use super::GuardedServices;
use crate::{ReadError, Services};

impl GuardedServices {
    /// A page of the links that have ended with their file or folder.
    pub async fn ended_links(&self, after: Option<KeyId>) -> Result<EndedLinks, ReadError> {
        let (links, next) =
            self.services.keys.links.ended_links(after, self.manages().await?).boxed().await?;
        let access = self.history_access().await?;
        let mut page = EndedLinks::default();
        for link in links {
            let mut targets = Vec::with_capacity(link.targets.len());
            for (name, identity) in link.targets {
                targets.push(match identity.parse() {
                    Ok(file) if self.caller.sees_history() => self.trace_target(name, file, &access).await?,
                    _ => LinkTarget::new(name),
                });
            }
            page.links.push(EndedLink { link: link.info, targets });
        }
        page.next = next;
        Ok(page)
    }

    /// What happened to the file or folder that had the identity `file` under `name`.
    async fn trace_target(
        &self,
        name: Name,
        file: Dot,
        access: &HistoryAccess,
    ) -> Result<LinkTarget, ReadError> {
        let mut target = LinkTarget::new(name);
        if self.caller.may_list(&target.name)
            && let Some(head) = self.services.names.local_head(&target.name).await?
        {
            target.name_in_use = true;
            if head.file() == file {
                target.fate = TargetFate::Unchanged;
                return Ok(target);
            }
        }
        let last = self.services.past.last_of_file(&target.name, file).await?;
        let Some(last) = last.filter(|last| access.sees(last)) else { return Ok(target) };
        let Some(end) = last.end() else { return Ok(target) };
        target.ended_at = Some(end.at);
        match &end.why {
            Why::Replaced => target.fate = TargetFate::Replaced,
            Why::Deleted => target.fate = TargetFate::Deleted,
            Why::Moved { .. } => {
                let present = self.present_name(&last).await?;
                target.fate = TargetFate::Moved;
                target.moved_to = present.filter(|name| self.caller.may_list(name));
            }
        }
        Ok(target)
    }

    /// Where the file of a `moved` version is now.
    async fn present_name(&self, moved: &PastVersion) -> Result<Option<Name>, ReadError> {
        let Services { past, names, .. } = &*self.services;
        let moves = past.later_moves(moved).await?;
        let Some(End { why: Why::Moved { name, dot }, .. }) = moves.last().and_then(PastVersion::end) else {
            return Ok(None);
        };
        let file = past.file_of(name, *dot).await?;
        let is_there =
            names.local_head(name).await?.is_some_and(|head| head.dot == *dot || head.file() == file);
        Ok(is_there.then(|| name.clone()))
    }
}
