//! Erasure coding.

mod operators;
