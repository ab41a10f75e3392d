//! Makes every build of the workspace compile its dependencies with the same features.
//!
//! Cargo merges the features of the selected packages, even if it builds only some of their
//! targets. This package depends on both programs and on the libraries that only tests use. With it
//! in the selection, the demo, the tests and the tests of one package share compiled dependencies.
//! It has no library, so that `--lib` builds nothing for it.

fn main() {}
