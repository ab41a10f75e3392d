//! Loads a BERT encoder and its tokenizer from a model's files, and runs it with candle.

use super::model::{self, CONFIG_FILE, TOKENIZER_FILE, WEIGHTS_FILE};
use super::network::{Config, Network, Weights};
use picket_core::ports::{PortError, PortResult};
use serde::de::DeserializeOwned;
use std::path::Path;
use tokenizers::{EncodeInput, Encoding, Tokenizer, TruncationParams};

/// Texts are truncated to this many characters to limit the time spent tokenising. In every
/// language this is more than a model reads.
const TEXT_CHARS_MAX: usize = 8 * 1024;

/// The contents of the files that every model has.
pub struct ModelFiles<'a> {
    dir: &'a Path,
    pub config: Vec<u8>,
    pub tokenizer: Vec<u8>,
    pub weights: Vec<u8>,
}

impl<'a> ModelFiles<'a> {
    pub fn read(dir: &'a Path) -> PortResult<Self> {
        Ok(Self {
            dir,
            config: model::read_file(dir, CONFIG_FILE)?,
            tokenizer: model::read_file(dir, TOKENIZER_FILE)?,
            weights: model::read_file(dir, WEIGHTS_FILE)?,
        })
    }

    pub fn damaged(&self, file: &str, why: impl std::fmt::Display) -> PortError {
        PortError::Damaged {
            what: self.dir.join(file).display().to_string(),
            why: why.to_string(),
        }
    }

    /// Parses a JSON file that not every model has.
    pub fn optional<T: DeserializeOwned>(&self, file: &str) -> PortResult<Option<T>> {
        match model::read_file(self.dir, file) {
            Err(PortError::NotFound { .. }) => Ok(None),
            json => serde_json::from_slice(&json?).map_err(|e| self.damaged(file, e)),
        }
    }

    pub fn tensors(&self) -> PortResult<Weights<'_>> {
        Weights::parse(&self.weights).map_err(|e| self.damaged(WEIGHTS_FILE, e))
    }
}

/// A BERT encoder with its tokenizer.
pub struct Bert {
    pub network: Network,
    pub tokenizer: Tokenizer,
}

impl Bert {
    /// Builds the encoder. It truncates its input to `tokens_max` tokens.
    pub fn load(files: &ModelFiles<'_>, tokens_max: usize) -> PortResult<Self> {
        let config = parse_config(&files.config).map_err(|e| files.damaged(CONFIG_FILE, e))?;
        let window = tokens_max.min(config.max_position_embeddings);
        let (network, tokenizer) = rayon::join(
            || Network::load(&files.tensors()?, config).map_err(|e| files.damaged(WEIGHTS_FILE, e)),
            || parse_tokenizer(&files.tokenizer, window),
        );
        Ok(Self {
            network: network?,
            tokenizer: tokenizer.map_err(|e| files.damaged(TOKENIZER_FILE, e))?,
        })
    }

    /// Returns the tokens of a text or a pair of texts, and their vectors, one after another. Each
    /// input gets a pass of its own, so that its result does not depend on other inputs.
    pub fn read<'s>(
        &self,
        input: impl Into<EncodeInput<'s>>,
    ) -> tokenizers::Result<(Encoding, Vec<f32>)> {
        let tokens = self.tokenizer.encode(input, true)?;
        if tokens.is_empty() {
            return Err("there is no token at all: tokenizer.json lacks a post_processor".into());
        }
        let vectors = self
            .network
            .encode(tokens.get_ids(), tokens.get_type_ids())?;
        Ok((tokens, vectors))
    }
}

/// Returns the part of a text that is worth tokenising.
pub fn beginning_of(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}

pub fn parse_config(json: &[u8]) -> tokenizers::Result<Config> {
    // Other networks have tensors of the same names, and would load and give wrong vectors.
    let fields: serde_json::Value = serde_json::from_slice(json)?;
    if let Some(other) = fields["model_type"].as_str().filter(|kind| *kind != "bert") {
        return Err(format!("model_type is {other:?}; only \"bert\" is supported").into());
    }
    let config: Config = serde_json::from_value(fields)?;
    if config.hidden_size == 0
        || !config
            .hidden_size
            .is_multiple_of(config.num_attention_heads)
    {
        return Err("hidden_size is not a positive multiple of num_attention_heads".into());
    }
    if config.intermediate_size == 0 {
        return Err("intermediate_size is 0".into());
    }
    Ok(config)
}

pub fn parse_tokenizer(json: &[u8], window: usize) -> tokenizers::Result<Tokenizer> {
    if window < 8 {
        return Err(format!("the model reads only {window} tokens").into());
    }
    let mut tokenizer = Tokenizer::from_bytes(json)?;
    // The file may ask for padding to a fixed length, which a single input does not need.
    tokenizer.with_padding(None);
    tokenizer.with_truncation(Some(TruncationParams {
        max_length: window,
        ..TruncationParams::default()
    }))?;
    Ok(tokenizer)
}
