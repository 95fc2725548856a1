//! Keeps the chunks that no file names while files may be lost: acts on [`kepler_chunks::unclaimed`].

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, stream};
use kepler_api::wire::{Answer, Question};
use kepler_chunks::unclaimed::Verdict;
use kepler_net::swarm::Service;
use kepler_store::Orphans;
use kepler_types::node_id::NodeId;
use kepler_types::version::Dot;
use kepler_types::wire::Message as _;
use tracing::warn;

use crate::{Handles, RosterStatus, ask};

/// The timeout for asking a member about its hold.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

const ASKED_AT_ONCE: usize = 16;

/// Opens a hold if files may have been lost. Nothing may be collected under this status before it has succeeded.
pub(super) async fn act_on_evidence(handles: &Handles, status: &RosterStatus) -> Result<()> {
    let (unclaimed, Some(roster)) = (handles.store.unclaimed(), status.roster()) else { return Ok(()) };
    let evidence = unclaimed.evidence();
    match evidence.judge(roster, &handles.me, status.standing().is_ok()) {
        Verdict::Wait => return Ok(()),
        Verdict::Hold => {
            let hold = open_hold(handles).await?;
            if evidence.is_restored_in(roster, &handles.me) {
                unclaimed.note_restore(hold).await?;
            }
        }
        Verdict::Dismiss => {}
    }
    unclaimed.settle(roster.losses()).await
}

async fn open_hold(handles: &Handles) -> Result<Dot> {
    warn!(
        "files may have been lost with a database: keeping the chunks that no file names; see `kepler health`"
    );
    handles.store.unclaimed().open_hold().await
}

/// Closes the open hold once it has expired, unless an absent disk may bring more chunks.
pub(super) async fn close_expired_hold(Handles { store, .. }: &Handles) -> Result<()> {
    if store.unclaimed().is_hold_over().await?
        && !store.disks().status().await?.iter().any(|disk| disk.state.is_fault())
    {
        store.unclaimed().close_hold().await?;
    }
    Ok(())
}

/// After a recount, and before its doubts are cleared: puts the chunks that are still unnamed under a hold, if this node
/// or any other has reason to. `is_home`: they belong to this cluster.
pub(super) async fn hold_orphans(handles: &Handles, is_home: bool) -> Result<()> {
    let unclaimed = handles.store.unclaimed();
    let orphans = unclaimed.orphans().await?;
    if orphans == Orphans::None {
        return Ok(());
    }
    let hold = match unclaimed.report().await?.and_then(|report| report.holds.first().copied()) {
        Some(hold) => Some(hold),
        None if orphans == Orphans::Newer || !is_home => Some(open_hold(handles).await?),
        None => hold_of_members(handles).await?,
    };
    let Some(hold) = hold else { return Ok(()) };
    if orphans == Orphans::Newer {
        unclaimed.note_restore(hold).await?;
    }
    Ok(unclaimed.hold(hold).await?)
}

/// A hold of any other member. Fails if none reports one and some are silent.
async fn hold_of_members(handles: &Handles) -> Result<Option<Dot>> {
    let roster = handles.roster_status.borrow().roster().cloned().context("this node has no roster")?;
    let others: Vec<NodeId> = roster.members.keys().copied().filter(|node| *node != handles.me).collect();
    let ask_one = |node| async move {
        let question = Question::Health.to_bytes();
        (
            node,
            ask(&handles.swarm, node, Service::Operations, question, ANSWER_WITHIN, Answer::from_bytes).await,
        )
    };
    let mut answers = stream::iter(others).map(ask_one).buffer_unordered(ASKED_AT_ONCE);
    let mut silent = None;
    while let Some((node, answer)) = answers.next().await {
        let Some(Answer::Health(health, _)) = answer else {
            silent = Some(node);
            continue;
        };
        if let Some(hold) = health.unclaimed.and_then(|report| report.holds.first().copied()) {
            return Ok(Some(hold));
        }
    }
    silent.map_or(Ok(None), |node| Err(anyhow::anyhow!("{node} did not answer")))
}
