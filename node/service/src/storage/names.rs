//! Reads the versions of names, from a majority or from this node's catalog.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kepler_api::Fate;
use kepler_catalog::command::{Command, Consistency, Outcome, Refusal};
use kepler_catalog::roster::DefaultHistory;
use kepler_catalog::seen::{Seen, SeenSet};
use kepler_replication::catalog::{CatalogHandle, CommandError};
use kepler_replication::{Handles, RosterStatus};
use kepler_store::Store;
use kepler_types::level::Level;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Origin, Version, head};
use kepler_types::view::View;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, watch};

use crate::{ListQuery, LiveName, MissingResource, Page, ReadError, WriteError};

/// The catalog's read side.
pub struct Names {
    me: NodeId,
    store: Store,
    catalog: CatalogHandle,
    view: watch::Receiver<Arc<View>>,
    roster_status: watch::Receiver<RosterStatus>,
    /// Set once history is known to be on, which is for good.
    keeps_history: AtomicBool,
    /// When the last [`Names::sync`] began that brought every acknowledged write.
    synced_at: Mutex<Option<Instant>>,
}

/// How current the answer to a read has to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// A majority holds it. A write may build on nothing less.
    Majority,
    /// It has every acknowledged write. Either of two members can give such an answer alone.
    Acknowledged,
    /// Failing that, a version in this node's catalog will do. A missing name is never taken on trust.
    Local,
}

/// What a read of a name found.
pub struct LiveVersions {
    /// The surviving versions that are not tombstones; at least one.
    pub survivors: Vec<Version>,
    /// Whether a majority answered.
    pub consistency: Consistency,
    /// Whether a tombstone survives beside them, or they have been superseded.
    pub has_tombstone: bool,
}

impl Names {
    pub fn new(handles: &Handles, catalog: CatalogHandle) -> Self {
        let Handles { me, store, view, roster_status, .. } = handles.clone();
        Self {
            me,
            store,
            catalog,
            view,
            roster_status,
            keeps_history: AtomicBool::new(false),
            synced_at: Mutex::default(),
        }
    }

    /// The surviving versions of a name. A read that a write builds on needs [`Consistency::Majority`].
    pub async fn find(&self, name: &Name, least: Consistency) -> Result<LiveVersions, ReadError> {
        let freshness = match least {
            Consistency::Majority => Freshness::Majority,
            Consistency::Local => Freshness::Local,
        };
        let (mut survivors, consistency) = self.read(name, freshness).await?;
        let has_tombstone = survivors.iter().any(Version::is_tombstone);
        survivors.retain(|v| !v.is_tombstone());
        if survivors.is_empty() {
            return Err(ReadError::NotFound(name.into()));
        }
        Ok(LiveVersions { survivors, consistency, has_tombstone })
    }

    /// All survivors of a name, tombstones included, read from a majority.
    pub async fn survivors(&self, name: &Name) -> Result<Vec<Version>, ReadError> {
        Ok(self.read(name, Freshness::Majority).await?.0)
    }

    /// All survivors of a name, tombstones included, and whether a majority answered.
    pub async fn read(
        &self,
        name: &Name,
        freshness: Freshness,
    ) -> Result<(Vec<Version>, Consistency), ReadError> {
        let least = match freshness {
            Freshness::Majority => return self.ask_replicas(name, Consistency::Majority).await,
            Freshness::Acknowledged => Consistency::Majority,
            Freshness::Local => Consistency::Local,
        };
        let Some(partner) = self.partner() else { return self.ask_replicas(name, least).await };
        // One request may read many names, and must not wait for a dead member each time.
        if !self.is_reachable(&partner)
            && let Some(read) = self.read_alone(name).await?
        {
            return Ok(read);
        }
        match self.ask_replicas(name, least).await {
            Err(error @ ReadError::NoQuorum { .. }) => self.read_alone(name).await?.ok_or(error),
            read => read,
        }
    }

    /// The other member of a cluster of two in which every write needs both.
    fn partner(&self) -> Option<NodeId> {
        let roster_status = self.roster_status.borrow();
        let roster = roster_status.roster()?;
        if roster.members.len() != roster.majority() {
            return None;
        }
        roster.members.keys().copied().find(|member| *member != self.me)
    }

    /// Whether this is one of exactly two voting members, the other does not answer for `name`, and nothing shows that this
    /// database is an old copy. It then has every acknowledged change.
    pub async fn is_last_of_two(&self, name: &Name) -> bool {
        let Some(partner) = self.partner() else { return false };
        let is_restored = self.store.unclaimed().evidence().restored.is_some();
        if self.voters() != BTreeSet::from([self.me, partner])
            || is_restored
            || self.check_caught_up().is_err()
        {
            return false;
        }
        // Gossip takes some seconds to notice.
        !self.is_reachable(&partner) || matches!(self.survivors(name).await, Err(ReadError::NoQuorum { .. }))
    }

    /// Reads from this node's catalog, if the rule for listings finds that it has every acknowledged write.
    async fn read_alone(&self, name: &Name) -> Result<Option<(Vec<Version>, Consistency)>, ReadError> {
        if self.check_caught_up().is_err() || self.sync().await? != Consistency::Majority {
            return Ok(None);
        }
        let survivors = self.store.catalog().survivors(name).await?;
        // The catalog decides which versions an unpublished one hides.
        if survivors.iter().any(|survivor| !survivor.published) {
            return self.ask_replicas(name, Consistency::Local).await.map(Some);
        }
        let versions = survivors.into_iter().map(|survivor| survivor.version).collect();
        Ok(Some((versions, Consistency::Local)))
    }

    async fn ask_replicas(
        &self,
        name: &Name,
        least: Consistency,
    ) -> Result<(Vec<Version>, Consistency), ReadError> {
        match self.catalog.command(Command::Read { name: name.clone(), least }).await? {
            Outcome::Read { survivors, consistency } => Ok((survivors, consistency)),
            Outcome::Refused(Refusal::NotReady(reason)) => Err(ReadError::NotReady(reason)),
            Outcome::Refused(Refusal::NoQuorum { answered, needed }) => {
                Err(ReadError::NoQuorum { answered, needed })
            }
            other => Err(ReadError::Store(anyhow::anyhow!("the catalog answered a read with {other:?}"))),
        }
    }

    /// The surviving version `version` of a name, or its head.
    pub async fn survivor(
        &self,
        name: &Name,
        version: Option<Dot>,
        least: Consistency,
    ) -> Result<(Version, LiveVersions), ReadError> {
        let found = self.find(name, least).await?;
        let wanted = match version {
            None => head(&found.survivors),
            Some(dot) => found.survivors.iter().find(|v| v.dot == dot),
        };
        match wanted {
            Some(version) => Ok((version.clone(), found)),
            // This node may have missed the version.
            None if found.consistency == Consistency::Local => Err(self.no_quorum()),
            None => Err(ReadError::NotFound(match version {
                None => name.into(),
                Some(dot) => MissingResource::Version(name.clone(), Box::new(dot)),
            })),
        }
    }

    /// The version `dot` of a name, surviving or past. A past version counts as the only survivor.
    ///
    /// A version never changes, so with [`Consistency::Local`] a node that holds it needs no majority. A node that lacks it
    /// needs one to say that it does not exist.
    pub async fn version(
        &self,
        name: &Name,
        dot: Dot,
        least: Consistency,
    ) -> Result<(Version, LiveVersions), ReadError> {
        let error = match self.survivor(name, Some(dot), least).await {
            Err(error @ (ReadError::NotFound(_) | ReadError::NoQuorum { .. })) => error,
            found => return found,
        };
        if name.is_system() || !self.keeps_history().await? {
            return Err(error);
        }
        let consistency = match error {
            // Reading the name brought neither the versions in between nor their endings.
            ReadError::NotFound(_) => self.catch_up().await?,
            _ => Consistency::Local,
        };
        let is_sure = consistency == Consistency::Majority;
        let past = self.store.catalog().past(dot).await?.map(|past| past.version);
        match past.filter(|version| version.name == *name && !version.is_tombstone()) {
            Some(version) if is_sure || least == Consistency::Local => Ok((
                version.clone(),
                LiveVersions { survivors: vec![version], consistency, has_tombstone: true },
            )),
            _ if !is_sure && matches!(error, ReadError::NotFound(_)) => Err(self.no_quorum()),
            _ => Err(error),
        }
    }

    /// What became of the version `dot` of a name.
    pub async fn fate(&self, name: &Name, dot: Dot) -> Result<Fate, ReadError> {
        if self.survivors(name).await?.iter().any(|version| version.dot == dot) {
            return Ok(Fate::Current);
        }
        if self.store.catalog().is_superseded(name, dot).await? {
            return Ok(Fate::Superseded);
        }
        // Reading the name did not bring the versions in between.
        self.catch_up().await?;
        let is_superseded = self.store.catalog().is_superseded(name, dot).await?;
        Ok(if is_superseded { Fate::Superseded } else { Fate::Unknown })
    }

    /// Whether superseded versions leave past versions.
    pub async fn keeps_history(&self) -> Result<bool, ReadError> {
        if !self.keeps_history.load(Ordering::Relaxed) && self.store.catalog().keeps_history().await? {
            self.keeps_history.store(true, Ordering::Relaxed);
        }
        Ok(self.keeps_history.load(Ordering::Relaxed) || self.default_history().is_some())
    }

    /// The head of a name, read from a majority.
    pub async fn head(&self, name: &Name) -> Result<Version, ReadError> {
        Ok(self.look_up(name, Freshness::Majority).await?.0)
    }

    /// The head of a name, and whether a majority answered.
    pub async fn look_up(
        &self,
        name: &Name,
        freshness: Freshness,
    ) -> Result<(Version, Consistency), ReadError> {
        let (survivors, consistency) = self.read(name, freshness).await?;
        let head = head(&survivors).ok_or_else(|| ReadError::NotFound(name.into()))?;
        Ok((head.clone(), consistency))
    }

    /// The head of a name in this node's catalog, without asking other members.
    pub async fn local_head(&self, name: &Name) -> Result<Option<Version>, ReadError> {
        let survivors = self.store.catalog().survivors(name).await?;
        let versions = survivors.iter().map(|survivor| &survivor.version);
        Ok(head(versions.filter(|version| !version.is_tombstone())).cloned())
    }

    /// Catches up with the other members. After [`Consistency::Majority`] this node has every acknowledged write.
    pub async fn sync(&self) -> Result<Consistency, CommandError> {
        let began = self.store.now();
        let Outcome::Synced(Consistency::Majority) = self.catalog.command(Command::Sync).await? else {
            return Ok(Consistency::Local);
        };
        let mut synced_at = self.synced_at.lock();
        *synced_at = Some(began).max(*synced_at);
        Ok(Consistency::Majority)
    }

    /// Whether this node is known to have every write that was acknowledged more than `age` ago.
    pub fn is_synced_within(&self, age: Duration) -> bool {
        self.synced_at.lock().is_some_and(|began| self.store.now().since(began) < age)
    }

    /// See [`Command::SeenForSnapshot`].
    pub async fn seen_for_snapshot(&self) -> Result<Seen, ReadError> {
        match self.catalog.command(Command::SeenForSnapshot).await? {
            Outcome::Seen(seen) => Ok(seen),
            Outcome::Refused(refusal) => Err(ReadError::NotReady(refusal.to_string())),
            other => Err(ReadError::Store(anyhow::anyhow!("the catalog answered with {other:?}"))),
        }
    }

    /// What this node has seen of other members' writes.
    pub async fn seen_of_others(&self) -> Result<Vec<(Origin, SeenSet)>, ReadError> {
        let seen = self.store.catalog().seen().await?;
        let others = seen.iter().filter(|(origin, _)| origin.node != self.me);
        Ok(others.map(|(origin, dots)| (*origin, dots.clone())).collect())
    }

    /// A [`Names::sync`] before names are listed from this node's catalog.
    pub async fn catch_up(&self) -> Result<Consistency, ReadError> {
        self.check_caught_up()?;
        Ok(self.sync().await?)
    }

    /// The same for a scan that must miss no record. It fails without a majority.
    pub async fn catch_up_with_majority(&self) -> Result<(), WriteError> {
        if self.catch_up().await? == Consistency::Majority { Ok(()) } else { Err(self.no_quorum().into()) }
    }

    /// Fails on a new member, whose catalog would list too little. A member that has caught up once lists what it knows.
    pub fn check_caught_up(&self) -> Result<(), ReadError> {
        let roster_status = self.roster_status.borrow();
        if roster_status.was_caught_up() { Ok(()) } else { Err(ReadError::NotReady(roster_status.reason())) }
    }

    /// A page of users' names, after a [`Names::sync`].
    pub async fn list(&self, query: ListQuery) -> Result<(Page, Consistency), ReadError> {
        self.list_part(query, &OnceCell::new()).await
    }

    /// The same for one of several listings that make up a page. Only the first catches up.
    pub async fn list_part(
        &self,
        query: ListQuery,
        caught_up: &OnceCell<Consistency>,
    ) -> Result<(Page, Consistency), ReadError> {
        if query.prefix.starts_with(char::is_control) {
            return Ok((Page::default(), Consistency::Majority));
        }
        let consistency = *caught_up.get_or_try_init(|| self.catch_up()).await?;
        Ok((self.read_page(query, consistency).await?, consistency))
    }

    /// A page of this node's catalog. A local one leaves out the files that may be deleted, and so can be short.
    pub async fn read_page(&self, query: ListQuery, consistency: Consistency) -> Result<Page, ReadError> {
        let ListQuery { prefix, delimiter, mut after, limit } = query;
        loop {
            let mut page = self.store.catalog().list(prefix.clone(), delimiter.clone(), after, limit).await?;
            if consistency == Consistency::Local {
                self.drop_deleted(&mut page).await?;
            }
            // Callers take an empty page for a missing folder.
            if page.next.is_none() || !page.files.is_empty() || !page.prefixes.is_empty() {
                return Ok(page);
            }
            after = page.next;
        }
    }

    /// The entry that a listing has for one name.
    pub async fn listed(&self, name: &str, consistency: Consistency) -> Result<Option<LiveName>, ReadError> {
        let first = ListQuery { prefix: name.to_owned(), delimiter: None, after: None, limit: 1 };
        let mut page = self.read_page(first, consistency).await?;
        Ok(page.files.pop().filter(|listed| listed.head.name.as_str() == name))
    }

    /// Nearly every page has no such file, which takes one query to see.
    async fn drop_deleted(&self, page: &mut Page) -> Result<(), ReadError> {
        let catalog = self.store.catalog();
        let names: Vec<String> = page.files.iter().map(|listed| listed.head.name.to_string()).collect();
        if !catalog.any_may_be_deleted(names).await? {
            return Ok(());
        }
        for listed in std::mem::take(&mut page.files) {
            if !catalog.any_may_be_deleted(vec![listed.head.name.to_string()]).await? {
                page.files.push(listed);
            }
        }
        Ok(())
    }

    /// The error for a [`Names::sync`] that heard too few members. It can do without fewer than a majority of N.
    pub fn no_quorum(&self) -> ReadError {
        let roster_status = self.roster_status.borrow();
        let Some(roster) = roster_status.roster() else { return ReadError::NotReady(roster_status.reason()) };
        let needed = roster.members.len() + 1 - roster.majority();
        let reachable = roster.members.keys().filter(|member| self.is_reachable(member)).count();
        ReadError::NoQuorum { answered: reachable.min(needed - 1), needed }
    }

    /// Fails unless every member is known to support the format level `needed`.
    pub fn requires(&self, needed: Level) -> Result<(), WriteError> {
        let roster_status = self.roster_status.borrow();
        let roster = roster_status.roster().ok_or_else(|| WriteError::NotReady(roster_status.reason()))?;
        match roster.oldest(&self.view.borrow()) {
            Some((level, member)) if level < needed => Err(WriteError::MemberTooOld(member)),
            _ => Ok(()),
        }
    }

    /// The members of the roster.
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.roster_status
            .borrow()
            .roster()
            .into_iter()
            .flat_map(|roster| roster.members.keys())
            .copied()
            .collect()
    }

    /// The home replicas of a name.
    pub fn homes(&self, name: &Name) -> BTreeSet<NodeId> {
        self.roster_status.borrow().homes(name.key()).into_iter().collect()
    }

    /// The history that the cluster keeps where no policy is set.
    pub fn default_history(&self) -> Option<DefaultHistory> {
        self.roster_status.borrow().roster()?.constants.history
    }

    /// Whether gossip considers a member reachable.
    pub fn is_reachable(&self, node: &NodeId) -> bool {
        self.view.borrow().member(node).is_some_and(|member| member.state.is_reachable())
    }

    /// See [`View::is_working`].
    pub fn is_working(&self, node: &NodeId) -> bool {
        self.view.borrow().is_working(node)
    }

    /// Whether this node is the first working home replica of a name, which does the name's background work.
    pub fn looks_after(&self, name: &Name) -> bool {
        let homes = self.roster_status.borrow().homes(name.key());
        homes.iter().find(|node| self.is_working(node)) == Some(&self.me)
    }
}
