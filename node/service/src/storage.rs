//! The replicated store as this node uses it.

pub(crate) mod admission;
pub(crate) mod bucket_cache;
pub(crate) mod chains;
pub(crate) mod change_log;
pub(crate) mod inspection;
pub(crate) mod leases;
pub(crate) mod members;
pub(crate) mod names;
pub(crate) mod past_versions;
pub(crate) mod procedures;
pub(crate) mod reader;
pub(crate) mod recent;
pub(crate) mod recoder;
pub(crate) mod records;
pub(crate) mod responder;
pub(crate) mod timeline;
pub(crate) mod writer;
