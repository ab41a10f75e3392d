//! An embedder that hashes words. It needs no model and knows nothing about meaning, so it is used
//! only in tests and in the conformance suite.

use crate::terms::split_into_terms;
use picket_core::ports::{Embedder, Embedding, PortResult};
use picket_core::token_vectors::TokenVectors;

/// Counts each term at one of [`HashEmbedder::DIMENSION`] positions, which its hash selects.
#[derive(Copy, Clone, Debug, Default)]
pub struct HashEmbedder;

impl HashEmbedder {
    pub const DIMENSION: usize = 256;
}

impl Embedder for HashEmbedder {
    fn embed_tokens(&self, texts: &[String]) -> PortResult<Vec<Embedding>> {
        Ok(texts.iter().map(|text| embed_one(text)).collect())
    }

    fn dimension(&self) -> usize {
        Self::DIMENSION
    }
}

fn embed_one(text: &str) -> Embedding {
    let mut whole = vec![0.0_f32; HashEmbedder::DIMENSION];
    let mut tokens = TokenVectors::new(HashEmbedder::DIMENSION);
    for term in split_into_terms(text) {
        let place = (fnv1a(term.as_bytes()) % HashEmbedder::DIMENSION as u64) as usize;
        whole[place] += 1.0;
        let mut one = vec![0.0_f32; HashEmbedder::DIMENSION];
        one[place] = 1.0;
        tokens.push(place as u32, &one);
    }
    let norm = whole.iter().map(|x| x * x).sum::<f32>().sqrt();
    if norm > 0.0 {
        whole.iter_mut().for_each(|x| *x /= norm);
    } else {
        // Even a text without terms needs a vector of length 1.
        whole[0] = 1.0;
    }
    Embedding { whole, tokens }
}

/// FNV-1a with 64 bits. Unlike the standard hasher, it gives the same result on every
/// machine and in every run.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn passes_embedder_conformance_tests() {
        crate::conformance::assert_embedder_conforms(&super::HashEmbedder);
    }
}
