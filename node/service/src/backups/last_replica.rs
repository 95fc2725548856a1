//! Fetches the chunks that no node has from the cluster's backups. The node that runs a backup also searches it.
//!
//! | module | owns |
//! | --- | --- |
//! | `losses` | what the members report as lost, and whether to wait for an absent one |
//! | `search` | one search of one backup |
//! | `needs` | the walk through the chunks of all versions |

mod losses;
mod needs;
mod search;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use kepler_api::HealthProblem;
use kepler_api::wire::MAX_CHUNKS;
use kepler_backup::io::{self, Error};
use kepler_backup::last_replica::{Repairs, SearchOutcome, SearchSchedule};
use kepler_backup::repository::Repository;
use kepler_backup::schedule::{Backup, State};
use kepler_base::clock::wall_clock;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_chunks::retrieval;
use kepler_health::records::repaired_from_backup;
use kepler_replication::chunks::HOLDERS_WITHIN;
use kepler_types::chunk::ChunkId;
use kepler_types::record::{self, StoredRecord};

use self::losses::{LossWatch, Losses};
use self::search::Search;
use super::registry::{disk_node, local};
use super::sharers::RestoredChunks;
use super::{Backups, failed, on_own_thread};
use crate::common::steps::step_after;
use crate::storage::{Members, Records};
use crate::{Limits, ReadError, WriteError};

/// How often the members are asked for their losses, unless all is [calm](LossWatch::is_calm).
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The pause is at least this long for each member, so that the rate of questions does not grow with the cluster.
const PAUSE_PER_MEMBER: Duration = Duration::from_millis(500);

/// A search may download the contents of a whole disk.
const OVERDUE_AFTER: Duration = Duration::from_secs(24 * 3_600);

/// Searches this node's backups when chunks are lost.
pub struct LastReplica {
    backups: Arc<Backups>,
    watch: LossWatch,
    /// By the id of the backup.
    pacings: BTreeMap<u64, SearchSchedule>,
    /// The most chunk ids that a search remembers.
    most_remembered: usize,
    /// This node's lost chunks, as the nodes of the other backups were last told.
    announced: BTreeSet<ChunkId>,
    /// The revisions of this node's backups at the last step.
    revisions: Vec<u64>,
}

/// A backup that this node runs.
struct Own {
    name: String,
    backup: Backup,
    state: State,
}

impl LastReplica {
    pub fn new(backups: Arc<Backups>, members: Arc<Members>, limits: Limits) -> Self {
        let watch = LossWatch::new(backups.clone(), members);
        Self {
            backups,
            watch,
            pacings: BTreeMap::new(),
            most_remembered: limits.chunks_remembered,
            announced: BTreeSet::new(),
            revisions: Vec::new(),
        }
    }

    /// The backups that this node runs, and the others. Disks come first, because reading them is free.
    async fn backups_by_node(&self) -> Result<(Vec<Own>, Vec<Backup>), WriteError> {
        let Backups { handles, names, records, .. } = &*self.backups;
        let mut own = Vec::new();
        let mut others = Vec::new();
        for (name, backup, state) in local(records).await? {
            let home = record::name_of::<Backup>(&name)?;
            let is_mine =
                disk_node(&backup).map_or_else(|| names.looks_after(&home), |node| node == handles.me);
            if state.repository.is_none() {
                continue;
            }
            if is_mine {
                own.push(Own { name, backup, state });
            } else {
                others.push(backup);
            }
        }
        own.sort_by_key(|own| disk_node(&own.backup).is_none());
        Ok((own, others))
    }

    /// Tells the nodes that run `others` of a new loss here, by raising the revisions of their backups.
    async fn announce_losses(&mut self, others: &[Backup]) -> Result<(), WriteError> {
        if others.is_empty() {
            return Ok(());
        }
        let Some(health) = self.watch.own_health().await else { return Ok(()) };
        let lost = BTreeSet::from_iter(health.lost);
        if !lost.is_subset(&self.announced) {
            for backup in others {
                self.backups.change(backup, Box::new(|state| Some(state.revised()))).await?;
            }
        }
        self.announced = lost;
        Ok(())
    }

    /// Adds the references that an interrupted search has left out, and deletes old records.
    async fn tidy(&self) -> Result<(), WriteError> {
        let Backups { handles, names, records, procedures, .. } = &*self.backups;
        for StoredRecord { key, value, .. } in records.scan::<Repairs>().await?.records {
            let looks_after = names.looks_after(&record::name_of::<Repairs>(&key)?);
            match value.unfinished_on {
                Some(node) if node == handles.me || looks_after && !names.is_working(&node) => {
                    self.backups.past.sync_with_majority().await?;
                    let mut returned = RestoredChunks::for_all_versions();
                    returned.insert_unknown();
                    self.backups.visit_versions(&returned).await.map_err(WriteError::Store)?;
                    let finished = Repairs { unfinished_on: None, at: wall_clock(), ..value };
                    procedures.update(key, move |now| Ok((now == Some(value)).then_some(finished))).await?;
                }
                None if looks_after && value.is_old(wall_clock()) => records.delete::<Repairs>(&key).await?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Searches one backup. An error means that its repository could not be opened.
    async fn search(&self, own: Own, losses: &Losses) -> io::Result<SearchOutcome> {
        let backups = self.backups.clone();
        let watch = self.watch.clone();
        let reported = losses.listed.clone();
        let most_remembered = self.most_remembered;
        let stop = backups.handles.tasks.stop().clone();
        let searching = on_own_thread(async move || {
            let Own { name, backup, state } = own;
            let search = async {
                let secrets = backups.secrets(&backup).await?;
                let io =
                    backups.connect(&backup, &secrets, false, Arc::default(), stop.child_token()).await?;
                let repository =
                    Repository::open(&io, backups.client(&name)?, &secrets.password, state.repository)
                        .await?;
                Ok(Search::new(&backups, name, &repository, watch, reported, most_remembered).run().await)
            };
            stop.run_until_cancelled(Box::pin(search)).await
        });
        searching.await.map_err(failed)?.unwrap_or_else(|| Err(Error::Io("the node is stopping".to_owned())))
    }

    /// A chunk can be lost again before the members have stopped reporting its first loss.
    async fn check_returned(&mut self) -> anyhow::Result<()> {
        for pacing in self.pacings.values_mut() {
            for ids in pacing.returned().chunks(MAX_CHUNKS) {
                for (id, holders) in ids.iter().zip(self.backups.chunks.pieces(ids, HOLDERS_WITHIN).await?) {
                    if !retrieval::is_readable(&holders) {
                        pacing.handle_lost_again(id);
                    }
                }
            }
        }
        Ok(())
    }

    async fn search_due(&mut self, all: Vec<Own>) -> anyhow::Result<Step> {
        let Some(losses) = self.watch.losses().await else { return Ok(Step::Skipped) };
        self.check_returned().await?;
        let store = &self.backups.handles.store;
        let mut step = if losses.listed.is_empty() { Step::Idle } else { Step::NotDue };
        let mut errors = Vec::new();
        for own in all {
            let id = own.backup.id;
            if !self.pacings.entry(id).or_default().is_due(store.now(), &losses.listed, losses.unlisted) {
                continue;
            }
            let name = own.name.clone();
            let result = self.search(own, &losses).await;
            let pacing = self.pacings.entry(id).or_default();
            let error = match result {
                Ok(searched) => {
                    pacing.handle_searched(store.now(), &losses.listed, losses.unlisted, &searched);
                    searched.error
                }
                Err(error) => {
                    pacing.handle_unopened(store.now());
                    Some(error.to_string())
                }
            };
            errors.extend(error.map(|error| format!("fetch lost chunks from the backup {name}: {error}")));
            step = Step::Idle;
        }
        ensure!(errors.is_empty(), "{}", errors.join("; "));
        Ok(step)
    }
}

impl Worker for LastReplica {
    fn spec(&self) -> Spec {
        Spec::new("backup-repair", "fetches lost chunks from backups")
            .overdue_after(OVERDUE_AFTER)
            .wait_first()
    }

    fn is_ready(&self) -> bool {
        self.backups.handles.roster_status.borrow().standing().is_ok()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let (own, others) = match self.tidy().await.and(self.backups_by_node().await) {
            Ok(backups) => backups,
            Err(error) => return step_after(Err(error)),
        };
        let announced = self.announce_losses(&others).await;
        self.pacings.retain(|id, _| own.iter().any(|own| own.backup.id == *id));
        if own.is_empty() {
            self.watch.forget_absences();
            return step_after(announced);
        }
        let revisions: Vec<u64> = own.iter().map(|own| own.state.revision).collect();
        if revisions == self.revisions && self.watch.is_calm().await {
            return step_after(announced);
        }
        self.revisions = revisions;
        let step = self.search_due(own).await?;
        step_after(announced)?;
        Ok(step)
    }

    async fn wait(&mut self) {
        let members = self.backups.handles.view.borrow().members().count() as u32;
        self.backups.handles.store.activity().pause(LOOK_EVERY.max(PAUSE_PER_MEMBER * members)).await;
    }
}

/// The notes on recent repairs. Health reports an unreadable catalog by itself.
pub async fn repair_notes(records: &Records) -> Result<Vec<HealthProblem>, ReadError> {
    let all = records.scan::<Repairs>().await?.records;
    let recent = all.iter().filter(|stored| !stored.value.is_old(wall_clock()));
    Ok(recent.map(|stored| repaired_from_backup(&stored.key, stored.value.chunks, stored.value.at)).collect())
}
