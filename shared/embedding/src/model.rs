//! Finds the embedding model on this machine and checks that its files are the right ones.

use picket_core::ports::{PortError, PortResult};
use sha2::{Digest as _, Sha256};
use std::io::Read as _;
use std::path::{Path, PathBuf};

pub const NAME: &str = "all-MiniLM-L6-v2";
/// The environment variable that names the directory with the model's files.
pub const DIR_VARIABLE: &str = "PICKET_MODEL_DIR";
/// Where the model is stored below the user's cache directory.
pub const CACHE_PATH: &str = "picket/models/all-MiniLM-L6-v2";
/// The file with the model's weights.
pub const WEIGHTS_FILE: &str = "model.safetensors";
/// The file with the model's tokenizer.
pub const TOKENIZER_FILE: &str = "tokenizer.json";
/// The file with the model's configuration.
pub const CONFIG_FILE: &str = "config.json";
/// SHA-256 of the files that determine the vectors.
pub const CHECKSUMS: [(&str, &str); 2] = [
    (
        WEIGHTS_FILE,
        "53aa51172d142c89d9012cce15ae4d6cc0ca6895895114379cacb4fab128d9db",
    ),
    (
        TOKENIZER_FILE,
        "be50c3628f2bf5bb5e3a7f17b1f74611b2561a3a27eeab05e5aa30f411572037",
    ),
];
/// Maximum size of a model file. The model's weights take 91 MB.
pub const FILE_MAX_BYTES: u64 = 512 * 1024 * 1024;

/// Returns the model's directory: `PICKET_MODEL_DIR` if it is set, or else the one in the user's
/// cache.
#[must_use]
pub fn directory() -> Option<PathBuf> {
    let set = |name: &str| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let cache = set("XDG_CACHE_HOME").or_else(|| set("HOME").map(|home| home.join(".cache")));
    set(DIR_VARIABLE).or_else(|| Some(cache?.join(CACHE_PATH)))
}

/// Returns the model's directory after checking its files.
pub fn locate() -> PortResult<PathBuf> {
    let directory = directory().ok_or_else(|| missing_file_error(Path::new(CACHE_PATH)))?;
    verify_files(&directory)?;
    Ok(directory)
}

fn missing_file_error(path: &Path) -> PortError {
    PortError::NotFound {
        what: format!(
            "{} (`picket model pull` downloads the embedding model)",
            path.display()
        ),
    }
}

/// Checks that the directory has all files and that their checksums are right.
pub fn verify_files(dir: &Path) -> PortResult<()> {
    read_file(dir, CONFIG_FILE)?;
    for (file, expected) in CHECKSUMS {
        let path = dir.join(file);
        let found = hex::encode(Sha256::digest(read_file(dir, file)?));
        if found != expected {
            let why = format!(
                "its sha256 is {found}, expected {expected}; `picket model pull` replaces it"
            );
            return Err(PortError::Damaged {
                what: path.display().to_string(),
                why,
            });
        }
    }
    Ok(())
}

/// Reads one file of the model.
pub fn read_file(dir: &Path, file: &str) -> PortResult<Vec<u8>> {
    let path = dir.join(file);
    let unreadable = |e: std::io::Error| match e.kind() {
        std::io::ErrorKind::NotFound => missing_file_error(&path),
        _ => PortError::Unavailable {
            what: path.display().to_string(),
            why: e.to_string(),
        },
    };
    let mut bytes = Vec::new();
    std::fs::File::open(&path)
        .map_err(unreadable)?
        .take(FILE_MAX_BYTES)
        .read_to_end(&mut bytes)
        .map_err(unreadable)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_a_missing_model_from_a_damaged_one() {
        let dir = tempfile::tempdir().unwrap();
        let error = verify_files(dir.path()).unwrap_err();
        assert!(
            matches!(&error, PortError::NotFound { what } if what.contains("picket model pull"))
        );
        for file in [CONFIG_FILE, TOKENIZER_FILE, WEIGHTS_FILE] {
            std::fs::write(dir.path().join(file), b"{}").unwrap();
        }
        let error = verify_files(dir.path()).unwrap_err();
        assert!(matches!(&error, PortError::Damaged { why, .. } if why.contains("sha256")));
    }
}
