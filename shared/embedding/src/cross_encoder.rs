//! A cross-encoder: BERT reads a query and a passage together and scores how well the
//! passage answers the query (Nogueira and Cho, 2019, "Passage Re-ranking with BERT"). It
//! is more accurate than comparing vectors but slower, so it only re-ranks the few passages
//! that the vector search found.

use super::bert::{Bert, BertConfig, DenseLayer, Tokens};
use super::weights::Weights;
use super::{TEXT_CHARS_MAX, load_tokenizer, model};
use picket_core::ports::{PassageReranker, PortError, PortResult};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::path::Path;
use tokenizers::{Encoding, Tokenizer};

/// Maximum number of tokens of a query and a passage together. The longer one is truncated to fit.
const PAIR_TOKENS_MAX: usize = 512;
/// Maximum number of passages in one call, which limits the call's duration.
const PASSAGES_MAX: usize = 256;

/// A model in the layout of Hugging Face's `BertForSequenceClassification`. With one label, the
/// score is its logit; with two, it is the second logit minus the first.
pub struct CrossEncoder {
    bert: Bert,
    pooler: DenseLayer,
    classifier: DenseLayer,
    labels: usize,
    hidden: usize,
    tokenizer: Tokenizer,
}

impl std::fmt::Debug for CrossEncoder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CrossEncoder")
            .field("labels", &self.labels)
            .finish_non_exhaustive()
    }
}

/// The fields of `config.json` that describe the classification head.
#[derive(Deserialize)]
struct ClassificationHeadConfig {
    architectures: Option<Vec<String>>,
    id2label: Option<BTreeMap<String, IgnoredAny>>,
    num_labels: Option<usize>,
}

impl ClassificationHeadConfig {
    fn parse_label_count(json: &[u8]) -> Result<usize, String> {
        const ARCHITECTURE: &str = "BertForSequenceClassification";
        let head: Self = serde_json::from_slice(json).map_err(|e| e.to_string())?;
        if let Some(other) = head
            .architectures
            .filter(|all| !all.iter().any(|one| one == ARCHITECTURE))
        {
            return Err(format!(
                "it is for {}, not {ARCHITECTURE}",
                other.join(", ")
            ));
        }
        // If the file states neither, Hugging Face's default is two labels.
        match head
            .id2label
            .map(|labels| labels.len())
            .or(head.num_labels)
            .unwrap_or(2)
        {
            labels @ 1..=2 => Ok(labels),
            labels => Err(format!(
                "it has {labels} labels; a scorer has 1 (relevance) or 2 (irrelevant, relevant)"
            )),
        }
    }
}

impl CrossEncoder {
    /// Loads `config.json`, `tokenizer.json` and `model.safetensors` from a directory.
    ///
    /// # Errors
    /// Returns an error if a file is missing or damaged, or if the files do not belong together.
    pub fn load(dir: &Path) -> PortResult<Self> {
        let damaged = |file: &str, why: String| PortError::Damaged {
            what: dir.join(file).display().to_string(),
            why,
        };
        let json = read_model_file(dir, model::CONFIG_FILE)?;
        let config =
            BertConfig::from_json(&json).map_err(|why| damaged(model::CONFIG_FILE, why))?;
        let labels = ClassificationHeadConfig::parse_label_count(&json)
            .map_err(|why| damaged(model::CONFIG_FILE, why))?;
        if config.type_vocab_size < 2 {
            return Err(damaged(
                model::CONFIG_FILE,
                "type_vocab_size is 1: it cannot tell a query from a passage".to_owned(),
            ));
        }
        let tokenizer = load_tokenizer(
            &read_model_file(dir, model::TOKENIZER_FILE)?,
            PAIR_TOKENS_MAX.min(config.max_position_embeddings),
        )
        .map_err(|why| damaged(model::TOKENIZER_FILE, why))?;
        let (bytes, hidden) = (
            read_model_file(dir, model::WEIGHTS_FILE)?,
            config.hidden_size,
        );
        let parts = |weights: &Weights<'_>| {
            let pooler = DenseLayer::load(weights, "bert.pooler.dense", hidden, hidden)?;
            let classifier = DenseLayer::load(weights, "classifier", hidden, labels)?;
            Ok((Bert::load(weights, "bert.", config)?, pooler, classifier))
        };
        let (bert, pooler, classifier) = Weights::new(&bytes)
            .and_then(|w| parts(&w))
            .map_err(|why| damaged(model::WEIGHTS_FILE, why))?;
        Ok(Self {
            bert,
            pooler,
            classifier,
            labels,
            hidden,
            tokenizer,
        })
    }

    /// Computes the score from the vectors of a pair's tokens; the classification
    /// head uses only the first.
    fn score_from_vectors(&self, vectors: &[f32]) -> f32 {
        let (mut pooled, mut logits) = (vec![0.0; self.hidden], vec![0.0; self.labels]);
        self.pooler.apply(&vectors[..self.hidden], &mut pooled, 1);
        pooled.iter_mut().for_each(|x| *x = x.tanh());
        self.classifier.apply(&pooled, &mut logits, 1);
        logits[self.labels - 1] - if self.labels == 2 { logits[0] } else { 0.0 }
    }
}

/// Reads one of the model's files. The usual error for a missing file tells the user to download
/// the embedding model, so this function replaces it: any compatible cross-encoder works here.
fn read_model_file(dir: &Path, file: &str) -> PortResult<Vec<u8>> {
    match model::read_file(dir, file) {
        Err(PortError::NotFound { .. }) => {
            let why =
                "a cross-encoder's directory has config.json, tokenizer.json and model.safetensors";
            Err(PortError::NotFound {
                what: format!("{} ({why})", dir.join(file).display()),
            })
        }
        other => other,
    }
}

impl PassageReranker for CrossEncoder {
    fn score(&self, query: &str, passages: &[&str]) -> PortResult<Vec<f32>> {
        let refused = |why: String| PortError::refused("scoring passages", why);
        if passages.len() > PASSAGES_MAX {
            return Err(refused(format!(
                "cannot score {} passages in one call; the limit is {PASSAGES_MAX}",
                passages.len()
            )));
        }
        let cut = |text: &str| text.chars().take(TEXT_CHARS_MAX).collect::<String>();
        let query = cut(query);
        let encode = |passage: &&str| self.tokenizer.encode((query.as_str(), cut(passage)), true);
        let pairs: Result<Vec<Encoding>, _> = passages.iter().map(encode).collect();
        let pairs = pairs.map_err(|e| refused(format!("a pair cannot be tokenised: {e}")))?;
        if pairs.iter().any(Encoding::is_empty) {
            return Err(refused(
                "the tokenizer produced no tokens for a pair, not even special tokens: \
                 tokenizer.json lacks a post_processor"
                    .to_owned(),
            ));
        }
        let tokens: Vec<_> = pairs
            .iter()
            .map(|pair| Tokens {
                ids: pair.get_ids(),
                types: pair.get_type_ids(),
            })
            .collect();
        let scores = self
            .bert
            .map_encoded(&tokens, |_, vectors| self.score_from_vectors(vectors))
            .map_err(|e| refused(format!("the model failed: {e}")))?;
        match scores.iter().all(|score| score.is_finite()) {
            true => Ok(scores),
            false => Err(refused(
                "the model returned a non-finite score; its weights are unusable".to_owned(),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    /// These models were made by `make.py` in the same folder, with an independent implementation.
    fn test_model_dir(labels: usize) -> PathBuf {
        PathBuf::from(env!("CARGO_MANIFEST_DIR"))
            .join(format!("tests/fixtures/cross_encoder/{labels}"))
    }

    #[derive(Deserialize)]
    struct ReferenceScores {
        query: String,
        passages: Vec<String>,
        scores: Vec<f32>,
    }

    #[test]
    fn scores_match_reference_in_any_batch() {
        for labels in [1, 2] {
            let encoder = CrossEncoder::load(&test_model_dir(labels)).unwrap();
            let expected: Vec<ReferenceScores> = serde_json::from_slice(
                &std::fs::read(test_model_dir(labels).join("expected.json")).unwrap(),
            )
            .unwrap();
            for ReferenceScores {
                query,
                passages,
                scores,
            } in expected
            {
                let passages: Vec<_> = passages.iter().map(String::as_str).collect();
                let found = encoder.score(&query, &passages).unwrap();
                let alone: Vec<_> = passages
                    .iter()
                    .flat_map(|one| encoder.score(&query, &[one]).unwrap())
                    .collect();
                assert_eq!(
                    found, alone,
                    "scores must be bit-identical in a batch and alone"
                );
                assert!(
                    found.len() == scores.len()
                        && found.iter().zip(&scores).all(|(a, b)| (a - b).abs() < 1e-5),
                    "{found:?}, not {scores:?}"
                );
            }
        }
    }

    #[test]
    fn no_passages_have_no_scores_and_too_many_are_refused() {
        let encoder = CrossEncoder::load(&test_model_dir(1)).unwrap();
        assert!(encoder.score("a query", &[]).unwrap().is_empty());
        assert!(matches!(
            encoder.score("a query", &[""; PASSAGES_MAX + 1]),
            Err(PortError::Refused { .. })
        ));
    }

    #[test]
    fn rejects_missing_or_incompatible_files() {
        let dir = tempfile::tempdir().unwrap();
        let error = CrossEncoder::load(dir.path()).unwrap_err().to_string();
        assert!(
            error.contains("config.json") && !error.contains("MiniLM"),
            "{error}"
        );
        for file in [
            model::CONFIG_FILE,
            model::TOKENIZER_FILE,
            model::WEIGHTS_FILE,
        ] {
            std::fs::copy(test_model_dir(1).join(file), dir.path().join(file)).unwrap();
        }
        CrossEncoder::load(dir.path()).unwrap();
        let sound: serde_json::Value = serde_json::from_slice(
            &std::fs::read(test_model_dir(1).join(model::CONFIG_FILE)).unwrap(),
        )
        .unwrap();
        let wrong = [
            ("hidden_size", 0.into()),
            ("hidden_size", 64.into()),
            ("num_attention_heads", 5.into()),
            ("num_hidden_layers", 3.into()),
            ("type_vocab_size", 1.into()),
            (
                "id2label",
                serde_json::json!({"0": "a", "1": "b", "2": "c"}),
            ),
            ("id2label", serde_json::json!({"0": "a", "1": "b"})),
            ("hidden_act", "relu".into()),
            (
                "architectures",
                serde_json::json!(["RobertaForSequenceClassification"]),
            ),
        ];
        for (key, value) in wrong {
            let mut config = sound.clone();
            config[key] = value;
            std::fs::write(dir.path().join(model::CONFIG_FILE), config.to_string()).unwrap();
            assert!(
                matches!(
                    CrossEncoder::load(dir.path()),
                    Err(PortError::Damaged { .. })
                ),
                "{key}"
            );
        }
    }
}
