//! Prices of models. All sums are in micro-dollars: a price in US dollars per million tokens is the
//! same number in micro-dollars per token.

use picket_core::opinion::{ModelRequest, TokenUsage};

/// The price of a model, in US dollars per million tokens.
#[derive(Copy, Clone, Debug, PartialEq)]
pub struct ModelPrice {
    /// US dollars per million input tokens.
    pub input: f64,
    /// US dollars per million output tokens.
    pub output: f64,
}

/// List prices of the providers in 2025, from their public price pages. The first entry that the
/// model's name starts with is used. Configured prices take precedence.
const LIST_PRICES: &[(&str, ModelPrice)] = &[
    (
        "claude-3-haiku",
        ModelPrice {
            input: 0.25,
            output: 1.25,
        },
    ),
    (
        "claude-3-5-haiku",
        ModelPrice {
            input: 0.8,
            output: 4.0,
        },
    ),
    (
        "claude-haiku-4",
        ModelPrice {
            input: 1.0,
            output: 5.0,
        },
    ),
    (
        "claude-3-5-sonnet",
        ModelPrice {
            input: 3.0,
            output: 15.0,
        },
    ),
    (
        "claude-3-7-sonnet",
        ModelPrice {
            input: 3.0,
            output: 15.0,
        },
    ),
    (
        "claude-sonnet-4",
        ModelPrice {
            input: 3.0,
            output: 15.0,
        },
    ),
    (
        "claude-opus-4-5",
        ModelPrice {
            input: 5.0,
            output: 25.0,
        },
    ),
    (
        "claude-opus-4",
        ModelPrice {
            input: 15.0,
            output: 75.0,
        },
    ),
    (
        "gpt-5-nano",
        ModelPrice {
            input: 0.05,
            output: 0.4,
        },
    ),
    (
        "gpt-5-mini",
        ModelPrice {
            input: 0.25,
            output: 2.0,
        },
    ),
    (
        "gpt-5",
        ModelPrice {
            input: 1.25,
            output: 10.0,
        },
    ),
    (
        "o4-mini",
        ModelPrice {
            input: 1.1,
            output: 4.4,
        },
    ),
    (
        "o3-mini",
        ModelPrice {
            input: 1.1,
            output: 4.4,
        },
    ),
    (
        "o3",
        ModelPrice {
            input: 2.0,
            output: 8.0,
        },
    ),
    (
        "gpt-4o-mini",
        ModelPrice {
            input: 0.15,
            output: 0.6,
        },
    ),
    (
        "gpt-4o",
        ModelPrice {
            input: 2.5,
            output: 10.0,
        },
    ),
    (
        "gpt-4.1-mini",
        ModelPrice {
            input: 0.4,
            output: 1.6,
        },
    ),
    (
        "gpt-4.1",
        ModelPrice {
            input: 2.0,
            output: 8.0,
        },
    ),
];

/// Price assumed for an unknown model. It is the highest list price, so that the spending limits
/// are not exceeded.
const FALLBACK_PRICE: ModelPrice = ModelPrice {
    input: 15.0,
    output: 75.0,
};

/// Bytes per token, for estimating a request's cost. English prose averages more, but the request
/// is JSON with many numbers and names.
const BYTES_PER_TOKEN: u64 = 3;

/// Returns the price of a model: the configured one if there is one, else the one on the list.
/// `configured` contains names, or prefixes that end in `*`; an exact name wins over prefixes, and
/// a longer prefix over a shorter one.
#[must_use]
pub fn price_of<'a>(
    model: &str,
    configured: impl IntoIterator<Item = (&'a str, ModelPrice)>,
) -> ModelPrice {
    let fits = |name: &str| {
        name.strip_suffix('*')
            .map_or(model == name, |beginning| model.starts_with(beginning))
    };
    let set = configured
        .into_iter()
        .filter(|(name, _)| fits(name))
        .max_by_key(|(name, _)| (!name.ends_with('*'), name.len()));
    let listed = || {
        LIST_PRICES
            .iter()
            .find(|(beginning, _)| model.starts_with(beginning))
            .map(|(_, price)| *price)
    };
    set.map(|(_, price)| price)
        .or_else(listed)
        .unwrap_or(FALLBACK_PRICE)
}

impl ModelPrice {
    /// Returns the cost of a call in micro-dollars, rounded up.
    #[must_use]
    pub fn cost_micro_usd(self, usage: TokenUsage) -> u64 {
        (self.input * usage.input_tokens as f64 + self.output * usage.output_tokens as f64).ceil()
            as u64
    }

    /// Returns the most tokens that a request can use.
    #[must_use]
    pub(super) fn max_usage(self, request: &ModelRequest) -> TokenUsage {
        let bytes =
            request.instructions.len() + request.data.len() + request.schema.to_string().len();
        TokenUsage {
            input_tokens: bytes as u64 / BYTES_PER_TOKEN + 1,
            output_tokens: u64::from(request.output_tokens_max),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefers_configured_price_and_defaults_to_highest() {
        let local = ModelPrice {
            input: 0.0,
            output: 0.0,
        };
        let own = ModelPrice {
            input: 1.0,
            output: 2.0,
        };
        let table = [("qwen*", local), ("qwen3:235b", own), ("gpt-4o", own)];
        assert_eq!(price_of("qwen3:8b", table), local);
        assert_eq!(price_of("qwen3:235b", table), own);
        assert_eq!(price_of("gpt-4o", table), own);
        assert_eq!(
            price_of("gpt-4o-2024-08-06", table),
            ModelPrice {
                input: 2.5,
                output: 10.0
            }
        );
        assert_eq!(
            price_of("gpt-4o-mini-2024-07-18", []),
            ModelPrice {
                input: 0.15,
                output: 0.6
            }
        );
        assert_eq!(price_of("nobody-knows", table), FALLBACK_PRICE);
        let usage = TokenUsage {
            input_tokens: 1000,
            output_tokens: 100,
        };
        assert_eq!(
            ModelPrice {
                input: 2.5,
                output: 10.0
            }
            .cost_micro_usd(usage),
            3500
        );
        assert_eq!(
            ModelPrice {
                input: 0.0001,
                output: 0.0
            }
            .cost_micro_usd(TokenUsage {
                input_tokens: 1,
                output_tokens: 0
            }),
            1
        );
    }
}
