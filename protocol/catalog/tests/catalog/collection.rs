//! When tombstones are collected.

use std::time::Duration;

use kepler_catalog::command::{Outcome, Precondition};
use kepler_catalog::relocation::FOLDER_JOBS;
use kepler_catalog::storage::Storage as _;
use kepler_types::durability::Durability;
use kepler_types::name::Name;

use super::net::Net;

/// Long enough for exchanges and for stubs to be collected.
const SETTLED: Duration = Duration::from_secs(40);

fn put(net: &mut Net, name: &Name) {
    assert!(matches!(net.put(0, name, 1, Precondition::None, Durability::Quorum), Outcome::Published { .. }));
}

fn delete(net: &mut Net, name: &Name) {
    assert!(matches!(net.delete(1, name, Durability::Quorum), Outcome::Published { .. }));
}

/// The members that have a version or a tombstone of this name.
fn holders(net: &Net, name: &Name) -> usize {
    net.nodes.iter().filter(|node| !node.storage.survivors(name).unwrap().is_empty()).count()
}

#[test]
fn the_tombstone_of_a_file_stays_until_every_folder_job_has_ended() {
    let mut net = Net::new(1, 3, 3);
    let [finished, running] = ["a", "b"].map(|id| Name::system(&format!("{FOLDER_JOBS}{id}")).unwrap());
    let other_record = Name::system("later").unwrap();
    let copy: Name = "copy".parse().unwrap();
    for name in [&finished, &running, &other_record, &copy] {
        put(&mut net, name);
    }
    delete(&mut net, &finished);
    delete(&mut net, &copy);
    net.run_for(SETTLED);
    assert_eq!((holders(&net, &copy), holders(&net, &finished)), (3, 0));

    delete(&mut net, &running);
    net.run_for(SETTLED);
    assert_eq!(holders(&net, &copy), 0);
}
