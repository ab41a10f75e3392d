//! Tests of the public interface that need large fixtures or many simulated runs.

mod gate;
mod words;
