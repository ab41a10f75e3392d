//! Sets `has_pgvector` for the tests if the PostgreSQL that they start has the extension.

use std::path::{Path, PathBuf};

/// Debian's extensions are below this folder, by version.
const DEBIAN: &str = "/usr/share/postgresql";

fn main() {
    println!("cargo::rustc-check-cfg=cfg(has_pgvector)");
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=PICKET_POSTGRES");
    // Cargo would run this program at each build if the folder did not exist.
    if Path::new(DEBIAN).exists() {
        println!("cargo::rerun-if-changed={DEBIAN}");
    }
    let folder = std::env::var_os("PICKET_POSTGRES")
        .map(|folder| PathBuf::from(folder).join("share"))
        .or_else(newest_of_debian);
    if folder.is_some_and(|folder| folder.join("extension/vector.control").is_file()) {
        println!("cargo::rustc-cfg=has_pgvector");
    }
}

fn newest_of_debian() -> Option<PathBuf> {
    let versions = std::fs::read_dir(DEBIAN).ok()?;
    versions
        .filter_map(Result::ok)
        .map(|version| version.path())
        .max()
}
