//! Erasure coding on real nodes.

mod clients;
mod conversion;
mod renames;
mod repair;
mod s3;
mod second_faults;
mod survey;
