//! The gateway over real sockets, on a one-node cluster in the same process.

mod archives;
mod bodies;
mod callers;
mod calls;
mod client;
mod connections;
mod dav;
mod history;
mod links;
mod node;
mod openapi;
mod operations;
mod past;
mod problems;
mod proxies;
mod records;
mod retention;
mod s3_client;
mod s3_locks;
mod s3_versions;
mod search;
mod security;
mod signins;
mod thumbnails;
mod tls;
mod users;
