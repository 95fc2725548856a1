//! Ended share links, with as much of their targets' history as the caller may see.

use futures::FutureExt as _;
use kepler_api::{EndedLink, EndedLinks, LinkTarget, TargetFate};
use kepler_catalog::history::{PastVersion, Why};
use kepler_records::sharing::history_access::HistoryAccess;
use kepler_types::access::KeyId;
use kepler_types::name::Name;
use kepler_types::version::Dot;

use super::GuardedServices;
use crate::{ReadError, Select};

/// The most moves through which a target is followed.
const MAX_MOVES: usize = 8;

/// The latest past versions of a name in which the end of a file is looked for.
const MAX_VERSIONS: usize = 64;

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
        let last = self.last_version(&target.name, file).await?.filter(|last| access.sees(last));
        let Some(end) = last.as_ref().and_then(PastVersion::end) else { return Ok(target) };
        target.ended_at = Some(end.at);
        match &end.why {
            Why::Replaced => target.fate = TargetFate::Replaced,
            Why::Deleted => target.fate = TargetFate::Deleted,
            Why::Moved { name, dot } => {
                let present = self.present_name(name.clone(), *dot).await?;
                target.fate = TargetFate::Moved;
                target.moved_to = present.filter(|name| self.caller.may_list(name));
            }
        }
        Ok(target)
    }

    /// Where the file is now that a move wrote to `name` as the version `arrival`.
    async fn present_name(&self, mut name: Name, mut arrival: Dot) -> Result<Option<Name>, ReadError> {
        for _ in 0..MAX_MOVES {
            // A move over an existing file takes on that file's identity.
            let file =
                self.services.past.get(&name, arrival).await?.map_or(arrival, |past| past.version.file());
            let head = self.services.names.local_head(&name).await?;
            if head.is_some_and(|head| head.dot == arrival || head.file() == file) {
                return Ok(Some(name));
            }
            let last = self.last_version(&name, file).await?;
            let why = last.as_ref().and_then(PastVersion::end).map(|end| &end.why);
            let Some(Why::Moved { name: next, dot }) = why else { break };
            name = next.clone();
            arrival = *dot;
        }
        Ok(None)
    }

    /// The latest past version of `name` with the identity `file`.
    async fn last_version(&self, name: &Name, file: Dot) -> Result<Option<PastVersion>, ReadError> {
        let history = self.services.past.of_name(name, Select::All, None, MAX_VERSIONS).await?;
        Ok(history.past.into_iter().find(|past| past.version.file() == file))
    }
}
