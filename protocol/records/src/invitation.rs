//! Spends and revokes invitations, by the rules of [`kepler_types::invitation::ledger`].

use kepler_types::invitation::ledger::{self, Entry, NameUse};
use kepler_types::invitation::message::{Refusal, Request};
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;

use crate::procedure::Procedure;
use crate::records::update;

/// Spends an invitation, and returns the name under which its machine is welcomed.
///
/// A machine that asks again has its `Spent` entry written again. The first attempt may have got no answer, and could still lose to
/// another machine's.
pub fn spend(
    request: Request,
    now: UnixMillis,
    name_use: impl Fn(&NodeId) -> NameUse + Send + Sync + 'static,
) -> Procedure<Result<NodeId, Refusal>> {
    Procedure::new(async move |calls| {
        let mut answer = Err(Refusal::Unknown);
        let change = |entry: Option<Entry>| {
            let decision = ledger::decide(&request, entry.as_ref(), now, &name_use);
            answer = decision.clone().map(|(_, name)| name);
            Ok(decision.ok().map(|(spent, _)| spent))
        };
        update(&calls, &request.secret.digest(), change).await?;
        Ok(answer)
    })
}

/// Revokes the invitation with this digest through `node`, and returns whether it exists and no machine has used it.
///
/// Its record stays until it expires. If it were deleted, an attempt to spend it that got no answer could bring it back.
pub fn revoke(digest: String, node: NodeId) -> Procedure<bool> {
    Procedure::new(async move |calls| {
        let mut is_revoked = false;
        let change = |entry: Option<Entry>| {
            let revoked = entry.and_then(|entry| entry.revoked_by(node));
            is_revoked = revoked.is_some();
            Ok(revoked)
        };
        update(&calls, &digest, change).await?;
        Ok(is_revoked)
    })
}
