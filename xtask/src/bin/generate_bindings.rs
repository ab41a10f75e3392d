//! Generates the JavaScript bindings of a WebAssembly module, for `cargo xtask dashboard`.

use anyhow::{Context as _, Result};
use clap::Parser;
use std::path::PathBuf;

#[derive(Parser)]
struct Cli {
    /// The compiled module.
    module: PathBuf,
    /// Folder that receives the bindings and the rewritten module.
    out: PathBuf,
}

fn main() -> Result<()> {
    let Cli { module, out } = Cli::parse();
    wasm_bindgen_cli_support::Bindgen::new()
        .input_path(module)
        .web(true)
        .and_then(|bindgen| {
            bindgen
                .typescript(false)
                .remove_name_section(true)
                .remove_producers_section(true)
                .generate(out)
        })
        .context("wasm-bindgen failed; it must have the same version as wasm-bindgen-cli-support")
}
