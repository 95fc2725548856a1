//! Reads and writes the replicated store. Every subject builds on these parts.
//!
//! | module | owns |
//! | --- | --- |
//! | `names`, `reader` | reading the versions of names; streaming a file's bytes |
//! | `writer`, `admission` | storing chunks and publishing versions; reserving quota for writes in progress |
//! | `room_check`, `discards` | refusing uploads that do not fit the disks; giving back the room of refused writes |
//! | `records`, `procedures` | typed records under system names; the calls of the procedures that use them |
//! | `past_versions`, `timeline`, `chains` | reading and ending past versions; the procedures' queries about them; S3's versions |
//! | `visible_past` | the past versions that one caller sees |
//! | `folder_moves` | the old names of folders, under which history has their files |
//! | `bucket_cache`, `leases` | the cached bucket settings that every write follows, and how long they are valid |
//! | `members`, `responder` | asking other members about themselves; answering their questions |
//! | `clock_watch`, `member_clocks` | whether this node believes its wall clock; whether the other members agree with it |
//! | `disks` | listing and changing the disks of any member |
//! | `change_log`, `recent` | this node's log of changes and its last hour of measurements, which members ask for |
//! | `inspection`, `recoder` | finding the copies and shards of chunks; the vote on a new redundancy |

pub(crate) mod admission;
pub(crate) mod bucket_cache;
pub(crate) mod chains;
pub(crate) mod change_log;
pub(crate) mod clock_watch;
pub(crate) mod discards;
pub(crate) mod disks;
pub(crate) mod folder_moves;
pub(crate) mod inspection;
pub(crate) mod leases;
pub(crate) mod member_clocks;
pub(crate) mod members;
pub(crate) mod names;
pub(crate) mod past_versions;
pub(crate) mod procedures;
pub(crate) mod reader;
pub(crate) mod recent;
pub(crate) mod recoder;
pub(crate) mod records;
pub(crate) mod responder;
pub(crate) mod room_check;
pub(crate) mod timeline;
pub(crate) mod visible_past;
pub(crate) mod writer;

use std::sync::Arc;

use kepler_records::history::steady_clock::ClockPurpose;
use kepler_replication::catalog::CatalogHandle;
use kepler_replication::chunks::Chunks;
use kepler_replication::{Handles, replicator};
use tokio::sync::Notify;

pub(crate) use self::admission::Admission;
use self::bucket_cache::LocalBuckets;
use self::chains::Chains;
use self::change_log::ChangeLog;
use self::clock_watch::ClockWatch;
pub use self::discards::Discards;
pub use self::disks::MemberDisks;
pub(crate) use self::folder_moves::FolderMoveLog;
use self::leases::Leases;
pub(crate) use self::member_clocks::MemberClocks;
pub(crate) use self::members::Members;
pub use self::names::Freshness;
pub(crate) use self::names::Names;
pub use self::past_versions::Past;
pub(crate) use self::procedures::{Procedures, Runner};
pub(crate) use self::reader::{Dag, Reader};
use self::recent::RecentActivity;
pub use self::records::Records;
pub use self::responder::Responder;
pub(crate) use self::room_check::RoomCheck;
pub(crate) use self::visible_past::VisiblePast;
use self::writer::{Backend, SpaceAccounting};
pub(crate) use self::writer::{Options, Role, Writer};
use crate::{Config, Limits};

/// The parts that the subjects are built on; cheap to clone.
#[derive(Clone)]
pub struct Storage {
    pub config: Arc<Config>,
    pub handles: Handles,
    pub catalog: CatalogHandle,
    pub chunks: Chunks,
    pub replicator: replicator::Handle,
    pub limits: Limits,
    pub names: Arc<Names>,
    pub reader: Arc<Reader>,
    pub writer: Arc<Writer>,
    pub admission: Arc<Admission>,
    pub room_check: Arc<RoomCheck>,
    pub discards: Arc<Discards>,
    pub records: Records,
    pub procedures: Arc<Procedures>,
    pub past: Arc<Past>,
    pub chains: Arc<Chains>,
    pub leases: Arc<Leases>,
    pub members: Arc<Members>,
    pub responder: Arc<Responder>,
    pub disks: Arc<MemberDisks>,
    pub(crate) change_log: ChangeLog,
    pub(crate) expiry_clock: Arc<ClockWatch>,
    pub(crate) member_clocks: Arc<MemberClocks>,
    pub recent: Arc<RecentActivity>,
}

impl Storage {
    pub(crate) fn folder_moves(&self) -> FolderMoveLog {
        FolderMoveLog { records: self.records.clone(), past: self.past.clone() }
    }

    pub fn new(
        config: Config,
        handles: &Handles,
        catalog: CatalogHandle,
        chunks: Chunks,
        replicator: replicator::Handle,
        queue_grew: Arc<Notify>,
    ) -> Self {
        let Config { chunk_size, gc_grace, limits, .. } = config;
        let store = &handles.store;
        let names = Arc::new(Names::new(handles, catalog.clone()));
        let reader = Arc::new(Reader::new(handles, chunks.clone(), chunk_size));

        let recent = Arc::new(RecentActivity::new(handles, replicator.clone()));
        let leases = Arc::new(Leases::new(names.clone()));
        let change_log = ChangeLog { store: store.clone(), names: names.clone() };
        let expiry_clock = Arc::new(ClockWatch::new(store.clone(), ClockPurpose::Expiry));
        let responder = Responder::new(
            handles,
            replicator.clone(),
            recent.clone(),
            leases.clone(),
            change_log.clone(),
            expiry_clock.clone(),
        );
        let responder = Arc::new(responder);
        let members = Arc::new(Members::new(handles, responder.clone()));
        let member_clocks = Arc::new(MemberClocks::new(store.clone(), names.clone(), members.clone()));
        let disks = Arc::new(MemberDisks::new(handles, names.clone(), config.backup_dirs.clone()));

        let admission = Arc::new(Admission::new(store.clone()));
        let room_check = Arc::new(RoomCheck::new(handles, chunks.clone(), members.clone()));
        let discards = Arc::new(Discards::new(handles));
        let backend = Backend::new(handles, catalog.clone(), chunks.clone(), names.clone(), queue_grew);
        let space = SpaceAccounting {
            admission: admission.clone(),
            room_check: room_check.clone(),
            discards: discards.clone(),
        };
        let buckets = LocalBuckets::new(names.clone(), members.clone(), &leases);
        let writer = Arc::new(Writer::new(backend, space, buckets, chunk_size));
        let records = Records::new(store.clone(), names.clone(), reader.clone(), writer.clone());
        let past =
            Arc::new(Past::new(store.clone(), names.clone(), writer.clone(), members.clone(), gc_grace));
        let chains = Arc::new(Chains::new(past.clone(), records.clone(), limits));
        let procedures = Arc::new(Procedures {
            store: store.clone(),
            names: names.clone(),
            records: records.clone(),
            writer: writer.clone(),
            past: past.clone(),
            members: members.clone(),
            chains: chains.clone(),
        });
        Self {
            config: Arc::new(config),
            handles: handles.clone(),
            catalog,
            chunks,
            replicator,
            limits,
            names,
            reader,
            writer,
            admission,
            room_check,
            discards,
            records,
            procedures,
            past,
            chains,
            leases,
            members,
            responder,
            disks,
            change_log,
            expiry_clock,
            member_clocks,
            recent,
        }
    }
}
