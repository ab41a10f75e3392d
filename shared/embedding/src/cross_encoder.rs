//! A cross-encoder: BERT reads a query and a passage together and scores how well the
//! passage answers the query (Nogueira and Cho, 2019, "Passage Re-ranking with BERT"). It
//! is more accurate than comparing vectors but slower, so it only re-ranks the few passages
//! that the vector search found.

use super::bert::{Bert, ModelFiles, beginning_of};
use super::model;
use super::network::Linear;
use picket_core::ports::{PassageReranker, PortError, PortResult};
use rayon::prelude::*;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::path::Path;

/// Maximum number of tokens of a query and a passage together. The longer one is truncated to fit.
const PAIR_TOKENS_MAX: usize = 512;
/// Maximum number of passages in one call, which limits the call's duration.
const PASSAGES_MAX: usize = 256;

/// A model in the layout of Hugging Face's `BertForSequenceClassification`. With one label, the
/// score is its logit; with two, it is the second logit minus the first.
pub struct CrossEncoder {
    bert: Bert,
    pooler: Linear,
    classifier: Linear,
    labels: usize,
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
        let files = ModelFiles::read(dir)?;
        let labels = ClassificationHeadConfig::parse_label_count(&files.config)
            .map_err(|why| files.damaged(model::CONFIG_FILE, why))?;
        let bert = Bert::load(&files, PAIR_TOKENS_MAX)?;
        if bert.network.config.type_vocab_size < 2 {
            let why = "type_vocab_size is 1: it cannot tell a query from a passage";
            return Err(files.damaged(model::CONFIG_FILE, why));
        }
        let (tensors, hidden) = (files.tensors()?, bert.network.config.hidden_size);
        let layer = |name: &str, outputs: usize| {
            tensors
                .linear(name, hidden, outputs)
                .map_err(|e| files.damaged(model::WEIGHTS_FILE, e))
        };
        Ok(Self {
            pooler: layer("bert.pooler.dense", hidden)?,
            classifier: layer("classifier", labels)?,
            bert,
            labels,
        })
    }

    /// Finds the reranker that Picket ships on this machine, checks it and loads it.
    pub fn locate_and_load() -> PortResult<Self> {
        Self::load(&model::Model::named(model::RERANKER.name)?.locate()?)
    }

    fn score_pair(&self, query: &str, passage: &str) -> tokenizers::Result<f32> {
        let (_, vectors) = self
            .bert
            .read((beginning_of(query), beginning_of(passage)))?;
        // The classification head reads only the first token.
        let first = &vectors[..self.bert.network.config.hidden_size];
        let pooled: Vec<f32> = self
            .pooler
            .apply(first)?
            .into_iter()
            .map(f32::tanh)
            .collect();
        let logits = self.classifier.apply(&pooled)?;
        let score = logits[self.labels - 1] - if self.labels == 2 { logits[0] } else { 0.0 };
        match score.is_finite() {
            true => Ok(score),
            false => Err("the model returned a non-finite score; its weights are unusable".into()),
        }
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
        let score = |passage: &&str| {
            self.score_pair(query, passage)
                .map_err(|e| refused(e.to_string()))
        };
        passages.par_iter().map(score).collect()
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
            ("num_attention_heads", 0.into()),
            ("num_hidden_layers", 3.into()),
            ("type_vocab_size", 1.into()),
            (
                "id2label",
                serde_json::json!({"0": "a", "1": "b", "2": "c"}),
            ),
            ("id2label", serde_json::json!({"0": "a", "1": "b"})),
            ("hidden_act", "unknown".into()),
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
