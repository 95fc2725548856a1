//! Tests of the `kepler` program against servers that only play a node.

#[cfg(target_os = "linux")]
mod asks;
mod http;
mod leave;
mod lost_answers;
mod no_node;
#[cfg(target_os = "linux")]
mod node_beside;
mod program;
mod refusals;
mod several_nodes;
#[cfg(target_os = "linux")]
mod untrusted;
