//! Stores the embedding vectors of a text's tokens compactly. Search ranks passages by comparing
//! them with those of the query.

/// Maximum number of tokens per text. [`TokenVectors::push`] ignores further ones. With 384 entries
/// per vector they take 100 KB.
pub const TOKENS_MAX: usize = 256;
/// The largest integer that an entry is scaled to.
const QUANTISED_MAX: f32 = 127.0;
/// Length of the header in bytes. It contains the number of tokens and the number of entries per
/// vector.
const HEADER_BYTES: usize = 8;

/// Unit vectors of a text's tokens, in the order of the text, each with the token's id in the
/// embedder's vocabulary.
///
/// An entry takes eight bits and is scaled to the largest entry of its vector. This needs a quarter
/// of the space of `f32`, and the error of a cosine is below 0.01 (checked by a test).
#[derive(Clone, Debug, PartialEq)]
pub struct TokenVectors {
    dimension: usize,
    tokens: Vec<u32>,
    /// Scale of each token's vector. The quantised vector multiplied by it has unit length.
    scales: Vec<f32>,
    entries: Vec<i8>,
}

impl TokenVectors {
    /// Creates an empty collection for vectors with `dimension` entries.
    #[must_use]
    pub const fn new(dimension: usize) -> Self {
        Self {
            dimension,
            tokens: Vec::new(),
            scales: Vec::new(),
            entries: Vec::new(),
        }
    }

    /// Adds a token. Only the direction of `vector` counts, not its length. The token is ignored if
    /// the vector has another dimension, no direction or an entry that is not finite, or if there
    /// are [`TOKENS_MAX`] tokens already.
    pub fn push(&mut self, token: u32, vector: &[f32]) {
        let largest = vector.iter().fold(0.0_f32, |most, x| most.max(x.abs()));
        let fits = vector.len() == self.dimension && self.len() < TOKENS_MAX;
        if !fits || largest <= 0.0 || !vector.iter().all(|x| x.is_finite()) {
            return;
        }
        let from = self.entries.len();
        self.entries.extend(
            vector
                .iter()
                .map(|x| (x / largest * QUANTISED_MAX).round() as i8),
        );
        let squares: i32 = self.entries[from..]
            .iter()
            .map(|x| i32::from(*x) * i32::from(*x))
            .sum();
        self.scales.push(1.0 / (squares as f32).sqrt());
        self.tokens.push(token);
    }

    /// Returns the tokens at `places`, in that order. Places beyond the end are ignored.
    #[must_use]
    pub fn select_tokens(&self, places: &[usize]) -> Self {
        let mut some = Self::new(self.dimension);
        for place in places.iter().copied().filter(|place| *place < self.len()) {
            some.tokens.push(self.tokens[place]);
            some.scales.push(self.scales[place]);
            some.entries
                .extend(&self.entries[place * self.dimension..(place + 1) * self.dimension]);
        }
        some
    }

    #[must_use]
    pub const fn len(&self) -> usize {
        self.tokens.len()
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.tokens.is_empty()
    }

    /// Returns the number of entries per vector.
    #[must_use]
    pub const fn dimension(&self) -> usize {
        self.dimension
    }

    /// Returns the ids of the tokens, in order.
    #[must_use]
    pub fn tokens(&self) -> &[u32] {
        &self.tokens
    }

    /// For each token, returns the cosine (-1..1) of the most similar token in `other`. Empty if
    /// `other` is empty or has another dimension.
    #[must_use]
    pub fn best_similarities_in(&self, other: &Self) -> Vec<f32> {
        if other.is_empty() || self.dimension != other.dimension || self.dimension == 0 {
            return Vec::new();
        }
        let mine = self.entries.chunks_exact(self.dimension).zip(&self.scales);
        mine.map(|(own, scale)| {
            let theirs = other
                .entries
                .chunks_exact(self.dimension)
                .zip(&other.scales);
            let nearest = theirs
                .map(|(entries, scale)| dot_product(own, entries) as f32 * scale)
                .fold(f32::NEG_INFINITY, f32::max);
            nearest * scale
        })
        .collect()
    }

    /// Serialises the tokens in little-endian order: the counts, then tokens, scales and entries.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes =
            Vec::with_capacity(HEADER_BYTES + self.len() * (HEADER_BYTES + self.dimension));
        // Both numbers are far below the maximum: a text has at most `TOKENS_MAX` tokens, and a
        // vector a few hundred entries.
        bytes.extend((self.len() as u32).to_le_bytes());
        bytes.extend((self.dimension as u32).to_le_bytes());
        bytes.extend(self.tokens.iter().flat_map(|t| t.to_le_bytes()));
        bytes.extend(self.scales.iter().flat_map(|s| s.to_le_bytes()));
        bytes.extend(self.entries.iter().flat_map(|e| e.to_le_bytes()));
        bytes
    }

    /// Reads the output of [`TokenVectors::to_bytes`]. `None` for any other input.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (words, _) = bytes.as_chunks::<4>();
        let length = u32::from_le_bytes(*words.first()?) as usize;
        let dimension = u32::from_le_bytes(*words.get(1)?) as usize;
        let whole = length
            .checked_mul(dimension.checked_add(HEADER_BYTES)?)?
            .checked_add(HEADER_BYTES)?;
        if bytes.len() != whole || length > TOKENS_MAX || dimension == 0 {
            return None;
        }
        let tokens = words[2..2 + length]
            .iter()
            .map(|w| u32::from_le_bytes(*w))
            .collect();
        let scales: Vec<f32> = words[2 + length..2 + 2 * length]
            .iter()
            .map(|w| f32::from_le_bytes(*w))
            .collect();
        let entries = bytes[HEADER_BYTES + HEADER_BYTES * length..]
            .iter()
            .map(|b| i8::from_le_bytes([*b]))
            .collect();
        scales
            .iter()
            .all(|s| s.is_finite() && *s > 0.0)
            .then_some(Self {
                dimension,
                tokens,
                scales,
                entries,
            })
    }
}

/// Returns the dot product. It cannot overflow: each of a few hundred products is at most 127². The
/// wrapping addition lets the compiler vectorise the loop in builds with overflow checks.
fn dot_product(a: &[i8], b: &[i8]) -> i32 {
    a.iter()
        .zip(b)
        .map(|(x, y)| i32::from(*x) * i32::from(*y))
        .fold(0, i32::wrapping_add)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn token_vectors_from(vectors: &[Vec<f32>]) -> TokenVectors {
        let mut all = TokenVectors::new(vectors.first().map_or(0, Vec::len));
        vectors
            .iter()
            .zip(0..)
            .for_each(|(vector, token)| all.push(token, vector));
        all
    }

    #[test]
    fn nearest_token_ignores_vector_length() {
        let (asked, told) = (
            token_vectors_from(&[vec![3.0, 0.0], vec![0.0, -0.5]]),
            token_vectors_from(&[vec![0.0, 9.0], vec![0.6, 0.8], vec![1e-3, 0.0]]),
        );
        let near = asked.best_similarities_in(&told);
        assert!(
            (near[0] - 1.0).abs() < 1e-2 && near[1].abs() < 1e-2,
            "{near:?}"
        );
        assert_eq!(
            asked.select_tokens(&[1, 9]).best_similarities_in(&told),
            near[1..]
        );
        assert!(
            asked.best_similarities_in(&TokenVectors::new(2)).is_empty()
                && asked
                    .best_similarities_in(&token_vectors_from(&[vec![1.0; 3]]))
                    .is_empty()
        );
    }

    #[test]
    fn push_ignores_invalid_and_excess_vectors() {
        let mut some = TokenVectors::new(2);
        for vector in [
            &[0.0, 0.0][..],
            &[f32::NAN, 1.0],
            &[f32::INFINITY, 1.0],
            &[1.0],
            &[1.0; 3],
        ] {
            some.push(7, vector);
        }
        assert!(some.is_empty());
        (0..2 * TOKENS_MAX as u32).for_each(|token| some.push(token, &[1.0, 2.0]));
        assert_eq!(some.len(), TOKENS_MAX);
    }

    #[test]
    fn rejects_malformed_bytes() {
        let bytes = token_vectors_from(&[vec![1.0, 2.0, 3.0], vec![3.0, 2.0, 1.0]]).to_bytes();
        assert!((0..bytes.len()).all(|end| TokenVectors::from_bytes(&bytes[..end]).is_none()));
        let longer = [&bytes[..], &[0]].concat();
        assert!(TokenVectors::from_bytes(&longer).is_none());
        assert!(TokenVectors::from_bytes(&[0xff; 64]).is_none());
    }

    proptest! {
        #[test]
        fn bytes_round_trip_and_cosines_stay_accurate(vectors in prop::collection::vec(prop::collection::vec(-1.0_f32..1.0, 48), 2..8)) {
            let all = token_vectors_from(&vectors);
            prop_assert_eq!(TokenVectors::from_bytes(&all.to_bytes()), Some(all));
            let (a, b) = (token_vectors_from(&vectors[..1]), token_vectors_from(&vectors[1..2]));
            let length = |v: &[f32]| v.iter().map(|x| x * x).sum::<f32>().sqrt();
            let exact: f32 = vectors[0].iter().zip(&vectors[1]).map(|(x, y)| x * y).sum::<f32>() / (length(&vectors[0]) * length(&vectors[1]));
            prop_assert!((a.best_similarities_in(&b)[0] - exact).abs() < 0.01, "{} against {exact}", a.best_similarities_in(&b)[0]);
        }
    }
}
