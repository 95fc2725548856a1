//! Invitations: made and revoked by an admin, and redeemed by new machines. [`kepler_types::invitation`] has the rules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use kepler_api as api;
use kepler_base::clock::wall_clock;
use kepler_base::config::{ApiTokens, ClusterKey, SecurityConfig};
use kepler_catalog::command::Consistency;
use kepler_catalog::roster::Roster;
use kepler_chunks::outlook::{self, Present};
use kepler_net::swarm::JoinCall;
use kepler_records::invitation::{revoke, spend};
use kepler_records::procedure::CallError as _;
use kepler_replication::{Handles, RosterStatus};
use kepler_types::access::CallerId;
use kepler_types::invitation::ledger::{Entry, MAX_OPEN, NameUse};
use kepler_types::invitation::message::{Answer, Offer, Refusal, Request, Welcome};
use kepler_types::invitation::{Contact, Invitation, Secret, ledger};
use kepler_types::node_id::NodeId;
use kepler_types::record::StoredRecord;
use kepler_types::time::UnixMillis;
use kepler_types::view::{State, View};
use kepler_types::{invitation, record};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use crate::cluster::Cluster;
use crate::people::keys::Authenticator;
use crate::storage::recoder::calculate;
use crate::storage::{Names, Procedures, Records, Storage};
use crate::{ReadError, WriteError};

/// Requests to join that are decided at once. Each costs a majority read before its secret is known to be valid.
const REDEEMING: usize = 4;

/// How long a used invitation is kept after its expiry, for the review after a theft.
const USED_KEPT_FOR: Duration = Duration::from_secs(30 * 86_400);

/// The name of the machine in the forecast of an invitation.
const NEWCOMER: &str = "the-new-machine";

/// The refusal of all that could yield the new secrets of a lock-out.
pub(crate) const LOCK_OUT_UNFINISHED: &str =
    "a lock-out is not finished: unless it is running, repeat `kepler cluster lock-out`";

#[derive(Debug, thiserror::Error)]
pub enum InviteError {
    /// There is nothing to hand over.
    #[error(
        "this node has no CLUSTER_KEY and API_TOKEN to give to a new machine: set both, or start a cluster with `kepler init`"
    )]
    NoSecrets,
    /// The cap is reached.
    #[error("{MAX_OPEN} invitations are already open: use them, or end them with `kepler invite --revoke`")]
    TooMany,
    /// The caller is no admin, or the record could not be written.
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// What a new machine is given.
#[derive(Clone, Default)]
struct Secrets {
    cluster_keys: Vec<ClusterKey>,
    api_tokens: ApiTokens,
    /// While it is set, the secrets are withheld: a thief may have an invitation.
    is_locking_out: bool,
}

pub struct Invitations {
    me: NodeId,
    cluster: Arc<Cluster>,
    view: watch::Receiver<Arc<View>>,
    roster_status: watch::Receiver<RosterStatus>,
    names: Arc<Names>,
    records: Records,
    procedures: Arc<Procedures>,
    authenticator: Arc<Authenticator>,
    chunk_size: usize,
    secrets: Mutex<Secrets>,
}

impl Invitations {
    pub(crate) fn new(storage: &Storage, cluster: Arc<Cluster>, authenticator: Arc<Authenticator>) -> Self {
        let Storage { handles, names, records, procedures, .. } = storage.clone();
        let Handles { me, view, roster_status, .. } = handles;
        let chunk_size = storage.config.chunk_size;
        let secrets = Mutex::default();
        Self {
            me,
            cluster,
            view,
            roster_status,
            names,
            records,
            procedures,
            authenticator,
            chunk_size,
            secrets,
        }
    }

    /// Sets the keys and tokens that new machines get from now on.
    pub fn set_secrets(&self, security: &SecurityConfig) {
        let cluster_keys = security.cluster_keys.clone();
        let api_tokens = security.api_tokens.clone();
        *self.secrets.lock() =
            Secrets { cluster_keys, api_tokens, is_locking_out: security.lock_out.is_locking_out };
    }

    /// Makes an invitation, durable on a majority. Its forecast is for a machine of `capacity` bytes, or like the largest member.
    pub(crate) async fn create(
        &self,
        made_by: CallerId,
        lifetime: Duration,
        capacity: Option<u64>,
    ) -> Result<api::CreatedInvitation, InviteError> {
        self.secrets()?;
        let roster = self.roster()?;
        let cluster = roster.constants.cluster;
        let now = wall_clock();
        let entries = self.entries().await.map_err(WriteError::from)?;
        if entries.iter().filter(|stored| stored.value.is_open(now)).count() >= MAX_OPEN {
            return Err(InviteError::TooMany);
        }
        let view = self.view.borrow().clone();
        let members = invitation::contacts(&view, self.me);
        if members.is_empty() {
            return Err(WriteError::NotReady("no member can admit a machine yet".to_owned()).into());
        }
        let mut secret = Secret([0; 16]);
        getrandom::fill(&mut secret.0)
            .map_err(|error| WriteError::Store(anyhow::anyhow!("generate a secret: {error}")))?;
        let expires = UnixMillis(now.0 + lifetime.as_millis() as u64);
        let entry = Entry { expires, made_by, spent: None };
        self.records.put(&secret.digest(), &entry, api::Durability::Quorum).await?;
        info!(by = %entry.made_by, %expires, "made an invitation");
        let contacts: Vec<Contact> = members.iter().copied().map(Contact::from).collect();
        let largest = roster.members.values().map(|member| member.capacity).fold(0, u64::max);
        let offer = Offer { capacity: capacity.unwrap_or(largest), zone: None };
        let name = NEWCOMER.parse().expect("a valid node id");
        let present = self.present(&roster).await;
        let forecast = calculate(move || outlook::with_newcomer(&roster, &present, name, offer)).await;
        Ok(api::CreatedInvitation {
            forecast,
            expires,
            addresses: contacts.iter().map(Contact::address).collect(),
            local_only: members.iter().all(|member| invitation::is_private(member.metadata.addr)),
            invitation: Invitation { cluster, secret, expires, contacts }.to_string(),
        })
    }

    /// Revokes every open invitation, whichever member made it, and closes the used ones.
    pub(crate) async fn revoke_all(&self) -> Result<api::RevokedInvitations, WriteError> {
        if self.names.sync().await? != Consistency::Majority {
            return Err(WriteError::NotReady("too few members are up to find all invitations".to_owned()));
        }
        let now = wall_clock();
        let mut revoked = 0;
        for stored in self.entries().await?.iter().filter(|stored| now < stored.value.expires) {
            match self.end(stored).await {
                Ok(false) => {}
                Ok(true) => revoked += 1,
                Err(error) if revoked == 0 => return Err(error),
                Err(error) => {
                    return Err(error.unfinished(format!(
                        "{revoked} of the invitations were revoked: repeat the request"
                    )));
                }
            }
        }
        info!(revoked, "revoked the open invitations");
        Ok(api::RevokedInvitations { revoked })
    }

    /// Ends the invitations whose makers are no admins any more, so that a promotion does not revive them.
    pub(crate) async fn end_orphans(&self) -> Result<(), WriteError> {
        self.names.catch_up().await?;
        for stored in self.entries().await? {
            if !self.authenticator.is_still_admin(&stored.value.made_by).await? {
                self.end(&stored).await?;
            }
        }
        Ok(())
    }

    /// Returns whether the invitation was unused. A machine that has used it could otherwise ask again, and get newer secrets.
    async fn end(&self, stored: &StoredRecord<Entry>) -> Result<bool, WriteError> {
        if stored.value.spent.is_none()
            && self.procedures.run(revoke(stored.key.clone(), self.me), None).await?
        {
            return Ok(true);
        }
        let me = self.me;
        let used_at = stored.written_at;
        let close = move |entry: Option<Entry>| Some(entry?.closed_by(me, used_at));
        self.procedures.change(stored.key.clone(), close).await?;
        Ok(false)
    }

    pub(crate) async fn count_open(&self) -> Result<u64, ReadError> {
        Ok(self.entries().await?.iter().filter(|stored| stored.value.is_open(wall_clock())).count() as u64)
    }

    /// The invitations that machines have used, the latest last.
    pub(crate) async fn used(&self) -> Result<Vec<api::UsedInvitation>, ReadError> {
        let mut used = Vec::new();
        for stored in self.entries().await? {
            // Closing writes the record again, and makes the time of its use the expiry.
            let used_at = stored.written_at.min(stored.value.expires);
            used.extend(stored.value.used_by().map(|node| api::UsedInvitation { node, used_at }));
        }
        used.sort_by_key(|invitation| invitation.used_at);
        Ok(used)
    }

    /// Whether this node is in the middle of a rotation.
    pub(crate) fn has_several_secrets(&self) -> bool {
        let secrets = self.secrets.lock();
        secrets.cluster_keys.len() > 1 || secrets.api_tokens.expose().len() > 1
    }

    /// Answers new machines until `stop`.
    pub async fn serve(self: Arc<Self>, mut calls: mpsc::Receiver<JoinCall>, stop: CancellationToken) {
        let calls = stream::poll_fn(|context| calls.poll_recv(context));
        let serving = calls.for_each_concurrent(REDEEMING, |JoinCall { request, offer, reply }| {
            let this = self.clone();
            async move {
                let answer = this
                    .redeem(&request, offer)
                    .await
                    .unwrap_or_else(|error| Answer::Unavailable(error.to_string()));
                debug!(?answer, "answered a request to join");
                // A machine that has gone asks again with the same claim.
                let _ = reply.send(answer);
            }
        });
        stop.run_until_cancelled(serving).await;
    }

    /// Spends an invitation. After an error the new machine asks again.
    async fn redeem(&self, request: &Request, offer: Option<Offer>) -> Result<Answer, InviteError> {
        let roster = self.roster()?;
        let constants = roster.constants;
        if constants.cluster != request.cluster {
            return Ok(Answer::Refused(Refusal::Unknown));
        }
        if self.standing(&request.secret.digest()).await.map_err(WriteError::from)?.is_none() {
            return Ok(Answer::Refused(ledger::without_entry(request, wall_clock())));
        }
        let name_use = self.name_use(self.promised_names().await.map_err(WriteError::from)?);
        let Secrets { cluster_keys, api_tokens, .. } = self.secrets()?;
        let name = match self.procedures.run(spend(request.clone(), wall_clock(), name_use), None).await? {
            Ok(name) => name,
            Err(refusal) => return Ok(Answer::Refused(refusal)),
        };
        info!(peer = %name, "gave the cluster's secrets to an invited machine");
        let view = self.view.borrow().clone();
        let present = self.present(&roster).await;
        let appraisal =
            calculate(move || Some(outlook::appraise(&roster, &present, name, offer?))).await.flatten();
        Ok(Answer::Welcome(Welcome {
            appraisal,
            name,
            seeds: invitation::seeds(&view, self.me),
            cluster_keys: cluster_keys.iter().map(|key| hex::encode(key.expose())).collect(),
            api_tokens: api_tokens.expose().to_vec(),
            replication_factor: constants.replication_factor,
            chunk_size_mb: (self.chunk_size >> 20) as u8,
        }))
    }

    /// Deletes the records of invitations that have expired.
    pub(crate) async fn sweep(&self) -> Result<(), WriteError> {
        let now = wall_clock();
        let mut result = Ok(());
        for stored in self.entries().await?.iter().filter(|stored| stored.value.expires <= now) {
            let expired_for = Duration::from_millis(now.0 - stored.value.expires.0);
            if stored.value.used_by().is_some() && expired_for < USED_KEPT_FOR {
                continue;
            }
            if record::name_of::<Entry>(&stored.key).is_ok_and(|name| self.names.looks_after(&name)) {
                result = result.and(self.records.delete::<Entry>(&stored.key).await);
            }
        }
        result
    }

    /// The record under a key, unless the access key that made it has ended or is no admin any more.
    async fn standing(&self, key: &String) -> Result<Option<StoredRecord<Entry>>, ReadError> {
        let Some(stored) = self.records.get::<Entry>(key).await? else { return Ok(None) };
        // This node may have missed the end of that key.
        self.names.sync().await?;
        Ok(self.authenticator.is_still_admin(&stored.value.made_by).await?.then_some(stored))
    }

    async fn entries(&self) -> Result<Vec<StoredRecord<Entry>>, ReadError> {
        Ok(self.records.scan::<Entry>().await?.records)
    }

    /// The names given to invited machines, which may not have started yet.
    async fn promised_names(&self) -> Result<BTreeSet<NodeId>, ReadError> {
        let mut entries = self.entries().await?;
        entries.retain(|stored| wall_clock() < stored.value.expires);
        Ok(entries.into_iter().filter_map(|stored| Some(stored.value.spent?.name)).collect())
    }

    /// Tells what the cluster knows of a name now.
    fn name_use(&self, mut reserved: BTreeSet<NodeId>) -> impl Fn(&NodeId) -> NameUse + use<> {
        let view = self.view.borrow().clone();
        reserved.extend(self.names.voters());
        move |name| match view.member(name).map(|member| member.state) {
            Some(state) if state.is_reachable() => NameUse::Running,
            Some(State::Dead) => NameUse::Dead,
            _ if reserved.contains(name) => NameUse::Reserved,
            _ => NameUse::Free,
        }
    }

    fn secrets(&self) -> Result<Secrets, InviteError> {
        let secrets = self.secrets.lock().clone();
        if secrets.cluster_keys.is_empty() || secrets.api_tokens.is_empty() {
            Err(InviteError::NoSecrets)
        } else if secrets.is_locking_out {
            Err(WriteError::Denied(LOCK_OUT_UNFINISHED.to_owned()).into())
        } else {
            Ok(secrets)
        }
    }

    async fn present(&self, roster: &Roster) -> Present {
        Present {
            room: self.cluster.room().await,
            down: roster.members.keys().copied().filter(|member| !self.names.is_reachable(member)).collect(),
        }
    }

    fn roster(&self) -> Result<Arc<Roster>, WriteError> {
        let roster = self.roster_status.borrow().roster().cloned();
        roster.ok_or_else(|| WriteError::NotReady("it has not been admitted to a cluster".to_owned()))
    }
}
