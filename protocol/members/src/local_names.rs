//! The names that members answer for by multicast DNS. They are derived from ids, so nothing is stored.

use kepler_types::identity::ClusterId;

/// The name that people use, such as `kepler-3f9a.local`. It has the first four digits of the cluster's id.
pub fn cluster_name(cluster: ClusterId) -> String {
    let [first, second, ..] = cluster.0;
    format!("kepler-{first:02x}{second:02x}.local")
}
