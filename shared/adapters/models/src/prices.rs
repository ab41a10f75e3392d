//! What Picket knows about models by name. All sums are in micro-dollars: a price in US dollars per
//! million tokens is the same number in micro-dollars per token.

use picket_core::config::{ModelPrice, Models};
use picket_core::opinion::TokenUsage;
use serde_json::Value;

/// Name, list prices of input and output, and whether the model accepts a reasoning effort. Names
/// must match exactly, because a successor can cost several times as much.
const KNOWN_MODELS: &[(&str, f64, f64, bool)] = &[
    ("claude-3-haiku", 0.25, 1.25, false),
    ("claude-3-5-haiku", 0.8, 4.0, false),
    ("claude-3-5-sonnet", 3.0, 15.0, false),
    ("claude-3-7-sonnet", 3.0, 15.0, false),
    ("claude-haiku-4-5", 1.0, 5.0, false),
    ("claude-haiku-5-5", 0.1, 0.5, true),
    ("claude-sonnet-4", 3.0, 15.0, false),
    ("claude-sonnet-4-5", 3.0, 15.0, false),
    ("claude-sonnet-4-6", 3.0, 15.0, true),
    ("claude-sonnet-5", 2.0, 10.0, true),
    ("claude-sonnet-5-5", 2.0, 10.0, true),
    ("claude-sonnet-5-6", 2.0, 10.0, true),
    ("claude-opus-4-5", 5.0, 25.0, true),
    ("claude-opus-4-6", 5.0, 25.0, true),
    ("claude-opus-4-7", 5.0, 25.0, true),
    ("claude-opus-4-8", 5.0, 25.0, true),
    ("claude-opus-5", 5.0, 25.0, true),
    ("claude-opus-5-5", 4.0, 20.0, true),
    ("claude-opus-5-6", 4.0, 20.0, true),
    ("claude-fable-5", 10.0, 50.0, true),
    ("claude-fable-5-1", 10.0, 50.0, true),
    ("claude-fable-5-2", 8.0, 40.0, true),
    ("gpt-4o", 2.5, 10.0, false),
    ("gpt-4o-2024-05-13", 5.0, 15.0, false),
    ("gpt-4o-mini", 0.15, 0.6, false),
    ("gpt-4.1", 2.0, 8.0, false),
    ("gpt-4.1-mini", 0.4, 1.6, false),
    ("gpt-5", 1.25, 10.0, true),
    ("gpt-5-mini", 0.25, 2.0, true),
    ("gpt-5-nano", 0.05, 0.4, true),
    ("gpt-5.4", 2.5, 15.0, true),
    ("gpt-5.4-mini", 0.75, 4.5, true),
    ("gpt-5.4-nano", 0.2, 1.25, true),
    ("gpt-5.5", 5.0, 30.0, true),
    ("gpt-5.6", 5.0, 30.0, true),
    ("gpt-5.6-sol", 5.0, 30.0, true),
    ("gpt-5.6-terra", 2.0, 12.0, true),
    ("gpt-5.6-luna", 0.2, 1.2, true),
    ("gpt-6-astra", 10.0, 50.0, true),
    ("gpt-6-sol", 2.0, 10.0, true),
    ("gpt-6-luna", 0.1, 0.5, true),
    ("gpt-6.1-sol", 2.0, 10.0, true),
    ("gpt-6.1-terra", 1.0, 5.0, true),
    ("gpt-6.2-astra", 8.0, 40.0, true),
    ("gpt-6.2-sol", 2.0, 10.0, true),
    ("gpt-6.3-astra", 8.0, 40.0, true),
    ("o3", 2.0, 8.0, true),
    ("o3-mini", 1.1, 4.4, true),
    ("o4-mini", 1.1, 4.4, true),
];

/// The price assumed for an unknown model.
pub const ASSUMED_PRICE: ModelPrice = ModelPrice {
    input_usd_per_million: 15.0,
    output_usd_per_million: 75.0,
};

/// What a token from the provider's cache costs, as a share of the input price. The first prefix
/// that fits counts. Other models get no discount.
const CACHE_READ_SHARES: &[(&str, f64)] = &[
    ("claude-fable-5-1", 0.025),
    ("claude-fable-5-2", 0.025),
    ("claude-opus-5-5", 0.05),
    ("claude-opus-5-6", 0.05),
    ("claude-sonnet-5-5", 0.05),
    ("claude-sonnet-5-6", 0.05),
    ("claude-3-haiku", 0.12),
    ("claude", 0.1),
    ("gpt-4o", 0.5),
    ("gpt-4.1", 0.25),
    ("gpt-5", 0.1),
    ("gpt-6.", 0.05),
    ("gpt-6", 0.1),
    ("o3-mini", 0.5),
    ("o3", 0.25),
    ("o4-mini", 0.25),
];

/// The same for a token that is written to the cache: at Anthropic, and from GPT-5.6 on. Earlier
/// models write for free, and report no writes.
const CACHE_WRITE_SHARE: f64 = 1.25;

/// A request with more input tokens than this costs more as a whole: the factors for the prices of
/// input and output. The first prefix that fits counts.
const LONG_REQUESTS: &[(&str, u64, f64, f64)] = &[
    ("claude-haiku-5-5", 100_000, 5.0, 5.0),
    ("gpt-5.4-mini", u64::MAX, 1.0, 1.0),
    ("gpt-5.4-nano", u64::MAX, 1.0, 1.0),
    ("gpt-5.4", 272_000, 2.0, 1.5),
    ("gpt-5.5", 272_000, 2.0, 1.5),
    ("gpt-5.6", 272_000, 2.0, 1.5),
    ("gpt-6", 272_000, 2.0, 1.5),
];

/// Bytes per input token, for reserving a call's cost. English prose averages four, but a request
/// is JSON with many numbers and names.
const BYTES_PER_TOKEN: usize = 2;

/// Finds the model, which may have the date of a snapshot after its name.
fn find_known(model: &str) -> Option<&'static (&'static str, f64, f64, bool)> {
    let is_date = |rest: &str| {
        let digits = rest.replace('-', "");
        rest.starts_with("-20") && digits.len() == 8 && digits.bytes().all(|b| b.is_ascii_digit())
    };
    let exact = KNOWN_MODELS.iter().find(|known| known.0 == model);
    let dated = || {
        KNOWN_MODELS
            .iter()
            .find(|known| model.strip_prefix(known.0).is_some_and(is_date))
    };
    exact.or_else(dated)
}

/// Returns the configured price of a model, or else its list price. An exact name wins over
/// prefixes that end in `*`, and a longer prefix over a shorter one.
#[must_use]
pub fn price_of(model: &str, settings: &Models) -> Option<ModelPrice> {
    let fits = |name: &str| {
        name.strip_suffix('*')
            .map_or(model == name, |beginning| model.starts_with(beginning))
    };
    let configured = settings.prices.iter().filter(|(name, _)| fits(name));
    let best = configured.max_by_key(|(name, _)| (!name.ends_with('*'), name.len()));
    best.map(|(_, price)| *price).or_else(|| {
        find_known(model).map(|&(_, input, output, _)| ModelPrice {
            input_usd_per_million: input,
            output_usd_per_million: output,
        })
    })
}

/// Returns the reasoning effort to ask for. Other models refuse the parameter, and a higher effort
/// can use up the output limit before the answer begins.
#[must_use]
pub fn effort_of(model: &str, settings: &Models) -> Option<String> {
    match settings.effort.get(model) {
        Some(effort) => (!effort.is_empty()).then(|| effort.clone()),
        None => find_known(model)
            .filter(|known| known.3)
            .map(|_| "low".to_owned()),
    }
}

fn price_at(model: &str, price: ModelPrice, input_tokens: u64) -> ModelPrice {
    let tier = LONG_REQUESTS.iter().find(|tier| model.starts_with(tier.0));
    match tier {
        Some(&(_, above, input, output)) if input_tokens > above => ModelPrice {
            input_usd_per_million: price.input_usd_per_million * input,
            output_usd_per_million: price.output_usd_per_million * output,
        },
        _ => price,
    }
}

/// The input tokens of a call that the provider read from its cache, and that it wrote to it.
#[derive(Copy, Clone, Debug, Default)]
pub(super) struct CachedTokens {
    read: u64,
    written: u64,
}

impl CachedTokens {
    pub(super) const fn tokens(self) -> u64 {
        self.read.saturating_add(self.written)
    }

    /// Reads the `usage` of a response of any of the three APIs.
    pub(super) fn of(usage: &Value) -> Self {
        let count = |anthropic: &str, openai: &str| {
            let places = [
                &usage[anthropic],
                &usage["input_tokens_details"][openai],
                &usage["prompt_tokens_details"][openai],
            ];
            places.into_iter().find_map(Value::as_u64).unwrap_or(0)
        };
        Self {
            read: count("cache_read_input_tokens", "cached_tokens"),
            written: count("cache_creation_input_tokens", "cache_write_tokens"),
        }
    }
}

/// Returns the cost of a call, rounded up.
pub(super) fn cost_micro_usd(
    model: &str,
    price: ModelPrice,
    usage: TokenUsage,
    cached: CachedTokens,
) -> u64 {
    let price = price_at(model, price, usage.input_tokens);
    let mut shares = CACHE_READ_SHARES.iter();
    let share = shares.find(|(prefix, _)| model.starts_with(prefix));
    let plain = usage.input_tokens.saturating_sub(cached.tokens());
    let input = plain as f64
        + cached.read as f64 * share.map_or(1.0, |(_, share)| *share)
        + cached.written as f64 * CACHE_WRITE_SHARE;
    let output = price.output_usd_per_million * usage.output_tokens as f64;
    (price.input_usd_per_million * input + output).ceil() as u64
}

/// Returns what is reserved for a request of this size. The cache may have expired, and all of the
/// request may be written to it.
#[must_use]
pub fn reserved_micro_usd(
    model: &str,
    price: ModelPrice,
    bytes: usize,
    output_tokens_max: u32,
) -> u64 {
    let input_tokens = bytes.div_ceil(BYTES_PER_TOKEN) as u64;
    let price = price_at(model, price, input_tokens);
    let input = input_tokens as f64 * CACHE_WRITE_SHARE;
    let output = price.output_usd_per_million * f64::from(output_tokens_max);
    (price.input_usd_per_million * input + output).ceil() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Six rounds of 75,000 input tokens in all, of which none is found in the cache.
    #[test]
    fn default_caps_let_every_priced_model_finish_an_investigation() {
        let settings = Models::default();
        for (model, ..) in KNOWN_MODELS {
            let price = price_of(model, &settings).unwrap();
            let mut spent = 0;
            for tokens in [6_250, 8_750, 11_250, 13_750, 16_250, 18_750] {
                let bytes = usize::try_from(tokens * 4).unwrap();
                let held =
                    spent + reserved_micro_usd(model, price, bytes, settings.max_output_tokens);
                let cap = settings.incident_cap_usd.min(settings.hour_cap_usd);
                assert!(held as f64 <= cap * 1e6, "{model}: {held}");
                let usage = TokenUsage {
                    input_tokens: tokens,
                    output_tokens: 1_000,
                };
                let cached = CachedTokens {
                    read: 0,
                    written: tokens,
                };
                spent += cost_micro_usd(model, price, usage, cached);
            }
        }
    }

    #[test]
    fn cached_tokens_and_long_requests_have_their_own_prices() {
        let price = ModelPrice {
            input_usd_per_million: 1.0,
            output_usd_per_million: 10.0,
        };
        for (model, input_tokens, read, expected) in [
            ("claude-sonnet-5", 1_000, 1_000, 100 + 1_000),
            ("claude-sonnet-5-6", 1_000, 1_000, 50 + 1_000),
            ("claude-fable-5-2", 1_000, 1_000, 25 + 1_000),
            ("gpt-6-sol", 1_000, 1_000, 100 + 1_000),
            ("gpt-6.1-sol", 1_000, 1_000, 50 + 1_000),
            ("claude-haiku-5-5", 100_000, 0, 100_000 + 1_000),
            ("claude-haiku-5-5", 101_000, 1_000, 500_500 + 5_000),
            ("gpt-5.4", 300_000, 0, 600_000 + 1_500),
            ("gpt-5.4-mini", 300_000, 0, 300_000 + 1_000),
        ] {
            let usage = TokenUsage {
                input_tokens,
                output_tokens: 100,
            };
            let cached = CachedTokens { read, written: 0 };
            let cost = cost_micro_usd(model, price, usage, cached);
            assert_eq!(cost, expected, "{model} with {input_tokens} tokens");
            let bytes = usize::try_from(input_tokens).unwrap() * BYTES_PER_TOKEN;
            assert!(
                reserved_micro_usd(model, price, bytes, 100) >= cost,
                "{model}"
            );
        }
    }

    #[test]
    fn matches_exact_names_and_prefers_the_configuration() {
        let price = |input_usd_per_million| ModelPrice {
            input_usd_per_million,
            output_usd_per_million: 0.0,
        };
        let settings = Models {
            prices: [("qwen*", 0.0), ("qwen3:235b", 1.0), ("o3", 7.0)]
                .map(|(name, input)| (name.to_owned(), price(input)))
                .into(),
            effort: [("qwen3:8b", "none"), ("o3", "")]
                .map(|(name, effort)| (name.to_owned(), effort.to_owned()))
                .into(),
            ..Models::default()
        };
        for (model, input, effort) in [
            ("qwen3:8b", Some(0.0), Some("none")),
            ("qwen3:235b", Some(1.0), None),
            ("o3", Some(7.0), None),
            ("gpt-5.5", Some(5.0), Some("low")),
            ("gpt-4o-mini-2024-07-18", Some(0.15), None),
            ("gpt-4o-2024-05-13", Some(5.0), None),
            ("claude-haiku-4-5-20251001", Some(1.0), None),
            ("gpt-5-pro", None, None),
            ("claude-sonnet-5-9", None, None),
        ] {
            let found = price_of(model, &settings).map(|price| price.input_usd_per_million);
            assert_eq!(
                (found, effort_of(model, &settings).as_deref()),
                (input, effort),
                "{model}"
            );
        }
    }
}
