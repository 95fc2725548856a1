//! Tests that read the workspace's sources and manifests, and start no node.

mod files;
mod licences;
mod one_of_each;
mod one_way;
mod targets;
