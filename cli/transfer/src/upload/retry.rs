//! The attempts of a command at one upload. It tries each node once, and then fails.

use std::fs::File;

use anyhow::{Context as _, Error, Result};
use kepler_protocol::api::endpoint::{CheckReadiness, ListVersions, StatFile};
use kepler_protocol::api::{Receipt, VersionInfo};
use kepler_requests::{Effect, ErrorExt as _, Failover};

use super::{Change, Request, Source, Upload};
use crate::attempts::{ATTEMPT, Attempts, Base, Channel, Write};
use crate::compare::is_same;
use crate::remote::{Remote, head_of, look_up};

/// Sends a request until it has an answer. `marked_size` is as in [`Write`].
pub async fn send(request: Request<'_>, marked_size: Option<u64>) -> Result<Receipt> {
    let Request { client, upload, .. } = request;
    if request.is_multipart()? {
        return request.send().await;
    }
    if !upload.source.is_kept() {
        // The source can be read only once, so a node that is down has to be found out before.
        if client.nodes.count() > 1 {
            client.call(CheckReadiness).response().await?;
        }
        return request.send().await;
    }
    let base = Base::Condition(upload.condition.clone());
    let mut write = Write { base, attributes: upload.attributes.clone(), marked_size };
    let mut channel = Command { request, failover: client.failover(), doubt: None };
    match Attempts::default().settle(&mut write, &mut channel).await {
        Ok(settled) => Ok(settled.receipt),
        // A later refusal does not show that the unanswered attempt had no effect.
        Err(error) => Err(channel.doubt.unwrap_or(error)),
    }
}

struct Command<'a> {
    request: Request<'a>,
    failover: Failover,
    /// The failure of the first attempt that may have been applied.
    doubt: Option<Error>,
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
        let mark = write.attributes.get(ATTEMPT).map(|mark| String::from_utf8_lossy(mark).into_owned());
        let unanswered = upload.unanswered.clone().unwrap_or_default();
        unanswered.watch(mark, Request { upload: &upload, ..request }.send()).await
    }

    async fn wait(&mut self, error: Error) -> Result<()> {
        let is_in_doubt = error.effect() != Effect::NotApplied;
        let Some(failure) = error.failure().filter(|failure| is_in_doubt || failure.can_repeat(false)) else {
            return Err(error);
        };
        if !self.failover.next(failure).await {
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

    async fn last_removed(&self) -> Option<Remote> {
        let Request { client, upload, .. } = self.request;
        let newest = ListVersions { name: upload.name.clone(), after: None, limit: Some(1), follow: false };
        // The key may not read history, or the node may keep none.
        let last = client.call(newest).send().await.ok()?.versions.into_iter().next()?;
        last.ended?;
        look_up(client, &upload.name, Some(&last.version)).await.ok()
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
