//! Matrix products for matrices that are used many times. [`PackedMatrix`] stores the entries once
//! in the order in which the processor reads them.
//!
//! The layout and the register tiles follow Goto and van de Geijn, 2008, "Anatomy of
//! High-Performance Matrix Multiplication". The program picks the widest SIMD instructions of the
//! machine that it runs on, not of the one that built it.

use pulp::{Arch, Simd, WithSimd};
use rayon::prelude::*;
use std::ops::Range;

/// Rows of a tile. Each row needs two registers for its sums; six rows make the best use of
/// AVX2's sixteen registers.
pub const TILE_ROWS: usize = 6;
/// The number of input rows multiplied at a time, chosen so that they stay in the L2 cache.
const BLOCK_ROWS: usize = 16 * TILE_ROWS;

/// A matrix with `inner` rows, stored in panels of a few columns each. A product reads each
/// panel from beginning to end.
pub struct PackedMatrix {
    inner: usize,
    columns: usize,
    /// Columns per panel. The last panel is filled up with zeros.
    width: usize,
    entries: Vec<f32>,
    /// Index of the first panel's first entry. It is aligned to a cache line, so that no register
    /// is loaded from two lines.
    begin: usize,
}

/// Bytes of a cache line on most processors.
const CACHE_LINE_BYTES: usize = 64;

impl PackedMatrix {
    /// Packs a matrix; `at(row, column)` returns its entries.
    pub fn new(inner: usize, columns: usize, at: impl Fn(usize, usize) -> f32) -> Self {
        let width = Arch::new().dispatch(PanelWidth);
        let length = inner * columns.next_multiple_of(width);
        let mut entries = vec![0.0; length + CACHE_LINE_BYTES / size_of::<f32>()];
        let begin = entries
            .as_ptr()
            .align_offset(CACHE_LINE_BYTES)
            .min(CACHE_LINE_BYTES / size_of::<f32>());
        for (panel, first) in entries[begin..][..length]
            .chunks_exact_mut((inner * width).max(1))
            .zip((0..columns).step_by(width))
        {
            for column in 0..width.min(columns - first) {
                let down = panel.iter_mut().skip(column).step_by(width);
                down.zip(0..inner)
                    .for_each(|(entry, row)| *entry = at(row, first + column));
            }
        }
        Self {
            inner,
            columns,
            width,
            entries,
            begin,
        }
    }

    /// Writes `x` times the matrix, plus `bias` in each row, to `out`. Rows of `x` begin every
    /// `stride` entries; rows of `out` follow each other without gaps.
    pub fn product(&self, x: &[f32], stride: usize, bias: Option<&[f32]>, out: &mut [f32]) {
        self.product_of_columns(x, stride, bias, 0..self.columns, out);
    }

    /// Same as [`Self::product`], but divides the columns among `parts` threads. This is faster for
    /// few rows, where most of the time goes into reading the matrix.
    pub fn product_in_parallel(
        &self,
        x: &[f32],
        bias: Option<&[f32]>,
        out: &mut [f32],
        parts: usize,
    ) {
        let each = self.columns.div_ceil(self.width).div_ceil(parts.max(1)) * self.width;
        if each >= self.columns {
            return self.product(x, self.inner, bias, out);
        }
        let firsts: Vec<_> = (0..self.columns).step_by(each).collect();
        let part = |first: &usize| {
            let columns = *first..self.columns.min(first + each);
            let mut part = vec![0.0; x.len() / self.inner * columns.len()];
            self.product_of_columns(x, self.inner, bias, columns.clone(), &mut part);
            (columns, part)
        };
        let parts: Vec<_> = firsts.par_iter().map(part).collect();
        for (columns, part) in parts {
            for (out, part) in out
                .chunks_exact_mut(self.columns)
                .zip(part.chunks_exact(columns.len()))
            {
                out[columns.clone()].copy_from_slice(part);
            }
        }
    }

    fn product_of_columns(
        &self,
        x: &[f32],
        stride: usize,
        bias: Option<&[f32]>,
        columns: Range<usize>,
        out: &mut [f32],
    ) {
        Arch::new().dispatch(ProductKernel {
            matrix: self,
            x,
            stride,
            bias,
            columns,
            out,
        });
    }
}

/// Computes the number of columns per panel, which fills two of the processor's widest SIMD
/// registers.
struct PanelWidth;

impl WithSimd for PanelWidth {
    type Output = usize;

    #[inline(always)]
    fn with_simd<S: Simd>(self, _: S) -> usize {
        2 * S::F32_LANES
    }
}

struct ProductKernel<'a> {
    matrix: &'a PackedMatrix,
    x: &'a [f32],
    stride: usize,
    bias: Option<&'a [f32]>,
    /// The columns to compute. The start must be a multiple of the columns per panel.
    columns: Range<usize>,
    out: &'a mut [f32],
}

impl WithSimd for ProductKernel<'_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        let PackedMatrix {
            inner,
            width,
            begin,
            ref entries,
            ..
        } = *self.matrix;
        let wide = self.columns.len();
        let panels = &entries[begin + self.columns.start * inner..];
        for (block, out) in self.out.chunks_mut(BLOCK_ROWS * wide).enumerate() {
            let x = &self.x[block * BLOCK_ROWS * self.stride..];
            for (panel, first) in panels
                .chunks_exact(inner * width)
                .zip((0..wide).step_by(width))
            {
                let (panel, _) = S::as_simd_f32s(panel);
                let mut bias = [0.0; 64];
                let columns = first..wide.min(first + width);
                if let Some(all) = self.bias {
                    bias[..columns.len()]
                        .copy_from_slice(&all[self.columns.start..][columns.clone()]);
                }
                let (bias, _) = S::as_simd_f32s(&bias);
                let start = [bias[0], bias[1]];
                for (place, out) in out.chunks_mut(TILE_ROWS * wide).enumerate() {
                    let tile = Tile {
                        x: &x[place * TILE_ROWS * self.stride..],
                        stride: self.stride,
                        inner,
                        start,
                        wide,
                        columns: columns.clone(),
                    };
                    match out.len() / wide {
                        1 => tile.multiply_with_panel::<1>(simd, panel, out),
                        2 => tile.multiply_with_panel::<2>(simd, panel, out),
                        3 => tile.multiply_with_panel::<3>(simd, panel, out),
                        4 => tile.multiply_with_panel::<4>(simd, panel, out),
                        5 => tile.multiply_with_panel::<5>(simd, panel, out),
                        _ => tile.multiply_with_panel::<TILE_ROWS>(simd, panel, out),
                    }
                }
            }
        }
    }
}

/// The inputs for computing one tile, a small block of the product that fits in registers.
struct Tile<'a, S: Simd> {
    x: &'a [f32],
    stride: usize,
    inner: usize,
    start: [S::f32s; 2],
    wide: usize,
    columns: Range<usize>,
}

impl<S: Simd> Tile<'_, S> {
    #[inline(always)]
    fn multiply_with_panel<const ROWS: usize>(&self, simd: S, panel: &[S::f32s], out: &mut [f32]) {
        let x: [&[f32]; ROWS] =
            std::array::from_fn(|row| &self.x[row * self.stride..][..self.inner]);
        let mut sums = [self.start; ROWS];
        for (place, [left, right]) in (0..self.inner).zip(panel.as_chunks::<2>().0) {
            for row in 0..ROWS {
                let x = simd.splat_f32s(x[row][place]);
                sums[row][0] = simd.mul_add_f32s(x, *left, sums[row][0]);
                sums[row][1] = simd.mul_add_f32s(x, *right, sums[row][1]);
            }
        }
        for (out, sums) in out.chunks_exact_mut(self.wide).zip(sums) {
            let (whole, rest) = S::as_mut_simd_f32s(&mut out[self.columns.clone()]);
            whole.iter_mut().zip(sums).for_each(|(out, sum)| *out = sum);
            if !rest.is_empty() {
                simd.partial_store_f32s(rest, sums[whole.len()]);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_entries(count: usize, seed: usize) -> Vec<f32> {
        (0..count)
            .map(|n| ((n * 37 + seed * 11) % 101) as f32 / 50.0 - 1.0)
            .collect()
    }

    #[test]
    fn product_matches_naive_implementation() {
        for (rows, inner, columns) in [
            (1, 1, 1),
            (5, 7, 3),
            (6, 32, 16),
            (13, 33, 100),
            (200, 40, 65),
        ] {
            let stride = inner + 3;
            let (x, y, bias) = (
                sample_entries(rows * stride, 1),
                sample_entries(inner * columns, 2),
                sample_entries(columns, 3),
            );
            let packed = PackedMatrix::new(inner, columns, |row, column| y[row * columns + column]);
            let (mut out, mut bare) = (
                vec![f32::NAN; rows * columns],
                vec![f32::NAN; rows * columns],
            );
            packed.product(&x, stride, Some(&bias), &mut out);
            packed.product(&x, stride, None, &mut bare);
            for (row, column) in
                (0..rows).flat_map(|row| (0..columns).map(move |column| (row, column)))
            {
                let exact: f32 = (0..inner)
                    .map(|i| x[row * stride + i] * y[i * columns + column])
                    .sum();
                let found = (bare[row * columns + column], out[row * columns + column]);
                assert!(
                    (found.0 - exact).abs() < 1e-4 && (found.1 - exact - bias[column]).abs() < 1e-4,
                    "{found:?} against {exact}"
                );
            }
            let close: Vec<f32> = x
                .chunks(stride)
                .flat_map(|row| &row[..inner])
                .copied()
                .collect();
            for parts in [1, 2, 3, 99] {
                let mut divided = vec![f32::NAN; rows * columns];
                packed.product_in_parallel(&close, Some(&bias), &mut divided, parts);
                assert_eq!(
                    divided, out,
                    "the product on {parts} threads must be bit-identical"
                );
            }
        }
    }
}
