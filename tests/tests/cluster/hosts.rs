//! What real machines do to a node: missing disks, names that do not resolve, limits, wrong clocks.

mod disks;
mod founding;
mod health;
mod network;
mod settings;

use std::time::Duration;

/// How long a state is waited for; far more than it takes on an idle machine.
const PATIENCE: Duration = Duration::from_secs(60);
