//! The attempts of a command at one upload. It tries each node once, and a few times more while an attempt is in doubt.

use std::fs::File;
use std::time::Duration;

use anyhow::{Context as _, Error, Result};
use kepler_protocol::api::endpoint::{CheckReadiness, ListVersions, StatFile};
use kepler_protocol::api::{Receipt, VersionInfo};
use kepler_protocol::name::Name;
use kepler_requests::{Client, Effect, ErrorExt as _, Failover};

use super::{Change, Request, Source, Upload};
use crate::attempts::{Attempts, Base, Channel, Write};
use crate::compare::is_same;
use crate::remote::{Remote, head_of, look_up};
use crate::strays::ATTEMPT;

/// The pauses before all nodes are tried again for a write that is in doubt. Right after a node has died, the others may
/// refuse requests for a moment.
const DOUBT_PAUSES: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(3)];

/// The pauses before a lookup in history is repeated.
const HISTORY_PAUSES: [Duration; 4] =
    [Duration::from_millis(250), Duration::from_secs(1), Duration::from_secs(3), Duration::from_secs(6)];

/// Sends a request until it has an answer. `marked_size` is as in [`Write`].
pub async fn send(request: Request<'_>, marked_size: Option<u64>) -> Result<Receipt> {
    let Request { client, upload, .. } = request;
    if request.is_multipart()? {
        return request.send().await;
    }
    if !upload.source.is_kept() {
        // The source can be read only once, so a node that is down or sick has to be found out before.
        if client.candidates() > 1 {
            client.call(CheckReadiness::default()).response().await?;
        }
        return request.send().await;
    }
    let base = Base::Condition(upload.condition.clone());
    let mut write = Write { base, attributes: upload.attributes.clone(), marked_size };
    let mut channel = Command { request, failover: client.failover(), doubt: None, pauses: 0 };
    match Attempts::default().settle(&mut write, &mut channel).await {
        Ok(settled) => Ok(settled.receipt),
        Err(error) => Err(match channel.doubt {
            // A later refusal does not show that the unanswered attempt had no effect.
            Some(doubt) => doubt.context(format!("the retry failed ({}); first attempt", error.root_cause())),
            None => error,
        }),
    }
}

struct Command<'a> {
    request: Request<'a>,
    failover: Failover,
    /// The failure of the first attempt that may have been applied.
    doubt: Option<Error>,
    /// How many of [`DOUBT_PAUSES`] have passed.
    pauses: usize,
}

impl Command<'_> {
    /// Pauses, and then allows another attempt at each node. Returns false if nothing is in doubt, or no pause is left.
    async fn start_over(&mut self) -> bool {
        if self.doubt.is_none() {
            return false;
        }
        let Some(pause) = DOUBT_PAUSES.get(self.pauses).copied() else { return false };
        self.pauses += 1;
        tokio::time::sleep(pause).await;
        self.failover = self.request.client.failover();
        true
    }
}

impl Channel for Command<'_> {
    async fn send(&self, write: &Write) -> Result<Receipt> {
        let mut upload = Upload {
            condition: write.condition(),
            attributes: write.attributes.clone(),
            ..self.request.upload.clone()
        };
        let mut request = self.request;
        let at_end = Change::Append { offset: write.marked_size.unwrap_or(0) };
        if matches!(request.change, Change::Append { .. }) && upload.condition != request.upload.condition {
            // An earlier attempt has added the bytes, and another client may have changed them. Only the receipt is missing.
            upload.source = Source::NOTHING;
            request = Request { change: &at_end, snapshot: None, ..request };
        }
        let id = write.attributes.get(ATTEMPT).map(|id| String::from_utf8_lossy(id).into_owned());
        let unanswered = upload.unanswered.clone().unwrap_or_default();
        unanswered.watch(id, Request { upload: &upload, ..request }.send()).await
    }

    async fn wait(&mut self, error: Error) -> Result<()> {
        let is_in_doubt = error.effect() != Effect::NotApplied;
        let Some(failure) = error.failure().filter(|failure| is_in_doubt || failure.can_repeat(false)) else {
            return Err(error);
        };
        let is_repeated = self.failover.next(failure).await || (!is_in_doubt && self.start_over().await);
        if !is_repeated {
            return Err(error);
        }
        if is_in_doubt {
            self.doubt.get_or_insert(error);
        }
        Ok(())
    }

    async fn head(&self) -> Result<Option<Remote>> {
        head_of(self.request.client, &self.request.upload.name).await
    }

    async fn versions(&self) -> Result<Vec<VersionInfo>> {
        let name = self.request.upload.name.clone();
        Ok(self.request.client.call(StatFile { name }).send().await?.versions)
    }

    async fn last_removed(&self) -> Result<Option<Remote>> {
        let Request { client, upload, .. } = self.request;
        // A busy node refuses history sooner than writes. That must not send other uploads back to the node that has died.
        let mut client = client.clone();
        client.nodes = client.nodes.detached();
        let mut pauses = HISTORY_PAUSES.iter();
        loop {
            let error = match find_removed(&client, &upload.name).await {
                Ok(removed) => return Ok(removed),
                // The key may not read history, or the cluster keeps none of this name.
                Err(error) if matches!(error.status(), Some(403 | 404)) => return Ok(None),
                Err(error) if error.is_problem("history-off") => return Ok(None),
                Err(error) => error,
            };
            let is_busy = matches!(error.status(), Some(429 | 503));
            match pauses.next() {
                Some(pause) if is_busy || error.is_outage() => tokio::time::sleep(*pause).await,
                _ => return Err(error),
            }
        }
    }

    async fn has_our_bytes(&self, write: &Write, version: &Remote) -> Result<bool> {
        let client = self.request.client;
        if let Change::Append { .. } = self.request.change {
            return Ok(write.marked_size.is_some());
        }
        match &self.request.upload.source {
            Source::Bytes(bytes) => is_same(client, version, bytes.len() as u64, &bytes[..]).await,
            Source::File(path) => {
                let file = File::open(path).with_context(|| format!("open {}", path.display()))?;
                is_same(client, version, file.metadata()?.len(), file).await
            }
            Source::Stdin | Source::Piped(_) => Ok(false),
        }
    }
}

/// The newest version in a name's history, if it has ended.
async fn find_removed(client: &Client, name: &Name) -> Result<Option<Remote>> {
    let newest = ListVersions { name: name.clone(), after: None, limit: Some(1), follow: false };
    match client.call(newest).send().await?.versions.first() {
        Some(last) if last.ended.is_some() => look_up(client, name, Some(&last.version)).await.map(Some),
        _ => Ok(None),
    }
}
