//! Sentence embeddings from a BERT model in the layout of the Sentence Transformers library.

use super::bert::{Bert, ModelFiles, beginning_of};
use super::model::{self, LENGTH_FILE, MODULES_FILE, POOLING_FILE, PROMPTS_FILE};
use picket_core::ports::{Embedder, Embedding, PortError, PortResult};
use picket_core::token_vectors::{TOKENS_MAX, TokenVectors};
use rayon::prelude::*;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;

/// How a model expects to be used.
#[derive(Debug, Default, PartialEq)]
struct Usage {
    /// Whether a text's vector is that of its first token. Otherwise it is the mean of all.
    first_token: bool,
    query_prefix: String,
    passage_prefix: String,
    /// The length that the model was tuned for, if it is below [`TOKENS_MAX`].
    tokens_max: Option<usize>,
}

impl Usage {
    fn read(files: &ModelFiles<'_>, dir: &Path) -> PortResult<Self> {
        let json = |file| Ok::<Value, PortError>(files.optional(file)?.unwrap_or_default());
        let is_run = |kind: &&str| {
            matches!(
                kind.rsplit('.').next(),
                Some("Transformer" | "Pooling" | "Normalize")
            )
        };
        let modules = json(MODULES_FILE)?;
        let modules = modules.as_array().into_iter().flatten();
        let mut kinds = modules.filter_map(|module| module["type"].as_str());
        if let Some(other) = kinds.find(|kind| !is_run(kind)) {
            return Err(files.damaged(MODULES_FILE, format!("{other} is not supported")));
        }
        let pooling = json(POOLING_FILE)?;
        let modes = pooling.as_object().into_iter().flatten();
        let modes = modes.filter_map(|(key, value)| match key.strip_prefix("pooling_mode")? {
            "" => value.as_str(),
            mode => (value.as_bool()?).then(|| mode.trim_start_matches('_')),
        });
        let first_token = match modes.collect::<Vec<_>>()[..] {
            [] | ["mean" | "mean_tokens"] => false,
            ["cls" | "cls_token"] => true,
            _ => return Err(files.damaged(POOLING_FILE, "only mean and CLS pooling are supported")),
        };
        // The E5 models need prefixes, but only their model cards say so.
        let folder = dir.file_name().unwrap_or_default().to_string_lossy();
        let is_e5 = ["e5-small", "e5-base", "e5-large"]
            .iter()
            .any(|e5| folder.contains(e5));
        let prompts = json(PROMPTS_FILE)?;
        let prefix = |keys: &[&str], of_e5: &str| {
            let mut stated = keys
                .iter()
                .filter_map(|key| prompts["prompts"][key].as_str());
            let stated = stated.find(|prefix| !prefix.is_empty());
            stated
                .or(is_e5.then_some(of_e5))
                .unwrap_or_default()
                .to_owned()
        };
        let length = json(LENGTH_FILE)?["max_seq_length"].as_u64();
        Ok(Self {
            first_token,
            query_prefix: prefix(&["query"], "query: "),
            passage_prefix: prefix(&["passage", "document"], "passage: "),
            tokens_max: length.map(|n| n as usize).filter(|n| *n < TOKENS_MAX),
        })
    }

    /// Returns a digest of everything that determines the vectors. See [`Embedder::model`].
    fn fingerprint(&self, files: &ModelFiles<'_>) -> String {
        let sums = [&files.config, &files.tokenizer, &files.weights].map(|f| model::sha256(f));
        if sums == model::EMBEDDER.checksums && *self == Self::default() {
            return String::new();
        }
        let usage = (
            self.first_token,
            &self.query_prefix,
            &self.passage_prefix,
            self.tokens_max,
        );
        model::sha256(serde_json::json!([sums, usage]).to_string().as_bytes())[..16].to_owned()
    }
}

/// An embedder that runs a BERT model.
pub struct BertEmbedder {
    bert: Bert,
    usage: Usage,
    fingerprint: String,
    /// Ids of the tokens that contain only punctuation.
    punctuation: BTreeSet<u32>,
}

impl std::fmt::Debug for BertEmbedder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BertEmbedder")
            .field("usage", &self.usage)
            .finish_non_exhaustive()
    }
}

impl BertEmbedder {
    /// Loads the model in a directory. Use [`model::Model::locate`] to find and check one.
    pub fn load(dir: &Path) -> PortResult<Self> {
        let files = ModelFiles::read(dir)?;
        let usage = Usage::read(&files, dir)?;
        let bert = Bert::load(&files, usage.tokens_max.unwrap_or(TOKENS_MAX))?;
        let vocabulary = bert.tokenizer.get_vocab(false).into_iter();
        let punctuation = vocabulary
            .filter(|(word, _)| !word.chars().any(char::is_alphanumeric))
            .map(|(_, id)| id)
            .collect();
        Ok(Self {
            fingerprint: usage.fingerprint(&files),
            bert,
            usage,
            punctuation,
        })
    }

    /// Finds the default model on this machine, checks it and loads it.
    pub fn locate_and_load() -> PortResult<Self> {
        Self::load(&model::locate()?)
    }

    fn embed_with_prefix(&self, prefix: &str, text: &str) -> PortResult<Embedding> {
        let failed = |why: String| PortError::refused("embedding", why);
        let (read, vectors) = (self.bert)
            .read(format!("{prefix}{}", beginning_of(text)))
            .map_err(|e| failed(e.to_string()))?;
        let vectors: Vec<&[f32]> = vectors.chunks(self.dimension()).collect();
        let pooled = if self.usage.first_token {
            1
        } else {
            vectors.len()
        };
        let mut whole = vec![0.0; self.dimension()];
        for &vector in &vectors[..pooled] {
            whole.iter_mut().zip(vector).for_each(|(sum, x)| *sum += x);
        }
        let length = whole.iter().map(|x| x * x).sum::<f32>().sqrt();
        if !length.is_normal() {
            return Err(failed(
                "the model's weights give no usable vector".to_owned(),
            ));
        }
        whole.iter_mut().for_each(|x| *x /= length);
        let mut tokens = TokenVectors::new(self.dimension());
        for ((id, (_, end)), vector) in read.get_ids().iter().zip(read.get_offsets()).zip(&vectors)
        {
            // The model's special tokens end at 0.
            if *end > prefix.len() && !self.punctuation.contains(id) {
                tokens.push(*id, vector);
            }
        }
        Ok(Embedding { whole, tokens })
    }
}

impl Embedder for BertEmbedder {
    fn embed_tokens(&self, texts: &[String]) -> PortResult<Vec<Embedding>> {
        let embed = |text: &String| self.embed_with_prefix(&self.usage.passage_prefix, text);
        texts.par_iter().map(embed).collect()
    }

    fn embed_query(&self, query: &str) -> PortResult<Embedding> {
        self.embed_with_prefix(&self.usage.query_prefix, query)
    }

    fn dimension(&self) -> usize {
        self.bert.network.config.hidden_size
    }

    fn model(&self) -> &str {
        &self.fingerprint
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Loads a small model with 32 dimensions from a folder of this name, with one more file.
    fn load_with(folder: &str, file: &str, json: &str) -> PortResult<BertEmbedder> {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join(folder);
        std::fs::create_dir_all(dir.join("1_Pooling")).unwrap();
        let small = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/cross_encoder/1");
        for file in model::REQUIRED_FILES {
            std::fs::copy(small.join(file), dir.join(file)).unwrap();
        }
        std::fs::write(dir.join(file), json).unwrap();
        BertEmbedder::load(&dir)
    }

    #[test]
    #[ignore = "needs the model"]
    fn follows_the_files_of_a_model_and_tells_models_apart() {
        let prompts = r#"{"prompts": {"query": "query: ", "document": "passage: "}}"#;
        let plain = load_with("plain", MODULES_FILE, "[]").unwrap();
        let stated = load_with("stated", PROMPTS_FILE, prompts).unwrap();
        let e5 = load_with("intfloat--e5-small-v2", MODULES_FILE, "[]").unwrap();
        let first =
            load_with("first", POOLING_FILE, r#"{"pooling_mode_cls_token": true}"#).unwrap();
        let of = |model: &BertEmbedder, text: &str| model.embed(&[text.into()]).unwrap().remove(0);
        let asked = stated.embed_query("memory").unwrap();
        assert_eq!(asked.whole, of(&plain, "query: memory"));
        assert_eq!(of(&stated, "memory"), of(&plain, "passage: memory"));
        let unprefixed = plain.embed_query("memory").unwrap();
        assert_eq!(asked.tokens.tokens(), unprefixed.tokens.tokens());
        assert_ne!(of(&first, "memory"), unprefixed.whole);
        assert_eq!((e5.model(), e5.dimension()), (stated.model(), 32));
        let default = BertEmbedder::locate_and_load().unwrap();
        assert_eq!(default.model(), "");
        let all = [&plain, &stated, &first, &default].map(Embedder::model);
        assert_eq!(BTreeSet::from(all).len(), 4);
    }

    #[test]
    fn refuses_models_that_it_would_run_wrongly() {
        for (file, json, cause) in [
            (model::CONFIG_FILE, r#"{"model_type": "mpnet"}"#, "mpnet"),
            (MODULES_FILE, r#"[{"type": "models.Dense"}]"#, "Dense"),
            (POOLING_FILE, r#"{"pooling_mode_max_tokens": true}"#, "CLS"),
            (LENGTH_FILE, r#"{"max_seq_length": 1}"#, "only 1 tokens"),
        ] {
            let error = load_with("model", file, json).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
