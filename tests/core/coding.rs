//! Erasure coding on real nodes.

mod operators;
