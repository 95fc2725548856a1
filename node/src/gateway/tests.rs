//! The gateway over real sockets, on files in memory.

mod bodies;
mod callers;
mod calls;
mod client;
mod connections;
mod dav;
mod fake;
mod openapi;
mod operations;
mod problems;
mod proxies;
mod security;
mod tls;
