//! `cargo xtask probe`: compiles the eBPF program of `picket flows`.

use crate::cargo::workspace;
use crate::packages;
use anyhow::{Context as _, Result, ensure};
use sha2::{Digest as _, Sha256};
use std::path::PathBuf;
use std::process::Command;

const COMMANDS: [(&str, &str); 2] = [
    (
        "clang",
        "-O2 -g -target bpfel -mcpu=v3 -Wall -Werror -fdebug-compilation-dir=. -c probe.c -o probe.o",
    ),
    // Removes DWARF, and keeps the BTF that the loader needs.
    ("llvm-strip", "-g probe.o"),
];
/// Records which source the object was built from, in the format of `sha256sum`.
const CHECKSUM_FILE: &str = "probe.sha256";

fn folder() -> PathBuf {
    workspace().join("shared/flows/bpf")
}

fn source_checksum() -> Result<String> {
    let source = std::fs::read(folder().join("probe.c"))?;
    Ok(format!(
        "{}  probe.c\n",
        hex::encode(Sha256::digest(source))
    ))
}

pub fn build() -> Result<()> {
    packages::ensure(&[packages::CLANG, packages::LLVM])?;
    for (program, arguments) in COMMANDS {
        let status = Command::new(program)
            .args(arguments.split(' '))
            .current_dir(folder())
            .status()
            .with_context(|| format!("{program} cannot be run"))?;
        ensure!(status.success(), "{program} has failed");
    }
    std::fs::write(folder().join(CHECKSUM_FILE), source_checksum()?)?;
    println!("commit the files in {}", folder().display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_object_is_built_from_the_current_source() {
        let recorded = std::fs::read_to_string(folder().join(CHECKSUM_FILE)).unwrap();
        let current = source_checksum().unwrap();
        assert_eq!(recorded, current, "run `cargo xtask probe`");
    }
}
