//! Configuration of language models: their servers and spending caps. The file never contains keys.
//! They come from an environment variable or another file.

use super::validate::ConfigProblem;
use super::{ReasonerProvider, Span};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Endpoints, timeout and spending caps of language models.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Models {
    /// Time allowed for one answer of a model, including retries; at most 5m.
    pub deadline: Span,
    /// Maximum number of tokens per answer, including reasoning tokens.
    pub max_output_tokens: u32,
    /// Spending cap of all processes together in any hour, in US dollars. The last 40% are kept for
    /// incidents of severity 1 and 2, and the last 20% for severity 1.
    pub hour_cap_usd: f64,
    /// Spending cap per incident or question, in US dollars.
    pub incident_cap_usd: f64,
    /// How long a conclusion is reused for matching incidents; `0s` for never.
    pub cache_ttl: Span,
    /// Prices by model name. A trailing `*` matches any suffix. A model without a configured or
    /// built-in price is assumed to be expensive.
    pub prices: BTreeMap<String, ModelPrice>,
    /// Reasoning effort by model name, such as `low`; an empty value sends none. Defaults to `low`
    /// for the reasoning models that have a built-in price.
    pub effort: BTreeMap<String, String>,
    /// Connection to Anthropic's API.
    pub anthropic: ModelServer,
    /// Connection to OpenAI's API or a compatible server.
    pub openai: ModelServer,
}

impl Default for Models {
    fn default() -> Self {
        Self {
            deadline: Span::from_s(60),
            max_output_tokens: 4096,
            hour_cap_usd: 5.0,
            incident_cap_usd: 2.0,
            cache_ttl: Span::from_s(24 * 3600),
            prices: BTreeMap::new(),
            effort: BTreeMap::new(),
            anthropic: ModelServer::default(),
            openai: ModelServer::default(),
        }
    }
}

/// Limits of one investigation or question. `diagnostics.models` limits its cost.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct InvestigationSettings {
    /// Whether the configured model investigates what reaches a person, and answers questions.
    pub enabled: bool,
    /// Maximum number of tool calls; 1 to 50.
    pub max_tool_calls: u32,
    /// Maximum duration; at most 30m.
    pub deadline: Span,
    /// True for `picket up --model`: problems that predate the start are investigated too, although
    /// they do not page. No file can set it.
    #[serde(skip)]
    pub covers_existing: bool,
}

impl Default for InvestigationSettings {
    fn default() -> Self {
        Self {
            enabled: true,
            max_tool_calls: 12,
            deadline: Span::from_s(180),
            covers_existing: false,
        }
    }
}

impl InvestigationSettings {
    pub(super) fn check(&self, found: &mut Vec<ConfigProblem>) {
        if !(1..=50).contains(&self.max_tool_calls) {
            let key = "diagnostics.investigation.max_tool_calls";
            found.push(ConfigProblem::new(key, "must be between 1 and 50"));
        }
        if !(DEADLINE_MIN_MS..=30 * 60_000).contains(&self.deadline.ms()) {
            let key = "diagnostics.investigation.deadline";
            found.push(ConfigProblem::new(key, "must be between 1s and 30m"));
        }
    }
}

const ANTHROPIC_URL: &str = "https://api.anthropic.com/v1";
const OPENAI_URL: &str = "https://api.openai.com/v1";

/// What a million tokens cost, in US dollars. A local model may cost 0.
#[derive(Copy, Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ModelPrice {
    /// Price of a million input tokens, in US dollars.
    pub input_usd_per_million: f64,
    /// Price of a million output tokens, in US dollars.
    pub output_usd_per_million: f64,
}

/// Address and credentials of a provider's API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ModelServer {
    /// Base URL including the version, `https://HOST/v1`; empty for the provider's public API.
    pub base_url: String,
    /// Environment variable that contains the API key. Defaults to `ANTHROPIC_API_KEY` or
    /// `OPENAI_API_KEY` for the provider's public API, and to no key for other servers.
    pub api_key_env: String,
    /// File that contains the API key; empty for none. It takes precedence over the variable.
    pub api_key_file: String,
    /// PEM file of the server's CA; empty to use the system trust store.
    pub ca_file: String,
    /// For `openai` only: `max_tokens` or `max_completion_tokens`. Defaults to the second for
    /// OpenAI's own hosts, GPT-5 and later and the o-series, and to the first otherwise.
    pub token_limit_parameter: String,
    /// For `anthropic` only: the workspace to use, if the key belongs to several.
    pub workspace_id: String,
}

impl ModelServer {
    /// Returns the address without a trailing slash.
    #[must_use]
    pub fn address(&self, provider: ReasonerProvider) -> &str {
        match (self.base_url.trim_end_matches('/'), provider) {
            ("", ReasonerProvider::Anthropic) => ANTHROPIC_URL,
            ("", _) => OPENAI_URL,
            (url, _) => url,
        }
    }

    /// Returns true if the server requires a key. The providers' own servers do, others may not.
    #[must_use]
    pub fn needs_key(&self, provider: ReasonerProvider) -> bool {
        let address = self.address(provider);
        let region = address
            .strip_prefix("https://")
            .and_then(|rest| rest.strip_suffix(".api.openai.com/v1"));
        matches!(address, ANTHROPIC_URL | OPENAI_URL)
            || region.is_some_and(|name| name.bytes().all(|b| b.is_ascii_alphanumeric()))
    }

    /// Returns the environment variable that contains the key; empty if there is none.
    #[must_use]
    pub fn key_variable(&self, provider: ReasonerProvider) -> &str {
        match (self.api_key_env.as_str(), provider) {
            ("", ReasonerProvider::Anthropic) if self.needs_key(provider) => "ANTHROPIC_API_KEY",
            ("", _) if self.needs_key(provider) => "OPENAI_API_KEY",
            (named, _) => named,
        }
    }
}

/// Infers the provider from a model name: Anthropic if it starts with `claude`, otherwise OpenAI.
#[must_use]
pub fn provider_of(model: &str) -> ReasonerProvider {
    if model.starts_with("claude") {
        ReasonerProvider::Anthropic
    } else {
        ReasonerProvider::Openai
    }
}

/// A longer call would use up the time of a whole investigation.
const DEADLINE_MAX_MS: i64 = 300_000;
const DEADLINE_MIN_MS: i64 = 1_000;
/// A higher spending limit is rejected, because it is probably a typing error.
const SPENDING_CAP_MAX_USD: f64 = 10_000.0;

impl Models {
    pub(super) fn check(&self, found: &mut Vec<ConfigProblem>) {
        let mut must = |holds: bool, key: &str, why: &str| {
            if !holds {
                found.push(ConfigProblem::new(
                    &format!("diagnostics.models.{key}"),
                    why,
                ));
            }
        };
        let money = |usd: f64| usd.is_finite() && (0.0..=SPENDING_CAP_MAX_USD).contains(&usd);
        must(
            (DEADLINE_MIN_MS..=DEADLINE_MAX_MS).contains(&self.deadline.ms()),
            "deadline",
            "must be between 1s and 5m",
        );
        must(
            (256..=32_768).contains(&self.max_output_tokens),
            "max_output_tokens",
            "must be between 256 and 32768",
        );
        must(
            money(self.hour_cap_usd),
            "hour_cap_usd",
            "must be between 0 and 10000",
        );
        must(
            money(self.incident_cap_usd),
            "incident_cap_usd",
            "must be between 0 and 10000",
        );
        must(
            self.prices
                .values()
                .all(|p| money(p.input_usd_per_million) && money(p.output_usd_per_million)),
            "prices",
            "must be between 0 and 10000 US dollars a million tokens",
        );
        must(
            ["", "max_tokens", "max_completion_tokens"]
                .contains(&self.openai.token_limit_parameter.as_str()),
            "openai.token_limit_parameter",
            "must be max_tokens or max_completion_tokens",
        );
        for (name, server) in [("anthropic", &self.anthropic), ("openai", &self.openai)] {
            let url = &server.base_url;
            must(
                url.is_empty() || url.starts_with("https://") || url.starts_with("http://"),
                &format!("{name}.base_url"),
                "must begin with https:// (or http:// for a server without a key)",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invalid_keys(models: &Models) -> Vec<String> {
        let mut found = Vec::new();
        models.check(&mut found);
        found.into_iter().map(|p| p.key).collect()
    }

    #[test]
    fn rejects_invalid_deadline_spending_limits_and_url() {
        assert_eq!(invalid_keys(&Models::default()), Vec::<String>::new());
        let bad = Models {
            deadline: Span::from_s(301),
            hour_cap_usd: f64::NAN,
            incident_cap_usd: -1.0,
            ..Models::default()
        };
        assert_eq!(
            invalid_keys(&bad),
            ["deadline", "hour_cap_usd", "incident_cap_usd"]
                .map(|k| format!("diagnostics.models.{k}"))
        );
        let elsewhere = ModelServer {
            base_url: "ftp://models".into(),
            ..ModelServer::default()
        };
        assert_eq!(
            invalid_keys(&Models {
                openai: elsewhere,
                ..Models::default()
            }),
            ["diagnostics.models.openai.base_url"]
        );
    }

    #[test]
    fn only_openais_own_hosts_get_its_key() {
        for (url, variable) in [
            ("https://eu.api.openai.com/v1/", "OPENAI_API_KEY"),
            ("https://models.test/eu.api.openai.com/v1", ""),
            ("https://eu.api.openai.com.test/v1", ""),
        ] {
            let server = ModelServer {
                base_url: url.into(),
                ..ModelServer::default()
            };
            assert_eq!(server.key_variable(ReasonerProvider::Openai), variable);
        }
    }

    #[test]
    fn infers_provider_from_model_name() {
        assert_eq!(
            provider_of("claude-3-5-sonnet"),
            ReasonerProvider::Anthropic
        );
        assert_eq!(provider_of("gpt-4o"), ReasonerProvider::Openai);
        assert_eq!(provider_of("qwen3:8b"), ReasonerProvider::Openai);
    }

    #[test]
    fn custom_server_needs_no_key_by_default() {
        let (own, provider) = (ModelServer::default(), ReasonerProvider::Openai);
        assert_eq!(
            (own.address(provider), own.key_variable(provider)),
            (OPENAI_URL, "OPENAI_API_KEY")
        );
        assert_eq!(
            own.key_variable(ReasonerProvider::Anthropic),
            "ANTHROPIC_API_KEY"
        );
        let local = ModelServer {
            base_url: "http://127.0.0.1:8080/v1/".into(),
            ..ModelServer::default()
        };
        assert_eq!(
            (local.address(provider), local.key_variable(provider)),
            ("http://127.0.0.1:8080/v1", "")
        );
        assert!(own.needs_key(provider) && !local.needs_key(provider));
    }
}
