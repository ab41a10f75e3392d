//! Runs BERT models on the CPU with candle: one turns texts into vectors, another reranks passages.

mod bert;
mod cached;
mod cross_encoder;
mod embedder;
pub mod model;
mod network;
mod token_count;
mod word_rater;

pub use cached::CachedEmbedder;
pub use cross_encoder::CrossEncoder;
pub use embedder::BertEmbedder;
pub use token_count::TokenCounter;
pub use word_rater::WordRater;
