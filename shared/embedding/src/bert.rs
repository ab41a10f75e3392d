//! The BERT encoder (Devlin et al., 2018). One pass takes several texts; their tokens are stored
//! one after another, so there is no padding and no mask.

use super::matrix::{PackedMatrix, TILE_ROWS};
use super::pointwise::{LayerNorm, gelu, softmax};
use super::weights::Weights;
use rayon::prelude::*;
use serde::Deserialize;

/// Maximum number of rows that go through a layer in one block, chosen so that their data fits in
/// the L2 cache.
const ROWS_PER_BLOCK_MAX: usize = 16 * TILE_ROWS;
/// With fewer rows per thread than this, the threads split the columns of each
/// product instead of the rows.
const ROWS_PER_THREAD_MIN: usize = 4 * TILE_ROWS;

/// Maximum number of tokens per forward pass, unless a single text has more. This limits memory:
/// with MiniLM's sizes a pass takes about 4 MB.
const TOKENS_PER_FORWARD_PASS: usize = 256;

/// The fields of `config.json` that determine the network.
#[derive(Clone, Debug, Deserialize)]
pub struct BertConfig {
    pub vocab_size: usize,
    /// Length of a token's vector.
    pub hidden_size: usize,
    pub num_hidden_layers: usize,
    /// Attention heads per layer.
    pub num_attention_heads: usize,
    /// Width of a layer's feed-forward part.
    pub intermediate_size: usize,
    /// The activation function; only `gelu` is supported.
    pub hidden_act: String,
    /// Maximum number of tokens in one text.
    pub max_position_embeddings: usize,
    /// Number of token types: BERT marks whether a token is from the first or the second text.
    pub type_vocab_size: usize,
    /// Epsilon of the layer norm.
    pub layer_norm_eps: f32,
    /// Only `absolute` is supported, which is also the default.
    pub position_embedding_type: Option<String>,
}

impl BertConfig {
    /// Parses and checks the configuration. The limits are far above any published BERT; they keep
    /// a damaged file from making the program allocate all memory.
    pub fn from_json(json: &[u8]) -> Result<Self, String> {
        let config: Self = serde_json::from_slice(json).map_err(|e| e.to_string())?;
        let sizes = [
            ("vocab_size", config.vocab_size, 1_000_000),
            ("hidden_size", config.hidden_size, 4096),
            ("num_hidden_layers", config.num_hidden_layers, 64),
            ("num_attention_heads", config.num_attention_heads, 256),
            ("intermediate_size", config.intermediate_size, 16_384),
            (
                "max_position_embeddings",
                config.max_position_embeddings,
                8192,
            ),
            ("type_vocab_size", config.type_vocab_size, 16),
        ];
        for (name, size, most) in sizes {
            if size == 0 || size > most {
                return Err(format!("{name} is {size}, not between 1 and {most}"));
            }
        }
        let (hidden, heads) = (config.hidden_size, config.num_attention_heads);
        if !hidden.is_multiple_of(heads) {
            return Err(format!(
                "hidden_size {hidden} is not a multiple of num_attention_heads {heads}"
            ));
        }
        if config.hidden_act != "gelu" {
            return Err(format!(
                "hidden_act is {:?}; only \"gelu\" is supported",
                config.hidden_act
            ));
        }
        if config
            .position_embedding_type
            .as_deref()
            .is_some_and(|kind| kind != "absolute")
        {
            return Err(format!(
                "position_embedding_type is {:?}; only \"absolute\" is supported",
                config.position_embedding_type
            ));
        }
        if !(0.0..1.0).contains(&config.layer_norm_eps) {
            return Err(format!(
                "layer_norm_eps is {}, not between 0 and 1",
                config.layer_norm_eps
            ));
        }
        Ok(config)
    }
}

/// The tokens of one text, or of a pair of texts that the model reads together.
#[derive(Copy, Clone, Debug)]
pub struct Tokens<'a> {
    /// Token ids: positions in the vocabulary.
    pub ids: &'a [u32],
    /// The text that each token belongs to: 0 or 1.
    pub types: &'a [u32],
}

/// A linear layer: a matrix product plus a bias.
pub struct DenseLayer {
    weight: PackedMatrix,
    bias: Vec<f32>,
}

impl DenseLayer {
    /// Reads the tensors `name.weight` and `name.bias`.
    pub fn load(weights: &Weights<'_>, name: &str, from: usize, to: usize) -> Result<Self, String> {
        Self::load_fused(weights, &[name], from, to)
    }

    /// Fuses several linear layers with the same input into one that concatenates their outputs.
    fn load_fused(
        weights: &Weights<'_>,
        names: &[&str],
        from: usize,
        to: usize,
    ) -> Result<Self, String> {
        let (mut all, mut bias) = (
            Vec::with_capacity(names.len() * from * to),
            Vec::with_capacity(names.len() * to),
        );
        for name in names {
            all.extend(weights.read_tensor(&format!("{name}.weight"), &[to, from])?);
            bias.extend(weights.read_tensor(&format!("{name}.bias"), &[to])?);
        }
        Ok(Self {
            weight: PackedMatrix::new(from, names.len() * to, |row, column| {
                all[column * from + row]
            }),
            bias,
        })
    }

    /// Applies the layer to each row of `x` and writes the result to `out`, using `parts` threads.
    pub fn apply(&self, x: &[f32], out: &mut [f32], parts: usize) {
        self.weight
            .product_in_parallel(x, Some(&self.bias), out, parts);
    }
}

struct EncoderLayer {
    /// Computes queries, keys and values in one product.
    qkv: DenseLayer,
    attention_output: DenseLayer,
    attention_norm: LayerNorm,
    up: DenseLayer,
    down: DenseLayer,
    down_norm: LayerNorm,
}

impl EncoderLayer {
    fn load(weights: &Weights<'_>, layer: &str, config: &BertConfig) -> Result<Self, String> {
        let (hidden, wide) = (config.hidden_size, config.intermediate_size);
        let name = |part: &str| format!("{layer}.{part}");
        let qkv = [
            "attention.self.query",
            "attention.self.key",
            "attention.self.value",
        ]
        .map(name);
        Ok(Self {
            qkv: DenseLayer::load_fused(
                weights,
                &qkv.each_ref().map(String::as_str),
                hidden,
                hidden,
            )?,
            attention_output: DenseLayer::load(
                weights,
                &name("attention.output.dense"),
                hidden,
                hidden,
            )?,
            attention_norm: load_layer_norm(weights, &name("attention.output.LayerNorm"), config)?,
            up: DenseLayer::load(weights, &name("intermediate.dense"), hidden, wide)?,
            down: DenseLayer::load(weights, &name("output.dense"), wide, hidden)?,
            down_norm: load_layer_norm(weights, &name("output.LayerNorm"), config)?,
        })
    }

    /// Computes the part of the layer after attention, where each row is independent.
    fn apply_after_attention(&self, rows: &mut [f32], attended: &[f32], parts: usize) {
        let mut added = vec![0.0; rows.len()];
        self.attention_output.apply(attended, &mut added, parts);
        self.attention_norm.add_and_normalise(rows, &added);
        let mut wide =
            vec![0.0; rows.len() / self.attention_norm.weight.len() * self.up.bias.len()];
        self.up.apply(rows, &mut wide, parts);
        gelu(&mut wide);
        self.down.apply(&wide, &mut added, parts);
        self.down_norm.add_and_normalise(rows, &added);
    }
}

fn load_layer_norm(
    weights: &Weights<'_>,
    name: &str,
    config: &BertConfig,
) -> Result<LayerNorm, String> {
    let get = |part: &str| weights.read_tensor(&format!("{name}.{part}"), &[config.hidden_size]);
    Ok(LayerNorm {
        weight: get("weight")?,
        bias: get("bias")?,
        epsilon: config.layer_norm_eps,
    })
}

/// A BERT encoder with its weights.
pub struct Bert {
    config: BertConfig,
    words: Vec<f32>,
    positions: Vec<f32>,
    types: Vec<f32>,
    norm: LayerNorm,
    layers: Vec<EncoderLayer>,
}

impl Bert {
    /// Reads the tensors, which are named as in Hugging Face's `BertModel` with `prefix` in front.
    pub fn load(weights: &Weights<'_>, prefix: &str, config: BertConfig) -> Result<Self, String> {
        let table = |name: &str, length: usize| {
            weights.read_tensor(
                &format!("{prefix}embeddings.{name}.weight"),
                &[length, config.hidden_size],
            )
        };
        // Packing one layer takes one core a few milliseconds, so the layers
        // are packed in parallel.
        let layers = (0..config.num_hidden_layers).into_par_iter().map(|number| {
            EncoderLayer::load(weights, &format!("{prefix}encoder.layer.{number}"), &config)
        });
        Ok(Self {
            words: table("word_embeddings", config.vocab_size)?,
            positions: table("position_embeddings", config.max_position_embeddings)?,
            types: table("token_type_embeddings", config.type_vocab_size)?,
            norm: load_layer_norm(weights, &format!("{prefix}embeddings.LayerNorm"), &config)?,
            layers: layers.collect::<Result<_, _>>()?,
            config,
        })
    }

    /// Runs the model over all texts and returns `of(index, vectors)` for each, in the order of
    /// `texts`. Short texts share a pass, and passes run in parallel.
    pub fn map_encoded<T: Send>(
        &self,
        texts: &[Tokens<'_>],
        of: impl Fn(usize, &[f32]) -> T + Sync,
    ) -> Result<Vec<T>, String> {
        let pass = |places: Vec<usize>| {
            let own: Vec<_> = places.iter().map(|place| texts[*place]).collect();
            let vectors = self.forward(&own)?;
            let mut rest = &vectors[..];
            let mut next = |place: usize| {
                let (own, others) = rest.split_at(texts[place].ids.len() * self.config.hidden_size);
                rest = others;
                (place, of(place, own))
            };
            Ok(places.into_iter().map(&mut next).collect::<Vec<_>>())
        };
        let found: Vec<_> = group_into_batches(texts)
            .into_par_iter()
            .map(pass)
            .collect::<Result<_, String>>()?;
        let mut found: Vec<_> = found.into_iter().flatten().collect();
        found.sort_by_key(|(place, _)| *place);
        Ok(found.into_iter().map(|(_, made)| made).collect())
    }

    /// Returns the vectors of all tokens, text after text. A text's vectors are bit-identical,
    /// regardless of the other texts in the batch and of the number of threads.
    fn forward(&self, texts: &[Tokens<'_>]) -> Result<Vec<f32>, String> {
        let hidden = self.config.hidden_size;
        let mut rows = self.input_embeddings(texts)?;
        let (count, threads) = (rows.len() / hidden, rayon::current_num_threads());
        let turns = threads * count.div_ceil(threads * ROWS_PER_BLOCK_MAX).max(1);
        let (block, parts) = match count < threads * ROWS_PER_THREAD_MIN {
            true => (count.max(1), threads),
            false => (count.div_ceil(turns).next_multiple_of(TILE_ROWS), 1),
        };
        for layer in &self.layers {
            let mut qkv = vec![0.0; 3 * rows.len()];
            let blocks = rows
                .par_chunks(block * hidden)
                .zip(qkv.par_chunks_mut(3 * block * hidden));
            blocks.for_each(|(rows, qkv)| layer.qkv.apply(rows, qkv, parts));
            let attended = self.attention(texts, &qkv);
            let blocks = rows
                .par_chunks_mut(block * hidden)
                .zip(attended.par_chunks(block * hidden));
            blocks.for_each(|(rows, attended)| layer.apply_after_attention(rows, attended, parts));
        }
        Ok(rows)
    }

    fn input_embeddings(&self, texts: &[Tokens<'_>]) -> Result<Vec<f32>, String> {
        let hidden = self.config.hidden_size;
        let mut rows = Vec::with_capacity(texts.iter().map(|text| text.ids.len() * hidden).sum());
        for text in texts {
            if text.ids.len() > self.config.max_position_embeddings
                || text.ids.len() != text.types.len()
            {
                return Err(format!(
                    "a text has {} tokens and {} types; the model takes {}",
                    text.ids.len(),
                    text.types.len(),
                    self.config.max_position_embeddings
                ));
            }
            for ((id, kind), position) in text
                .ids
                .iter()
                .zip(text.types)
                .zip(self.positions.chunks_exact(hidden))
            {
                let entries = |table: &'_ [f32], place: u32| {
                    Some(place as usize * hidden).filter(|from| *from < table.len())
                };
                let word = entries(&self.words, *id)
                    .ok_or_else(|| format!("token {id} is not in the model's vocabulary"))?;
                let kind = entries(&self.types, *kind)
                    .ok_or_else(|| format!("the model has no token type {kind}"))?;
                let begin = rows.len();
                rows.extend(
                    self.words[word..][..hidden]
                        .iter()
                        .zip(&self.types[kind..][..hidden])
                        .zip(position)
                        .map(|((w, t), p)| w + t + p),
                );
                self.norm.normalise(&mut rows[begin..]);
            }
        }
        Ok(rows)
    }

    /// Computes scaled dot-product attention (Vaswani et al., 2017) within each text. A row of
    /// `qkv` holds a token's query, key and value.
    fn attention(&self, texts: &[Tokens<'_>], qkv: &[f32]) -> Vec<f32> {
        let (hidden, heads) = (self.config.hidden_size, self.config.num_attention_heads);
        let (stride, size) = (3 * hidden, hidden / heads);
        let mut begin = 0;
        let of_heads = texts.iter().flat_map(|text| {
            let rows = begin..begin + text.ids.len();
            begin = rows.end;
            (0..heads).map(move |head| (rows.clone(), head * size))
        });
        let of_heads: Vec<_> = of_heads.collect();
        let of_head = |(rows, first): &(std::ops::Range<usize>, usize)| {
            let (qkv, count) = (&qkv[rows.start * stride..rows.end * stride], rows.len());
            let keys = PackedMatrix::new(size, count, |entry, row| {
                qkv[row * stride + hidden + first + entry]
            });
            let values = PackedMatrix::new(count, size, |row, entry| {
                qkv[row * stride + 2 * hidden + first + entry]
            });
            let mut out = vec![0.0; count * size];
            let mut scores = vec![0.0; count.min(ROWS_PER_BLOCK_MAX) * count];
            for (place, out) in out.chunks_mut(ROWS_PER_BLOCK_MAX * size).enumerate() {
                let scores = &mut scores[..out.len() / size * count];
                keys.product(
                    &qkv[place * ROWS_PER_BLOCK_MAX * stride + first..],
                    stride,
                    None,
                    scores,
                );
                softmax(scores, count, 1.0 / (size as f32).sqrt());
                values.product(scores, count, None, out);
            }
            out
        };
        let found: Vec<_> = of_heads
            .par_iter()
            .with_min_len(heads.div_ceil(4))
            .map(of_head)
            .collect();
        let mut all = vec![0.0; qkv.len() / 3];
        for ((rows, first), found) in of_heads.into_iter().zip(found) {
            for (all, found) in all[rows.start * hidden..rows.end * hidden]
                .chunks_exact_mut(hidden)
                .zip(found.chunks_exact(size))
            {
                all[first..first + size].copy_from_slice(found);
            }
        }
        all
    }
}

/// Groups the texts into batches, one per forward pass. The longest texts come first, so that no
/// thread starts a long text when the others are done.
fn group_into_batches(texts: &[Tokens<'_>]) -> Vec<Vec<usize>> {
    let mut order: Vec<_> = (0..texts.len()).collect();
    order.sort_by_key(|place| std::cmp::Reverse(texts[*place].ids.len()));
    let (mut passes, mut room): (Vec<Vec<usize>>, usize) = (Vec::new(), 0);
    for place in order {
        let tokens = texts[place].ids.len();
        match passes.last_mut() {
            Some(pass) if tokens <= room => pass.push(place),
            _ => {
                passes.push(vec![place]);
                room = TOKENS_PER_FORWARD_PASS;
            }
        }
        room = room.saturating_sub(tokens);
    }
    passes
}
