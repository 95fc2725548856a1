//! The types that a Rust client of KeplerFS needs: the JSON of the HTTP API, names, chunks and manifests.
//!
//! The paths of the JSON types stay the same from release to release. The types gain fields and variants, so build a request
//! with `new` or `default`. The crates behind this one are internal, and so are `api::endpoint` and the feature `exhaustive`.
//!
//! | module | offers |
//! | --- | --- |
//! | [`api`] | the requests and responses of the HTTP API |
//! | [`name`], [`node_id`], [`identity`] | validated names of files and nodes; the ids of clusters |
//! | [`chunk`], [`chunker`], [`manifest`] | computing a file's CID, and verifying its chunks |
//! | [`holes`] | the byte ranges that a damaged file lacks |
//! | [`version`], [`attributes`], [`sums`], [`time`] | a file's versions, metadata, checksums and times |
//! | [`file_meta`] | a file's kind, mode and modification time, read from its attributes |
//! | [`access`], [`quota`], [`invitation`] | permissions, quotas, and the string that lets a machine join |
//! | [`shard`], [`level`], [`link`], [`view`] | a cluster's redundancy, format level, links and members |
//! | [`typed`] | durations, dates and settings as people type them |
//!
//! ```
//! use kepler_protocol::chunk::{ChunkId, Codec};
//! use kepler_protocol::name::Name;
//!
//! let name: Name = "photos/cat.jpg".parse()?;
//! let cid = ChunkId::of(Codec::Raw, b"");
//! assert_eq!(name.as_str(), "photos/cat.jpg");
//! assert_eq!(cid.to_string(), "bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku");
//! # Ok::<(), kepler_protocol::name::InvalidName>(())
//! ```

#![warn(missing_docs)]

pub mod api;

pub use kepler_types::{
    access, attributes, chunk, chunker, file_meta, holes, identity, invitation, level, link, manifest, name,
    node_id, quota, shard, sums, time, typed, version, view,
};
