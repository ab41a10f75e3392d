//! The layers of a BERT encoder (Devlin et al., 2019).
//!
//! candle multiplies the matrices, which is most of the work. The other steps are loops in this
//! file: candle has them for every type of number, and optimising all those takes minutes.

use candle_core::safetensors::SliceSafetensors;
use candle_core::{DType, Device, Result, Tensor, bail};
use serde::Deserialize;
use std::f32::consts::{FRAC_1_SQRT_2, FRAC_2_SQRT_PI};

/// The fields of `config.json` that describe the network.
#[derive(Deserialize)]
pub struct Config {
    pub vocab_size: usize,
    pub hidden_size: usize,
    pub max_position_embeddings: usize,
    pub type_vocab_size: usize,
    pub num_attention_heads: usize,
    pub intermediate_size: usize,
    num_hidden_layers: usize,
    hidden_act: Activation,
    layer_norm_eps: f32,
    /// Parsed so that a model with relative positions is refused.
    #[serde(rename = "position_embedding_type")]
    _positions: Option<Positions>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Positions {
    Absolute,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Activation {
    Gelu,
    GeluApproximate,
    Relu,
}

impl Activation {
    fn apply(self, x: f32) -> f32 {
        match self {
            Self::Gelu => 0.5 * x * (1.0 + libm::erff(x * FRAC_1_SQRT_2)),
            Self::GeluApproximate => {
                let cubic = x + 0.044_715 * x.powi(3);
                0.5 * x * (1.0 + (FRAC_2_SQRT_PI * FRAC_1_SQRT_2 * cubic).tanh())
            }
            Self::Relu => x.max(0.0),
        }
    }
}

/// The tensors in `model.safetensors`.
pub struct Weights<'a>(SliceSafetensors<'a>);

impl<'a> Weights<'a> {
    pub fn parse(bytes: &'a [u8]) -> Result<Self> {
        SliceSafetensors::new(bytes).map(Self)
    }

    fn tensor(&self, name: &str, shape: &[usize]) -> Result<Tensor> {
        // A model with a head keeps the encoder under "bert". Early ones say gamma and beta.
        let early = name
            .replace("LayerNorm.weight", "LayerNorm.gamma")
            .replace("LayerNorm.bias", "LayerNorm.beta");
        let names = [name, &early].map(|name| [name.to_owned(), format!("bert.{name}")]);
        let Some(name) = names.iter().flatten().find(|name| self.0.get(name).is_ok()) else {
            bail!("cannot find tensor {name}");
        };
        let tensor = self.0.load(name, &Device::Cpu)?;
        if tensor.dims() != shape {
            bail!("{name} has the shape {:?}, not {shape:?}", tensor.dims());
        }
        tensor.to_dtype(DType::F32)
    }

    fn numbers(&self, name: &str, shape: &[usize]) -> Result<Vec<f32>> {
        numbers(&self.tensor(name, shape)?)
    }

    /// Returns the vectors of the vocabulary, one after another.
    pub fn words(&self, config: &Config) -> Result<Vec<f32>> {
        let shape = [config.vocab_size, config.hidden_size];
        self.numbers("embeddings.word_embeddings.weight", &shape)
    }

    pub fn linear(&self, name: &str, inputs: usize, outputs: usize) -> Result<Linear> {
        let weight = self.tensor(&format!("{name}.weight"), &[outputs, inputs])?;
        Ok(Linear {
            weight: weight.t()?,
            bias: self.numbers(&format!("{name}.bias"), &[outputs])?,
        })
    }

    fn norm(&self, parent: &str, config: &Config) -> Result<Norm> {
        let shape = [config.hidden_size];
        Ok(Norm {
            weight: self.numbers(&format!("{parent}.LayerNorm.weight"), &shape)?,
            bias: self.numbers(&format!("{parent}.LayerNorm.bias"), &shape)?,
            epsilon: config.layer_norm_eps,
        })
    }
}

fn numbers(tensor: &Tensor) -> Result<Vec<f32>> {
    tensor.flatten_all()?.to_vec1()
}

fn add(sums: &mut [f32], terms: &[f32]) {
    for (sum, term) in sums.iter_mut().zip(terms) {
        *sum += term;
    }
}

/// A dense layer. Like the other layers, it takes and returns one row per token, end to end.
pub struct Linear {
    weight: Tensor,
    bias: Vec<f32>,
}

impl Linear {
    pub fn apply(&self, rows: &[f32]) -> Result<Vec<f32>> {
        let rows = Tensor::from_slice(rows, ((), self.weight.dim(0)?), &Device::Cpu)?;
        let mut output = numbers(&rows.matmul(&self.weight)?)?;
        for row in output.chunks_mut(self.bias.len()) {
            add(row, &self.bias);
        }
        Ok(output)
    }
}

struct Norm {
    weight: Vec<f32>,
    bias: Vec<f32>,
    epsilon: f32,
}

impl Norm {
    fn apply(&self, rows: &mut [f32]) {
        let width = self.weight.len() as f32;
        for row in rows.chunks_mut(self.weight.len()) {
            let mean = row.iter().sum::<f32>() / width;
            let variance = row.iter().map(|x| (x - mean) * (x - mean)).sum::<f32>() / width;
            let scale = (variance + self.epsilon).sqrt().recip();
            for ((x, weight), bias) in row.iter_mut().zip(&self.weight).zip(&self.bias) {
                *x = (*x - mean) * scale * weight + bias;
            }
        }
    }
}

struct Layer {
    query: Linear,
    key: Linear,
    value: Linear,
    attention_output: Linear,
    attention_norm: Norm,
    intermediate: Linear,
    output: Linear,
    output_norm: Norm,
}

impl Layer {
    fn load(weights: &Weights<'_>, index: usize, config: &Config) -> Result<Self> {
        let name = |part: &str| format!("encoder.layer.{index}.{part}");
        let hidden = config.hidden_size;
        let wide = config.intermediate_size;
        let square = |part: &str| weights.linear(&name(part), hidden, hidden);
        Ok(Self {
            query: square("attention.self.query")?,
            key: square("attention.self.key")?,
            value: square("attention.self.value")?,
            attention_output: square("attention.output.dense")?,
            attention_norm: weights.norm(&name("attention.output"), config)?,
            intermediate: weights.linear(&name("intermediate.dense"), hidden, wide)?,
            output: weights.linear(&name("output.dense"), wide, hidden)?,
            output_norm: weights.norm(&name("output"), config)?,
        })
    }

    fn apply(&self, rows: &[f32], config: &Config) -> Result<Vec<f32>> {
        let mut attended = self.attention_output.apply(&self.attend(rows, config)?)?;
        add(&mut attended, rows);
        self.attention_norm.apply(&mut attended);
        let mut wide = self.intermediate.apply(&attended)?;
        for x in &mut wide {
            *x = config.hidden_act.apply(*x);
        }
        let mut output = self.output.apply(&wide)?;
        add(&mut output, &attended);
        self.output_norm.apply(&mut output);
        Ok(output)
    }

    fn attend(&self, rows: &[f32], config: &Config) -> Result<Vec<f32>> {
        let tokens = rows.len() / config.hidden_size;
        let heads = config.num_attention_heads;
        let width = config.hidden_size / heads;
        let by_head = |layer: &Linear| {
            Tensor::from_vec(layer.apply(rows)?, (tokens, heads, width), &Device::Cpu)?
                .transpose(0, 1)
        };
        let mut scores = numbers(&by_head(&self.query)?.matmul(&by_head(&self.key)?.t()?)?)?;
        for row in scores.chunks_mut(tokens) {
            softmax(row, (width as f32).sqrt().recip());
        }
        let shares = Tensor::from_vec(scores, (heads, tokens, tokens), &Device::Cpu)?;
        let mixed = numbers(&shares.matmul(&by_head(&self.value)?)?)?;
        let mut by_token = Vec::with_capacity(mixed.len());
        for token in 0..tokens {
            for head in mixed.chunks(tokens * width) {
                by_token.extend_from_slice(&head[token * width..][..width]);
            }
        }
        Ok(by_token)
    }
}

fn softmax(row: &mut [f32], scale: f32) {
    let largest = row.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    let mut sum = 0.0;
    for x in row.iter_mut() {
        *x = ((*x - largest) * scale).exp();
        sum += *x;
    }
    for x in row {
        *x /= sum;
    }
}

/// A BERT encoder.
pub struct Network {
    pub config: Config,
    words: Vec<f32>,
    positions: Vec<f32>,
    types: Vec<f32>,
    norm: Norm,
    layers: Vec<Layer>,
}

impl Network {
    pub fn load(weights: &Weights<'_>, config: Config) -> Result<Self> {
        let table = |name: &str, rows: usize| {
            let name = format!("embeddings.{name}_embeddings.weight");
            weights.numbers(&name, &[rows, config.hidden_size])
        };
        Ok(Self {
            words: weights.words(&config)?,
            positions: table("position", config.max_position_embeddings)?,
            types: table("token_type", config.type_vocab_size)?,
            norm: weights.norm("embeddings", &config)?,
            layers: (0..config.num_hidden_layers)
                .map(|index| Layer::load(weights, index, &config))
                .collect::<Result<_>>()?,
            config,
        })
    }

    /// Returns the vectors of the tokens, one after another.
    pub fn encode(&self, ids: &[u32], types: &[u32]) -> Result<Vec<f32>> {
        let width = self.config.hidden_size;
        let mut rows = vec![0.0; ids.len() * width];
        for (position, row) in rows.chunks_mut(width).enumerate() {
            for (table, index) in [
                (&self.words, ids[position] as usize),
                (&self.types, types[position] as usize),
                (&self.positions, position),
            ] {
                let Some(vector) = table.chunks(width).nth(index) else {
                    bail!("the weights have no vector {index}; the tokenizer is another model's");
                };
                add(row, vector);
            }
        }
        self.norm.apply(&mut rows);
        for layer in &self.layers {
            rows = layer.apply(&rows, &self.config)?;
        }
        Ok(rows)
    }
}
