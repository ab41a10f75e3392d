//! Finds models on this machine and checks that their files are the right ones.

use picket_core::ports::{PortError, PortResult};
use sha2::{Digest as _, Sha256};
use std::io::Read as _;
use std::path::{Path, PathBuf};

/// The environment variable that names the directory of the default embedding model. Other models
/// are in directories beside it.
pub const DIR_VARIABLE: &str = "PICKET_MODEL_DIR";
/// Where models are stored below the user's cache directory.
const CACHE_PATH: &str = "picket/models";
pub const CONFIG_FILE: &str = "config.json";
pub const TOKENIZER_FILE: &str = "tokenizer.json";
pub const WEIGHTS_FILE: &str = "model.safetensors";
/// The files that every model has.
pub const REQUIRED_FILES: [&str; 3] = [CONFIG_FILE, TOKENIZER_FILE, WEIGHTS_FILE];
pub(crate) const MODULES_FILE: &str = "modules.json";
pub(crate) const POOLING_FILE: &str = "1_Pooling/config.json";
pub(crate) const PROMPTS_FILE: &str = "config_sentence_transformers.json";
pub(crate) const LENGTH_FILE: &str = "sentence_bert_config.json";
/// The files in which an embedding model may say how it is to be used.
pub const OPTIONAL_FILES: [&str; 4] = [MODULES_FILE, POOLING_FILE, PROMPTS_FILE, LENGTH_FILE];
/// Maximum size of a model file. The weights of a large BERT take 1.3 GB.
pub const FILE_MAX_BYTES: u64 = 2 << 30;

/// A model that Picket ships, in the version that it was tested with.
#[derive(Debug, PartialEq, Eq)]
pub struct PinnedModel {
    pub name: &'static str,
    pub repository: &'static str,
    pub revision: &'static str,
    /// SHA-256 of the [`REQUIRED_FILES`].
    pub checksums: [&'static str; 3],
}

/// The default embedding model.
pub const EMBEDDER: PinnedModel = PinnedModel {
    name: "all-MiniLM-L6-v2",
    repository: "sentence-transformers/all-MiniLM-L6-v2",
    revision: "1110a243fdf4706b3f48f1d95db1a4f5529b4d41",
    checksums: [
        "953f9c0d463486b10a6871cc2fd59f223b2c70184f49815e7efbcab5d8908b41",
        "be50c3628f2bf5bb5e3a7f17b1f74611b2561a3a27eeab05e5aa30f411572037",
        "53aa51172d142c89d9012cce15ae4d6cc0ca6895895114379cacb4fab128d9db",
    ],
};

/// The cross-encoder that reranks passages.
pub const RERANKER: PinnedModel = PinnedModel {
    name: "ms-marco-MiniLM-L6-v2",
    repository: "cross-encoder/ms-marco-MiniLM-L6-v2",
    revision: "233902d25c440f23af6f7d6e94d2946bac0bee0a",
    checksums: [
        "380e02c93f431831be65d99a4e7e5f67c133985bf2e77d9d4eba46847190bacc",
        "d241a60d5e8f04cc1b2b3e9ef7a4921b27bf526d9f6050ab90f9267a1f9e5c66",
        "821d1aa69520101d6e0737f78a042ae25b19e5cb9160701909d10434f4aeb0ae",
    ],
};

/// A model that a user has named. It need not be installed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Model {
    pub name: String,
    pub directory: PathBuf,
    /// Its repository on a model hub. `None` if the user named a folder.
    pub repository: Option<String>,
    pub pinned: Option<&'static PinnedModel>,
}

impl Model {
    /// Resolves the name of a pinned model, `OWNER/NAME` on a model hub, or the path of a folder.
    pub fn named(name: &str) -> PortResult<Self> {
        let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
        let cache = set("XDG_CACHE_HOME").map(PathBuf::from);
        let cache = cache.or_else(|| Some(PathBuf::from(set("HOME")?).join(".cache")));
        let default = set(DIR_VARIABLE).map(PathBuf::from);
        let default = default.or_else(|| Some(cache?.join(CACHE_PATH).join(EMBEDDER.name)));
        Self::beside(default.as_deref(), name)
    }

    /// Same as [`Self::named`], given the directory of the default embedding model.
    pub fn beside(default: Option<&Path>, name: &str) -> PortResult<Self> {
        let pinned = [&EMBEDDER, &RERANKER]
            .into_iter()
            .find(|model| name == model.name || name == model.repository);
        let is_part = |part: &str| {
            part.starts_with(|c: char| c.is_ascii_alphanumeric())
                && (part.chars()).all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        };
        let is_on_hub = name
            .split_once('/')
            .is_some_and(|(a, b)| is_part(a) && is_part(b));
        if pinned.is_none() && (!is_on_hub || Path::new(name).is_dir()) {
            return Ok(Self {
                name: name.to_owned(),
                directory: name.into(),
                repository: None,
                pinned,
            });
        }
        let default = default.ok_or_else(|| PortError::NotFound {
            what: format!("a home directory for models (set {DIR_VARIABLE})"),
        })?;
        let name = pinned.map_or(name, |model| model.name);
        Ok(Self {
            name: name.to_owned(),
            directory: match name == EMBEDDER.name {
                true => default.to_owned(),
                false => default.with_file_name(name.replace('/', "--")),
            },
            repository: Some(pinned.map_or(name, |model| model.repository).to_owned()),
            pinned,
        })
    }

    /// Returns the model's directory after checking its files.
    pub fn locate(&self) -> PortResult<PathBuf> {
        self.verify_files(&self.directory)?;
        Ok(self.directory.clone())
    }

    /// Checks that a directory has all files of the model, with the pinned checksums if any.
    pub fn verify_files(&self, dir: &Path) -> PortResult<()> {
        let advice = match self.repository {
            Some(_) => format!("`picket model pull {}` downloads the model", self.name),
            None => format!("a model's folder has {}", REQUIRED_FILES.join(", ")),
        };
        for (place, file) in REQUIRED_FILES.into_iter().enumerate() {
            let what = dir.join(file).display().to_string();
            if matches!(dir.join(file).try_exists(), Ok(false)) {
                let what = format!("{what} ({advice})");
                return Err(PortError::NotFound { what });
            }
            if let Some(expected) = self.pinned.map(|model| model.checksums[place]) {
                let found = sha256(&read_file(dir, file)?);
                if found != expected {
                    let why = format!("its sha256 is {found}, expected {expected}; {advice}");
                    return Err(PortError::Damaged { what, why });
                }
            }
        }
        Ok(())
    }
}

/// Returns the directory of the default embedding model after checking its files.
pub fn locate() -> PortResult<PathBuf> {
    Model::named(EMBEDDER.name)?.locate()
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Reads one file of a model.
pub fn read_file(dir: &Path, file: &str) -> PortResult<Vec<u8>> {
    let what = || dir.join(file).display().to_string();
    let unreadable = |e: std::io::Error| match e.kind() {
        std::io::ErrorKind::NotFound => PortError::NotFound { what: what() },
        _ => PortError::Unavailable {
            what: what(),
            why: e.to_string(),
        },
    };
    let mut bytes = Vec::new();
    std::fs::File::open(dir.join(file))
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
    fn a_name_is_a_pinned_model_a_repository_or_a_folder() {
        for (name, directory, is_on_hub) in [
            (EMBEDDER.repository, "/models/default", true),
            (RERANKER.name, "/models/ms-marco-MiniLM-L6-v2", true),
            (
                "intfloat/e5-small-v2",
                "/models/intfloat--e5-small-v2",
                true,
            ),
            ("../model", "../model", false),
            ("/opt/model", "/opt/model", false),
            ("tests/fixtures", "tests/fixtures", false),
        ] {
            let model = Model::beside(Some(Path::new("/models/default")), name).unwrap();
            assert_eq!(model.directory, Path::new(directory));
            assert_eq!(model.repository.is_some(), is_on_hub, "{name}");
        }
    }

    #[test]
    fn distinguishes_a_missing_model_from_a_damaged_one() {
        let dir = tempfile::tempdir().unwrap();
        let model = Model::beside(Some(dir.path()), EMBEDDER.name).unwrap();
        let error = model.locate().unwrap_err();
        assert!(
            matches!(&error, PortError::NotFound { what } if what.contains("picket model pull"))
        );
        for file in REQUIRED_FILES {
            std::fs::write(dir.path().join(file), b"{}").unwrap();
        }
        let error = model.locate().unwrap_err();
        assert!(matches!(&error, PortError::Damaged { why, .. } if why.contains("sha256")));
    }
}
