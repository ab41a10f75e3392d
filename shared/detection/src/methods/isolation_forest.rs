//! Isolation Forest: unusual points are cut off from the rest by few random cuts.
//!
//! F. T. Liu, K. M. Ting, Z.-H. Zhou, "Isolation Forest", ICDM 2008: 100 trees on subsamples of
//! 256; score `2^(-E[h(x)] / c(n))`. Trees are flat arrays; the randomness is a seeded ChaCha
//! stream, so that the same rows and seed give the same forest.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};

/// Number of trees in a forest.
pub const TREE_COUNT: usize = 100;
/// Number of training rows that are sampled for each tree.
pub const ROWS_PER_TREE: usize = 256;

/// A node of a tree: either a split on one feature, or a leaf. A leaf leads to itself, so that a
/// search needs no branch to stop there.
#[derive(Copy, Clone, Debug, Default)]
struct TreeNode {
    /// Index of the feature that the node splits on. For a leaf, the number of features.
    feature: u32,
    /// The threshold of the split. For a leaf, the estimated path length of its rows.
    value: f32,
    /// Index of the left child; the right one follows it.
    left: u32,
}

/// Training data.
struct TrainingRows {
    /// Values in row-major order.
    flat: Vec<f32>,
    features: usize,
    /// Average path length by number of rows, precomputed to avoid a logarithm per leaf.
    paths: Vec<f32>,
}

impl TrainingRows {
    fn value(&self, row: u32, feature: usize) -> f32 {
        self.flat[row as usize * self.features + feature]
    }

    /// Picks a random feature and a threshold between its minimum and maximum in these rows.
    /// Returns `None` if all rows are equal.
    fn random_split(&self, rows: &[u32], rng: &mut ChaCha8Rng) -> Option<(usize, f32)> {
        // Only features that still vary can be split: start at a random one and take the first that
        // does.
        let start = random_below(rng, self.features);
        let (feature, low, high) = (0..self.features)
            .map(|k| (start + k) % self.features)
            .find_map(|feature| {
                let (mut low, mut high) = (f32::INFINITY, f32::NEG_INFINITY);
                for row in rows {
                    let value = self.value(*row, feature);
                    // Faster than `min` and `max`, which handle NaN. There is no NaN here.
                    low = if value < low { value } else { low };
                    high = if value > high { value } else { high };
                }
                (low < high).then_some((feature, low, high))
            })?;
        Some((feature, low + (high - low) * random_fraction(rng)))
    }

    /// Moves the rows at or below the split threshold to the front and returns their number.
    /// Swapping every row is cheaper than a branch that is mispredicted half of the time.
    fn partition(&self, rows: &mut [u32], feature: usize, cut: f32) -> usize {
        let mut split = 0;
        for i in 0..rows.len() {
            let row = rows[i];
            rows.swap(i, split);
            split += usize::from(self.value(row, feature) <= cut);
        }
        split
    }
}

#[derive(Clone, Debug)]
pub struct IsolationForest {
    nodes: Vec<TreeNode>,
    roots: Vec<u32>,
    height: u32,
    normal_path: f32,
    features: usize,
}

/// Average path length of an unsuccessful search in a binary search tree of `n` (Liu et al., eq.
/// 1).
fn average_path_length(n: usize) -> f32 {
    match n {
        0 | 1 => 0.0,
        2 => 1.0,
        _ => {
            let n = n as f64;
            (2.0 * ((n - 1.0).ln() + std::f64::consts::EULER_GAMMA) - 2.0 * (n - 1.0) / n) as f32
        }
    }
}

/// Returns a uniform number below `bound` by multiply and shift. The bias is below 2^-32 × bound.
fn random_below(rng: &mut ChaCha8Rng, bound: usize) -> usize {
    ((u64::from(rng.next_u32()) * bound as u64) >> 32) as usize
}

fn random_fraction(rng: &mut ChaCha8Rng) -> f32 {
    (rng.next_u32() >> 8) as f32 / (1u32 << 24) as f32
}

const fn finite_or_zero(value: f32) -> f32 {
    if value.is_finite() { value } else { 0.0 }
}

impl IsolationForest {
    /// Fits a forest, treating non-finite values as 0. Returns `None` if there are fewer than two
    /// rows, or if the rows are empty or differ in length.
    #[must_use]
    pub fn fit<R: AsRef<[f32]>>(rows: &[R], seed: u64) -> Option<Self> {
        let features = rows.first()?.as_ref().len();
        if rows.len() < 2 || features == 0 || rows.iter().any(|r| r.as_ref().len() != features) {
            return None;
        }
        let flat: Vec<f32> = rows
            .iter()
            .flat_map(|row| row.as_ref().iter().copied().map(finite_or_zero))
            .collect();
        let sample = ROWS_PER_TREE.min(rows.len());
        let height = (sample as f32).log2().ceil() as u32;
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        // A tree with `sample` leaves has `sample - 1` inner nodes.
        let nodes = Vec::with_capacity(TREE_COUNT * 2 * sample);
        let mut forest = Self {
            nodes,
            roots: Vec::with_capacity(TREE_COUNT),
            height,
            normal_path: average_path_length(sample),
            features,
        };
        let rows_of = TrainingRows {
            flat,
            features,
            paths: (0..=sample).map(average_path_length).collect(),
        };
        let mut sampled = vec![0; sample];
        let mut order: Vec<u32> = (0..rows.len() as u32).collect();
        for _ in 0..TREE_COUNT {
            // The first `sample` places of a Fisher-Yates shuffle are a sample without replacement.
            for i in 0..sample {
                let j = i + random_below(&mut rng, order.len() - i);
                order.swap(i, j);
            }
            let root = forest.nodes.len() as u32;
            forest.nodes.push(TreeNode::default());
            forest.roots.push(root);
            sampled.copy_from_slice(&order[..sample]);
            forest.grow_subtree(root, &mut sampled, &rows_of, 0, &mut rng);
        }
        Some(forest)
    }

    /// Depth is bounded by log2 of the subsample, so the recursion is too.
    fn grow_subtree(
        &mut self,
        at: u32,
        rows: &mut [u32],
        data: &TrainingRows,
        depth: u32,
        rng: &mut ChaCha8Rng,
    ) {
        let cut = if depth == self.height || rows.len() <= 1 {
            None
        } else {
            data.random_split(rows, rng)
        };
        let Some((feature, cut)) = cut else {
            self.nodes[at as usize] = TreeNode {
                feature: self.features as u32,
                value: depth as f32 + data.paths[rows.len()],
                left: at,
            };
            return;
        };
        let split = data.partition(rows, feature, cut);
        let left = self.nodes.len() as u32;
        self.nodes.extend([TreeNode::default(); 2]);
        self.nodes[at as usize] = TreeNode {
            feature: feature as u32,
            value: cut,
            left,
        };
        let (lower, upper) = rows.split_at_mut(split);
        self.grow_subtree(left, lower, data, depth + 1, rng);
        self.grow_subtree(left + 1, upper, data, depth + 1, rng);
    }

    /// Returns the anomaly score of a row: close to 1 for an outlier, and 0.5 or less for a normal
    /// row. A row of the wrong length scores 0.
    #[must_use]
    pub fn score(&self, row: &[f32]) -> f32 {
        if row.len() != self.features || self.normal_path <= 0.0 {
            return 0.0;
        }
        let finite = row.iter().copied().map(finite_or_zero);
        let row: Vec<f32> = finite.chain([f32::NEG_INFINITY]).collect();
        // A forest is rarely in the cache. Descending all trees together lets their loads overlap.
        let mut places = self.roots.clone();
        for _ in 0..self.height {
            for place in &mut places {
                let node = self.nodes[*place as usize];
                *place = node.left + u32::from(row[node.feature as usize] > node.value);
            }
        }
        let leaves = places.iter().map(|place| self.nodes[*place as usize]);
        let total: f32 = leaves.map(|leaf| leaf.value).sum();
        (-(total / self.roots.len() as f32) / self.normal_path).exp2()
    }

    /// Returns the anomaly score that the fraction `contamination` of these rows exceeds.
    #[must_use]
    pub fn score_threshold<R: AsRef<[f32]>>(&self, rows: &[R], contamination: f64) -> f32 {
        let mut scores: Vec<f64> = rows
            .iter()
            .map(|r| f64::from(self.score(r.as_ref())))
            .collect();
        crate::methods::baseline::quantile(&mut scores, 1.0 - contamination.clamp(0.0, 0.5))
            .unwrap_or(1.0) as f32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gaussian(rng: &mut ChaCha8Rng) -> f32 {
        (0..12).map(|_| random_fraction(rng)).sum::<f32>() - 6.0
    }

    fn gaussian_rows(n: usize, seed: u64) -> Vec<[f32; 4]> {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        (0..n)
            .map(|_| std::array::from_fn(|_| gaussian(&mut rng)))
            .collect()
    }

    #[test]
    fn outliers_rank_first_and_the_same_seed_gives_the_same_forest() {
        let mut rows = gaussian_rows(500, 1);
        for i in 0..10 {
            rows[i * 50] = [6.0, -6.0, 6.0, 5.0 + i as f32];
        }
        let forest = IsolationForest::fit(&rows, 7).unwrap();
        let mut ranked: Vec<_> = rows
            .iter()
            .enumerate()
            .map(|(i, r)| (forest.score(r), i))
            .collect();
        ranked.sort_by(|a, b| b.0.total_cmp(&a.0));
        assert!(
            ranked[..10]
                .iter()
                .all(|(score, i)| i % 50 == 0 && *score > 0.6),
            "{:?}",
            &ranked[..12]
        );
        assert!(ranked.iter().all(|(score, _)| (0.0..=1.0).contains(score)));
        let again = IsolationForest::fit(&rows, 7).unwrap();
        assert!(rows.iter().all(|r| forest.score(r) == again.score(r)));
        let other = IsolationForest::fit(&rows, 8).unwrap();
        assert!(rows.iter().any(|r| forest.score(r) != other.score(r)));
    }

    #[test]
    fn flagged_share_matches_contamination_setting() {
        let rows = gaussian_rows(2_000, 3);
        let forest = IsolationForest::fit(&rows, 5).unwrap();
        let threshold = forest.score_threshold(&rows, 0.05);
        let share = |rows: &[[f32; 4]]| {
            rows.iter()
                .filter(|r| forest.score(*r) >= threshold)
                .count() as f64
                / rows.len() as f64
        };
        assert!((share(&rows) - 0.05).abs() < 0.01, "{}", share(&rows));
        let unseen = share(&gaussian_rows(2_000, 4));
        assert!((0.02..0.09).contains(&unseen), "{unseen}");
    }

    #[test]
    fn handles_invalid_rows() {
        assert!(IsolationForest::fit::<[f32; 2]>(&[], 1).is_none());
        assert!(IsolationForest::fit(&[vec![1.0], vec![1.0, 2.0]], 1).is_none());
        let same = IsolationForest::fit(&[[1.0_f32, 2.0]; 40], 1).unwrap();
        assert!(same.score(&[1.0, 2.0]) <= 0.5 + 1e-6);
        let odd =
            IsolationForest::fit(&[[f32::NAN, 1.0], [f32::INFINITY, 2.0], [0.0, 3.0]], 1).unwrap();
        assert!(odd.score(&[f32::NAN, f32::NEG_INFINITY]).is_finite());
        assert_eq!(odd.score(&[1.0]), 0.0);
    }
}
