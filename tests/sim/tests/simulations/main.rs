//! The simulations, in one program so that the code they share is compiled once.

mod coding;
mod discards;
mod growth;
mod guarantees;
mod healing;
mod membership;
mod past;
mod planted_bugs;
mod records;
mod rollbacks;
mod room;
mod scenarios;
mod search;
mod shapes;
mod sickness;
mod slow_links;
mod summary;
mod sweep;
