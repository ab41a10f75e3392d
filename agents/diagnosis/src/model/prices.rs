//! Prices of models. All sums are in micro-dollars: a price in US dollars per million tokens is the
//! same number in micro-dollars per token.

use picket_core::opinion::{ModelRequest, Usage};

/// The price of a model, in US dollars per million tokens.
#[derive(Copy, Clone, Debug, PartialEq)]
pub struct Price {
    /// Price of the tokens that the model reads.
    pub input: f64,
    /// Price of the tokens that it writes.
    pub output: f64,
}

/// List prices of the providers in 2025, from their public price pages. The first entry that the
/// model's name starts with is used. Configured prices take precedence.
const LIST_PRICES: &[(&str, Price)] = &[
    (
        "claude-3-haiku",
        Price {
            input: 0.25,
            output: 1.25,
        },
    ),
    (
        "claude-3-5-haiku",
        Price {
            input: 0.8,
            output: 4.0,
        },
    ),
    (
        "claude-haiku-4",
        Price {
            input: 1.0,
            output: 5.0,
        },
    ),
    (
        "claude-3-5-sonnet",
        Price {
            input: 3.0,
            output: 15.0,
        },
    ),
    (
        "claude-3-7-sonnet",
        Price {
            input: 3.0,
            output: 15.0,
        },
    ),
    (
        "claude-sonnet-4",
        Price {
            input: 3.0,
            output: 15.0,
        },
    ),
    (
        "claude-opus-4-5",
        Price {
            input: 5.0,
            output: 25.0,
        },
    ),
    (
        "claude-opus-4",
        Price {
            input: 15.0,
            output: 75.0,
        },
    ),
    (
        "gpt-5-nano",
        Price {
            input: 0.05,
            output: 0.4,
        },
    ),
    (
        "gpt-5-mini",
        Price {
            input: 0.25,
            output: 2.0,
        },
    ),
    (
        "gpt-5",
        Price {
            input: 1.25,
            output: 10.0,
        },
    ),
    (
        "o4-mini",
        Price {
            input: 1.1,
            output: 4.4,
        },
    ),
    (
        "o3-mini",
        Price {
            input: 1.1,
            output: 4.4,
        },
    ),
    (
        "o3",
        Price {
            input: 2.0,
            output: 8.0,
        },
    ),
    (
        "gpt-4o-mini",
        Price {
            input: 0.15,
            output: 0.6,
        },
    ),
    (
        "gpt-4o",
        Price {
            input: 2.5,
            output: 10.0,
        },
    ),
    (
        "gpt-4.1-mini",
        Price {
            input: 0.4,
            output: 1.6,
        },
    ),
    (
        "gpt-4.1",
        Price {
            input: 2.0,
            output: 8.0,
        },
    ),
];

/// Price assumed for an unknown model. It is the highest list price, so that the spending limits
/// are not exceeded.
const FALLBACK_PRICE: Price = Price {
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
pub fn price_of<'a>(model: &str, configured: impl IntoIterator<Item = (&'a str, Price)>) -> Price {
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

impl Price {
    /// Returns the cost of a call in micro-dollars, rounded up.
    #[must_use]
    pub fn micro_usd(self, usage: Usage) -> u64 {
        (self.input * usage.input_tokens as f64 + self.output * usage.output_tokens as f64).ceil()
            as u64
    }

    /// Returns the most tokens that a request can use.
    #[must_use]
    pub(super) fn max_usage(self, request: &ModelRequest) -> Usage {
        let bytes =
            request.instructions.len() + request.data.len() + request.schema.to_string().len();
        Usage {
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
        let local = Price {
            input: 0.0,
            output: 0.0,
        };
        let own = Price {
            input: 1.0,
            output: 2.0,
        };
        let table = [("qwen*", local), ("qwen3:235b", own), ("gpt-4o", own)];
        assert_eq!(price_of("qwen3:8b", table), local);
        assert_eq!(price_of("qwen3:235b", table), own);
        assert_eq!(price_of("gpt-4o", table), own);
        assert_eq!(
            price_of("gpt-4o-2024-08-06", table),
            Price {
                input: 2.5,
                output: 10.0
            }
        );
        assert_eq!(
            price_of("gpt-4o-mini-2024-07-18", []),
            Price {
                input: 0.15,
                output: 0.6
            }
        );
        assert_eq!(price_of("nobody-knows", table), FALLBACK_PRICE);
        let usage = Usage {
            input_tokens: 1000,
            output_tokens: 100,
        };
        assert_eq!(
            Price {
                input: 2.5,
                output: 10.0
            }
            .micro_usd(usage),
            3500
        );
        assert_eq!(
            Price {
                input: 0.0001,
                output: 0.0
            }
            .micro_usd(Usage {
                input_tokens: 1,
                output_tokens: 0
            }),
            1
        );
    }
}
