//! What real machines do to a node: missing disks, names that do not resolve, limits, wrong clocks.

mod disks;
mod founding;
mod health;
mod network;
mod settings;
